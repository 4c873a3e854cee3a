//! Serves the request batches that other nodes forward.
//!
//! The leader returns the encoded replies for a prefix of the batch. It may also roll back the next
//! request and *return it to its origin*, the client's node, which runs it as an optimistic
//! transaction. The leader returns a script that queries the client's node, changes the stored
//! scripts, or is denied a permission (denials are logged on the client's node). It also returns
//! slow requests that have no time limit, such as copying a large key.
//!
//! If the batch has a ticket, the leader replies after the first step that writes, because the
//! ticket has only one [receipt](super::receipt).

use std::collections::VecDeque;
use std::mem;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use flin_commands::acl::User;
use flin_commands::{Call, Command, Exec, Mode, Step};
use flin_data::database::Database;
use flin_data::operation::Reply;
use flin_data::receipt::{Ticket, Verdict};
use flin_groups::clock::yield_now;
use flin_groups::routing::requests::{BatchResult, RequestError, Requests};
use flin_groups::{LeadershipProof, STEP_BYTES_MAX};
use flin_proto::peer;
use flin_resp::Protocol;
use flin_storage::guarded_bytes::attach_guard;
use flin_storage::ids::{FeatureLevel, Timestamp};
use prost::Message as _;

use super::memory::FREE_REPLY_BYTES;
use super::request::{Content, LocatedRequest};
use super::timing::Durations;
use super::typed::TypedRequest;
use super::{FinishedRequest, RequestBatch, StepError};
use crate::Services;
use crate::client_memory::MemoryReservation;
use crate::own_writes::OwnWrites;
use crate::transaction::submission::{Order, Origin, ReceivedTicket, Submission};

/// The time after which a leader starts no further steps for a forwarded batch. The next step could
/// be a slow script, which would need all the time that is left until the sender times out.
const SERVE_TIME_BUDGET_US: u64 = 500_000;

/// How long a forwarded batch waits for the memory for its replies. Its sender waits twice as long.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(5);

/// A marker after a leader's replies, which tells the client's node how to continue. Without a
/// marker, that node sends the remaining requests again.
#[derive(Clone, Copy)]
pub(super) enum Ending {
    /// The client's node has to run the next request itself.
    ReturnedToOrigin,
    /// The last reply is a failure, behind which no request may run.
    Failed,
    /// The ticket was rejected. The next one must not be issued before this time.
    Late(Timestamp),
}

impl Ending {
    fn into_reply(self) -> Reply {
        match self {
            Ending::ReturnedToOrigin => Reply::Nil,
            Ending::Failed => Reply::Ok,
            Ending::Late(now) => Reply::from_count(now.0),
        }
    }

    /// Removes the marker from a leader's `replies`, if they have one.
    pub(super) fn take_from(replies: &mut Vec<Reply>) -> Option<Ending> {
        let ending = match replies.last()? {
            Reply::Nil => Ending::ReturnedToOrigin,
            Reply::Ok => Ending::Failed,
            Reply::Int(now) => Ending::Late(Timestamp(now.unsigned_abs())),
            _ => return None,
        };
        replies.pop();
        Some(ending)
    }
}

/// Runs a prefix of a batch that another node has forwarded. Returns the encoded replies, followed
/// by the requests' durations and their [own writes](OwnWrites) if the sender has asked for them,
/// and by a marker if the sender must not simply continue.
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
        return Ok(vec![Ending::ReturnedToOrigin.into_reply()]);
    };

    let reservation = services.memory.reservation_above(FREE_REPLY_BYTES as u64);
    loop {
        // If this node loses the leadership midway, it still returns the replies that it has.
        let served = batch.serve().await;
        match served {
            Err(RequestError::NotLeader { .. }) if !batch.finished.is_empty() => {}
            served => served?,
        }
        batch.deliver_messages().await;

        // If some replies fit, the sender resends the remaining requests.
        let lacking = batch.charge_replies(&reservation);
        let Some(bytes) = lacking.filter(|_| batch.finished.is_empty()) else { break };

        let waited_us = services.clock.monotonic_us() - batch.submission.received_us;
        let limit = MEMORY_TIMEOUT.saturating_sub(Duration::from_micros(waited_us));
        Box::pin(batch.reserve_replies(bytes, &reservation, limit)).await;
        if !batch.finished.is_empty() {
            break;
        }
    }

    let RequestBatch { submission, mut finished, stopped_at, .. } = batch;
    let ending = match (stopped_at, submission.rejection()) {
        (_, Some(Verdict::Used)) => {
            return Err(RequestError::Unknown("its sender has given up on it".into()));
        }
        // Only reads can have run behind the failure, so their replies can be dropped.
        (Some(place), _) => {
            finished.truncate(place + 1);
            Some(Ending::Failed)
        }
        (None, Some(Verdict::Late(now))) => Some(Ending::Late(now)),
        (None, _) => submission.is_returned_to_origin().then_some(Ending::ReturnedToOrigin),
    };

    let durations = submission.reports_durations.then(|| Durations::encode(&finished));
    let mut replies = encode_replies(finished, reservation);
    replies.extend(durations);
    replies.extend(submission.own_writes.as_ref().map(OwnWrites::take_reply));
    replies.extend(ending.map(Ending::into_reply));
    Ok(replies)
}

impl RequestBatch {
    /// Runs requests that another node has forwarded, until they are done or it is time to reply.
    async fn serve(&mut self) -> Result<(), RequestError> {
        let services = self.submission.services.clone();
        let received_us = self.submission.received_us;

        let mut is_first_step = true;
        while !self.requests.is_empty() && self.may_continue() {
            // Reads from memory never suspend, so let the event loop run its other tasks.
            if !mem::take(&mut is_first_step) {
                yield_now().await;
            }

            self.locate(services.router.topology());
            let partition = self.requests[0].location.partition;

            // A leader that does not serve at the cluster's feature level is about to hand over,
            // and one that does not know receipts yet is about to learn the level.
            let is_serving = self.topology.serving.is_ok()
                && (self.submission.ticket().is_none()
                    || self.topology.allows(FeatureLevel::SIXTH));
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

/// Decodes a forwarded batch. Returns `None` if this node does not understand the message.
fn decode(
    services: &Arc<Services>,
    message: Bytes,
    proof: Option<LeadershipProof>,
) -> Option<RequestBatch> {
    let peer::Part {
        rights,
        requests,
        has_flushed_scripts,
        reports_writes,
        reports_durations,
        stops_at_failure,
        ticket,
        user_name,
    } = peer::Part::decode(message).ok()?;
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
    let ticket = ticket.map(|peer::Ticket { key, sequence, issued_ms }| ReceivedTicket {
        partition: topology.partitioner.partition_of(&key),
        ticket: Ticket { key, sequence, issued: Timestamp(issued_ms) },
        rejection: OnceLock::new(),
    });
    if ticket.as_ref().is_some_and(|received| !Database::is_receipt_key(&received.ticket.key)) {
        return None;
    }

    let is_returned = false.into();
    let origin = Origin::Peer { user, user_name, has_flushed_scripts, is_returned, proof, ticket };
    let mut submission = Submission::new(services.clone(), origin, Mode::Proxy);
    if stops_at_failure {
        submission.order = Order::Total;
    }
    submission.reports_durations = reports_durations;
    submission.own_writes = reports_writes.then(OwnWrites::default);
    Some(RequestBatch::new(submission.into(), topology, requests))
}

/// Encodes the replies into one buffer, which keeps `reservation` alive until the buffer has been
/// sent.
fn encode_replies(finished: Vec<FinishedRequest>, reservation: MemoryReservation) -> Vec<Reply> {
    let mut out = BytesMut::with_capacity(finished.iter().map(|reply| reply.bytes).sum());
    let mut ranges = Vec::with_capacity(finished.len());
    for FinishedRequest { protocol, reply, .. } in finished {
        let start = out.len();
        reply.encode(protocol, &mut out);
        ranges.push(start..out.len());
    }

    let out = attach_guard(out.freeze(), reservation);
    ranges.into_iter().map(|range| Reply::Bytes(out.slice(range))).collect()
}
