//! API calls about the messages in a queue.

use std::collections::BTreeMap;
use std::slice;

use bytes::Bytes;
use flin_data::operation::{
    Inspection, MessageDescription, MessagePage, MessagePosition, MessageState, QUEUE_SHARDS_MAX,
    QueueRead, QueueWrite, REASON_START_BYTES, Reply, Write, queue_shard_key,
};
use flin_dispatch::keyspace::OperationError;
use flin_dispatch::keyspace::reply::{array, parse};
use flin_storage::ids::FeatureLevel;
use serde::Deserialize;
use serde_json::{Value, json};

use super::call::{Call, Target};
use super::error::{ApiError, ApiResult};
use super::queues::{read, shards};
use super::reader::{Gaps, ReadResult, Reader, run_buffered};
use super::text::{Text, excerpt, text};
use crate::api::ranking::highest;

/// The maximum number of messages on a page.
const PAGE_MESSAGES: usize = 50;

/// The maximum number of reads that are made to fill a page.
const PAGE_READS_MAX: u32 = QUEUE_SHARDS_MAX + 8;

/// The maximum number of dead-letter reasons that are listed.
const REASONS_MAX: usize = 10;
/// The maximum number of header names and values that are shown.
const HEADERS_MAX: usize = 200;

/// A shard, and a position among its messages.
pub(super) type Cursor = (u32, MessagePosition);

/// A choice among dead letters.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ReasonFilter {
    /// Text that the reason must contain.
    #[serde(default)]
    pub(super) reason: Text,
    /// Whether the text must instead be the whole reason, or the label of a long one.
    #[serde(default)]
    is_exact: bool,
}

#[derive(Deserialize)]
pub(super) struct ListRequest {
    #[serde(flatten)]
    queue: Target,
    state: String,
    #[serde(flatten)]
    filter: ReasonFilter,
    /// The `next` cursor of the previous page.
    from: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct ReasonsRequest {
    #[serde(flatten)]
    queue: Target,
    #[serde(flatten)]
    filter: ReasonFilter,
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

impl ReasonFilter {
    /// Returns the text that the shards search for.
    fn searched(&self) -> Bytes {
        let text = &self.reason.0;
        if self.is_exact { text.slice(..text.len().min(REASON_START_BYTES)) } else { text.clone() }
    }

    /// Returns whether a reason that a shard has found is chosen.
    fn admits(&self, reason: &[u8]) -> bool {
        !self.is_exact || reason == self.reason.0
    }

    /// Reads up to `count` chosen messages from one shard.
    pub(super) async fn read_page(
        &self,
        reader: &Reader,
        queue: &Bytes,
        state: MessageState,
        (shard, from): Cursor,
        count: u32,
    ) -> ReadResult<MessagePage> {
        let list = Inspection::List { state, from, count, reason: self.searched() };
        let mut page: MessagePage = parse(inspect(reader, queue, shard, list).await?)?;
        page.messages.retain(|message| message.reason.as_ref().is_none_or(|own| self.admits(own)));
        Ok(page)
    }
}

/// Returns the cursor that follows a page of `shard`.
pub(super) fn cursor_after(shard: u32, page: &MessagePage) -> Cursor {
    match page.next {
        Some(next) => (shard, next),
        None => (shard + 1, MessagePosition::default()),
    }
}

/// Returns a page of the messages in one state, going through the shards in order.
pub(super) async fn list(call: &Call, request: ListRequest) -> ApiResult {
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
        let page = match request.filter.read_page(reader, &key, state, (shard, from), count).await {
            Err(error) if shards == 1 => return Err(error.into()),
            page => gaps.note(page).unwrap_or_default(),
        };
        let job_ids = gaps.note(job_ids(reader, &key, shard, &page.messages).await);
        let mut job_ids = job_ids.unwrap_or_default().into_iter();
        for message in &page.messages {
            let job_id = job_ids.next().flatten();
            rows.push(to_json(message, job_id.as_deref(), shard, reader.now_ms()));
        }
        (shard, from) = cursor_after(shard, &page);
    }

    let next = (shard < shards).then(|| format!("{shard}.{}.{}", from.order, from.id));
    Ok(json!({ "rows": rows, "next": next, "gaps": gaps.sentences() }))
}

/// Returns the number of chosen dead letters, and their most frequent reasons.
pub(super) async fn reasons(call: &Call, request: ReasonsRequest) -> ApiResult {
    let reader = &call.console.reader;
    let key = call.key_for("q.dead", &request.queue)?;
    let inspection = Inspection::Reasons { containing: request.filter.searched() };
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
        let containing = parse::<u64>(count)?;
        let mut counted = 0;
        for row in array(reasons)? {
            let [reason, count] = row.into_parts().map_err(OperationError::from)?;
            let reason: Bytes = parse(reason)?;
            let count: u64 = parse(count)?;
            counted += count;
            if request.filter.admits(&reason) {
                *counts.entry(text(&reason)).or_default() += count;
                matching += count;
            }
        }

        // A shard only tells some of its reasons apart.
        if !request.filter.is_exact {
            matching += containing - counted;
        } else if counted < containing {
            is_complete = false;
        }
    }

    let reasons = highest(counts, REASONS_MAX);
    Ok(json!({ "matching": matching, "isComplete": is_complete, "reasons": reasons }))
}

pub(super) async fn describe(call: &Call, request: MessageRequest) -> ApiResult {
    let message = request.load(call).await?;
    let key = call.stored_key(&request.queue)?;
    let reader = &call.console.reader;
    let job_ids = job_ids(reader, &key, request.shard, slice::from_ref(&message)).await?;
    let job_id = job_ids.into_iter().next().flatten();
    Ok(to_json(&message, job_id.as_deref(), request.shard, reader.now_ms()))
}

pub(super) async fn download(call: &Call, request: MessageRequest) -> ApiResult<Bytes> {
    Ok(request.load(call).await?.payload.unwrap_or_default())
}

pub(super) async fn redrive(call: &Call, request: MessageRequest) -> ApiResult {
    request
        .modify_dead_letter(call, "q.redrive", QueueWrite::RedriveOne { id: request.id()? })
        .await
}

pub(super) async fn remove(call: &Call, request: MessageRequest) -> ApiResult {
    request.modify_dead_letter(call, "q.purge", QueueWrite::RemoveDead { id: request.id()? }).await
}

impl MessageRequest {
    async fn modify_dead_letter(&self, call: &Call, command: &str, write: QueueWrite) -> ApiResult {
        let key = queue_shard_key(&self.queue_key(call, command).await?, self.shard);
        call.audit(command, &self.queue.name.0);
        let keyspace = call.console.reader.keyspace()?;
        match keyspace.write(Write::Queue { key, write }).await? {
            Reply::Int(1) => Ok(json!({})),
            reply => Err(ApiError::conflict(
                why_still_dead(&reply).unwrap_or("the message is no longer a dead letter".into()),
            )),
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

/// Explains the reply to a redrive that has left its message a dead letter.
pub(super) fn why_still_dead(reply: &Reply) -> Option<String> {
    match reply {
        Reply::Refused(refusal) => Some(refusal.to_string()),
        Reply::Int(-2) => {
            Some("the job is unique, and another message with its ID has not finished yet".into())
        }
        _ => None,
    }
}

/// Returns the IDs that producers gave to messages of one shard, or nothing if the shard's node may
/// be too old to tell.
async fn job_ids(
    reader: &Reader,
    queue: &Bytes,
    shard: u32,
    messages: &[MessageDescription],
) -> ReadResult<Vec<Option<Bytes>>> {
    if messages.is_empty() || !reader.allows(FeatureLevel::SIXTH) {
        return Ok(Vec::new());
    }

    let ids = messages.iter().map(|message| message.id).collect();
    parse(inspect(reader, queue, shard, Inspection::JobIds { ids }).await?)
}

/// Converts a message to JSON. Times are relative to `now_ms`, because the browser's clock may be
/// wrong.
pub(super) fn to_json(
    message: &MessageDescription,
    job_id: Option<&[u8]>,
    shard: u32,
    now_ms: u64,
) -> Value {
    let left = |at_ms: u64| at_ms.saturating_sub(now_ms);
    let waits = matches!(message.state, MessageState::Delayed | MessageState::Leased);
    json!({
        "id": message.id.to_string(),
        "jobId": job_id.map(text),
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

fn parse_cursor(text: &str) -> Option<Cursor> {
    let [shard, order, id] = text.split('.').collect::<Vec<_>>()[..] else { return None };
    let position = MessagePosition { order: order.parse().ok()?, id: id.parse().ok()? };
    Some((shard.parse().ok()?, position))
}

async fn inspect(reader: &Reader, queue: &Bytes, shard: u32, inspection: Inspection) -> ReadResult {
    read(reader, queue, shard, QueueRead::Inspect(inspection)).await
}
