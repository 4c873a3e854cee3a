//! Queues over gRPC.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flin_dispatch::Services;
use flin_dispatch::keyspace::queues::DeadMessageCursor;
use flin_commands::redis::queues::receipts_by_shard;
use flin_dispatch::keyspace::reply::{number, numbers};
use flin_data::operation::{Message, QueueRead, QueueSetting, QueueWrite, Receipt, Reply};
use flin_groups::routing::requests::Requests;
use flin_proto::keys::messages_response::Message as Told;
use flin_proto::keys::queues_server::Queues;
use flin_proto::keys::{
    AcknowledgeRequest, ConfigureQueueRequest, CountResponse, ExtendRequest, Lengths,
    MessagesResponse, PeekRequest, PushRequest, PushResponse, QueueRequest, QueueSettings,
    ReceiptsResponse, RedriveRequest, RedriveResponse, ReturnRequest, TakeRequest,
};
use prost::Message as _;
use tonic::{Request, Response, Status};

use super::caller::{Caller, authorized};
use super::keys::{convert, keyspace};
use super::memory_limit::{reservation_of, reserve};

/// `flin.v1.Queues`.
pub(super) struct QueuesService(pub(super) Arc<Services>);

impl QueuesService {
    fn queues(&self) -> Result<flin_dispatch::keyspace::queues::Queues<'_>, Status> {
        Ok(flin_dispatch::keyspace::queues::Queues { keyspace: keyspace(&self.0)? })
    }

    async fn write(&self, queue: &Bytes, write: QueueWrite) -> Result<Reply, Status> {
        Ok(self.queues()?.write(queue, write).await?)
    }

    async fn read(&self, queue: &Bytes, read: QueueRead) -> Result<Reply, Status> {
        Ok(self.queues()?.read(queue, read).await?)
    }

    /// Does something with leased messages, and answers how many of the receipts were still good.
    async fn settle(
        &self,
        queue: &Bytes,
        receipts: &[String],
        write: impl Fn(Vec<Receipt>) -> QueueWrite,
    ) -> Result<Response<ReceiptsResponse>, Status> {
        let receipts = receipts.iter().map(String::as_str);
        let writes = receipts_by_shard(receipts, write).map_err(convert::refusal)?;
        let settled = self.queues()?.settle(queue, writes).await?;
        Ok(Response::new(ReceiptsResponse { good: number(&settled)? }))
    }
}

/// Messages in an answer; those that are dead carry a reason in place of a receipt.
fn messages(reply: Reply, dead: bool) -> Result<MessagesResponse, Status> {
    let Reply::Array(messages) = reply else { return Err(convert::unexpected(&reply)) };
    let message = |message: Reply| {
        let Reply::Array(parts) = message else { return Err(convert::unexpected(&message)) };
        let Ok([Reply::Int(id), note, Reply::Bytes(payload), Reply::Int(deliveries), headers]) =
            <[Reply; 5]>::try_from(parts)
        else {
            return Err(Status::internal("a message of an unknown form"));
        };
        let note = if let Reply::Bytes(note) = note { text(&note) } else { String::new() };
        let (receipt, reason) = if dead { (String::new(), note) } else { (note, String::new()) };
        Ok(Told {
            id: id.unsigned_abs(),
            receipt,
            payload,
            deliveries: u32::try_from(deliveries).unwrap_or(u32::MAX),
            headers: named(headers),
            reason,
        })
    };
    let messages = messages.into_iter().map(message).collect::<Result<_, _>>()?;
    Ok(MessagesResponse { messages })
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn named(headers: Reply) -> HashMap<String, String> {
    let Reply::Array(parts) = headers else { return HashMap::new() };
    let parts: Vec<String> = parts
        .iter()
        .map(|part| if let Reply::Bytes(part) = part { text(part) } else { String::new() })
        .collect();
    parts.as_chunks::<2>().0.iter().cloned().map(|[name, value]| (name, value)).collect()
}

fn settings(given: &QueueSettings) -> Vec<(QueueSetting, u64)> {
    let given = [
        (QueueSetting::MaxDeliveries, given.max_deliveries),
        (QueueSetting::VisibilityMs, given.visibility_ms),
        (QueueSetting::RetentionMs, given.retention_ms),
        (QueueSetting::MaxLength, given.max_length),
        (QueueSetting::DropOldest, given.drop_oldest.map(u64::from)),
        (QueueSetting::DeduplicationMs, given.deduplication_ms),
        (QueueSetting::Shards, given.shards),
    ];
    given.into_iter().filter_map(|(setting, value)| Some((setting, value?))).collect()
}

#[tonic::async_trait]
impl Queues for QueuesService {
    async fn push(&self, request: Request<PushRequest>) -> Result<Response<PushResponse>, Status> {
        let PushRequest { queue, messages, priority, delay_ms, ttl_ms } =
            authorized(request, "q.push", |it| &it.queue)?;
        let messages = messages.into_iter().map(|message| Message {
            payload: message.payload,
            headers: message.headers.into_iter().flat_map(|(k, v)| [k.into(), v.into()]).collect(),
            deduplication: message.deduplication,
        });
        // One that is too high is refused by the check of the write.
        let priority = u8::try_from(priority).unwrap_or(u8::MAX);
        let messages = messages.collect();
        let write = QueueWrite::Push { messages, priority, delay_ms, ttl_ms, to_shard: false };
        let reply = self.write(&queue, write).await?;
        let Reply::Array(ids) = reply else { return Err(convert::unexpected(&reply)) };
        let id = |id: &Reply| if let Reply::Int(id) = id { id.unsigned_abs() } else { 0 };
        Ok(Response::new(PushResponse { ids: ids.iter().map(id).collect() }))
    }

    async fn take(
        &self,
        request: Request<TakeRequest>,
    ) -> Result<Response<MessagesResponse>, Status> {
        let reservation = reservation_of(&request);
        let mut caller = Caller::of(&request)?;
        let TakeRequest { queue, count, visible_ms, wait_ms } = request.into_inner();
        let command = if visible_ms == Some(0) { "q.pop" } else { "q.take" };
        let needed = [command.into(), queue.clone()];
        caller.check_request(&needed)?;
        let lease = QueueWrite::Lease { count: count.max(1), visible_ms };
        let wait = Duration::from_millis(wait_ms);
        let taken = self.queues()?.take(&queue, lease, wait, caller.0.revoked(&needed)).await;
        let taken = messages(taken?, false)?;
        if taken.messages.is_empty() {
            caller.check_request(&needed)?;
        }
        reserve(reservation.as_deref(), taken.encoded_len())?;
        Ok(Response::new(taken))
    }

    async fn acknowledge(
        &self,
        request: Request<AcknowledgeRequest>,
    ) -> Result<Response<ReceiptsResponse>, Status> {
        let AcknowledgeRequest { queue, receipts } = authorized(request, "q.ack", |it| &it.queue)?;
        self.settle(&queue, &receipts, |receipts| QueueWrite::Acknowledge { receipts }).await
    }

    async fn r#return(
        &self,
        request: Request<ReturnRequest>,
    ) -> Result<Response<ReceiptsResponse>, Status> {
        let ReturnRequest { queue, receipts, delay_ms, reason } =
            authorized(request, "q.nack", |it| &it.queue)?;
        let reason = Bytes::from(reason);
        let give_back =
            |receipts| QueueWrite::Return { receipts, delay_ms, reason: reason.clone() };
        self.settle(&queue, &receipts, give_back).await
    }

    async fn extend(
        &self,
        request: Request<ExtendRequest>,
    ) -> Result<Response<ReceiptsResponse>, Status> {
        let ExtendRequest { queue, receipts, visible_ms } =
            authorized(request, "q.extend", |it| &it.queue)?;
        self.settle(&queue, &receipts, |receipts| QueueWrite::Extend { receipts, visible_ms }).await
    }

    async fn peek(
        &self,
        request: Request<PeekRequest>,
    ) -> Result<Response<MessagesResponse>, Status> {
        let reservation = reservation_of(&request);
        let command = if request.get_ref().dead { "q.dead" } else { "q.peek" };
        let PeekRequest { queue, count, dead } = authorized(request, command, |it| &it.queue)?;
        let count = count.max(1);
        let read = if dead { QueueRead::Dead { count } } else { QueueRead::Peek { count } };
        let found = messages(self.read(&queue, read).await?, dead)?;
        reserve(reservation.as_deref(), found.encoded_len())?;
        Ok(Response::new(found))
    }

    async fn redrive(
        &self,
        request: Request<RedriveRequest>,
    ) -> Result<Response<RedriveResponse>, Status> {
        let RedriveRequest { queue, count, reason, after, shard } =
            authorized(request, "q.redrive", |it| &it.queue)?;
        let count = if count == 0 { u32::MAX } else { count };
        let from = DeadMessageCursor { shard, after };
        let redriven = self.queues()?.redrive(&queue, count, reason.into(), from).await;
        let (count, next) = redriven?;
        let DeadMessageCursor { shard, after: next } = next.unwrap_or_default();
        Ok(Response::new(RedriveResponse { count, next, shard }))
    }

    async fn purge(
        &self,
        request: Request<QueueRequest>,
    ) -> Result<Response<CountResponse>, Status> {
        let purged = self
            .write(&authorized(request, "q.purge", |it| &it.queue)?.queue, QueueWrite::Purge)
            .await?;
        Ok(Response::new(CountResponse { count: number(&purged)? }))
    }

    async fn delete(
        &self,
        request: Request<QueueRequest>,
    ) -> Result<Response<CountResponse>, Status> {
        let deleted =
            self.queues()?.delete(&authorized(request, "q.delete", |it| &it.queue)?.queue).await;
        let count = u64::from(deleted?);
        Ok(Response::new(CountResponse { count }))
    }

    async fn get_lengths(
        &self,
        request: Request<QueueRequest>,
    ) -> Result<Response<Lengths>, Status> {
        let reply = self
            .read(&authorized(request, "q.len", |it| &it.queue)?.queue, QueueRead::Lengths)
            .await?;
        let [ready, leased, delayed, dead] = numbers(reply)?;
        Ok(Response::new(Lengths { ready, leased, delayed, dead }))
    }

    async fn configure(
        &self,
        request: Request<ConfigureQueueRequest>,
    ) -> Result<Response<QueueSettings>, Status> {
        let mut caller = Caller::of(&request)?;
        let ConfigureQueueRequest { queue, settings } = request.into_inner();
        let settings = settings.as_ref().map(self::settings).unwrap_or_default();
        caller.check(if settings.is_empty() { "q.len" } else { "q.config" }, &queue)?;
        if !settings.is_empty() {
            self.write(&queue, QueueWrite::Configure { settings }).await?;
        }
        let reply = self.read(&queue, QueueRead::Settings).await?;
        let [deliveries, visibility, retention, length, drop_oldest, deduplication, shards] =
            numbers(reply)?;
        Ok(Response::new(QueueSettings {
            max_deliveries: Some(deliveries),
            visibility_ms: Some(visibility),
            retention_ms: Some(retention),
            max_length: Some(length),
            drop_oldest: Some(drop_oldest > 0),
            deduplication_ms: Some(deduplication),
            shards: Some(shards),
        }))
    }
}
