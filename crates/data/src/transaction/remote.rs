//! Lets a coordinator read a remote partition row by row, seeing a single version of each key.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use crate::collection::continue_if;
use crate::key_map::KeyMap;
use crate::keys::{EngineKey, Layout, Record, element_of, element_range, prefix_end, successor};
use crate::operation::Read;
use crate::refusal::Refusal;
use crate::reply::{PairPage, Reply};
use crate::transaction::fetch::{Fetch, Rows};
use flin_storage::engine::{self, EngineError, Reader, Visit};
use flin_storage::ids::{LogIndex, PartitionId, Timestamp};
use flin_storage::merge::Direction;

/// The number of elements in a scan's first page, which is small because most scans stop after a
/// few elements. Each subsequent page is larger by this same factor.
const PAGE_ELEMENTS: u32 = 8;
/// The maximum number of elements in a page. A replica can read this many short elements without
/// leaving its event loop.
const PAGE_ELEMENTS_MAX: u32 = 8_192;
/// The approximate memory overhead of a fetched row, excluding its bytes.
const ROW_OVERHEAD_BYTES: usize = 96;
/// The memory usage of a partition's rows above which no more elements are cached.
const CACHE_BYTES: usize = 1 << 20;
/// The number of block lookups after which an operation is assumed to be traversing a list. Further
/// lookups also fetch the neighbouring blocks, up to `READ_AHEAD_BYTES`.
const SINGLE_LOOKUPS_MAX: usize = 16;
const READ_AHEAD_BYTES: usize = 4 << 20;

/// The reason a transaction attempt ended early. An aborted attempt has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Abort {
    /// A key changed while it was being read.
    #[error("another client changed a key of the transaction")]
    Conflict,
    /// A partition could not be read.
    #[error("a partition of the transaction cannot be read")]
    Unavailable,
    /// The transaction needs too much memory or too large a log entry.
    #[error("the transaction reads or changes too much data, use smaller ones")]
    TooLarge,
    /// Other requests are using the node's [working memory](super::MemoryBudget).
    #[error("this node's working memory is in use, try later")]
    NeedsMemory,
    /// The transaction wants to start over in order to skip something that it has already done.
    #[error("the transaction begins again")]
    Restart,
    /// The transaction ran in a leader's entry and encountered another transaction's lock.
    #[error("another transaction has locked a key")]
    Locked,
    /// The transaction ran in a leader's entry, but needs another partition or takes too long. It
    /// must run as an optimistic transaction instead.
    #[error("the transaction does not fit into one entry")]
    Declined,
    /// A partition is not serving clients.
    #[error(transparent)]
    Closed(Refusal),
}

/// The source from which a transaction reads its data. Calls may block.
pub trait Source {
    /// Fetches a key's rows from any replica. The commit detects whether they were stale.
    fn fetch(&self, key: &Bytes, fetch: Fetch) -> Result<Rows, Abort>;

    /// Fetches the records of as many leading `keys` as fit in one request. The result may be
    /// empty.
    fn fetch_records(&self, _partition: PartitionId, _keys: &[Bytes]) -> Result<Vec<Rows>, Abort> {
        Ok(Vec::new())
    }

    /// Sends a read to the partition's leader and returns the reply.
    fn read(&self, partition: PartitionId, read: Read) -> Result<Reply, Abort>;
}

/// The data that a transaction has read from one partition.
#[derive(Default)]
pub(super) struct ReadSet {
    pub records: KeyMap<Option<Record>>,
    /// The versions of the absent keys, at feature level 3 and above.
    pub absent_marks: KeyMap<u64>,
    /// The versions of the keys whose records were fetched [without their values](Fetch::Header).
    pub omitted_marks: KeyMap<u64>,
    /// The lowest and highest applied indexes at which a record was read.
    pub indexes: (LogIndex, LogIndex),
    /// The time at which the transaction runs in this partition.
    pub time: Timestamp,
    /// The latest partition time that any replica has returned.
    partition_time: Timestamp,
    /// See [`crate::restore::RestoreState::index_offset`].
    pub index_offset: u64,
    pub bytes: usize,
    pages: BTreeMap<(Bytes, Fetch), Arc<PairPage>>,
}

impl ReadSet {
    /// Creates an empty read set for the partition that returned `first`.
    pub fn new(first: &Rows, now: Timestamp) -> Self {
        ReadSet {
            indexes: (first.applied, first.applied),
            time: first.time.max(now),
            partition_time: first.time,
            ..ReadSet::default()
        }
    }

    pub fn insert(&mut self, key: Bytes, rows: Rows) {
        let Rows { applied, index_offset, time, record, mark, .. } = rows;
        match mark {
            Some(_) if self.records.contains_key(&key) => {}
            Some(mark) if record.is_none() => _ = self.absent_marks.insert(key.clone(), mark),
            Some(mark @ 1..) => _ = self.omitted_marks.insert(key.clone(), mark),
            _ => {}
        }

        // The replica found the key alive, so keep the transaction's time before the key's expiry.
        // Only a leader's time may expire the key, and the commit checks for that.
        self.partition_time = self.partition_time.max(time);
        if let Some(expires) = record.as_ref().and_then(|record| record.expires) {
            let alive_until = Timestamp(expires.0.saturating_sub(1));
            self.time = self.time.min(alive_until.max(self.partition_time));
        }

        self.index_offset = self.index_offset.max(index_offset);
        self.indexes = (self.indexes.0.min(applied), self.indexes.1.max(applied));
        self.bytes +=
            ROW_OVERHEAD_BYTES + key.len() + record.as_ref().map_or(0, Record::size_bytes);
        self.records.entry(key).or_insert(record);
    }
}

/// A stand-in for the storage engine. It serves records from its read set and fetches their
/// elements on demand.
pub(super) struct RemoteReader<'a> {
    source: &'a dyn Source,
    read_set: RefCell<&'a mut ReadSet>,
    ahead: RefCell<ReadAhead>,
    /// The cause of the most recent error.
    pub abort: Cell<Abort>,
}

/// The blocks that one operation has prefetched.
#[derive(Default)]
struct ReadAhead {
    lookups: usize,
    /// The key prefixes that have been fetched. The engine keys of neighbouring blocks differ only
    /// in their last byte, and each prefix is fetched only once.
    prefixes: BTreeSet<Vec<u8>>,
    rows: BTreeMap<Vec<u8>, Bytes>,
}

impl<'a> RemoteReader<'a> {
    pub fn new(source: &'a dyn Source, read_set: &'a mut ReadSet) -> Self {
        let abort = Cell::new(Abort::Unavailable);
        RemoteReader { source, read_set: read_set.into(), ahead: RefCell::default(), abort }
    }

    fn fail(&self, abort: Abort) -> EngineError {
        self.abort.set(abort);
        EngineError::new("fetch rows", abort)
    }

    fn record(&self, key: &[u8]) -> engine::Result<(Bytes, Option<Record>)> {
        let read_set = self.read_set.borrow();
        let found = read_set.records.get_key_value(key);
        let (key, record) = found.ok_or_else(|| self.fail(Abort::Unavailable))?;
        Ok((key.clone(), record.clone()))
    }

    fn page(&self, key: &[u8], fetch: Fetch) -> engine::Result<Arc<PairPage>> {
        let (key, record) = self.record(key)?;
        let request = (key, fetch);
        let mut read_set = self.read_set.borrow_mut();
        if let Some(page) = read_set.pages.get(&request) {
            return Ok(page.clone());
        }

        let rows =
            self.source.fetch(&request.0, request.1.clone()).map_err(|abort| self.fail(abort))?;
        // The state machine relies on the elements being consistent with their record.
        if rows.record != record {
            return Err(self.fail(Abort::Conflict));
        }

        read_set.indexes.0 = read_set.indexes.0.min(rows.applied);
        let page = Arc::new(rows.page);
        if read_set.bytes < CACHE_BYTES {
            let pairs = page.pairs.iter();
            let sizes =
                pairs.map(|(element, value)| ROW_OVERHEAD_BYTES + element.len() + value.len());
            read_set.bytes += ROW_OVERHEAD_BYTES + sizes.sum::<usize>();
            read_set.pages.insert(request, page.clone());
        }
        Ok(page)
    }

    /// Returns a block if it was prefetched along with its neighbours.
    fn read_ahead(&self, engine_key: &[u8]) -> engine::Result<Option<Bytes>> {
        let mut ahead = self.ahead.borrow_mut();
        let prefix = &engine_key[..engine_key.len() - 1];
        ahead.lookups += 1;
        if ahead.lookups > SINGLE_LOOKUPS_MAX
            && ahead.prefixes.insert(prefix.to_vec())
            && let Some(end) = prefix_end(prefix)
        {
            if ahead.rows.values().map(Bytes::len).sum::<usize>() > READ_AHEAD_BYTES {
                ahead.rows.clear();
            }
            let mut bytes = 0;
            self.scan(prefix, &end, &mut |key, value| {
                ahead.rows.insert(key.to_vec(), Bytes::copy_from_slice(value));
                bytes += value.len();
                continue_if(bytes < READ_AHEAD_BYTES)
            })?;
        }

        Ok(ahead.rows.remove(engine_key))
    }

    fn visit(
        &self,
        from: &[u8],
        to: &[u8],
        direction: Direction,
        visit: Visit<'_>,
    ) -> engine::Result<()> {
        let Some((partition, EngineKey::Element(key, first))) = EngineKey::parse(from) else {
            return Err(self.fail(Abort::Unavailable));
        };

        let is_bounded = *to < element_range(partition, key).1[..];
        let mut to = is_bounded.then(|| Bytes::copy_from_slice(element_of(to, key)));
        let mut from = Bytes::copy_from_slice(first);
        let mut limit = PAGE_ELEMENTS;

        let mut engine_key = Vec::new();
        EngineKey::Element(key, &[]).write(partition, &mut engine_key);
        let prefix_bytes = engine_key.len();

        loop {
            let page = self
                .page(key, Fetch::Range { from: from.clone(), to: to.clone(), direction, limit })?;
            let flow = page.pairs.iter().try_for_each(|(element, value)| {
                engine_key.truncate(prefix_bytes);
                engine_key.extend_from_slice(element);
                visit(&engine_key, value)
            });
            let Some(last) = page.next.clone().filter(|_| flow.is_continue()) else {
                return Ok(());
            };

            match direction {
                Direction::Ascending => from = successor(&last).into(),
                Direction::Descending => to = Some(last),
            }
            limit = PAGE_ELEMENTS_MAX.min(limit * PAGE_ELEMENTS);
        }
    }
}

impl Reader for RemoteReader<'_> {
    fn get(&self, engine_key: &[u8]) -> engine::Result<Option<Bytes>> {
        match EngineKey::parse(engine_key) {
            Some((_, EngineKey::Data(key))) => Ok(self.record(key)?.1.as_ref().map(Record::encode)),
            Some((_, EngineKey::Element(key, element))) => {
                if self.record(key)?.1.is_some_and(|record| record.layout == Layout::Blocks)
                    && let Some(block) = self.read_ahead(engine_key)?
                {
                    return Ok(Some(block));
                }
                let page = self.page(key, Fetch::Element(Bytes::copy_from_slice(element)))?;
                Ok(page.pairs.last().map(|(_, value)| value.clone()))
            }
            // `OptimisticTxn` supplies the versions of absent keys itself.
            Some((_, EngineKey::Removal(_))) => Ok(None),
            _ => Err(self.fail(Abort::Unavailable)),
        }
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> engine::Result<()> {
        self.visit(from, to, Direction::Ascending, visit)
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> engine::Result<()> {
        self.visit(from, to, Direction::Descending, visit)
    }
}
