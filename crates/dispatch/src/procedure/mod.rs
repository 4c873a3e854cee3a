//! Runs procedures on the client's node. A procedure is a command that blocks, or that loops over
//! shards, partitions or Raft groups.
//!
//! A dry run of the command's handler determines the procedure. Each of its steps is a separate
//! typed request, so other clients can run between the steps.

mod blocking;
mod databases;
mod export;
mod split;
pub(crate) mod statistics;

use std::sync::Arc;
use std::sync::OnceLock;

use bytes::Bytes;
use flin_commands::procedure::QueueAction;
use flin_commands::{Call, Command, Mode, Procedure};
use flin_data::operation::{Read, Reply};
use flin_data::slot::slot_of;
use flin_groups::routing::requests::{Operations, RequestError, Route, Topology};
use flin_resp::Value;

use crate::keyspace::reply::unexpected;
use crate::keyspace::{Keyspace, OperationError, Result};
use crate::{Caller, Client};

/// The context in which a procedure runs.
pub(crate) struct Context<'a> {
    pub(crate) command: &'static Command,
    pub(crate) keyspace: Keyspace<'a>,
    pub(crate) client: &'a dyn Client,
    pub(crate) caller: Option<Arc<dyn Caller>>,
    /// Whether requests may be forwarded to other nodes ([`Mode::Proxy`]), or the client is
    /// redirected instead.
    pub(crate) mode: Mode,
    /// Whether a follower may execute the reads.
    pub(crate) stale_reads: bool,
    pub(crate) topology: &'a Topology,
    /// The position of the key at which a blocking command has found data without waiting.
    pub(crate) found_at_once: OnceLock<usize>,
    /// That position in the connection's previous blocking command.
    pub(crate) expected_source: Option<usize>,
}

impl Context<'_> {
    /// Runs the `procedure` of `call` and returns its reply.
    pub(crate) async fn run(&self, call: &Call, procedure: Procedure) -> Value {
        let reply_to = |replies| call.reply_to(&self.topology.partitioner, replies);
        let failed = |error| self.error(None, &error);

        match procedure {
            Procedure::Operations(operations) => {
                split::run(self, operations).await.map_or_else(failed, reply_to)
            }
            Procedure::Wait(wait) => {
                blocking::run(self, wait).await.map_or_else(|reply| reply, reply_to)
            }
            Procedure::Queue(key, action) => self
                .queue(&key, action)
                .await
                .map_or_else(|reply| reply, |reply| reply_to(vec![reply])),
            Procedure::Topic(key, action) => {
                self.keyspace.topics().run(&key, action).await.unwrap_or_else(failed)
            }
            Procedure::Database(action) => {
                databases::run(self, action).await.unwrap_or_else(failed)
            }
            Procedure::Watch(keys) => {
                let versions = self.versions(&keys).await;
                versions.map_or_else(|error| self.error(keys.first(), &error), reply_to)
            }
        }
    }

    /// Returns the keyspace to use for requests that port 6384 redirects instead of forwarding.
    fn redirecting(&self) -> Keyspace<'_> {
        let route = if self.mode == Mode::Redirect { Route::LOCAL } else { Route::LEADER };
        Keyspace { route, ..self.keyspace }
    }

    /// Returns the error reply for a failed operation. If `key` is given, the reply can redirect
    /// the client to the key's leader.
    fn error(&self, key: Option<&Bytes>, error: &OperationError) -> Value {
        let slot = key.map(|key| slot_of(key));
        error.reply(self.command, slot, self.mode, self.topology)
    }

    /// Reads the current version of each key, for `WATCH`.
    async fn versions(&self, keys: &[Bytes]) -> Result<Vec<Reply>> {
        let read = |key: &Bytes| Operations::Reads(vec![Read::Version { key: key.clone() }]);
        let results = self.redirecting().run_each(keys.iter().map(read).collect()).await;
        let version =
            |mut replies: Vec<Reply>| Ok(replies.pop().ok_or_else(unexpected)?.accepted()?);
        results.into_iter().map(|replies| version(replies?)).collect()
    }

    async fn queue(&self, key: &Bytes, action: QueueAction) -> Result<Reply, Value> {
        // Any node could run the action, but a cluster-aware client is redirected to the queue's
        // leader.
        let leader = self.topology.leader_of(self.keyspace.partition_of(key));
        if self.mode == Mode::Redirect && !self.stale_reads && leader != Some(self.topology.node) {
            let error = RequestError::NotLeader { leader };
            return Err(self.error(Some(key), &OperationError::Failed { error, is_write: true }));
        }

        let reply = match action {
            QueueAction::Take(lease, wait) => {
                self.keyspace.take(key, lease, wait, self.client.gone()).await
            }
            action => self.keyspace.queues().run(key, action).await,
        };
        reply.map_err(|error| self.error(None, &error))
    }
}
