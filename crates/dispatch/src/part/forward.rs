//! Sends a part to the node that leads its group, and serves the parts of other nodes.
//!
//! The leader returns the encoded replies of the first requests. It may *hand back* the next one,
//! undone, and the client's node runs that as an optimistic transaction. That happens if a script
//! asks about that node, changes the stored scripts, or is refused a right, which is logged there.
//! It also happens to requests without a time limit that take long, such as the copy of a large
//! key.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use flin_acl::User;
use flin_commands::{Call, Command, Exec, Group, Mode, Step};
use flin_data::database::Database;
use flin_data::operation::{PREPARE_BYTES_MAX, Reply};
use flin_groups::routing::forward::Run;
use flin_groups::routing::requests::{BatchResult, RequestError, Requests};
use flin_groups::{Job, STEP_BYTES_MAX};
use flin_proto::peer;
use flin_resp::{Protocol, Value};
use flin_storage::guarded_bytes::attach_guard;
use flin_storage::ids::NodeId;
use prost::Message as _;

use super::dispatch::reserve;
use super::request::{Content, PartRequest};
use super::typed::TypedRequest;
use super::{Answer, Finished, Part, StepError};
use crate::Services;
use crate::client_memory::MemoryReservation;
use crate::transaction::submission::{Origin, Submission};

/// A larger part would fit into no message. It runs on the client's node, which refuses it unless
/// it writes less.
const MESSAGE_BYTES_MAX: usize = PREPARE_BYTES_MAX + (3 << 20);

/// A leader begins no further step after so long. The next step may be a slow script, which needs
/// the rest of the time that the sender waits.
const SERVING_US_GOAL: u64 = 500_000;
/// A longer request might not fit into a message with the others. A `RESTORE` or an `EXEC` can be
/// that long.
const REQUEST_BYTES_MAX: usize = 48 << 20;

/// Replies of so many bytes are returned however short memory is.
const FREE_REPLY_BYTES: u64 = 16 << 10;

impl Part {
    /// How many of the first `count` requests another node can run. The reply to an `EXEC` with
    /// steps that the connection has answered is decoded here, and that of a script may be too deep
    /// for it.
    pub(super) fn forwardable(&self, count: usize) -> usize {
        let stays = |it: &PartRequest| {
            it.location.bytes > REQUEST_BYTES_MAX
                || (known_steps(it).is_some() && it.content.has_script())
        };
        self.requests.iter().take(count).take_while(|request| !stays(request)).count()
    }

    /// Lets the `leader` run some of the first `count` requests.
    pub(super) async fn forward(&mut self, leader: NodeId, count: usize) -> Result<(), StepError> {
        let message = self.encode(count);
        if message.encoded_len() > MESSAGE_BYTES_MAX {
            return Box::pin(self.run_optimistically(1)).await;
        }

        let run = Run::Part(message.encode_to_vec().into());
        drop(message);
        let (done, is_handed_back) = self.send(leader, count, run).await?;
        match is_handed_back && done < count {
            true => Box::pin(self.run_declined(count - done)).await,
            false => Ok(()),
        }
    }

    /// Sends the first `count` requests as `run`. Returns how many are done, and whether the leader
    /// has handed the next one back.
    async fn send(
        &mut self,
        leader: NodeId,
        count: usize,
        run: Run,
    ) -> Result<(usize, bool), StepError> {
        let services = self.submission.services.clone();
        let partition = self.partition(0);
        let attempt = services.router.send_job(leader, partition, run, self.only_reads(count));
        let mut replies = StepError::of(attempt.await, count)?;
        let is_handed_back = replies.pop_if(|last| *last == Reply::Nil).is_some();

        let done = replies.len();
        let answer = |(reply, request)| match reply {
            Reply::Bytes(encoded) => complete(request, encoded),
            _ => None,
        };
        let answers =
            replies.into_iter().zip(&self.requests).map(answer).collect::<Option<Vec<_>>>();
        let Some(answers) = answers.filter(|_| done <= count) else {
            let error = RequestError::Unknown("the reply of the leader is malformed".into());
            return Err(StepError::Failed { count, error });
        };
        self.finished.reserve(done);
        answers.into_iter().for_each(|answer| self.answer_first(answer));
        Ok((done, is_handed_back))
    }

    /// The message with the first `count` requests.
    fn encode(&self, count: usize) -> peer::Part {
        let encode_call = |call: &Call| peer::Call {
            database: call.database.number().into(),
            arguments: call.arguments.clone(),
            shard: call.shard,
        };
        let encode_watched = |(key, mark)| peer::WatchedKey { key, mark };
        let encode_request = |request: &PartRequest| {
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

        // This node has checked the rights for the keys that a request names.
        let may_use_others =
            |call: &Call| call.command.group == Group::Scripting || call.keys().next().is_none();
        let needs_rights =
            requests().flat_map(|request| request.content.calls()).any(may_use_others);
        let user = self.submission.user().filter(|_| needs_rights);
        peer::Part {
            rights: user.map_or_else(Vec::new, User::rights),
            requests: requests().map(encode_request).collect(),
            has_flushed_scripts: needs_rights
                && self.submission.services.scripting.was_just_flushed(),
        }
    }

    /// Runs requests of another node until it is time to reply.
    async fn serve(&mut self) -> Result<(), RequestError> {
        let services = self.submission.services.clone();
        let received_us = self.submission.received_us;
        while !self.requests.is_empty() && !self.submission.is_handed_back() {
            self.locate(services.router.topology());
            let partition = self.requests[0].location.partition;
            let Some(partition) = partition.filter(|it| self.topology.leads(*it)) else {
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
                // The cause may lie in this node, which may be stopping.
                Err(_) => return Err(RequestError::NotLeader { leader: None }),
            }
            if self.finished.iter().map(|it| it.bytes).sum::<usize>() >= STEP_BYTES_MAX
                || services.clock.monotonic_us() > received_us + SERVING_US_GOAL
            {
                break;
            }
        }
        Ok(())
    }
}

/// Runs the first requests of a part that another node has forwarded. Returns their encoded
/// replies, and after these [`Reply::Nil`] if the next one is handed back.
///
/// # Errors
/// [`RequestError::NotLeader`], and then nothing is done; [`RequestError::Unknown`].
pub async fn serve_part(services: &Arc<Services>, message: Bytes) -> BatchResult {
    // A newer node may know other commands and rules.
    let Some(mut part) = decode(services, message) else { return Ok(vec![Reply::Nil]) };
    let protocols: Vec<_> = part.requests.iter().map(|request| request.protocol).collect();
    let served = part.serve().await;
    match served {
        Err(RequestError::NotLeader { .. }) if !part.finished.is_empty() => {}
        served => served?,
    }
    part.deliver_messages().await;

    let Part { submission, mut finished, .. } = part;
    let reservation = services.memory.reservation_above(FREE_REPLY_BYTES);
    reserve(&mut finished, &reservation);
    let mut replies = encode_replies(finished, &protocols, reservation);
    replies.extend(submission.is_handed_back().then_some(Reply::Nil));
    Ok(replies)
}

fn decode(services: &Arc<Services>, message: Bytes) -> Option<Part> {
    let peer::Part { rights, requests, has_flushed_scripts } = peer::Part::decode(message).ok()?;
    let topology = services.router.topology();
    let decode_call = |peer::Call { database, arguments, shard }| {
        let command = Command::find(arguments.first()?).filter(|it| it.accepts(arguments.len()))?;
        Some(Call { command, database: Database::new(database.into())?, arguments, shard })
    };
    let decode_request = |(place, request)| {
        let peer::PartRequest { is_exec, is_resp3, mut calls, watched, typed } = request;
        let content = if let Some(typed) = typed {
            Content::Typed(TypedRequest::decode(typed)?)
        } else if is_exec {
            let steps = calls.into_iter().map(|call| decode_call(call).map(Step::Call));
            let watched = watched.into_iter().map(|it| (it.key, it.mark)).collect();
            Content::Exec(Exec { steps: steps.collect::<Option<_>>()?, watched })
        } else {
            Content::Call(decode_call(calls.pop()?)?)
        };
        let protocol = if is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 };
        Some(PartRequest::new(place, content, protocol, false, &topology))
    };
    let requests = requests.into_iter().enumerate().map(decode_request);
    let requests = requests.collect::<Option<VecDeque<_>>>()?;

    let user =
        if rights.is_empty() { None } else { Some(User::default().with(&rights).ok()?.into()) };
    let origin = Origin::Peer { user, has_flushed_scripts, are_handed_back: false.into() };
    let submission = Arc::new(Submission::new(services.clone(), origin, Mode::Proxy));
    Some(Part::new(submission, topology, requests))
}

/// Encodes replies into one buffer, which holds their `reservation` until it is sent.
fn encode_replies(
    finished: Vec<Finished>,
    protocols: &[Protocol],
    reservation: MemoryReservation,
) -> Vec<Reply> {
    let mut out = BytesMut::with_capacity(finished.iter().map(|it| it.bytes).sum());
    let mut ranges = Vec::with_capacity(finished.len());
    for Finished { place, answer, .. } in finished {
        let start = out.len();
        answer.encode(protocols[place], &mut out);
        ranges.push(start..out.len());
    }
    let out = attach_guard(out.freeze(), reservation);
    ranges.into_iter().map(|range| Reply::Bytes(out.slice(range))).collect()
}

/// The answer to `request` from the `encoded` reply of a leader. That has not seen the steps of an
/// `EXEC` that the connection has answered.
fn complete(request: &PartRequest, encoded: Bytes) -> Option<Answer> {
    if let Content::Typed(_) = request.content {
        return Answer::decode_typed(encoded);
    }
    let answer = Answer::Encoded(encoded);
    let Some(steps) = known_steps(request) else { return Some(answer) };
    let Value::Array(replies) = answer.decoded(request.protocol)? else { return Some(answer) };

    let mut replies = replies.into_iter();
    let reply = |step: &Step| match step {
        Step::Known(reply) => Some(reply.clone()),
        Step::Call(_) => replies.next(),
    };
    steps.iter().map(reply).collect::<Option<_>>().map(Value::Array).map(Answer::Value)
}

/// The steps of an `EXEC`, if the connection has answered some of them.
fn known_steps(request: &PartRequest) -> Option<&[Step]> {
    let Content::Exec(exec) = &request.content else { return None };
    (exec.calls().count() < exec.steps.len()).then_some(&exec.steps)
}
