//! The requests of one client that arrived together, and their replies in order.
//!
//! Requests on keys go into [parts](crate::part). A [procedure](crate::procedure) has several steps
//! that this node controls, such as a blocking pop or a loop over shards. It ends its pipeline, and
//! begins after everything before it.

mod keys;
mod reply;
mod run;
mod shards;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use flin_commands::errors::{CROSSSLOT, LOADING, constant};
use flin_commands::{Call, Command, Exec, Flag, Group, Mode, Procedure, Scope};
use flin_data::operation::PREPARE_BYTES_MAX;
use flin_groups::routing::requests::{Requests, Topology};
use flin_resp::{Protocol, Value};
use futures::future::BoxFuture;

pub use self::reply::PipelineReply;
use crate::Services;
use crate::part::Answer;
use crate::part::request::{Content, PartRequest};
use crate::usage::Bucket;

/// A command that need not be atomic, such as `DEL`, goes partition by partition if it has more
/// keys. Other clients then run in between.
const UNSPLIT_KEYS_MAX: usize = 1_024;

/// The executor refuses such a transaction too, but in other words than those of 0.3.0.
const TOO_LARGE: Value =
    constant("ERR the transaction writes more than 64 MiB to one partition, use smaller ones");

/// The requests of one client that are executed together.
pub struct Pipeline {
    mode: Mode,
    /// The cluster when the pipeline began.
    topology: Arc<Topology>,
    services: Arc<Services>,
    replies: Vec<PipelineReply>,
    /// The requests that go into parts.
    requests: VecDeque<PartRequest>,
    /// The places of those that need a shard, each with its dry run.
    unplaced: VecDeque<(usize, Procedure)>,
    /// What makes the last reply.
    last_request: Option<Box<LastRequest>>,
    reads: usize,
    /// Whether a request may push without waiting for blocked clients.
    may_push_unawaited: bool,
    /// Where the use of its keys is noted when it runs.
    used: Vec<Bucket>,
}

/// The last request of a pipeline, which begins after everything before it.
enum LastRequest {
    /// A command on keys, with what its dry run asks for.
    Procedure { call: Call, procedure: Procedure, stale_reads: bool, mode: Mode },
    /// `INFO`, with the sections of the node.
    Info(&'static Command, Bytes),
    /// A command of the node.
    Future(BoxFuture<'static, Value>),
}

impl Pipeline {
    /// An empty pipeline.
    pub fn new(mode: Mode, services: Arc<Services>) -> Self {
        Pipeline {
            mode,
            topology: services.router.topology(),
            services,
            replies: Vec::new(),
            requests: VecDeque::new(),
            unplaced: VecDeque::new(),
            last_request: None,
            reads: 0,
            may_push_unawaited: false,
            used: Vec::new(),
        }
    }

    /// Makes room for so many `requests`. They are large, and growing would move them.
    pub fn reserve(&mut self, requests: usize) {
        self.replies.reserve_exact(requests);
        self.requests.reserve_exact(requests);
        self.used.reserve_exact(requests);
    }

    /// The cluster as it was when the pipeline began.
    pub fn topology(&self) -> &Arc<Topology> {
        &self.topology
    }

    /// The number of requests.
    pub fn len(&self) -> usize {
        self.replies.len()
    }

    /// Whether it has no request.
    pub fn is_empty(&self) -> bool {
        self.replies.is_empty()
    }

    /// How many values are read.
    pub fn reads(&self) -> usize {
        self.reads
    }

    /// Whether no other request may follow.
    pub fn is_closed(&self) -> bool {
        self.last_request.is_some()
    }

    /// Appends a reply that is known already. `position` is that of its command in the command
    /// table.
    pub fn push_reply(&mut self, position: Option<usize>, protocol: Protocol, value: Value) {
        let watched = Vec::new();
        let answer = Answer::Value(value);
        self.replies.push(PipelineReply { command: position, watched, protocol, answer });
    }

    /// Appends a command on keys, which a follower may answer with older data if `stale_reads`.
    pub fn push_call(
        &mut self,
        position: Option<usize>,
        protocol: Protocol,
        call: Call,
        stale_reads: bool,
    ) {
        let error = self.add(Content::Call(call), protocol, stale_reads).err();
        self.push_reply(position, protocol, error.unwrap_or(Value::Null));
    }

    /// Appends EXEC.
    pub fn push_exec(&mut self, position: Option<usize>, protocol: Protocol, exec: Exec) {
        let known = exec.known_reply();
        let reply = known.or_else(|| self.add(Content::Exec(exec), protocol, false).err());
        self.push_reply(position, protocol, reply.unwrap_or(Value::Null));
    }

    /// Appends a command of the node, which begins after everything before it.
    pub fn push_future(
        &mut self,
        position: Option<usize>,
        protocol: Protocol,
        reply: BoxFuture<'static, Value>,
    ) {
        self.last_request = Some(LastRequest::Future(reply).into());
        self.push_reply(position, protocol, Value::Null);
    }

    /// Appends INFO: the `sections` of the node, then that of the keyspace.
    pub fn push_info(
        &mut self,
        position: Option<usize>,
        command: &'static Command,
        protocol: Protocol,
        sections: Bytes,
    ) {
        self.last_request = Some(LastRequest::Info(command, sections).into());
        self.push_reply(position, protocol, Value::Null);
    }

    /// Takes the request whose reply comes next.
    fn add(
        &mut self,
        content: Content,
        protocol: Protocol,
        stale_reads: bool,
    ) -> Result<(), Value> {
        self.topology.cluster.as_ref().ok_or(LOADING)?;
        let request = PartRequest::new(self.len(), content, protocol, stale_reads, &self.topology);
        if self.mode == Mode::Redirect && request.location.spans_slots {
            return Err(CROSSSLOT);
        }
        for call in request.content.calls() {
            call.each_key(&mut |key| self.used.extend(Bucket::used_by(call.command, key)));
        }

        match &request.content {
            Content::Call(call) if may_be_procedure(call, &request) => {
                let procedure = call.procedure(&self.topology.partitioner)?;
                match procedure.filter(|it| !self.fits_part(it, call, &request)) {
                    None => {}
                    Some(procedure) if self.can_choose_shard(&procedure, &request) => {
                        self.unplaced.push_back((request.place, procedure));
                    }
                    Some(procedure) => {
                        let call = call.clone();
                        let mode =
                            if request.location.has_family { Mode::Proxy } else { self.mode };
                        let last = LastRequest::Procedure { call, procedure, stale_reads, mode };
                        self.last_request = Some(last.into());
                    }
                }
            }
            Content::Exec(exec) if !request.location.spans_partitions => {
                let writes = exec.calls().filter(|call| call.command.has(Flag::Write));
                if writes.map(Call::size_bytes).sum::<usize>() > PREPARE_BYTES_MAX {
                    return Err(TOO_LARGE);
                }
            }
            _ => {}
        }
        if self.last_request.is_none() {
            self.reads += if request.only_reads { request.location.keys } else { 0 };
            self.may_push_unawaited |= keys::may_push_unawaited(&request);
            self.requests.push_back(request);
        }
        Ok(())
    }

    /// Whether a leader can do the `procedure` of `call` by itself.
    fn fits_part(&self, procedure: &Procedure, call: &Call, request: &PartRequest) -> bool {
        match procedure {
            Procedure::Operations(_) => !is_split(call, request),
            // A queue that surely has one shard is like any other key.
            Procedure::Queue(key, action) if action.fits_one_shard() => {
                self.services.shard_counts.shards(key) == Some(1)
            }
            _ => self.names_only_shards_beside_it(procedure, request),
        }
    }
}

/// Whether this node has to look at the arguments of `call`. All others only the leader parses.
fn may_be_procedure(call: &Call, request: &PartRequest) -> bool {
    matches!(call.command.group, Group::Queue | Group::Topic | Group::Transactions)
        || call.command.has(Flag::Blocking)
        || request.location.keys == 0
        || is_split(call, request)
}

/// Whether `call` is executed partition by partition, if it has an operation for each.
fn is_split(call: &Call, request: &PartRequest) -> bool {
    let location = request.location;
    let is_atomic = call.command.scope != Scope::PartitionEach;
    location.spans_partitions
        && match location.group {
            None => !is_atomic || request.only_reads,
            Some(_) => !is_atomic && location.keys > UNSPLIT_KEYS_MAX,
        }
}
