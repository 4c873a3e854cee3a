//! API calls that browse the tree of key names, and describe a single key.

use bytes::Bytes;
use flin_data::keys::{prefix_end, successor};
use flin_data::operation::{Browse, BrowsePage, BrowseRow, DatabaseRead, Kind, Read, TtlUnit};
use flin_dispatch::keyspace::reply::parse;
use flin_storage::ids::PartitionId;
use serde::Deserialize;
use serde_json::{Value, json};

use super::call::{Call, Target};
use super::error::{ApiError, ApiResult};
use super::merge::{Page, merge};
use super::reader::{Gaps, ReadResult, Reader, run_buffered};
use super::text::{Text, text};

/// The maximum number of keys and folders on a page.
const PAGE_ROWS: usize = 200;
/// The approximate number of keys and folders that are examined for a page, across all partitions.
const EXAMINED_PER_PAGE: u32 = 1_024;
/// The maximum number of pages without visible rows that a single call skips.
const SKIPPED_PAGES_MAX: usize = 100;

/// A page of keys and folders, ordered by name.
pub(super) type KeyPage = Page<Bytes, BrowseRow>;

#[derive(Deserialize)]
pub(super) struct BrowseRequest {
    #[serde(default)]
    pub(super) database: i64,
    pub(super) prefix: Text,
    /// A single-byte delimiter, or an empty string for a flat list.
    pub(super) delimiter: Text,
    from: Option<Text>,
}

pub(super) async fn browse(call: &Call, request: BrowseRequest) -> ApiResult {
    call.check(&[b"scan", b"0"])?;
    let delimiter = parse_delimiter(&request.delimiter.0)?;

    let reader = &call.console.reader;
    let partitions = reader.keyspace()?.partitions;
    let browse = Browse {
        database: call.select(request.database)?,
        prefix: request.prefix.0,
        delimiter,
        from: request.from.unwrap_or_default().0,
        count: (EXAMINED_PER_PAGE / u32::from(partitions)).clamp(8, PAGE_ROWS as u32),
        with_values: false,
    };
    let (page, gaps) = visible_page(call, partitions, browse).await;

    let rows = page.items.iter().map(|(name, row)| {
        json!({
            "name": text(name),
            "type": row.kind.map_or("folder", Kind::as_str),
            "ttlMs": (row.expires_ms > 0).then(|| row.expires_ms.saturating_sub(reader.now_ms())),
            "bytes": row.bytes,
        })
    });
    let rows = rows.collect::<Vec<_>>();
    let next = page.next.as_deref().map(text);
    Ok(json!({ "rows": rows, "next": next, "gaps": gaps }))
}

pub(super) fn parse_delimiter(delimiter: &[u8]) -> ApiResult<Option<u8>> {
    match delimiter {
        [] => Ok(None),
        [byte] => Ok(Some(*byte)),
        _ => Err(ApiError::invalid("the delimiter must be one ASCII character, or empty")),
    }
}

/// Returns the first page that has rows visible to the user, along with its gaps. The next page's
/// position is derived from a visible row, because any other position would reveal the name of a
/// key that the user may not see.
async fn visible_page(call: &Call, partitions: u16, mut browse: Browse) -> (KeyPage, Vec<String>) {
    let reader = &call.console.reader;
    let user = call.login.user();
    let mut gaps = Gaps::default();

    for _ in 0..SKIPPED_PAGES_MAX {
        let _turn = call.console.scans.acquire().await;
        let pages = (0..partitions).map(|number| read_page(reader, PartitionId(number), &browse));
        let pages = run_buffered(pages.collect()).await;
        let mut page =
            merge(pages.into_iter().filter_map(|result| gaps.note(result)).collect(), PAGE_ROWS);
        page.items.retain(|(name, row)| match row.kind {
            Some(_) => call.allows(&[b"type", name]),
            None => user.sees_prefix(name),
        });
        if user.sees_all_under(&browse.prefix) {
            return (page, gaps.sentences());
        }

        let ahead = page.next.as_deref().and_then(|next| user.next_visible(next));
        page.next = match (ahead.map(Bytes::copy_from_slice), page.items.last()) {
            (None, _) => None,
            (Some(_), Some((folder, BrowseRow { kind: None, .. }))) => {
                prefix_end(folder).map(Bytes::from)
            }
            (Some(_), Some((key, _))) => Some(successor(key).into()),
            (Some(ahead), None) => {
                browse.from = ahead;
                continue;
            }
        };
        return (page, gaps.sentences());
    }

    let gap = "There are too many keys that you do not have permission to see: enter a longer \
               prefix.";
    (Page { items: Vec::new(), next: None }, vec![gap.to_owned()])
}

pub(super) async fn read_page(
    reader: &Reader,
    partition: PartitionId,
    browse: &Browse,
) -> ReadResult<KeyPage> {
    let read = Read::Database(DatabaseRead::Browse(Box::new(browse.clone())));
    let BrowsePage { next, rows } = reader.scan(partition, read).await?.parse()?;
    Ok(Page { items: rows.into_iter().map(|row| (row.name.clone(), row)).collect(), next })
}

/// Returns a key's type and expiry time.
pub(super) async fn describe(call: &Call, target: Target) -> ApiResult {
    let reader = &call.console.reader;
    let key = call.key_for("type", &target)?;
    let kind: Option<Kind> = parse(reader.read(Read::Type { key: key.clone() }).await?)?;
    Ok(json!({ "type": kind.map_or("none", Kind::as_str), "expiry": expiry(reader, &key).await? }))
}

/// Returns a key's expiry time and the time that is left until then, or null if it has none.
pub(super) async fn expiry(reader: &Reader, key: &Bytes) -> ReadResult<Value> {
    let read = Read::Ttl { key: key.clone(), unit: TtlUnit::Milliseconds, absolute: true };
    Ok(match u64::try_from(reader.read(read).await?.to_integer()?) {
        Ok(at_ms) => json!({ "atMs": at_ms, "inMs": at_ms.saturating_sub(reader.now_ms()) }),
        Err(_) => Value::Null,
    })
}
