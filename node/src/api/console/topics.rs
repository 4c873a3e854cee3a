//! API calls about topics and streams. A stream is presented as a topic with one shard.

use bytes::Bytes;
use flin_data::operation::{
    EntryId, Kind, Read, Refusal, STREAM_LIMITS, StreamEntry, StreamRead, StreamSummary,
};
use flin_dispatch::keyspace::OperationError;
use serde::Deserialize;
use serde_json::{Value, json};

use super::call::{Call, ConfirmedTarget, Listing, Target};
use super::error::{ApiError, ApiResult};
use super::groups::{self, ConsumerGroup};
use super::keys::expiry;
use super::merge::{Page, merge};
use super::reader::{Gaps, ReadResult, Reader, run_buffered};
use super::shards::parent_name;
use super::text::{excerpt, text};

/// The maximum number of entries on a page.
const PAGE_ENTRIES: usize = 50;

/// The approximate number of entries that are read for a page, across all shards.
const READ_ENTRIES: u64 = 200;
/// The approximate maximum number of bytes that are read from one shard.
const READ_BYTES: u64 = 256 << 10;
/// The maximum number of field names and values that are shown for an entry.
const FIELDS_MAX: usize = 40;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct EntriesRequest {
    #[serde(flatten)]
    topic: Target,
    /// The start position, which is a page's `next` cursor, an entry id, or milliseconds since the
    /// Unix epoch. Defaults to the first entry in the reading direction.
    from: Option<String>,
    #[serde(default)]
    oldest_first: bool,
}

/// A position in a topic. Entries are ordered by id, then by shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Position(EntryId, u32);

pub(super) async fn list(call: &Call, listing: Listing) -> ApiResult {
    call.check(&[b"t.info"])?;
    let snapshot = call.console.catalog.snapshot().await;
    let (rows, total) = listing.page(snapshot.topics(&call.login));
    let rows = rows.into_iter().map(|row| {
        json!({
            "database": row.database,
            "name": text(&row.name),
            "type": row.kind.as_str(),
            "shards": row.shards,
            "entries": row.counts[0],
            "bytes": row.counts[1],
            "groups": row.group_backlogs(&call.login),
        })
    });
    Ok(call.catalog_page(&snapshot, &rows.collect::<Vec<_>>(), total, snapshot.gaps.clone()))
}

pub(super) async fn describe(call: &Call, topic: Target) -> ApiResult {
    let reader = &call.console.reader;
    let key = call.key_for("t.info", &topic)?;
    let (streams, is_topic) = streams(reader, &key).await?;
    let summaries =
        run_buffered(streams.iter().map(|stream| summary(reader, stream)).collect()).await;
    match &summaries[..] {
        [Ok(None)] if !is_topic => {
            return Err(ApiError::not_found("there is no such topic or stream"));
        }
        [Err(error)] if !is_topic => return Err(error.clone().into()),
        _ => {}
    }

    let mut gaps = Gaps::default();
    let summaries: Vec<_> = summaries
        .into_iter()
        .map(|result| gaps.note(result).map(Option::unwrap_or_default))
        .collect();
    let groups = match call.login.allows(&groups::required_permission(&topic.name.0, is_topic)) {
        // Discard these gaps, because reading the summaries has already reported the unreadable
        // shards.
        true => Some(groups::read(reader, &key, is_topic, &mut Gaps::default()).await?),
        false => None,
    };

    let limits = summaries
        .iter()
        .flatten()
        .take(1)
        .flat_map(|summary| STREAM_LIMITS.iter().zip(summary.limits()));
    let shard = |summary: &StreamSummary| {
        json!({
            "entries": summary.entries,
            "bytes": summary.bytes,
            "lastId": summary.last_id.to_string(),
        })
    };
    Ok(json!({
        "type": (if is_topic { Kind::Topic } else { Kind::Stream }).as_str(),
        "shardOf": parent_name(reader, &key).await?,
        "expiry": expiry(reader, &key).await?,
        "mayDelete": call.allows(&[b"t.delete", &topic.name.0]),
        "limits": limits.collect::<Vec<_>>(),
        "shards": summaries.iter().map(|summary| summary.as_ref().map(shard)).collect::<Vec<_>>(),
        "groups": groups.map(|groups| groups.iter().map(group_json).collect::<Vec<_>>()),
        "gaps": gaps.sentences(),
    }))
}

pub(super) async fn delete(call: &Call, request: ConfirmedTarget) -> ApiResult {
    let key = call.key_to_destroy("t.delete", request).await?;
    if !call.console.reader.keyspace()?.topics().delete(&key).await? {
        return Err(ApiError::conflict("the topic or stream no longer exists"));
    }
    Ok(json!({}))
}

/// Returns a page of entries from all shards, ordered by id. Paging is stateless, so any node can
/// serve the next page.
pub(super) async fn entries(call: &Call, request: EntriesRequest) -> ApiResult {
    call.check(&[b"t.read", b"streams", &request.topic.name.0, b"0"])?;
    let reader = &call.console.reader;
    let key = call.stored_key(&request.topic)?;
    let oldest_first = request.oldest_first;
    let from = match &request.from {
        Some(text) => Position::parse(text, oldest_first)?,
        None => Position::START.ordered(oldest_first),
    };

    let (streams, _) = streams(reader, &key).await?;
    let count = (READ_ENTRIES / streams.len() as u64).clamp(2, PAGE_ENTRIES as u64);
    let pages = streams.iter().zip(0..).map(|(stream, shard)| {
        read_shard(reader, stream, shard, from.ordered(oldest_first), oldest_first, count)
    });
    let pages = run_buffered(pages.collect()).await;

    let mut gaps = Gaps::default();
    let page = merge(pages.into_iter().filter_map(|page| gaps.note(page)).collect(), PAGE_ENTRIES);
    let next = page.next.map(|next| next.ordered(oldest_first));
    Ok(json!({
        "rows": page.items.into_iter().map(|(_, entry)| entry).collect::<Vec<_>>(),
        "next": next.map(|Position(id, shard)| format!("{id}.{shard}")),
        "gaps": gaps.sentences(),
    }))
}

/// Reads a shard's entries starting at `from`. Positions are [ordered](Position::ordered).
async fn read_shard(
    reader: &Reader,
    stream: &Bytes,
    shard: u32,
    from: Position,
    oldest_first: bool,
    count: u64,
) -> ReadResult<Page<Position, Value>> {
    let at = |id| Position(id, shard).ordered(oldest_first);
    let Position(_, own) = at(EntryId::default());
    let first = if own < from.1 { from.0.next() } else { Some(from.0) };
    let (Some(first), Some(summary)) = (first, summary(reader, stream).await?) else {
        return Ok(Page { items: Vec::new(), next: None });
    };

    let Position(first, _) = Position(first, own).ordered(oldest_first);
    let (from, to) = if oldest_first { (first, EntryId::MAX) } else { (EntryId::default(), first) };
    let range = |count: u64| {
        let count = Some(count as u32);
        let read = StreamRead::Range { from, to, count, reversed: !oldest_first, with_keys: true };
        reader.read(Read::Stream { key: stream.clone(), read })
    };
    let count = (READ_BYTES * summary.entries / summary.bytes.max(1)).clamp(1, count);
    let (entries, count) = match range(count).await {
        Err(OperationError::Refused(Refusal::ReplyTooLarge)) => (range(1).await?, 1),
        entries => (entries?, count),
    };

    let mut items = Vec::new();
    for StreamEntry { id, fields, key } in entries.parse::<Vec<StreamEntry>>()? {
        let fields = fields.unwrap_or_default();
        let shown = fields.iter().take(FIELDS_MAX).map(|field| excerpt(field));
        let entry = json!({
            "id": text(&id),
            "shard": shard,
            "key": key.map(|key| excerpt(&key)),
            "fields": shown.collect::<Vec<_>>(),
            "fieldsLeftOut": fields.len().saturating_sub(FIELDS_MAX) / 2,
        });
        items.push((at(EntryId::parse(&id, 0)?), entry));
    }

    let last = items.get(count as usize - 1).map(|(position, _)| *position);
    Ok(Page { items, next: last.and_then(|Position(id, own)| Some(Position(id.next()?, own))) })
}

impl Position {
    const START: Position = Position(EntryId { ms: 0, sequence: 0 }, 0);

    /// Parses a position. A missing sequence number or shard defaults to the first one in the
    /// reading direction.
    fn parse(text: &str, oldest_first: bool) -> ApiResult<Position> {
        let Position(EntryId { sequence, .. }, shard) = Position::START.ordered(oldest_first);
        let (id, shard) = match text.split_once('.') {
            Some((id, shard)) => (id, shard.parse().ok()),
            None => (text, Some(shard)),
        };
        let position = EntryId::parse(id.as_bytes(), sequence).ok().zip(shard);
        let invalid = || ApiError::invalid("the start must be an id or a time in milliseconds");
        position.map(|(id, shard)| Position(id, shard)).ok_or_else(invalid)
    }

    /// Maps the position to a value that ascends in the reading direction. The mapping is its own
    /// inverse.
    fn ordered(self, oldest_first: bool) -> Position {
        let Position(EntryId { ms, sequence }, shard) = self;
        if oldest_first { self } else { Position(EntryId { ms: !ms, sequence: !sequence }, !shard) }
    }
}

/// Returns the streams that `key` refers to, and whether they are the shards of a topic.
async fn streams(reader: &Reader, key: &Bytes) -> ReadResult<(Vec<Bytes>, bool)> {
    reader.limited(key, reader.keyspace()?.topics().streams(key)).await
}

/// Returns a stream's summary, or `None` if the stream does not exist.
async fn summary(reader: &Reader, stream: &Bytes) -> ReadResult<Option<StreamSummary>> {
    let read = Read::Stream { key: stream.clone(), read: StreamRead::Summary };
    Ok(reader.read(read).await?.parse()?)
}

fn group_json(group: &ConsumerGroup) -> Value {
    let shards = group.shards.iter().zip(&group.lags).map(|(shard, lag)| {
        json!({
            "owner": shard.owner.as_deref().map(text),
            "position": shard.position.to_string(),
            "lag": lag.map(|lag| lag.entries),
            "lagMs": lag.map(|lag| lag.ms),
        })
    });
    json!({
        "name": text(&group.name),
        "members": group.members,
        "pending": group.pending,
        "lag": group.lag().entries,
        "lagMs": group.lag().ms,
        "shards": shards.collect::<Vec<_>>(),
    })
}
