//! Finds the keys of queues, streams and topics in all partitions.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use flin_commands::keyspace::reply::{array, number, numbers, parts, unexpected};
use flin_data::operation::{DatabaseRead, Kind, QueueRead, Read, Reply};
use flin_storage::ids::PartitionId;
use tokio::time::sleep;

use crate::console::reader::{Gaps, ReadResult, Reader, few_at_a_time};

/// About the most keys that are kept, and the most bytes of them. Each partition has an equal share.
const KEYS_MAX: usize = 16_384;
const BYTES_MAX: usize = 8 << 20;
/// The pause between two pages of a partition, in which its node applies writes.
const PAGE_PAUSE: Duration = Duration::from_millis(2);
/// The rest after a scan: for each key that was examined, for each that was found, and for each page. It is about a hundred times what
/// they cost.
const REST_PER_KEY: Duration = Duration::from_micros(100);
const REST_PER_FIND: Duration = Duration::from_millis(1);
const REST_PER_PAGE: Duration = Duration::from_millis(10);
/// How many queues are counted again between two scans.
const RECOUNTED_MAX: usize = 100;

/// What a scan has found.
#[derive(Default)]
pub(super) struct Inventory {
    /// By stored key. Shards are keys of their own.
    pub(super) keys: BTreeMap<Bytes, Found>,
    /// Whether there are more than it keeps.
    pub(super) is_truncated: bool,
    pub(super) gaps: Gaps,
    examined: u64,
    pages: u32,
}

#[derive(Clone, Copy)]
pub(super) struct Found {
    pub(super) kind: Kind,
    /// See [`DatabaseRead::Catalog`].
    pub(super) counts: [u64; 4],
}

impl Inventory {
    pub(super) async fn scan(reader: &Reader) -> Inventory {
        let mut all = Inventory::default();
        let partitions = all.gaps.note(reader.keyspace()).map_or(0, |it| it.partitions);
        let scan = |partition| Inventory::of_partition(reader, PartitionId(partition), partitions);
        for part in few_at_a_time((0..partitions).map(scan).collect()).await {
            let Some(part) = all.gaps.note(part) else { continue };
            all.keys.extend(part.keys);
            all.is_truncated |= part.is_truncated;
            (all.examined, all.pages) = (all.examined + part.examined, all.pages + part.pages);
        }
        all
    }

    async fn of_partition(
        reader: &Reader,
        partition: PartitionId,
        partitions: u16,
    ) -> ReadResult<Inventory> {
        let [keys_max, bytes_max] = [KEYS_MAX, BYTES_MAX].map(|all| all / usize::from(partitions));
        let (mut part, mut from, mut bytes) = (Inventory::default(), Bytes::new(), 0);
        loop {
            let page =
                reader.scan(partition, Read::Database(DatabaseRead::Catalog { from })).await?;
            let [next, examined, rows] = parts(page)?;
            (part.examined, part.pages) = (part.examined + number(&examined)?, part.pages + 1);
            for row in array(rows)? {
                let (key, found) = Found::parse(row)?;
                bytes += key.len();
                part.keys.insert(key, found);
            }
            let Reply::Bytes(next) = next else { return Ok(part) };
            if part.keys.len() >= keys_max || bytes >= bytes_max {
                return Ok(Inventory { is_truncated: true, ..part });
            }
            from = next;
            sleep(PAGE_PAUSE).await;
        }
    }

    /// How long to wait until the next scan.
    pub(super) fn rest(&self) -> Duration {
        REST_PER_KEY.mul_f64(self.examined as f64)
            + REST_PER_FIND.mul_f64(self.keys.len() as f64)
            + REST_PER_PAGE * self.pages
    }

    /// Reads the lengths of the queues with the most messages again. What cannot be read keeps its counts.
    pub(super) async fn recount(&mut self, reader: &Reader) {
        let mut queues: Vec<_> =
            self.keys.iter_mut().filter(|(_, it)| it.kind == Kind::Queue).collect();
        queues.sort_by_key(|(_, found)| Reverse(found.counts.iter().sum::<u64>()));
        queues.truncate(RECOUNTED_MAX);
        let reads = queues.iter().map(|(key, _)| {
            reader.read(key, Read::Queue { key: (*key).clone(), read: QueueRead::Lengths })
        });
        let lengths = few_at_a_time(reads.collect()).await;
        for ((_, found), lengths) in queues.into_iter().zip(lengths) {
            found.counts = lengths.and_then(numbers).unwrap_or(found.counts);
        }
    }
}

impl Found {
    fn parse(row: Reply) -> ReadResult<(Bytes, Found)> {
        let [Reply::Bytes(key), Reply::Type(Some(kind)), given] = parts(row)? else {
            return Err(unexpected());
        };
        let mut counts = [0; 4];
        for (count, given) in counts.iter_mut().zip(array(given)?) {
            *count = number(&given)?;
        }
        // A copy, because the key shares the memory of its whole page.
        Ok((Bytes::copy_from_slice(&key), Found { kind, counts }))
    }
}
