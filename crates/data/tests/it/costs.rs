//! At feature level 3 a command costs what it touches, counted in rows and their bytes.

use std::cell::Cell;
use std::collections::BTreeSet;

use bytes::Bytes;
use flin_data::apply::Apply;
use flin_data::command::{Command, Committed, Content};
use flin_data::keys::PartitionState;
use flin_data::operation::{MemberPart, MembersRead, MembersWrite, Reply, Write};
use flin_storage::engine::{Edit, Reader, Result, Visit, WriteBatch};
use flin_storage::ids::{FeatureLevel, Term, Timestamp};

use crate::members::{self, names, put};
use crate::partition::{PARTITION, Store};

/// A row counts once more for so many bytes.
const ROW_BYTES: usize = 4_096;

/// An engine that never compacts its tombstones.
#[derive(Default)]
struct Metered {
    store: Store,
    tombstones: BTreeSet<Vec<u8>>,
    rows: Cell<usize>,
}

impl Metered {
    fn count(&self, bytes: usize) {
        self.rows.set(self.rows.get() + 1 + bytes / ROW_BYTES);
    }

    /// Applies a write, and returns the rows that it has read, passed or written besides the partition's record.
    fn cost(&mut self, write: Write) -> usize {
        let state = PartitionState::load(&self.store, PARTITION)
            .expect("readable")
            .unwrap_or_else(PartitionState::initial);
        let content = Content::Command(Command { stamp: Timestamp(1), writes: vec![write] });
        let entry = Committed { index: state.applied.next(), term: Term(6), content };
        let (mut apply, mut batch) = (Apply::begin(self, PARTITION, state), WriteBatch::default());
        let replies = apply.entry_at(FeatureLevel::THIRD, entry).expect("the store does not fail");
        assert!(!matches!(replies[0], Reply::Refused(_)), "{replies:?}");
        apply.finish(&mut batch).expect("the store does not fail");
        for edit in &batch.edits {
            self.count(edit.size_bytes());
            if let Edit::Delete { key } = edit {
                self.tombstones.insert(key.to_vec());
            }
        }
        self.store.write(batch);
        self.rows.take() - 1
    }

    #[track_caller]
    fn assert_at_most(&mut self, rows: usize, write: Write) {
        let cost = self.cost(write);
        assert!(cost <= rows, "{cost} rows");
    }
}

impl Reader for Metered {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.store.get(key).inspect(|value| self.count(value.as_ref().map_or(0, Bytes::len)))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.tombstones.range(from.to_vec()..to.to_vec()).for_each(|_| self.count(0));
        self.store.scan(from, to, &mut |key, value| {
            self.count(value.len());
            visit(key, value)
        })
    }

    fn scan_back(&self, _: &[u8], _: &[u8], _: Visit<'_>) -> Result<()> {
        unreachable!("none of these commands scans backwards")
    }
}

fn read_all() -> Write {
    Write::Ask(members::read(MembersRead::All { part: MemberPart::Both }))
}

#[test]
fn session_is_one_row() {
    let mut engine = Metered::default();
    engine.cost(put(&names(0..5)));
    assert_eq!((engine.cost(read_all()), engine.cost(put(&names(3..8)))), (1, 2));
}

#[test]
fn large_string_is_replaced_without_reading_it() {
    let mut engine = Metered::default();
    engine.cost(Write::set("k", vec![7; 1 << 20]));
    engine.assert_at_most(3, Write::set("k", "short"));
}

#[test]
fn large_hash_is_renamed_and_deleted_without_its_fields() {
    let mut engine = Metered::default();
    engine.cost(put(&names(0..10_000)));
    engine.assert_at_most(200, members::write(MembersWrite::Pop { count: 1, dice: 1 }));
    engine.assert_at_most(7, Write::Rename { key: "k".into(), to: "other".into() });
    engine.assert_at_most(6, Write::Delete { keys: vec!["other".into()] });
}

#[test]
fn fields_that_came_and_went_do_not_add_up() {
    for (staying, read_rows) in [(5, 1), (200, 1_100)] {
        let mut engine = Metered::default();
        engine.cost(put(&names(0..staying)));
        for round in 1..60 {
            let members = names(200 * round..200 * (round + 1));
            engine.cost(put(&members));
            engine.assert_at_most(2_100, members::write(MembersWrite::Remove { members }));
            engine.assert_at_most(read_rows, read_all());
        }
    }
}
