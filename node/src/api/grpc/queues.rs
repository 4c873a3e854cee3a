//! The gRPC service for queues.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flin_commands::errors::out_of_range;
use flin_commands::redis::queues::receipts_by_shard;
use flin_commands::shards::queues::{self, DeadLetterCursor};
use flin_data::operation::{
    AddOutcome, Added, InvalidCron, Job, Kind, LeaseTerms, Message, MessageDescription,
    QueueConfiguration, QueueLengths, QueueMessage, QueueRead, QueueSetting, QueueWrite, Receipt,
    Reply, ScheduleChange, Taker, Uniqueness,
};
use flin_dispatch::Services;
use flin_dispatch::keyspace::Keyspace;
use flin_dispatch::keyspace::reply::{array, parse};
use flin_proto::keys::messages_response::Message as ResponseMessage;
use flin_proto::keys::queues_server::Queues;
use flin_proto::keys::{
    AcknowledgeRequest, AddRequest, AddResponse, ConfigureQueueRequest, CountResponse,
    ExtendRequest, FindResponse, JobRequest, Lengths, ListQueuesRequest, ListQueuesResponse,
    MessagesResponse, PeekRequest, PostponeRequest, PushRequest, PushResponse, QueueRequest,
    QueueSettings, ReceiptsResponse, RedriveRequest, RedriveResponse, RejectRequest, RemoveRequest,
    ReturnRequest, TakeRequest, add_request, add_response, find_response,
};
use tonic::{Request, Response, Status};

use super::caller::{Caller, authorized};
use super::keys::{convert, keyspace};
use super::memory_limit::{reservation_of, reserve, respond};
use crate::answer::GrpcResult;

/// The `flin.v1.Queues` service.
pub(super) struct QueuesService(pub(super) Arc<Services>);

impl QueuesService {
    fn queues(&self) -> Result<queues::Queues<Keyspace<'_>>, Status> {
        Ok(keyspace(&self.0)?.queues())
    }

    /// Acknowledges, returns or extends leased messages, and responds with the number of valid
    /// receipts.
    async fn settle(
        &self,
        queue: &Bytes,
        receipts: &[String],
        write: impl Fn(Vec<Receipt>) -> QueueWrite,
    ) -> GrpcResult<ReceiptsResponse> {
        let receipts = receipts.iter().map(String::as_str);
        let writes = receipts_by_shard(receipts, write).map_err(convert::refusal)?;
        let settled = self.queues()?.settle(queue, writes).await?;
        Ok(Response::new(ReceiptsResponse { good: parse(settled)? }))
    }
}

/// Converts a reply into a list of messages. Dead letters have a reason instead of a receipt.
fn messages(reply: Reply, dead: bool) -> Result<MessagesResponse, Status> {
    let message = |mut message: Reply| -> Result<_, Status> {
        let LeaseTerms { lease_ms, timeout_ms } =
            LeaseTerms::take_from(&mut message).unwrap_or_default();
        let QueueMessage { id, note, payload, deliveries, headers } = parse(message)?;
        let note = text(&note.unwrap_or_default());
        let (receipt, reason) = if dead { (String::new(), note) } else { (note, String::new()) };
        let headers = header_map(&headers);
        Ok(ResponseMessage {
            id,
            receipt,
            payload,
            deliveries,
            headers,
            reason,
            lease_ms,
            timeout_ms,
        })
    };
    let messages = array(reply)?.into_iter().map(message).collect::<Result<_, _>>()?;
    Ok(MessagesResponse { messages })
}

fn header_map(headers: &[Bytes]) -> HashMap<String, String> {
    headers.as_chunks::<2>().0.iter().map(|[name, value]| (text(name), text(value))).collect()
}

fn header_list(headers: HashMap<String, String>) -> Vec<Bytes> {
    headers.into_iter().flat_map(|(name, value)| [name.into(), value.into()]).collect()
}

/// Saturates a priority. The write's own check rejects a priority that is too high.
fn priority_byte(priority: u32) -> u8 {
    u8::try_from(priority).unwrap_or(u8::MAX)
}

fn job(message: add_request::Message) -> Result<Job, Status> {
    let uniqueness = match message.uniqueness.try_into() {
        Ok(add_request::Uniqueness::Recent) => Uniqueness::Recent,
        Ok(add_request::Uniqueness::Unique) => Uniqueness::Unique,
        Ok(add_request::Uniqueness::Replace) => Uniqueness::Replace,
        Err(_) => return Err(Status::invalid_argument("unknown value for uniqueness")),
    };
    Ok(Job {
        message: Message {
            payload: message.payload,
            headers: header_list(message.headers),
            deduplication: message.job_id,
            group: message.group,
        },
        uniqueness,
        priority: priority_byte(message.priority),
        delay_ms: message.delay_ms,
        ttl_ms: message.ttl_ms,
        timeout_ms: message.timeout_ms,
        token: message.token,
    })
}

fn add_result(reply: Reply) -> Result<add_response::Result, Status> {
    if let Reply::Refused(refusal) = reply {
        return Ok(add_response::Result { error: refusal.to_string(), ..Default::default() });
    }

    let Added { id, outcome } = parse(reply)?;
    let outcome = match outcome {
        AddOutcome::Added => add_response::Outcome::Added,
        AddOutcome::Duplicate => add_response::Outcome::Duplicate,
        AddOutcome::Replaced => add_response::Outcome::Replaced,
    };
    Ok(add_response::Result { id, outcome: outcome.into(), error: String::new() })
}

/// Converts bytes to text for a response, replacing invalid UTF-8.
pub(super) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Returns the names of the queues or topics that the request's user can see, provided that the
/// user may run `command`.
pub(super) async fn names<T>(
    services: &Arc<Services>,
    request: Request<T>,
    command: &'static str,
    kind: Kind,
) -> Result<Vec<Bytes>, Status> {
    let reservation = reservation_of(&request);
    let mut caller = Caller::of(&request)?;
    caller.check_request(&[command.into()])?;
    let names = keyspace(services)?.names(kind, caller.0.user()).await?;
    reserve(reservation.as_deref(), names.iter().map(Bytes::len).sum())?;
    Ok(names)
}

/// Validates and returns the settings that the request specifies. The check happens here because
/// the state machine reports a rejection only as a numeric code, which cannot name the invalid
/// setting.
fn settings(given: &QueueSettings) -> Result<Vec<(QueueSetting, u64)>, Status> {
    let given = [
        (QueueSetting::MaxDeliveries, given.max_deliveries),
        (QueueSetting::VisibilityMs, given.visibility_ms),
        (QueueSetting::RetentionMs, given.retention_ms),
        (QueueSetting::MaxLength, given.max_length),
        (QueueSetting::DropOldest, given.drop_oldest.map(u64::from)),
        (QueueSetting::DeduplicationMs, given.deduplication_ms),
        (QueueSetting::Shards, given.shards),
        (QueueSetting::RetryDelayMs, given.retry_delay_ms),
        (QueueSetting::RetryDelayMaxMs, given.retry_delay_max_ms),
        (QueueSetting::Paused, given.paused.map(u64::from)),
        (QueueSetting::MaxLeased, given.max_leased),
        (QueueSetting::DeadRetentionMs, given.dead_retention_ms),
        (QueueSetting::TimeoutMs, given.timeout_ms),
    ];
    let check = |(setting, value): (QueueSetting, u64)| match setting.unit_and_range() {
        (_, allowed) if allowed.contains(&value) => Ok((setting, value)),
        (unit, allowed) => {
            Err(Status::invalid_argument(out_of_range(setting.as_str(), unit, &allowed)))
        }
    };
    given.into_iter().filter_map(|(setting, value)| Some((setting, value?))).map(check).collect()
}

/// Validates and returns the change to the schedule, if the request specifies one.
fn schedule(given: &QueueSettings) -> Result<Option<Box<ScheduleChange>>, Status> {
    let cron = given.schedule.as_deref().map(str::parse).transpose();
    let cron = cron.map_err(|error: InvalidCron| Status::invalid_argument(error.to_string()))?;
    let change = ScheduleChange { cron, payload: given.schedule_payload.clone() };
    Ok((change != ScheduleChange::default()).then(|| Box::new(change)))
}

#[tonic::async_trait]
impl Queues for QueuesService {
    async fn push(&self, request: Request<PushRequest>) -> GrpcResult<PushResponse> {
        let PushRequest { queue, messages, priority, delay_ms, ttl_ms } =
            authorized(request, "q.push", |body| &body.queue)?;
        let messages = messages.into_iter().map(|message| Message {
            payload: message.payload,
            headers: header_list(message.headers),
            deduplication: message.deduplication,
            group: message.group,
        });
        let priority = priority_byte(priority);
        let messages = messages.collect();
        let write = QueueWrite::Push { messages, priority, delay_ms, ttl_ms, to_shard: false };

        // A message that did not fit in the queue has a rejection instead of an id, and is reported
        // with id 0.
        let ids = array(self.queues()?.write(&queue, write).await?)?;
        let ids = ids.into_iter().map(|id| id.parse::<u64>().unwrap_or(0)).collect();
        Ok(Response::new(PushResponse { ids }))
    }

    async fn add(&self, request: Request<AddRequest>) -> GrpcResult<AddResponse> {
        let AddRequest { queue, messages } = authorized(request, "q.add", |body| &body.queue)?;
        let jobs = messages.into_iter().map(job).collect::<Result<_, _>>()?;

        let added = self.queues()?.write(&queue, QueueWrite::Add { jobs, to_shard: false }).await?;
        let results = array(added)?.into_iter().map(add_result).collect::<Result<_, _>>()?;
        Ok(Response::new(AddResponse { results }))
    }

    async fn find(&self, request: Request<JobRequest>) -> GrpcResult<FindResponse> {
        let reservation = reservation_of(&request);
        let JobRequest { queue, job_id } = authorized(request, "q.find", |body| &body.queue)?;
        let found = self.queues()?.read(&queue, QueueRead::Find { job_id }).await?;

        let message =
            parse::<Option<MessageDescription>>(found)?.map(|found| find_response::Message {
                id: found.id,
                state: found.state.as_str().into(),
                until_ms: found.waits_until_ms(),
                headers: header_map(&found.headers),
                payload: found.payload.unwrap_or_default(),
                priority: found.priority,
                deliveries: found.deliveries,
                reason: text(&found.reason.unwrap_or_default()),
            });
        respond(reservation.as_deref(), FindResponse { message })
    }

    async fn cancel(&self, request: Request<JobRequest>) -> GrpcResult<CountResponse> {
        let JobRequest { queue, job_id } = authorized(request, "q.cancel", |body| &body.queue)?;
        let cancelled = self.queues()?.write(&queue, QueueWrite::Cancel { job_id }).await?;
        Ok(Response::new(CountResponse { count: parse(cancelled)? }))
    }

    async fn take(&self, request: Request<TakeRequest>) -> GrpcResult<MessagesResponse> {
        let reservation = reservation_of(&request);
        let mut caller = Caller::of(&request)?;
        let TakeRequest { queue, count, visible_ms, wait_ms, taker } = request.into_inner();
        let command = if visible_ms == Some(0) { "q.pop" } else { "q.take" };
        let needed = [command.into(), queue.clone()];
        caller.check_request(&needed)?;

        let taker = taker.map(|taker| Taker {
            name: taker.name,
            sequence: taker.sequence,
            is_retry: taker.retry,
        });
        let lease = QueueWrite::Lease { count: count.max(1), visible_ms, taker };
        let wait = Duration::from_millis(wait_ms);
        let taken = keyspace(&self.0)?
            .take(&queue, lease, wait, caller.0.wait_until_revoked(&needed))
            .await;
        let taken = messages(taken?, false)?;

        if taken.messages.is_empty() {
            caller.check_request(&needed)?;
        }
        respond(reservation.as_deref(), taken)
    }

    async fn acknowledge(
        &self,
        request: Request<AcknowledgeRequest>,
    ) -> GrpcResult<ReceiptsResponse> {
        let AcknowledgeRequest { queue, receipts } =
            authorized(request, "q.ack", |body| &body.queue)?;
        self.settle(&queue, &receipts, |receipts| QueueWrite::Acknowledge { receipts }).await
    }

    async fn r#return(&self, request: Request<ReturnRequest>) -> GrpcResult<ReceiptsResponse> {
        let ReturnRequest { queue, receipts, delay_ms, reason } =
            authorized(request, "q.nack", |body| &body.queue)?;
        let reason = Bytes::from(reason);
        let give_back =
            |receipts| QueueWrite::Return { receipts, delay_ms, reason: reason.clone() };
        self.settle(&queue, &receipts, give_back).await
    }

    async fn postpone(&self, request: Request<PostponeRequest>) -> GrpcResult<ReceiptsResponse> {
        let PostponeRequest { queue, receipts, delay_ms } =
            authorized(request, "q.nack", |body| &body.queue)?;
        self.settle(&queue, &receipts, |receipts| QueueWrite::Postpone { receipts, delay_ms }).await
    }

    async fn reject(&self, request: Request<RejectRequest>) -> GrpcResult<ReceiptsResponse> {
        let RejectRequest { queue, receipts, reason } =
            authorized(request, "q.nack", |body| &body.queue)?;
        let reason = Bytes::from(reason);
        let reject = |receipts| QueueWrite::Reject { receipts, reason: reason.clone() };
        self.settle(&queue, &receipts, reject).await
    }

    async fn extend(&self, request: Request<ExtendRequest>) -> GrpcResult<ReceiptsResponse> {
        let ExtendRequest { queue, receipts, visible_ms } =
            authorized(request, "q.extend", |body| &body.queue)?;
        self.settle(&queue, &receipts, |receipts| QueueWrite::Extend { receipts, visible_ms }).await
    }

    async fn peek(&self, request: Request<PeekRequest>) -> GrpcResult<MessagesResponse> {
        let reservation = reservation_of(&request);
        let command = if request.get_ref().dead { "q.dead" } else { "q.peek" };
        let PeekRequest { queue, count, dead } = authorized(request, command, |body| &body.queue)?;
        let count = count.max(1);
        let read = if dead { QueueRead::Dead { count } } else { QueueRead::Peek { count } };
        let found = messages(self.queues()?.read(&queue, read).await?, dead)?;
        respond(reservation.as_deref(), found)
    }

    async fn redrive(&self, request: Request<RedriveRequest>) -> GrpcResult<RedriveResponse> {
        let RedriveRequest { queue, count, reason, after, shard } =
            authorized(request, "q.redrive", |body| &body.queue)?;
        let count = if count == 0 { u32::MAX } else { count };
        let from = DeadLetterCursor { shard, after };
        let (count, next) = self.queues()?.redrive(&queue, count, reason.into(), from).await?;
        let DeadLetterCursor { shard, after: next } = next.unwrap_or_default();
        Ok(Response::new(RedriveResponse { count, next, shard }))
    }

    async fn remove(&self, request: Request<RemoveRequest>) -> GrpcResult<CountResponse> {
        let RemoveRequest { queue, ids } = authorized(request, "q.remove", |body| &body.queue)?;
        let removed = self.queues()?.write(&queue, QueueWrite::Remove { ids }).await?;
        Ok(Response::new(CountResponse { count: parse(removed)? }))
    }

    async fn list(&self, request: Request<ListQueuesRequest>) -> GrpcResult<ListQueuesResponse> {
        let names = names(&self.0, request, "q.list", Kind::Queue).await?;
        Ok(Response::new(ListQueuesResponse { names }))
    }

    async fn purge(&self, request: Request<QueueRequest>) -> GrpcResult<CountResponse> {
        let queue = authorized(request, "q.purge", |body| &body.queue)?.queue;
        let purged = self.queues()?.write(&queue, QueueWrite::Purge).await?;
        Ok(Response::new(CountResponse { count: parse(purged)? }))
    }

    async fn delete(&self, request: Request<QueueRequest>) -> GrpcResult<CountResponse> {
        let queue = authorized(request, "q.delete", |body| &body.queue)?.queue;
        let count = u64::from(self.queues()?.delete(&queue).await?);
        Ok(Response::new(CountResponse { count }))
    }

    async fn get_lengths(&self, request: Request<QueueRequest>) -> GrpcResult<Lengths> {
        let queue = authorized(request, "q.len", |body| &body.queue)?.queue;
        let reply = self.queues()?.read(&queue, QueueRead::Lengths).await?;
        let QueueLengths { ready, leased, delayed, dead } = parse(reply)?;
        Ok(Response::new(Lengths { ready, leased, delayed, dead }))
    }

    async fn configure(
        &self,
        request: Request<ConfigureQueueRequest>,
    ) -> GrpcResult<QueueSettings> {
        let mut caller = Caller::of(&request)?;
        let ConfigureQueueRequest { queue, settings: given } = request.into_inner();
        let given = given.unwrap_or_default();
        let settings = settings(&given)?;
        let schedule = schedule(&given)?;

        let is_change = !settings.is_empty() || schedule.is_some();
        caller.check(if is_change { "q.config" } else { "q.len" }, &queue)?;
        if is_change {
            self.queues()?.write(&queue, QueueWrite::Configure { settings, schedule }).await?;
        }

        let QueueConfiguration { settings, schedule, schedule_payload } =
            self.queues()?.configuration(&queue).await?;

        // A user who may only count messages must not see their payloads.
        let may = |command: &'static str| caller.0.allows(&[command.into(), queue.clone()]);
        let schedule_payload = (may("q.peek") || may("q.config")).then_some(schedule_payload);
        let get = |setting| Some(settings.get(setting));
        Ok(Response::new(QueueSettings {
            max_deliveries: get(QueueSetting::MaxDeliveries),
            visibility_ms: get(QueueSetting::VisibilityMs),
            retention_ms: get(QueueSetting::RetentionMs),
            max_length: get(QueueSetting::MaxLength),
            drop_oldest: Some(settings.get(QueueSetting::DropOldest) > 0),
            deduplication_ms: get(QueueSetting::DeduplicationMs),
            shards: get(QueueSetting::Shards),
            retry_delay_ms: get(QueueSetting::RetryDelayMs),
            retry_delay_max_ms: get(QueueSetting::RetryDelayMaxMs),
            paused: Some(settings.get(QueueSetting::Paused) > 0),
            max_leased: get(QueueSetting::MaxLeased),
            dead_retention_ms: get(QueueSetting::DeadRetentionMs),
            timeout_ms: get(QueueSetting::TimeoutMs),
            schedule: Some(text(&schedule)),
            schedule_payload,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_names_the_setting_and_its_range() {
        let with =
            |shards| settings(&QueueSettings { max_length: Some(5), shards, ..Default::default() });
        assert_eq!(
            with(Some(32)).unwrap(),
            [(QueueSetting::MaxLength, 5), (QueueSetting::Shards, 32)]
        );
        let status = with(Some(33)).unwrap_err();
        assert_eq!(status.code(), tonic::Code::InvalidArgument);
        assert_eq!(status.message(), "shards must be a number from 1 to 32");
    }
}
