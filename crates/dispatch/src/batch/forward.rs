//! Forwards a request batch to the leader of its Raft group, and serves the batches that other
//! nodes forward.
//!
//! The leader returns the encoded replies for a prefix of the batch. It may also roll back the next
//! request and *return it to its origin*, the client's node, which runs it as an optimistic
//! transaction. The leader returns a script that queries the client's node, changes the stored
//! scripts, or is denied a permission (denials are logged on the client's node). It also returns
//! slow requests that have no time limit, such as copying a large key.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use flin_commands::acl::User;
use flin_commands::{Call, Command, CommandCategory, Exec, Mode, Step};
use flin_data::database::Database;
use flin_data::operation::{PREPARE_BYTES_MAX, Reply};
use flin_groups::routing::forward::Run;
use flin_groups::routing::requests::{BatchResult, RequestError, Requests};
use flin_groups::{LeadershipProof, RequestBatch as _, STEP_BYTES_MAX};
use flin_proto::peer;
use flin_resp::{Protocol, Value};
use flin_storage::guarded_bytes::attach_guard;
use flin_storage::ids::NodeId;
use prost::Message as _;

use super::dispatch::charge_replies;
use super::request::{Content, LocatedRequest};
use super::typed::TypedRequest;
use super::{ClientReply, FinishedRequest, RequestBatch, StepError};
use crate::Services;
use crate::client_memory::MemoryReservation;
use crate::own_writes::OwnWrites;
use crate::transaction::submission::{Origin, Submission};

/// The maximum encoded size of a forwarded batch. A larger batch would not fit into a message, so
/// it runs on the client's node. That node rejects the batch unless the data that it writes is
/// smaller than this limit.
const MESSAGE_BYTES_MAX: usize = PREPARE_BYTES_MAX + (3 << 20);

/// The time after which a leader starts no further steps for a forwarded batch. The next step could
/// be a slow script, which would need all the time that is left until the sender times out.
const SERVE_TIME_BUDGET_US: u64 = 500_000;

/// The maximum size of a forwarded request. A larger request might not fit into one message
/// together with the rest of its batch. `RESTORE` and `EXEC` can exceed this size.
const REQUEST_BYTES_MAX: usize = 48 << 20;

/// The number of reply bytes that are always returned, even when memory is exhausted.
const FREE_REPLY_BYTES: u64 = 16 << 10;

/// The marker after a leader's replies that tells the client's node to run the next request itself.
const RETURNED_TO_ORIGIN: Reply = Reply::Nil;

impl RequestBatch {
    /// Returns how many of the first `count` requests can be forwarded to another node. Oversized
    /// requests stay on this node.
    pub(super) fn forwardable(&self, count: usize) -> usize {
        let fits = |request: &&LocatedRequest| request.location.bytes <= REQUEST_BYTES_MAX;
        self.requests.iter().take(count).take_while(fits).count()
    }

    /// Forwards the first `count` requests to `leader`, which runs some or all of them.
    pub(super) async fn forward(&mut self, leader: NodeId, count: usize) -> Result<(), StepError> {
        let message = self.encode(count);
        if message.encoded_len() > MESSAGE_BYTES_MAX {
            return Box::pin(self.run_optimistically(1)).await;
        }

        let run = Run::Part(message.encode_to_vec().into());
        drop(message);

        let services = self.submission.services.clone();
        let partition = self.partition(0);
        let attempt = services.router.send_batch(leader, partition, run, self.only_reads(count));
        let mut replies = StepError::of(attempt.await, count)?;
        let is_returned_to_origin = replies.pop_if(|last| *last == RETURNED_TO_ORIGIN).is_some();
        if let Some(own_writes) = &self.submission.own_writes
            && let Some(report) = replies.pop_if(|last| matches!(last, Reply::Array(_)))
        {
            own_writes.add_reply(report);
        }

        let done = replies.len();
        let complete_reply = |(reply, request)| match reply {
            Reply::Bytes(encoded) => merge_forwarded_reply(request, encoded),
            _ => None,
        };
        let replies =
            replies.into_iter().zip(&self.requests).map(complete_reply).collect::<Option<Vec<_>>>();
        let Some(replies) = replies.filter(|_| done <= count) else {
            let error = RequestError::Unknown("the reply of the leader is malformed".into());
            return Err(StepError::Failed { count, error });
        };

        self.finished.reserve(done);
        replies.into_iter().for_each(|reply| self.reply_to_first(reply));

        match is_returned_to_origin && done < count {
            true => Box::pin(self.run_declined(count - done)).await,
            false => Ok(()),
        }
    }

    /// Encodes the first `count` requests as a message for another node.
    fn encode(&self, count: usize) -> peer::Part {
        let encode_call = |call: &Call| peer::Call {
            database: call.database.number().into(),
            arguments: call.arguments.clone(),
            shard: call.shard,
        };
        let encode_watched = |(key, mark)| peer::WatchedKey { key, mark };
        let encode_request = |request: &LocatedRequest| {
            let (watched, typed) = match &request.content {
                Content::Call(_) => (&[][..], None),
                Content::Exec(exec) => (&exec.watched[..], None),
                Content::Typed(typed) => (&[][..], Some(typed.encode())),
            };
            peer::PartRequest {
                typed,
                is_exec: matches!(request.content, Content::Exec(_)),
                is_resp3: request.protocol == Protocol::Resp3,
                calls: request.content.calls().map(encode_call).collect(),
                watched: watched.iter().cloned().map(encode_watched).collect(),
            }
        };
        let requests = || self.requests.iter().take(count);

        // This node has already authorized the keys that the requests name. The leader only needs
        // the user's permissions if a request may access other keys.
        let may_use_others = |call: &Call| {
            call.command.category == CommandCategory::Scripting || call.keys().next().is_none()
        };
        let needs_rights =
            requests().flat_map(|request| request.content.calls()).any(may_use_others);
        let user = self.submission.user().filter(|_| needs_rights);

        let may_tie = needs_rights || requests().any(|request| request.location.spans_partitions);
        let user_name = if may_tie { self.submission.user_name() } else { "" };

        peer::Part {
            user_name: user_name.to_owned(),
            rights: user.map_or_else(Vec::new, User::permissions),
            requests: requests().map(encode_request).collect(),
            has_flushed_scripts: needs_rights
                && self.submission.services.scripting.was_just_flushed(),
            reports_writes: self.submission.own_writes.is_some(),
        }
    }

    /// Runs requests that another node has forwarded, until they are done or it is time to reply.
    async fn serve(&mut self) -> Result<(), RequestError> {
        let services = self.submission.services.clone();
        let received_us = self.submission.received_us;

        while !self.requests.is_empty() && !self.submission.is_returned_to_origin() {
            self.locate(services.router.topology());
            let partition = self.requests[0].location.partition;

            // A leader that does not serve at the cluster's feature level is about to hand over.
            let is_serving = self.topology.serving.is_ok();
            let Some(partition) = partition.filter(|id| is_serving && self.topology.leads(*id))
            else {
                return Err(RequestError::NotLeader { leader: None });
            };

            match self.run_as_leader(self.step_len()).await {
                Ok(()) => {}
                Err(StepError::Failed { error: error @ RequestError::Unknown(_), .. }) => {
                    return Err(error);
                }
                Err(StepError::Failed { count, error })
                    if services.router.topology().leads(partition) =>
                {
                    self.fail(count, &error)
                }
                // The cause may be local to this node (it may be shutting down), so let the sender
                // look for the leader again.
                Err(_) => return Err(RequestError::NotLeader { leader: None }),
            }

            // Reply early if the replies are large or the sender has waited for a while. The sender
            // resends the remaining requests.
            if self.finished.iter().map(|reply| reply.bytes).sum::<usize>() >= STEP_BYTES_MAX
                || services.clock.monotonic_us() > received_us + SERVE_TIME_BUDGET_US
            {
                break;
            }
        }
        Ok(())
    }
}

/// Runs a prefix of a batch that another node has forwarded. Returns the encoded replies, followed
/// by the requests' [own writes](OwnWrites) if the sender has asked for them, and by
/// `RETURNED_TO_ORIGIN` if the next request is returned to its origin.
///
/// # Errors
/// Returns [`RequestError::NotLeader`] if this node is not the leader and has executed nothing, and
/// [`RequestError::Unknown`] if the outcome is unknown.
pub async fn serve_batch(
    services: &Arc<Services>,
    message: Bytes,
    proof: Option<LeadershipProof>,
) -> BatchResult {
    // A newer node may send commands or ACL rules that this node does not know. Return such a batch
    // to its origin.
    let Some(mut batch) = decode(services, message, proof) else {
        return Ok(vec![RETURNED_TO_ORIGIN]);
    };
    let protocols: Vec<_> = batch.requests.iter().map(|request| request.protocol).collect();

    // If this node loses the leadership midway, it still returns the replies that it has.
    let served = batch.serve().await;
    match served {
        Err(RequestError::NotLeader { .. }) if !batch.finished.is_empty() => {}
        served => served?,
    }
    batch.deliver_messages().await;

    let RequestBatch { submission, mut finished, .. } = batch;
    let reservation = services.memory.reservation_above(FREE_REPLY_BYTES);
    charge_replies(&mut finished, &reservation);
    let mut replies = encode_replies(finished, &protocols, reservation);
    replies.extend(submission.own_writes.as_ref().map(OwnWrites::take_reply));
    replies.extend(submission.is_returned_to_origin().then_some(RETURNED_TO_ORIGIN));
    Ok(replies)
}

/// Decodes a forwarded batch. Returns `None` if this node does not understand the message.
fn decode(
    services: &Arc<Services>,
    message: Bytes,
    proof: Option<LeadershipProof>,
) -> Option<RequestBatch> {
    let peer::Part { rights, requests, has_flushed_scripts, reports_writes, user_name } =
        peer::Part::decode(message).ok()?;
    let topology = services.router.topology();

    let decode_call = |peer::Call { database, arguments, shard }| {
        let command =
            Command::find(arguments.first()?).filter(|found| found.accepts(arguments.len()))?;
        Some(Call { command, database: Database::new(database.into())?, arguments, shard })
    };
    let decode_request = |(place, request)| {
        let peer::PartRequest { is_exec, is_resp3, mut calls, watched, typed } = request;
        let content = if let Some(typed) = typed {
            Content::Typed(TypedRequest::decode(typed)?)
        } else if is_exec {
            let steps = calls.into_iter().map(|call| decode_call(call).map(Step::Call));
            let watched = watched.into_iter().map(|entry| (entry.key, entry.mark)).collect();
            Content::Exec(Exec { steps: steps.collect::<Option<_>>()?, watched })
        } else {
            Content::Call(decode_call(calls.pop()?)?)
        };
        let protocol = if is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 };
        Some(LocatedRequest::new(place, content, protocol, false, &topology))
    };

    let requests = requests.into_iter().enumerate().map(decode_request);
    let requests = requests.collect::<Option<VecDeque<_>>>()?;

    let user =
        if rights.is_empty() { None } else { Some(User::default().with(&rights).ok()?.into()) };
    let origin =
        Origin::Peer { user, user_name, has_flushed_scripts, is_returned: false.into(), proof };
    let mut submission = Submission::new(services.clone(), origin, Mode::Proxy);
    submission.own_writes = reports_writes.then(OwnWrites::default);
    Some(RequestBatch::new(submission.into(), topology, requests))
}

/// Encodes the replies into one buffer, which keeps `reservation` alive until the buffer has been
/// sent.
fn encode_replies(
    finished: Vec<FinishedRequest>,
    protocols: &[Protocol],
    reservation: MemoryReservation,
) -> Vec<Reply> {
    let mut out = BytesMut::with_capacity(finished.iter().map(|reply| reply.bytes).sum());
    let mut ranges = Vec::with_capacity(finished.len());
    for FinishedRequest { place, reply, .. } in finished {
        let start = out.len();
        reply.encode(protocols[place], &mut out);
        ranges.push(start..out.len());
    }

    let out = attach_guard(out.freeze(), reservation);
    ranges.into_iter().map(|range| Reply::Bytes(out.slice(range))).collect()
}

/// Builds the reply to `request` from the leader's `encoded` reply. The leader never sees the
/// `EXEC` steps that the connection has already answered, so their replies are merged in here.
fn merge_forwarded_reply(request: &LocatedRequest, encoded: Bytes) -> Option<ClientReply> {
    if let Content::Typed(_) = request.content {
        return ClientReply::decode_typed(encoded);
    }

    let reply = ClientReply::Encoded(encoded);
    let Some(steps) = partly_answered_steps(request) else { return Some(reply) };
    let Value::Array(replies) = reply.decoded(request.protocol)? else { return Some(reply) };

    let mut replies = replies.into_iter();
    let reply = |step: &Step| match step {
        Step::Known(reply) => Some(reply.clone()),
        Step::Call(_) => replies.next(),
    };
    steps.iter().map(reply).collect::<Option<_>>().map(Value::Array).map(ClientReply::Value)
}

/// Returns the steps of an `EXEC` request if the connection has already answered some of them.
fn partly_answered_steps(request: &LocatedRequest) -> Option<&[Step]> {
    let Content::Exec(exec) = &request.content else { return None };
    (exec.calls().count() < exec.steps.len()).then_some(&exec.steps)
}
