//! Adds up the keys and bytes of the folders under a prefix, in bounded memory.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::{Browse, BrowseRow};
use flin_proto::admin::{Usage, UsageRow};
use flin_storage::ids::PartitionId;
use serde_json::json;
use tokio::time::{Instant, timeout};

use super::call::Call;
use super::error::{ApiError, ApiResult};
use super::keys::{BrowseRequest, parse_delimiter, read_page};
use super::reader::{CONCURRENCY, Gaps, run_buffered};
use super::text::text;

/// The number of folders and keys at which the smaller half is forgotten.
const ROWS_MAX: usize = 8_192;
const NAME_BYTES_MAX: usize = 1_024;
const PAGE_KEYS: u32 = 500;
/// How long the key tree measures, and the number of rows that it gets.
const PAGE_TIME: Duration = Duration::from_millis(500);
const PAGE_ROWS: usize = 1_000;

/// A scan of the keys under a prefix.
pub(super) struct Measurement {
    call: Call,
    /// The request for a partition's first page.
    browse: Browse,
    /// The partitions that have more keys, each with the name at which its next page starts.
    unfinished: VecDeque<(PartitionId, Bytes)>,
    sizes: Sizes,
    gaps: Gaps,
}

#[derive(Default)]
struct Sizes {
    prefix_len: usize,
    delimiter: Option<u8>,
    total: Size,
    /// Whether the keys outside of folders get no rows.
    omits_keys: bool,
    /// The sizes by name, and by whether that is the name of a folder.
    rows: BTreeMap<(Vec<u8>, bool), Size>,
}

#[derive(Clone, Copy, Default)]
struct Size {
    keys: u64,
    bytes: u64,
}

/// Returns the sizes of the folders on a page of the key tree, as far as a short scan finds them.
pub(super) async fn folders(call: &Call, request: BrowseRequest) -> ApiResult {
    let BrowseRequest { database, prefix, delimiter, .. } = request;
    let mut measurement = Measurement::new(call.clone(), database, prefix.0, &delimiter.0)?;

    let turn = timeout(2 * PAGE_TIME, call.console.measurements.acquire()).await;
    let _turn = turn.map_err(|_| ApiError::unavailable("the console is busy"))?;
    measurement.sizes.omits_keys = true;
    measurement.advance(PAGE_TIME).await;

    let usage = measurement.usage(PAGE_ROWS);
    let folders = usage
        .rows
        .iter()
        .map(|row| json!({ "name": row.name, "keys": row.keys, "bytes": row.bytes }));
    Ok(json!({
        "keys": usage.keys,
        "bytes": usage.bytes,
        "folders": folders.collect::<Vec<_>>(),
        "isComplete": usage.is_complete && usage.gaps.is_empty(),
    }))
}

impl Measurement {
    pub(super) fn new(
        call: Call,
        database: i64,
        prefix: Bytes,
        delimiter: &[u8],
    ) -> ApiResult<Self> {
        call.check(&[b"scan", b"0"])?;
        let sizes = Sizes {
            prefix_len: prefix.len(),
            delimiter: parse_delimiter(delimiter)?,
            ..Sizes::default()
        };
        let browse = Browse {
            database: call.select(database)?,
            prefix,
            delimiter: None,
            from: Bytes::new(),
            count: PAGE_KEYS,
            with_values: false,
        };

        let partitions = 0..call.console.reader.keyspace()?.partitions;
        let unfinished = partitions.map(|number| (PartitionId(number), Bytes::new())).collect();
        Ok(Measurement { call, browse, unfinished, sizes, gaps: Gaps::default() })
    }

    /// Returns whether the user has changed since the measurement began.
    pub(super) fn is_outdated(&self) -> bool {
        self.call.login.has_changed()
    }

    /// Reads keys for about `time`, or until there are no more.
    pub(super) async fn advance(&mut self, time: Duration) {
        let deadline = Instant::now() + time;
        let reader = &self.call.console.reader;

        while !self.unfinished.is_empty() && Instant::now() < deadline {
            let next = self.unfinished.drain(..CONCURRENCY.min(self.unfinished.len()));
            let reads = next.map(|(partition, from)| {
                let browse = Browse { from, ..self.browse.clone() };
                async move { (partition, read_page(reader, partition, &browse).await) }
            });

            // A partition is finished before later ones begin. A scan that stops early has then
            // seen all folders, because each partition has a share of each folder.
            for (partition, page) in run_buffered(reads.collect()).await {
                let Some(page) = self.gaps.note(page) else { continue };
                if let Some(next) = page.next {
                    self.unfinished.push_front((partition, next));
                }
                for (name, BrowseRow { bytes, .. }) in page.items {
                    if self.call.allows(&[b"type", &name]) {
                        self.sizes.add(&name, bytes);
                    }
                }
            }
        }
    }

    /// Returns the totals so far, with the `count` largest folders and keys.
    pub(super) fn usage(&self, count: usize) -> Usage {
        let mut largest: Vec<_> = self.sizes.rows.iter().collect();
        largest.sort_by_key(|(_, size)| Reverse(size.bytes));

        let mut rows = Vec::new();
        for ((name, is_folder), &Size { keys, bytes }) in largest.into_iter().take(count) {
            rows.push(UsageRow { name: text(name), is_folder: *is_folder, keys, bytes });
        }

        let Size { keys, bytes } = self.sizes.total;
        let is_complete = self.unfinished.is_empty();
        Usage { keys, bytes, rows, is_complete, gaps: self.gaps.sentences() }
    }
}

impl Size {
    fn add_key(&mut self, bytes: u64) {
        self.keys += 1;
        self.bytes += bytes;
    }
}

impl Sizes {
    fn add(&mut self, key: &[u8], value_bytes: u64) {
        let delimiter_at =
            key[self.prefix_len..].iter().position(|byte| Some(*byte) == self.delimiter);
        let bytes = key.len() as u64 + value_bytes;
        self.total.add_key(bytes);
        if self.omits_keys && delimiter_at.is_none() {
            return;
        }

        let end = delimiter_at.map_or(key.len(), |at| self.prefix_len + at + 1);
        let name = key[..end.min(NAME_BYTES_MAX)].to_vec();
        self.rows.entry((name, delimiter_at.is_some())).or_default().add_key(bytes);

        // A partition lists the keys of a folder together, so a large folder soon outgrows this.
        if self.rows.len() >= ROWS_MAX {
            let mut rows: Vec<_> = mem::take(&mut self.rows).into_iter().collect();
            rows.sort_by_key(|(_, size)| Reverse(size.bytes));
            self.rows.extend(rows.into_iter().take(ROWS_MAX / 2));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_folder_is_found_among_any_number_of_small_ones() {
        let mut sizes = Sizes { prefix_len: 2, delimiter: Some(b':'), ..Sizes::default() };
        for number in 0..50_000 {
            sizes.add(format!("a:{number:05}:x").as_bytes(), 1);
            if number == 30_000 {
                (0..100).for_each(|_| sizes.add(b"a:cart:1", 2));
            }
            assert!(sizes.rows.len() < ROWS_MAX);
        }

        let cart = sizes.rows[&(b"a:cart:".to_vec(), true)];
        assert_eq!((cart.keys, cart.bytes), (100, 1_000));
        assert_eq!((sizes.total.keys, sizes.total.bytes), (50_100, 501_000));
    }
}
