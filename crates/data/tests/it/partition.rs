//! A partition under test, which uses a sorted map as its storage engine and keeps its state record
//! alongside.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use flin_data::apply::Apply;
use flin_data::command::{Command, Committed, Content};
use flin_data::database::Database;
use flin_data::keys::{EngineKey, Extent, PartitionState, Record, hash_of, indexes};
use flin_data::operation::{Read, Reply, Write};
use flin_data::read::{ReadOutcome, read_partition};
use flin_storage::engine::{Reader, Result, RowEdit, Visit, WriteBatch};
use flin_storage::ids::{FeatureLevel, PartitionId, Term, Timestamp};

/// The partition that all tests use. Each of its neighbours holds one key that must remain
/// untouched.
pub const PARTITION: PartitionId = PartitionId(7);

/// A storage engine that is just a sorted map.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Store(pub BTreeMap<Vec<u8>, Bytes>);

impl Store {
    pub fn write(&mut self, batch: WriteBatch) {
        indexes::for_each_row(&batch.edits, &mut |edit| match edit {
            RowEdit::Put { key, value } => drop(self.0.insert(key.to_vec(), value.to_vec().into())),
            RowEdit::Delete { key } => drop(self.0.remove(key)),
            RowEdit::DeleteRange { from, to } => {
                assert!(from < to);
                self.0.retain(|key, _| key[..] < *from || key[..] >= *to);
            }
        });
    }
}

/// Returns the hash index entry that is expected for `record`.
fn index_entry(record: &Record) -> Record {
    let has_length = record.version.is_some() && !record.header().has_elements();
    let length = has_length.then(|| (record.value.len() as u32).to_be_bytes().to_vec());
    Record { value: length.unwrap_or_default().into(), ..record.without_value() }
}

impl Reader for Store {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.0.get(key).cloned())
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        for (key, value) in self.0.range(from.to_vec()..to.to_vec()) {
            if let ControlFlow::Break(()) = visit(key, value) {
                break;
            }
        }
        Ok(())
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        for (key, value) in self.0.range(from.to_vec()..to.to_vec()).rev() {
            if let ControlFlow::Break(()) = visit(key, value) {
                break;
            }
        }
        Ok(())
    }
}

pub struct Partition {
    pub store: Store,
    pub state: PartitionState,
    /// The feature level of the partition's next entries.
    pub level: FeatureLevel,
}

impl Default for Partition {
    fn default() -> Self {
        let mut store = Store::default();
        for neighbour in [PartitionId(6), PartitionId(8)] {
            let key = EngineKey::Data(b"neighbour").to_bytes(neighbour);
            store.0.insert(key.to_vec(), Bytes::from_static(b"\x01untouched"));
        }
        Partition { store, state: PartitionState::initial(), level: FeatureLevel::FIRST }
    }
}

/// Round-trips replies through the codec, as if another node had forwarded the operations.
fn forwarded(replies: Vec<Reply>) -> Vec<Reply> {
    let received =
        Reply::decode_all(Reply::encode_all(&replies)).expect("replies can be forwarded");
    assert_eq!(received, replies);
    received
}

impl Partition {
    /// Creates an empty partition whose entries are at feature level 3.
    pub fn at_level_3() -> Self {
        let mut partition = Partition { level: FeatureLevel::THIRD, ..Partition::default() };
        partition.state.separate();
        partition
    }

    /// Creates an empty partition whose entries are at feature level 4.
    pub fn at_level_4() -> Self {
        Partition { level: FeatureLevel::FOURTH, ..Partition::at_level_3() }
    }

    /// Creates an empty partition whose entries are at feature level 5.
    pub fn at_level_5() -> Self {
        Partition { level: FeatureLevel::FIFTH, ..Partition::at_level_3() }
    }

    /// Creates an empty partition whose entries are at feature level 6.
    pub fn at_level_6() -> Self {
        Partition { level: FeatureLevel::SIXTH, ..Partition::at_level_3() }
    }

    /// Applies commands as one run.
    pub fn run(&mut self, commands: impl IntoIterator<Item = Command>) -> Vec<Vec<Reply>> {
        let contents = commands.into_iter().map(Content::Command);
        self.run_contents(contents.collect())
    }

    pub fn run_contents(&mut self, contents: Vec<Content<Command>>) -> Vec<Vec<Reply>> {
        let mut index = self.state.applied;
        let mut apply = Apply::begin(&self.store, PARTITION, self.state.clone());
        let mut replies = Vec::new();
        for content in contents {
            index = index.next();
            let entry = Committed { index, term: Term(6), content };
            let entry_replies =
                apply.entry(PARTITION, self.level, entry).expect("the store does not fail");
            replies.push(forwarded(entry_replies));
        }

        let mut batch = WriteBatch::default();
        apply.finish(&mut batch, |_, after| self.state = after).expect("the store does not fail");
        self.store.write(batch);

        assert_eq!(self.state.applied, index);
        let loaded = PartitionState::load(&self.store, PARTITION).expect("readable");
        assert_eq!(loaded.as_ref(), Some(&self.state));
        replies
    }

    /// Applies one write at `stamp`.
    pub fn write(&mut self, stamp: u64, write: Write) -> Reply {
        let command = Command { stamp: Timestamp(stamp), writes: vec![write] };
        self.run([command]).remove(0).remove(0)
    }

    pub fn try_read(&self, now: u64, read: &Read) -> ReadOutcome {
        let outcome = read_partition(&self.store, PARTITION, &self.state, Timestamp(now), read)
            .expect("the store does not fail");
        match outcome {
            ReadOutcome::Reply(reply) => ReadOutcome::Reply(forwarded(vec![reply]).remove(0)),
            ReadOutcome::ExpireFirst => ReadOutcome::ExpireFirst,
        }
    }

    /// Executes a read the way a node does, expiring keys first if necessary.
    pub fn read(&mut self, now: u64, read: &Read) -> Reply {
        if let ReadOutcome::Reply(reply) = self.try_read(now, read) {
            return reply;
        }
        self.write(now, Write::ExpireDue { limit: 1 });
        match self.try_read(now, read) {
            ReadOutcome::Reply(reply) => reply,
            ReadOutcome::ExpireFirst => {
                panic!("{read:?} at {now} should succeed after one expiry pass")
            }
        }
    }

    /// Checks that the indexes and counts match the records exactly, and returns the records by
    /// user key.
    pub fn records(&self) -> BTreeMap<Vec<u8>, Record> {
        let mut records = BTreeMap::new();
        let mut hashes = Vec::new();
        let mut expiries = Vec::new();
        let mut field_expiries = BTreeMap::new();
        let mut extents: BTreeMap<Vec<u8>, (u64, u64)> = BTreeMap::new();
        for (engine_key, value) in &self.store.0 {
            match EngineKey::parse(engine_key).expect("a key of the layout") {
                (PARTITION, EngineKey::Data(key)) => {
                    records.insert(key.to_vec(), Record::parse(value).expect("a record"));
                }
                (PARTITION, EngineKey::Element(key, element)) => {
                    let (count, bytes) = extents.entry(key.to_vec()).or_default();
                    *count += 1;
                    *bytes += (element.len() + value.len()) as u64;
                }
                (PARTITION, EngineKey::Hash(hash, key)) => {
                    hashes.push((hash, key.to_vec(), Record::parse(value).expect("an outline")));
                }
                (PARTITION, EngineKey::Expiry(at, key)) => expiries.push((at, key.to_vec())),
                (PARTITION, EngineKey::Timer(at, key)) => {
                    assert_eq!(field_expiries.insert(key, at), None)
                }
                (PARTITION, EngineKey::Meta) => {}
                (PARTITION, EngineKey::Removal(_)) if self.state.is_separate() => {}
                (_, EngineKey::Data(b"neighbour")) => {}
                other => panic!("{other:?} does not belong here"),
            }
        }

        let without_value =
            |(key, record): (&Vec<u8>, &Record)| (hash_of(key), key.clone(), index_entry(record));
        let mut expected: Vec<_> = records.iter().map(without_value).collect();
        expected.sort_by_key(|(hash, key, _)| (Database::of(key), *hash, key.clone()));
        assert_eq!(hashes, expected);

        let moment = |(key, record): (&Vec<u8>, &Record)| Some((record.expires?, key.clone()));
        let mut expected: Vec<_> = records.iter().filter_map(moment).collect();
        expected.sort();
        assert_eq!(expiries, expected);

        let firsts =
            records.iter().filter_map(|(key, record)| Some((&key[..], record.first_timer()?)));
        assert_eq!(field_expiries, firsts.collect());
        assert_eq!(self.state.keys, records.len() as u64);

        let collections = records.iter().filter(|(_, record)| record.header().has_elements());
        let extent = |(key, record): (&Vec<u8>, &Record)| {
            let (extent, _) = Extent::decode(record.value.clone()).expect("an extent");
            (record.namespace.as_deref().unwrap_or(key).to_vec(), (extent.count, extent.bytes))
        };
        // A queue without messages continues to exist if it has settings.
        let recorded_extents = collections.map(extent).filter(|(_, extent)| *extent != (0, 0));
        assert_eq!(extents.len(), recorded_extents.clone().count(), "each has its own namespace");
        assert_eq!(extents, recorded_extents.collect());

        let counted = records.iter().filter(|(key, _)| !Database::is_temporary_key(key));
        let bytes: u64 = counted.map(|(key, record)| key.len() as u64 + record.data_bytes()).sum();
        assert_eq!(self.state.data_bytes().unwrap_or(bytes), bytes);
        records
    }
}
