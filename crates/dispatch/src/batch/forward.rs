//! Forwards a request batch to the leader of its Raft group, which [serves](super::serve) a prefix
//! of it.

use bytes::Bytes;
use flin_commands::acl::User;
use flin_commands::{Call, CommandCategory, Step};
use flin_data::operation::{PREPARE_BYTES_MAX, Reply};
use flin_data::receipt::Ticket;
use flin_groups::RequestBatch as _;
use flin_groups::routing::forward::Run;
use flin_groups::routing::requests::RequestError;
use flin_groups::routing::router::{Attempt, Recovery};
use flin_proto::peer;
use flin_resp::{Protocol, Value};
use flin_storage::ids::{FeatureLevel, NodeId};
use prost::Message as _;

use super::request::{Content, LocatedRequest};
use super::serve::Ending;
use super::timing::Durations;
use super::{ClientReply, RequestBatch, StepError};
use crate::Services;
use crate::tickets::IssuedTicket;

/// The maximum encoded size of a forwarded batch. A larger batch would not fit into a message, so
/// it runs on the client's node. That node rejects the batch unless the data that it writes is
/// smaller than this limit.
const MESSAGE_BYTES_MAX: usize = PREPARE_BYTES_MAX + (3 << 20);

/// The maximum size of a forwarded request. A larger request might not fit into one message
/// together with the rest of its batch. `RESTORE` and `EXEC` can exceed this size.
const REQUEST_BYTES_MAX: usize = 48 << 20;

impl RequestBatch {
    /// Returns how many of the first `count` requests can be forwarded to another node. Oversized
    /// requests stay on this node.
    pub(super) fn forwardable(&self, count: usize) -> usize {
        let fits = |request: &&LocatedRequest| request.location.bytes <= REQUEST_BYTES_MAX;
        self.requests.iter().take(count).take_while(fits).count()
    }

    /// Forwards the first `count` requests to `leader`, which runs some or all of them.
    pub(super) async fn forward(&mut self, leader: NodeId, count: usize) -> Result<(), StepError> {
        let services = self.submission.services.clone();
        let issued = self.issue_ticket(&services, count);
        let message = self.encode(count, issued.as_ref().map(|issued| &issued.ticket));
        if message.encoded_len() > MESSAGE_BYTES_MAX {
            return Box::pin(self.run_optimistically(1)).await;
        }

        let run = Run::Part(message.encode_to_vec().into());
        let reports_durations = message.reports_durations;
        drop(message);

        let recovery = match issued {
            Some(_) => Recovery::Settle,
            None if self.only_reads(count) => Recovery::Resend,
            None => Recovery::None,
        };
        let attempt = services.router.send_batch(leader, self.partition(0), run, recovery).await;
        let mut replies = match (attempt, issued) {
            (Attempt::Done(Err(lost @ RequestError::Unknown(_))), Some(issued)) => {
                return Box::pin(self.settle(issued, count, lost)).await;
            }
            (attempt, _) => StepError::of(attempt, count)?,
        };

        let ending = Ending::take_from(&mut replies);
        if let Some(own_writes) = &self.submission.own_writes
            && let Some(report) = replies.pop_if(|last| matches!(last, Reply::Array(_)))
        {
            own_writes.add_reply(report);
        }

        let durations = if reports_durations {
            Durations::take_from(&mut replies)
        } else {
            Durations::default()
        };

        let done = replies.len();
        let encoded = replies.into_iter().map(Reply::parse::<Bytes>).collect::<Result<_, _>>();
        self.finish_forwarded(encoded.map_err(|_| malformed_reply(count))?, durations, count)?;

        match ending {
            Some(Ending::ReturnedToOrigin) if done < count => {
                return Box::pin(self.run_declined(count - done)).await;
            }
            Some(Ending::Failed) if done > 0 => {
                self.stop_at(self.finished[self.finished.len() - 1].place);
            }
            Some(Ending::Late(now)) => self.issued_min = now,
            _ => {}
        }
        Ok(())
    }

    /// Issues a ticket if one of the first `count` requests may write, and all nodes know receipts.
    fn issue_ticket<'a>(&self, services: &'a Services, count: usize) -> Option<IssuedTicket<'a>> {
        if !self.topology.allows(FeatureLevel::SIXTH) {
            return None;
        }

        // The receipt joins the first write, so that it adds no partition to a transaction.
        let first_write =
            self.requests.iter().take(count).position(|request| !request.only_reads)?;
        let issued = services.clock.now().max(self.issued_min);
        Some(services.tickets.issue(
            &self.topology.partitioner,
            self.partition(first_write),
            issued,
        ))
    }

    /// Finishes some of the first `count` requests with the leader's `encoded` replies.
    pub(super) fn finish_forwarded(
        &mut self,
        encoded: Vec<Bytes>,
        mut durations: Durations,
        count: usize,
    ) -> Result<(), StepError> {
        if encoded.len() > count {
            return Err(malformed_reply(count));
        }

        let mut replies = Vec::with_capacity(encoded.len());
        for (encoded, request) in encoded.into_iter().zip(&self.requests) {
            let reply = merge_forwarded_reply(request, encoded);
            replies.push(reply.ok_or_else(|| malformed_reply(count))?);
        }

        self.finished.reserve(replies.len());
        for reply in replies {
            self.observe(&self.requests[0], durations.next_us());
            self.reply_to_first(reply);
        }
        Ok(())
    }

    /// Encodes the first `count` requests as a message for another node.
    fn encode(&self, count: usize, ticket: Option<&Ticket>) -> peer::Part {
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
            reports_durations: self.submission.caller().is_some()
                && self.topology.allows(FeatureLevel::SIXTH),
            stops_at_failure: self.submission.stops_at_failure(),
            ticket: ticket.map(|Ticket { key, sequence, issued }| peer::Ticket {
                key: key.clone(),
                sequence: *sequence,
                issued_ms: issued.0,
            }),
        }
    }
}

fn malformed_reply(count: usize) -> StepError {
    let error = RequestError::Unknown("the reply of the leader is malformed".into());
    StepError::Failed { count, error }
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
