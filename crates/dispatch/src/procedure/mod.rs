//! What the client's node does for commands that wait, or loop over shards, partitions or groups.
//!
//! A dry run of the command's function has said what that is. Each step is a typed request of its
//! own, so other clients run in between.

mod blocking;
mod databases;
mod export;
mod split;
pub(crate) mod statistics;

use std::sync::Arc;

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

/// The surroundings of a running procedure.
pub(crate) struct Context<'a> {
    pub(crate) command: &'static Command,
    pub(crate) keyspace: Keyspace<'a>,
    pub(crate) client: &'a dyn Client,
    pub(crate) caller: Option<Arc<dyn Caller>>,
    /// Whether other nodes may be used ([`Mode::Proxy`]) or the client is redirected to them.
    pub(crate) mode: Mode,
    /// Whether a follower may execute the reads.
    pub(crate) stale_reads: bool,
    pub(crate) topology: &'a Topology,
}

impl Context<'_> {
    /// Runs the `procedure` of `call`, and returns its reply. `WATCH` adds to `watched`.
    pub(crate) async fn run(
        &self,
        call: &Call,
        procedure: Procedure,
        watched: &mut Vec<(Bytes, u64)>,
    ) -> Value {
        let reply_to = |replies| call.reply_to(&self.topology.partitioner, replies);
        let failed = |error| self.error(None, &error);
        match procedure {
            Procedure::Operations(all) => split::run(self, all).await.map_or_else(failed, reply_to),
            Procedure::Wait(wait) => blocking::run(self, wait).await.map_or_else(|it| it, reply_to),
            Procedure::Queue(key, action) => {
                self.queue(&key, action).await.map_or_else(|it| it, |it| reply_to(vec![it]))
            }
            Procedure::Topic(key, action) => {
                self.keyspace.topics().run(&key, action).await.unwrap_or_else(failed)
            }
            Procedure::Database(action) => {
                databases::run(self, action).await.unwrap_or_else(failed)
            }
            Procedure::Watch(keys) => {
                let versions = self.versions(&keys).await;
                let versions = versions.map(|all| watched.extend(keys.iter().cloned().zip(all)));
                versions.map_or_else(|error| self.error(keys.first(), &error), |()| Value::OK)
            }
        }
    }

    /// The keyspace for requests that port 6384 redirects.
    fn redirecting(&self) -> Keyspace<'_> {
        let route = if self.mode == Mode::Redirect { Route::LOCAL } else { Route::LEADER };
        Keyspace { route, ..self.keyspace }
    }

    /// The reply after an operation has failed. With its `key` the client can be redirected.
    fn error(&self, key: Option<&Bytes>, error: &OperationError) -> Value {
        let slot = key.map(|key| slot_of(key));
        error.reply(self.command, slot, self.mode, self.topology)
    }

    async fn versions(&self, keys: &[Bytes]) -> Result<Vec<u64>> {
        let read = |key: &Bytes| Operations::Reads(vec![Read::Mark { key: key.clone() }]);
        let results = self.redirecting().run_each(keys.iter().map(read).collect()).await;
        let version = |replies: Vec<Reply>| {
            Ok(replies.first().ok_or_else(unexpected)?.to_integer()?.cast_unsigned())
        };
        results.into_iter().map(|replies| version(replies?)).collect()
    }

    async fn queue(&self, key: &Bytes, action: QueueAction) -> Result<Reply, Value> {
        // Any node could do it. But a client that knows the cluster is told where the queue is.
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
