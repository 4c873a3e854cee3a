//! Executes a pipeline, which is the requests that arrived together from one client, and returns
//! their replies in order.
//!
//! Requests that access keys are sent in [request batches](crate::batch). A
//! [procedure](crate::procedure), such as a pop that waits or a loop over shards, consists of
//! several steps that this node coordinates. A procedure is always the last request of its
//! pipeline, and starts after all earlier requests have finished.

pub(crate) mod attempts;
mod own_writes;
mod reply;
mod run;
mod shards;
mod watches;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use flin_commands::errors::{CROSSSLOT, LOADING, static_error};
use flin_commands::{Call, Command, CommandCategory, Exec, Flag, Mode, Procedure};
use flin_data::operation::PREPARE_BYTES_MAX;
use flin_groups::routing::requests::{Requests, Topology};
use flin_resp::{Protocol, Value};
use flin_storage::ids::FeatureLevel;
use futures::future::BoxFuture;

use self::attempts::Window;
pub use self::reply::PipelineReply;
use crate::Services;
use crate::batch::ClientReply;
use crate::batch::request::{Content, LocatedRequest};
use crate::batch::waiters::PushedKeys;
use crate::own_writes::OwnWrites;
use crate::usage::Bucket;

/// The error for an oversized transaction. The executor would reject the transaction too, but with
/// a different message.
const TOO_LARGE: Value =
    static_error("ERR the transaction writes more than 64 MiB to one partition, use smaller ones");

/// What a connection passes from each of its pipelines to the next one.
#[derive(Default)]
pub struct History {
    pushed: PushedKeys,
    window: Window,
    /// The position of the key at which the last blocking procedure found data without waiting.
    source_with_data: Option<usize>,
}

/// Requests from one client that are executed together.
pub struct Pipeline {
    mode: Mode,
    /// The topology at the time when the pipeline was created.
    topology: Arc<Topology>,
    services: Arc<Services>,
    replies: Vec<PipelineReply>,
    /// The requests that are sent in request batches.
    requests: VecDeque<LocatedRequest>,
    /// The requests that still need a shard. Each item is the request's position in the pipeline
    /// and the result of its dry run.
    unplaced: VecDeque<(usize, Procedure)>,
    /// The request that closes the pipeline and produces its last reply, if there is one.
    last_request: Option<Box<LastRequest>>,
    reads: usize,
    /// The positions of the `WATCH` commands, each with its keys.
    watches: Vec<(usize, Vec<Bytes>)>,
    /// See [`Pipeline::first_attempt`].
    first_attempt: Option<usize>,
    /// See [`Pipeline::declined`].
    declined: Option<usize>,
    history: History,
    /// The usage buckets of the requests' keys, which are updated when the pipeline runs.
    used: Vec<Bucket>,
    /// The changes that the requests have made, if they are [recorded](Pipeline::record_writes).
    own_writes: Option<OwnWrites>,
    /// See [`Pipeline::failure`].
    failure: Option<usize>,
    /// The number of replies that have been returned while the pipeline is paused.
    returned: usize,
    /// Whether the connection can send replies before the later requests have run.
    pub may_pause: bool,
    /// Whether the requests for different Raft groups may run concurrently.
    pub is_unordered: bool,
    /// Whether the connection can submit requests again after an attempt has been
    /// [declined](Pipeline::declined).
    pub makes_attempts: bool,
}

/// Where a command that only reads keys may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadMode {
    /// The read returns current data. Port 6384 redirects it unless this node is the leader.
    Leader,
    /// The read returns current data, and is forwarded to the leader even on port 6384.
    Forwarded,
    /// A follower may serve the read from stale data.
    Stale,
}

/// The last request of a pipeline, which starts after all earlier requests have finished.
enum LastRequest {
    /// A command that accesses keys, with the procedure that its dry run returned.
    Procedure { call: Call, procedure: Procedure, stale_reads: bool, mode: Mode },
    /// An `INFO` command, with the sections that the node has already rendered.
    Info(&'static Command, Bytes),
    /// A command that the node implements itself.
    Future(BoxFuture<'static, Value>),
}

impl Pipeline {
    /// Creates an empty pipeline for a connection with this `history`.
    pub fn new(mode: Mode, services: Arc<Services>, history: History) -> Self {
        Pipeline {
            mode,
            topology: services.router.topology(),
            services,
            replies: Vec::new(),
            requests: VecDeque::new(),
            unplaced: VecDeque::new(),
            last_request: None,
            reads: 0,
            watches: Vec::new(),
            first_attempt: None,
            declined: None,
            history,
            used: Vec::new(),
            own_writes: None,
            failure: None,
            returned: 0,
            may_pause: false,
            is_unordered: false,
            makes_attempts: false,
        }
    }

    /// Returns the history for the connection's next pipeline.
    pub fn into_history(self) -> History {
        self.history
    }

    /// Reserves capacity for this many `requests`. Requests are large, so moving them on
    /// reallocation is expensive.
    pub fn reserve(&mut self, requests: usize) {
        self.replies.reserve_exact(requests);
        self.requests.reserve_exact(requests);
        self.used.reserve_exact(requests);
    }

    /// Returns the topology at the time when the pipeline was created.
    pub fn topology(&self) -> &Arc<Topology> {
        &self.topology
    }

    /// Returns the number of requests.
    pub fn len(&self) -> usize {
        self.replies.len()
    }

    /// Returns whether the pipeline has no requests.
    pub fn is_empty(&self) -> bool {
        self.replies.is_empty()
    }

    /// Returns the total number of keys that the pipeline's read-only requests read.
    pub fn reads(&self) -> usize {
        self.reads
    }

    /// Returns whether the pipeline is closed, which means that no more requests may be appended.
    pub fn is_closed(&self) -> bool {
        self.last_request.is_some() || self.is_window_full()
    }

    /// Returns the position of the request that has stopped the pipeline with `TRYAGAIN` or
    /// `UNKNOWNOUTCOME`, after the pipeline has run. The caller must then run nothing that the
    /// client has sent behind that request, and close the connection after the replies.
    pub fn failure(&self) -> Option<usize> {
        self.failure
    }

    /// Appends a reply that is already known. `position` is the index of its command in the command
    /// table.
    pub fn push_reply(&mut self, position: Option<usize>, protocol: Protocol, value: Value) {
        let watched = Vec::new();
        let content = ClientReply::Value(value);
        self.replies.push(PipelineReply { command: position, watched, protocol, content });
    }

    /// Appends a command that accesses keys.
    pub fn push_call(
        &mut self,
        position: Option<usize>,
        protocol: Protocol,
        call: Call,
        read_mode: ReadMode,
    ) {
        let error = self.add(Content::Call(call), protocol, read_mode).err();
        self.push_reply(position, protocol, error.unwrap_or(Value::Null));
    }

    /// Appends an `EXEC`.
    pub fn push_exec(&mut self, position: Option<usize>, protocol: Protocol, exec: Exec) {
        let reply = match exec.known_reply() {
            None => self.add(Content::Exec(exec), protocol, ReadMode::Leader).err(),
            known => known,
        };
        self.push_reply(position, protocol, reply.unwrap_or(Value::Null));
    }

    /// Appends a command that the node implements itself. It starts after all earlier requests have
    /// finished.
    pub fn push_future(
        &mut self,
        position: Option<usize>,
        protocol: Protocol,
        reply: BoxFuture<'static, Value>,
    ) {
        self.last_request = Some(LastRequest::Future(reply).into());
        self.push_reply(position, protocol, Value::Null);
    }

    /// Appends an `INFO`. Its reply consists of the node's `sections`, followed by the keyspace
    /// section.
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

    /// Adds the request for the next reply position. If the request can be answered without running
    /// it, that reply is returned as the error.
    fn add(
        &mut self,
        content: Content,
        protocol: Protocol,
        read_mode: ReadMode,
    ) -> Result<(), Value> {
        self.topology.cluster.as_ref().ok_or(LOADING)?;
        let stale_reads = read_mode == ReadMode::Stale;
        let mut request =
            LocatedRequest::new(self.len(), content, protocol, stale_reads, &self.topology);
        request.location.is_always_forwarded |=
            read_mode == ReadMode::Forwarded && request.only_reads && request.location.keys > 0;
        if self.mode == Mode::Redirect && request.location.spans_slots {
            return Err(CROSSSLOT);
        }

        for call in request.content.calls() {
            call.each_key(&mut |key| self.used.extend(Bucket::used_by(call.command, key)));
        }

        // Decide whether the request goes into a batch as it is, needs a shard first, or closes the
        // pipeline as a procedure.
        match &request.content {
            Content::Call(call) if may_be_procedure(call, &request) => {
                let procedure = call.procedure(&self.topology.partitioner)?;
                match procedure.filter(|planned| !self.fits_batch(planned, &request)) {
                    None => {}
                    Some(procedure) if self.can_choose_shard(&procedure, &request) => {
                        self.unplaced.push_back((request.place, procedure));
                    }
                    Some(procedure) => {
                        let call = call.clone();
                        let mode = if request.location.is_always_forwarded {
                            Mode::Proxy
                        } else {
                            self.mode
                        };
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

        if request.is_watch() {
            self.watches.push((request.place, request.content.keys()));
        }
        if self.last_request.is_none() {
            self.reads += if request.only_reads { request.location.keys } else { 0 };
            if request.is_attempt {
                self.first_attempt.get_or_insert(request.place);
            }
            self.requests.push_back(request);
        }
        Ok(())
    }

    /// Returns whether a leader can run the `procedure` of `request` on its own, as part of a
    /// request batch.
    fn fits_batch(&self, procedure: &Procedure, request: &LocatedRequest) -> bool {
        match procedure {
            Procedure::Operations(_) => !is_split(request),
            Procedure::Wait(_) => self.allows_attempt(&request.location),
            Procedure::Watch(_) => {
                request.location.group.is_some() && self.topology.allows(FeatureLevel::SIXTH)
            }
            // A queue that is known to have a single shard behaves like any other key.
            Procedure::Queue(key, action) if action.fits_one_shard() => {
                self.services.shard_counts.shards(key) == Some(1)
            }
            _ => self.names_only_shards_in_same_group(procedure, request),
        }
    }
}

/// Returns whether `call` may be a procedure, in which case this node has to parse its arguments.
/// All other commands are only parsed by the leader.
fn may_be_procedure(call: &Call, request: &LocatedRequest) -> bool {
    matches!(
        call.command.category,
        CommandCategory::Queue | CommandCategory::Topic | CommandCategory::Transactions
    ) || call.command.has(Flag::Blocking)
        || request.location.keys == 0
        || is_split(request)
}

/// Returns whether `request` should be read in each Raft group separately, provided that it has a
/// separate operation for each partition.
fn is_split(request: &LocatedRequest) -> bool {
    request.only_reads && request.location.spans_partitions && request.location.group.is_none()
}
