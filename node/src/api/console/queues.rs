//! API calls about queues and their messages.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{
    Inspection, Kind, MessageDescription, MessagePage, MessagePosition, MessageState,
    QUEUE_SHARDS_MAX, QueueConfiguration, QueueLengths, QueueRead, QueueSetting, QueueSettings,
    QueueWrite, Read, Refusal, Reply, Write, queue_shard_key,
};
use flin_dispatch::keyspace::OperationError;
use flin_dispatch::keyspace::reply::{array, parse};
use flin_proto::admin::QueueBacklog;
use serde::Deserialize;
use serde_json::{Value, json};

use super::call::{Call, Listing, Target};
use super::error::{ApiError, ApiResult};
use super::reader::{Gaps, ReadResult, Reader, run_buffered};
use super::text::{Text, excerpt, text};

/// The maximum number of messages on a page.
const PAGE_MESSAGES: usize = 50;

/// The maximum number of reads that are made to fill a page.
const PAGE_READS_MAX: u32 = QUEUE_SHARDS_MAX + 8;

/// The maximum number of dead-letter reasons that are listed.
const REASONS_MAX: usize = 10;
/// The maximum number of header names and values that are shown.
const HEADERS_MAX: usize = 200;

#[derive(Deserialize)]
pub(super) struct MessagesRequest {
    #[serde(flatten)]
    queue: Target,
    state: String,
    #[serde(default)]
    reason: Text,
    /// The `next` cursor of the previous page.
    from: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct ReasonsRequest {
    #[serde(flatten)]
    queue: Target,
    #[serde(default)]
    reason: Text,
}

/// A request about a single message. The id is a string, because it may be too large for a
/// JavaScript number.
#[derive(Deserialize)]
pub(super) struct MessageRequest {
    #[serde(flatten)]
    queue: Target,
    shard: u32,
    id: String,
}

#[derive(Deserialize)]
pub(super) struct PurgeRequest {
    #[serde(flatten)]
    queue: Target,
    /// The queue's name, retyped by the user as confirmation.
    confirmation: Text,
}

#[derive(Deserialize)]
pub(super) struct PauseRequest {
    #[serde(flatten)]
    queue: Target,
    paused: bool,
}

pub(super) async fn list(call: &Call, listing: Listing) -> Value {
    let snapshot = call.console.catalog.snapshot().await;
    let (rows, total) = listing.page(snapshot.queues(&call.login));
    let rows: Vec<_> = rows.into_iter().map(|row| row.queue_backlog()).collect();
    let mut gaps = snapshot.gaps.clone();
    let rows = mark_paused(&call.console.reader, &rows, &mut gaps).await;
    json!({ "rows": rows, "total": total, "gaps": gaps })
}

/// Converts a page of the catalog's queues to JSON, and adds whether each queue is paused. The
/// catalog does not know this, and may take hours to notice a change.
pub(super) async fn mark_paused(
    reader: &Reader,
    queues: &[QueueBacklog],
    gaps: &mut Vec<String>,
) -> Vec<Value> {
    let reads = queues.iter().map(|queue| is_paused(reader, queue));
    let mut unread = Gaps::default();
    let mut rows = Vec::new();
    for (queue, is_paused) in queues.iter().zip(run_buffered(reads.collect()).await) {
        let mut row = json!(queue);
        row["isPaused"] = unread.note(is_paused).unwrap_or_default().into();
        rows.push(row);
    }

    // An outage that the catalog has already reported needs no second notice.
    if gaps.is_empty() {
        *gaps = unread.sentences();
    }
    rows
}

async fn is_paused(reader: &Reader, queue: &QueueBacklog) -> ReadResult<bool> {
    let Some(database) = Database::new(queue.database.into()).filter(|_| !queue.bullmq) else {
        return Ok(false);
    };
    let key = database.key(&Text::from(queue.name.clone()).0);
    match settings(reader, &key).await {
        // The key has been reused for another type since the last scan.
        Err(OperationError::Refused(Refusal::WrongType)) => Ok(false),
        settings => Ok(settings?.get(QueueSetting::Paused) > 0),
    }
}

pub(super) async fn describe(call: &Call, queue: Target) -> ApiResult {
    let reader = &call.console.reader;
    let key = call.key_for("q.len", &queue)?;
    let QueueConfiguration { settings, schedule, schedule_payload } =
        reader.limited(&key, reader.keyspace()?.queues().configuration(&key)).await?;
    let lengths = (0..settings.shards()).map(|shard| read(reader, &key, shard, QueueRead::Lengths));
    let mut sum = QueueLengths::default();
    let mut gaps = Gaps::default();
    for lengths in run_buffered(lengths.collect()).await {
        sum.add_shard(gaps.note(lengths.and_then(parse)).unwrap_or_default());
    }

    let exists = sum != QueueLengths::default()
        || reader.read(Read::Type { key: key.clone() }).await? == Reply::Type(Some(Kind::Queue));
    let QueueLengths { ready, leased, delayed, dead } = sum;
    let may = |command: &str| call.allows(&[command.as_bytes(), &queue.name.0]);

    // A user who may only count messages must not see their payloads.
    let payload = (may("q.peek") || may("q.config")).then(|| excerpt(&schedule_payload));
    let schedule =
        (!schedule.is_empty()).then(|| json!({ "cron": text(&schedule), "payload": payload }));
    Ok(json!({
        "exists": exists,
        "counts": { "ready": ready, "leased": leased, "delayed": delayed, "dead": dead },
        "settings": settings.all().map(|(setting, value)| (setting.as_str(), value)),
        "isPaused": settings.get(QueueSetting::Paused) > 0,
        "schedule": schedule,
        "mayConfigure": may("q.config"),
        "mayFind": may("q.find"),
        "mayCancel": may("q.cancel"),
        "mayRedrive": may("q.redrive"),
        "mayPurge": may("q.purge"),
        "gaps": gaps.sentences(),
    }))
}

/// Returns a page of the messages in one state, going through the shards in order.
pub(super) async fn messages(call: &Call, request: MessagesRequest) -> ApiResult {
    let state = MessageState::ALL.into_iter().find(|state| state.as_str() == request.state);
    let state = state
        .ok_or_else(|| ApiError::invalid("the state must be ready, leased, delayed or dead"))?;
    let reader = &call.console.reader;
    let key = call.key_for(required_read_command(state), &request.queue)?;

    let invalid = || ApiError::invalid("`from` is not the `next` of a page");
    let cursor = request.from.as_deref().map(|text| parse_cursor(text).ok_or_else(invalid));
    let (mut shard, mut from) = cursor.transpose()?.unwrap_or_default();
    let shards = shards(reader, &key).await?;

    let mut rows = Vec::new();
    let mut gaps = Gaps::default();
    for _ in 0..PAGE_READS_MAX {
        if shard >= shards || rows.len() >= PAGE_MESSAGES {
            break;
        }

        let count = (PAGE_MESSAGES - rows.len()) as u32;
        let reason = request.reason.0.clone();
        let page = inspect(reader, &key, shard, Inspection::List { state, from, count, reason });
        let page: MessagePage = match page.await {
            Err(error) if shards == 1 => return Err(error.into()),
            page => gaps.note(page.and_then(parse)).unwrap_or_default(),
        };
        rows.extend(
            page.messages.iter().map(|message| to_json(message, Some(shard), reader.now_ms())),
        );
        (shard, from) =
            page.next.map_or((shard + 1, MessagePosition::default()), |next| (shard, next));
    }

    let next = (shard < shards).then(|| format!("{shard}.{}.{}", from.order, from.id));
    Ok(json!({ "rows": rows, "next": next, "gaps": gaps.sentences() }))
}

/// Returns the number of dead letters whose reason contains the given text, and the most frequent
/// of those reasons.
pub(super) async fn reasons(call: &Call, request: ReasonsRequest) -> ApiResult {
    let reader = &call.console.reader;
    let key = call.key_for("q.dead", &request.queue)?;
    let inspection = Inspection::Reasons { containing: request.reason.0 };
    let shards = 0..shards(reader, &key).await?;
    let replies = shards.map(|shard| inspect(reader, &key, shard, inspection.clone()));

    let mut matching = 0;
    let mut is_complete = true;
    let mut counts = BTreeMap::<_, u64>::new();
    for reply in run_buffered(replies.collect()).await {
        let Ok(Ok([complete, count, reasons])) = reply.map(Reply::into_parts) else {
            is_complete = false;
            continue;
        };
        is_complete &= parse::<bool>(complete)?;
        matching += parse::<u64>(count)?;
        for row in array(reasons)? {
            let [reason, count] = row.into_parts().map_err(OperationError::from)?;
            *counts.entry(text(&parse::<Bytes>(reason)?)).or_default() += parse::<u64>(count)?;
        }
    }

    let mut reasons: Vec<_> = counts.into_iter().collect();
    reasons.sort_by_key(|(_, count)| Reverse(*count));
    reasons.truncate(REASONS_MAX);
    Ok(json!({ "matching": matching, "isComplete": is_complete, "reasons": reasons }))
}

pub(super) async fn message(call: &Call, request: MessageRequest) -> ApiResult {
    Ok(to_json(&request.load(call).await?, Some(request.shard), call.console.reader.now_ms()))
}

pub(super) async fn download(call: &Call, request: MessageRequest) -> ApiResult<Bytes> {
    Ok(request.load(call).await?.payload.unwrap_or_default())
}

pub(super) async fn redrive_one(call: &Call, request: MessageRequest) -> ApiResult {
    request
        .modify_dead_letter(call, "q.redrive", QueueWrite::RedriveOne { id: request.id()? })
        .await
}

pub(super) async fn remove_one(call: &Call, request: MessageRequest) -> ApiResult {
    request.modify_dead_letter(call, "q.purge", QueueWrite::RemoveDead { id: request.id()? }).await
}

pub(super) async fn purge(call: &Call, request: PurgeRequest) -> ApiResult {
    let key = call.key_for("q.purge", &request.queue)?;
    if request.confirmation.0 != request.queue.name.0 {
        return Err(ApiError::invalid("that is not the name of the queue; nothing was removed"));
    }
    call.audit("q.purge", &request.queue.name.0);
    let keyspace = call.console.reader.keyspace()?;
    let removed = keyspace.queues().write(&key, QueueWrite::Purge).await?;
    Ok(json!({ "removed": parse::<u64>(removed)? }))
}

pub(super) async fn pause(call: &Call, request: PauseRequest) -> ApiResult {
    let key = call.key_for("q.config", &request.queue)?;
    call.audit("q.config", &request.queue.name.0);

    let settings = vec![(QueueSetting::Paused, request.paused.into())];
    let keyspace = call.console.reader.keyspace()?;
    keyspace.queues().write(&key, QueueWrite::Configure { settings, schedule: None }).await?;
    Ok(json!({}))
}

impl MessageRequest {
    async fn modify_dead_letter(&self, call: &Call, command: &str, write: QueueWrite) -> ApiResult {
        let key = queue_shard_key(&self.queue_key(call, command).await?, self.shard);
        call.audit(command, &self.queue.name.0);
        let keyspace = call.console.reader.keyspace()?;
        match keyspace.write(Write::Queue { key, write }).await? {
            Reply::Int(1) => Ok(json!({})),
            Reply::Int(-1) => {
                Err(ApiError::invalid("the message has expired, so it cannot run again"))
            }
            Reply::Int(-2) => Err(ApiError::invalid(
                "the job is unique, and another message with its ID has not finished yet",
            )),
            _ => Err(ApiError::not_found("the message is no longer a dead letter")),
        }
    }

    async fn load(&self, call: &Call) -> ApiResult<MessageDescription> {
        let key = self.queue_key(call, "q.len").await?;
        let id = self.id()?;
        let reply = inspect(&call.console.reader, &key, self.shard, Inspection::Message { id });
        let gone = || ApiError::not_found("the message is no longer in the queue");
        let message = parse::<Option<MessageDescription>>(reply.await?)?.ok_or_else(gone)?;
        call.key_for(required_read_command(message.state), &self.queue)?;
        Ok(message)
    }

    fn id(&self) -> ApiResult<u64> {
        self.id.parse().map_err(|_| ApiError::invalid("a message id must be a number"))
    }

    /// Returns the queue's key, if the user may run `command` on it and the requested shard exists.
    async fn queue_key(&self, call: &Call, command: &str) -> ApiResult<Bytes> {
        let key = call.key_for(command, &self.queue)?;
        match self.shard == 0 || self.shard < shards(&call.console.reader, &key).await? {
            true => Ok(key),
            false => Err(ApiError::not_found("the queue has no such shard")),
        }
    }
}

/// Converts a message to JSON. Times are relative to `now_ms`, because the browser's clock may be
/// wrong.
pub(super) fn to_json(message: &MessageDescription, shard: Option<u32>, now_ms: u64) -> Value {
    let left = |at_ms: u64| at_ms.saturating_sub(now_ms);
    let waits = matches!(message.state, MessageState::Delayed | MessageState::Leased);
    json!({
        "id": message.id.to_string(),
        "shard": shard,
        "state": message.state.as_str(),
        "priority": message.priority,
        "deliveries": message.deliveries,
        "waitMs": waits.then(|| left(message.until_ms)),
        "ttlMs": (message.expires_ms > 0).then(|| left(message.expires_ms)),
        "bytes": message.bytes,
        "reason": message.reason.as_deref().map(excerpt),
        "payload": message.payload.as_deref().map(excerpt),
        "headers": message.headers.iter()
            .take(HEADERS_MAX)
            .map(|header| excerpt(header))
            .collect::<Vec<_>>(),
    })
}

fn required_read_command(state: MessageState) -> &'static str {
    if state == MessageState::Dead { "q.dead" } else { "q.peek" }
}

fn parse_cursor(text: &str) -> Option<(u32, MessagePosition)> {
    let [shard, order, id] = text.split('.').collect::<Vec<_>>()[..] else { return None };
    let position = MessagePosition { order: order.parse().ok()?, id: id.parse().ok()? };
    Some((shard.parse().ok()?, position))
}

async fn settings(reader: &Reader, queue: &Bytes) -> ReadResult<QueueSettings> {
    parse(read(reader, queue, 0, QueueRead::Settings).await?)
}

async fn shards(reader: &Reader, queue: &Bytes) -> ReadResult<u32> {
    Ok(settings(reader, queue).await?.shards())
}

async fn inspect(reader: &Reader, queue: &Bytes, shard: u32, inspection: Inspection) -> ReadResult {
    read(reader, queue, shard, QueueRead::Inspect(inspection)).await
}

async fn read(reader: &Reader, queue: &Bytes, shard: u32, read: QueueRead) -> ReadResult {
    reader.read(Read::Queue { key: queue_shard_key(queue, shard), read }).await
}
