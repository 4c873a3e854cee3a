//! Tests that compare the derived indexes in the row cache against an engine that writes index rows
//! along with each record.

use flin_data::database::Database;
use flin_data::keys::{Kind, Record, Space, expiry_range, indexes, partition_range, space_range};
use flin_storage::ids::Timestamp;

use super::*;
use crate::row_cache::flush::FlushedRows;

#[derive(Clone, Debug)]
enum Step {
    /// Writes or removes the record at an engine key.
    Write(Bytes, Option<Bytes>),
    Flush(PartitionId),
    RemovePartition(PartitionId),
    Seal,
    FlushRows,
    /// Scans the expiry index up to the given time, which sorts part of the index.
    Expired(PartitionId, u64),
    Compare,
}

fn any_record() -> impl Strategy<Value = Bytes> {
    let kind = prop::sample::select(vec![Kind::String, Kind::Hash]);
    let length = prop_oneof![9 => 0..3_usize, 1 => Just(SMALL_VALUE_BYTES_MAX)];
    (kind, prop::option::of(0..4_u64), any::<Option<u64>>(), length).prop_map(
        |(kind, expires, version, length)| {
            let record = Record::string(expires.map(Timestamp), vec![0; length]);
            let mut bytes = Vec::new();
            Record { kind, version, ..record }.write(&mut bytes);
            bytes.into()
        },
    )
}

fn any_step() -> impl Strategy<Value = Step> {
    let partition = || (0..2_u16).prop_map(PartitionId);
    let key = (partition(), 0..2_i64, "[abc]").prop_map(|(partition, database, name)| {
        let database = Database::new(database).expect("there are 16");
        EngineKey::Data(&database.key(&name.into())).to_bytes(partition)
    });
    prop_oneof![
        20 => {
            (key, prop::option::of(any_record())).prop_map(|(key, record)| Step::Write(key, record))
        },
        1 => partition().prop_map(Step::Flush),
        1 => partition().prop_map(Step::RemovePartition),
        1 => Just(Step::Seal),
        1 => Just(Step::FlushRows),
        2 => (partition(), 0..4_u64).prop_map(|(partition, now)| Step::Expired(partition, now)),
        1 => Just(Step::Compare),
    ]
}

/// Asserts that both readers return the same index rows for a record, including rows that must not
/// exist.
fn assert_same_rows(one: &dyn Reader, other: &dyn Reader, record_key: &[u8]) {
    for expires in [None, Some(0), Some(1), Some(2), Some(3)] {
        let mut key = Vec::new();
        indexes::write_key(record_key, expires.map(Timestamp), &mut key);
        assert_eq!(one.get(&key).unwrap(), other.get(&key).unwrap(), "{key:?}");
    }
}

fn run(step: &Step, row_cache: &RowCache<MemoryEngine>, plain: &MemoryEngine) {
    let edits = match step {
        Step::Write(key, value) => {
            let replaced = indexes::entry_of(plain.get(key).unwrap().as_deref());
            vec![Edit::Record { key: key.clone(), value: value.clone(), replaced }]
        }
        Step::Flush(partition) => [Space::Data, Space::Hash, Space::DatabaseHash, Space::Expiry]
            .map(|space| Edit::delete_range(space_range(*partition, space)))
            .into(),
        Step::RemovePartition(partition) => vec![Edit::delete_range(partition_range(*partition))],
        Step::Seal => {
            row_cache.shared.dirty_mut().seal(row_cache.shared.published());
            return;
        }
        Step::FlushRows => return row_cache.flush().unwrap(),
        Step::Expired(partition, now) => {
            let (from, to) = expiry_range(*partition, Timestamp(0), Timestamp(*now));
            let expired = |reader| scan(reader, (&from, &to), Direction::Descending, usize::MAX);
            return assert_eq!(expired(row_cache as &dyn Reader), expired(plain));
        }
        Step::Compare => return assert_eq!(content(row_cache), content(plain)),
    };

    write(plain, edits.clone());
    write(row_cache, edits);
    if let Step::Write(key, _) = step {
        assert_same_rows(row_cache, plain, key);
    }
}

proptest! {
    #[test]
    fn readers_snapshots_and_the_engine_get_the_indexes_of_the_records(
        before in prop::collection::vec(any_step(), 0..80),
        after in prop::collection::vec(any_step(), 0..30),
    ) {
        let plain = MemoryEngine::new();
        let below = MemoryEngine::new();
        let row_cache = RowCache::new(below.clone(), options_sealing_at(usize::MAX));
        before.iter().for_each(|step| run(step, &row_cache, &plain));

        plain.with_snapshot(&mut |expected| {
            row_cache.with_snapshot(&mut |view| {
                after.iter().for_each(|step| run(step, &row_cache, &plain));
                for step in before.iter().chain(&after) {
                    if let Step::Write(key, _) = step {
                        assert_same_rows(view, expected, key);
                        assert_same_rows(&row_cache, &plain, key);
                    }
                }
                assert_eq!(content(view), content(expected));
                Ok(())
            })
        }).unwrap();

        prop_assert_eq!(content(&row_cache), content(&plain));
        row_cache.flush().unwrap();
        prop_assert_eq!(content(&below), content(&plain));
    }
}

#[test]
fn key_that_comes_and_goes_between_two_flushes_never_reaches_the_engine() {
    let row_cache = large_row_cache();
    let plain = MemoryEngine::new();
    for expires in [Some(1), Some(2), None] {
        let record = expires.map(|at| {
            let mut bytes = Vec::new();
            Record::string(Some(Timestamp(at)), "value").write(&mut bytes);
            bytes.into()
        });
        run(&Step::Write(key("session"), record), &row_cache, &plain);
    }

    let dirty = row_cache.shared.dirty();
    let rows = dirty.active.read();
    assert_eq!(rows.histories().len(), 1);
    assert_eq!(flin_storage::engine::Rows::size(&FlushedRows::of(&rows)), (0, 0));
}
