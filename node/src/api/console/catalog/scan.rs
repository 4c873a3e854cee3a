//! Scans all partitions for the keys of queues, streams and topics.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::{DatabaseRead, Kind, QueueLengths, QueueRead, Read, Reply};
use flin_dispatch::keyspace::reply::{parse, unexpected};
use flin_storage::ids::PartitionId;
use tokio::time::sleep;

use crate::api::console::reader::{Gaps, ReadResult, Reader, run_buffered};

/// The approximate limits on the number of keys that are kept and on their total size. Each
/// partition gets an equal share.
const KEYS_MAX: usize = 16_384;
const BYTES_MAX: usize = 8 << 20;
/// The pause between two pages of a partition, which lets the partition's node apply writes.
const PAGE_PAUSE: Duration = Duration::from_millis(2);
/// The pause after a scan, per key examined, per key found and per page. Each value is roughly 100
/// times the cost of that work.
const PAUSE_PER_KEY_EXAMINED: Duration = Duration::from_micros(100);
const PAUSE_PER_KEY_FOUND: Duration = Duration::from_millis(1);
const PAUSE_PER_PAGE_READ: Duration = Duration::from_millis(10);
/// The maximum number of queues that are recounted between scans.
const RECOUNTED_MAX: usize = 100;

/// The results of a scan.
#[derive(Default)]
pub(super) struct Inventory {
    /// The keys that were found, in stored form. Each shard is a separate key.
    pub(super) keys: BTreeMap<Bytes, FoundKey>,
    /// Whether more keys exist than the inventory keeps.
    pub(super) is_truncated: bool,
    pub(super) gaps: Gaps,
    examined: u64,
    pages: u32,
    /// The partitions that have not been scanned to the end.
    unfinished: Vec<PartitionScan>,
}

/// The progress of one partition's scan.
struct PartitionScan {
    partition: PartitionId,
    /// The key at which the next page starts.
    from: Bytes,
    /// The remainder of the partition's budget, in keys and in bytes.
    keys_left: usize,
    bytes_left: usize,
    /// The results that have not been merged into the overall inventory yet.
    found: Inventory,
}

#[derive(Clone, Copy)]
pub(super) struct FoundKey {
    pub(super) kind: Kind,
    /// See [`DatabaseRead::Catalog`].
    pub(super) counts: [u64; 4],
}

impl Inventory {
    pub(super) async fn scan(reader: &Reader) -> Inventory {
        let mut all = Inventory::default();
        if let Some(partitions) =
            all.gaps.note(reader.keyspace()).map(|keyspace| keyspace.partitions)
        {
            let begin = |partition| PartitionScan::new(PartitionId(partition), partitions);
            all.unfinished = (0..partitions).map(begin).collect();
            all.resume(reader).await;
        }
        all
    }

    /// Resumes the partitions whose scan failed. A long scan is likely to see leadership changes,
    /// and the next full scan may be hours away.
    pub(super) async fn resume(&mut self, reader: &Reader) {
        self.read_unfinished(|partition, from| {
            reader.scan(partition, Read::Database(DatabaseRead::Catalog { from }))
        })
        .await;
    }

    async fn read_unfinished<F: Future<Output = ReadResult>>(
        &mut self,
        read_page: impl Fn(PartitionId, Bytes) -> F + Copy,
    ) {
        self.gaps = Gaps::default();
        let scans = mem::take(&mut self.unfinished).into_iter().map(|mut scan| async move {
            let result = scan.run(read_page).await;
            (scan, result)
        });

        for (mut scan, result) in run_buffered(scans.collect()).await {
            let part = mem::take(&mut scan.found);
            self.keys.extend(part.keys);
            self.is_truncated |= part.is_truncated;
            self.examined += part.examined;
            self.pages += part.pages;
            if self.gaps.note(result).is_none() {
                self.unfinished.push(scan);
            }
        }
    }

    /// Returns how long to wait before the next scan.
    pub(super) fn rest(&self) -> Duration {
        PAUSE_PER_KEY_EXAMINED.mul_f64(self.examined as f64)
            + PAUSE_PER_KEY_FOUND.mul_f64(self.keys.len() as f64)
            + PAUSE_PER_PAGE_READ * self.pages
    }

    /// Refreshes the lengths of the queues with the most messages. A queue that cannot be read
    /// keeps its previous counts.
    pub(super) async fn recount(&mut self, reader: &Reader) {
        let mut queues: Vec<_> =
            self.keys.iter_mut().filter(|(_, found)| found.kind == Kind::Queue).collect();
        queues.sort_by_key(|(_, found)| Reverse(found.counts.iter().sum::<u64>()));
        queues.truncate(RECOUNTED_MAX);

        let reads = queues.iter().map(|(key, _)| {
            reader.read(Read::Queue { key: (*key).clone(), read: QueueRead::Lengths })
        });
        let lengths = run_buffered(reads.collect()).await;
        for ((_, found), lengths) in queues.into_iter().zip(lengths) {
            if let Ok(QueueLengths { ready, leased, delayed, dead }) = lengths.and_then(parse) {
                found.counts = [ready, leased, delayed, dead];
            }
        }
    }
}

impl PartitionScan {
    fn new(partition: PartitionId, partitions: u16) -> Self {
        let [keys_left, bytes_left] =
            [KEYS_MAX, BYTES_MAX].map(|all| all / usize::from(partitions));
        let (from, found) = Default::default();
        PartitionScan { partition, from, keys_left, bytes_left, found }
    }

    /// Reads pages until it reaches the end of the partition or exhausts the partition's budget.
    async fn run<F: Future<Output = ReadResult>>(
        &mut self,
        read_page: impl Fn(PartitionId, Bytes) -> F,
    ) -> ReadResult<()> {
        let part = &mut self.found;
        loop {
            let page = read_page(self.partition, self.from.clone()).await?;
            let [next, examined, rows] = page.into_parts()?;
            part.examined += examined.parse::<u64>()?;
            part.pages += 1;
            for row in rows.into_array()? {
                let (key, found) = FoundKey::parse(row)?;
                self.keys_left = self.keys_left.saturating_sub(1);
                self.bytes_left = self.bytes_left.saturating_sub(key.len());
                part.keys.insert(key, found);
            }

            let Reply::Bytes(next) = next else { return Ok(()) };
            if self.keys_left == 0 || self.bytes_left == 0 {
                part.is_truncated = true;
                return Ok(());
            }
            self.from = next;
            sleep(PAGE_PAUSE).await;
        }
    }
}

impl FoundKey {
    fn parse(row: Reply) -> ReadResult<(Bytes, FoundKey)> {
        let [Reply::Bytes(key), Reply::Type(Some(kind)), given] = row.into_parts()? else {
            return Err(unexpected());
        };
        let mut counts = [0; 4];
        for (count, given) in counts.iter_mut().zip(given.into_array()?) {
            *count = given.parse()?;
        }
        // Copy the key, because it would otherwise keep its whole page in memory.
        Ok((Bytes::copy_from_slice(&key), FoundKey { kind, counts }))
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    /// Returns a page that contains one queue, named after the page's start key.
    fn page(from: Bytes, next: Option<&'static str>) -> Reply {
        let row =
            vec![Reply::Bytes(from), Reply::Type(Some(Kind::Queue)), Reply::Array(Vec::new())];
        let rows = Reply::Array(vec![Reply::Array(row)]);
        Reply::Array(vec![Reply::from_value(next.map(Bytes::from)), Reply::Int(1), rows])
    }

    #[tokio::test(start_paused = true)]
    async fn failed_scan_resumes_at_the_same_page() {
        let unfinished = vec![PartitionScan::new(PartitionId(0), 1)];
        let mut inventory = Inventory { unfinished, ..Inventory::default() };
        let first_only = |_, from: Bytes| {
            ready(if from.is_empty() { Ok(page(from, Some("second"))) } else { Err(unexpected()) })
        };
        inventory.read_unfinished(first_only).await;
        assert_eq!((inventory.keys.len(), inventory.gaps.sentences().len()), (1, 1));

        inventory.read_unfinished(|_, from| ready(Ok(page(from, None)))).await;
        assert_eq!(inventory.keys.keys().collect::<Vec<_>>(), ["", "second"]);
        assert!(inventory.gaps.sentences().is_empty() && inventory.unfinished.is_empty());
    }
}
