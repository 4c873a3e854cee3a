//! API calls about whole queues.

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{
    Kind, QueueConfiguration, QueueLengths, QueueRead, QueueSetting, QueueSettings, QueueWrite,
    Read, Refusal, Reply, queue_shard_key,
};
use flin_dispatch::keyspace::OperationError;
use flin_dispatch::keyspace::reply::parse;
use flin_proto::admin::QueueBacklog;
use serde::Deserialize;
use serde_json::{Value, json};

use super::call::{Call, ConfirmedTarget, Listing, Target};
use super::error::{ApiError, ApiResult};
use super::keys::expiry;
use super::reader::{Gaps, ReadResult, Reader, run_buffered};
use super::shards::parent_name;
use super::text::{Text, excerpt, text};

/// The commands that count the messages of a queue, and the jobs of a BullMQ queue.
pub(super) const COUNT_COMMANDS: &[&[&[u8]]] = &[&[b"q.len"], &[b"llen"]];

#[derive(Deserialize)]
pub(super) struct PauseRequest {
    #[serde(flatten)]
    queue: Target,
    paused: bool,
}

pub(super) async fn list(call: &Call, listing: Listing) -> ApiResult {
    call.check_any(COUNT_COMMANDS)?;
    let snapshot = call.console.catalog.snapshot().await;
    let (rows, total) = listing.page(snapshot.queues(&call.login));
    let rows: Vec<_> = rows.into_iter().map(|row| row.queue_backlog()).collect();
    let mut gaps = snapshot.gaps.clone();
    let rows = mark_paused(&call.console.reader, &rows, &mut gaps).await;
    Ok(call.catalog_page(&snapshot, &rows, total, gaps))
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
        "shardOf": parent_name(reader, &key).await?,
        "expiry": expiry(reader, &key).await?,
        "counts": { "ready": ready, "leased": leased, "delayed": delayed, "dead": dead },
        "settings": settings.all().map(|(setting, value)| (setting.as_str(), value)),
        "isPaused": settings.get(QueueSetting::Paused) > 0,
        "schedule": schedule,
        "mayConfigure": may("q.config"),
        "mayFind": may("q.find"),
        "mayCancel": may("q.cancel"),
        "mayRedrive": may("q.redrive"),
        "mayPurge": may("q.purge"),
        "mayDelete": may("q.delete"),
        "gaps": gaps.sentences(),
    }))
}

pub(super) async fn purge(call: &Call, request: ConfirmedTarget) -> ApiResult {
    let key = call.key_to_destroy("q.purge", request).await?;
    let removed = call.console.reader.keyspace()?.queues().write(&key, QueueWrite::Purge).await?;
    Ok(json!({ "removed": parse::<u64>(removed)? }))
}

pub(super) async fn delete(call: &Call, request: ConfirmedTarget) -> ApiResult {
    let key = call.key_to_destroy("q.delete", request).await?;
    if !call.console.reader.keyspace()?.queues().delete(&key).await? {
        return Err(ApiError::conflict("the queue no longer exists"));
    }
    Ok(json!({}))
}

pub(super) async fn pause(call: &Call, request: PauseRequest) -> ApiResult {
    let key = call.key_to_change("q.config", &request.queue).await?;
    let settings = vec![(QueueSetting::Paused, request.paused.into())];
    let keyspace = call.console.reader.keyspace()?;
    keyspace.queues().write(&key, QueueWrite::Configure { settings, schedule: None }).await?;
    Ok(json!({}))
}

async fn settings(reader: &Reader, queue: &Bytes) -> ReadResult<QueueSettings> {
    parse(read(reader, queue, 0, QueueRead::Settings).await?)
}

pub(super) async fn shards(reader: &Reader, queue: &Bytes) -> ReadResult<u32> {
    Ok(settings(reader, queue).await?.shards())
}

pub(super) async fn read(
    reader: &Reader,
    queue: &Bytes,
    shard: u32,
    read: QueueRead,
) -> ReadResult {
    reader.read(Read::Queue { key: queue_shard_key(queue, shard), read }).await
}
