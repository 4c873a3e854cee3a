//! Tests that from feature level 6, an absent key counts as changed if and only if it has existed.

use std::collections::BTreeMap;

use bytes::Bytes;
use flin_data::command::Command;
use flin_data::database::Database;
use flin_data::operation::{Condition, DatabaseWrite, Expiry, Read, Refusal, Reply, Write};
use flin_data::partitioner::Partitioner;
use flin_data::transaction::{OptimisticTxn, PrepareFlush, Status, TransactionWrite};
use flin_storage::ids::{FeatureLevel, PartitionId, Timestamp};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::partition::Partition;
use crate::transactions::{COMMIT, NOW, step};

/// The number of removals that the log keeps.
const HISTORY: usize = 65_536;

fn watch(partition: &mut Partition, now: u64, key: &str) -> Read {
    let key = Bytes::from(key.to_owned());
    let version = partition.read(now, &Read::Version { key: key.clone() });
    Read::VersionSince { key, version: version.to_integer().expect("a version").cast_unsigned() }
}

fn is_same(watch: &Read, reply: &Reply) -> bool {
    let Read::VersionSince { version, .. } = watch else { panic!("{watch:?} is no watch") };
    reply.to_integer().expect("a version").cast_unsigned() == *version
}

fn is_unchanged(partition: &mut Partition, now: u64, watch: &Read) -> bool {
    is_same(watch, &partition.read(now, watch))
}

fn set(key: &str, expiry: Expiry) -> Write {
    let key = key.to_owned().into();
    Write::Set { key, value: "1".into(), expiry, condition: Condition::Always, return_old: false }
}

fn create_and_remove(key: &str) -> [Write; 2] {
    [Write::set(key.to_owned(), "1"), Write::Delete { keys: vec![key.to_owned().into()] }]
}

/// Creates and removes `count` other keys, in runs of at most `per_run` keys.
fn remove_others(partition: &mut Partition, count: usize, per_run: usize) {
    let keys: Vec<_> = (0..count).map(|number| format!("other{number}")).collect();
    for keys in keys.chunks(per_run) {
        let writes = keys.iter().flat_map(|key| create_and_remove(key)).collect();
        partition.run([Command { stamp: Timestamp(NOW), writes }]);
    }
}

#[derive(Clone, Debug)]
enum Action {
    Set { key: u8, ttl_ms: Option<u8> },
    Delete(u8),
    Watch(u8),
    Sweep,
    RemoveOthers(usize),
}

fn action() -> impl Strategy<Value = Action> {
    prop_oneof![
        (0..3u8, proptest::option::of(1..4u8))
            .prop_map(|(key, ttl_ms)| Action::Set { key, ttl_ms }),
        (0..3u8).prop_map(Action::Delete),
        (0..3u8).prop_map(Action::Watch),
        Just(Action::Sweep),
        (1..70usize).prop_map(Action::RemoveOthers),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn watch_of_an_absent_key_is_exact(actions in vec(action(), 1..50)) {
        let mut partition = Partition::at_level_6();
        let mut lives_until = BTreeMap::new();
        // The watches of absent keys, each with whether its key has been set since.
        let mut watches = Vec::new();

        for (now, action) in (NOW..).zip(actions) {
            // Advance the clock without removing expired records.
            partition.write(now, Write::Delete { keys: vec!["absent".into()] });

            match action {
                Action::Set { key, ttl_ms } => {
                    let expiry = ttl_ms.map_or(Expiry::None, |ms| Expiry::In(ms.into()));
                    partition.write(now, set(&key.to_string(), expiry));
                    lives_until.insert(key, ttl_ms.map_or(u64::MAX, |ms| now + u64::from(ms)));
                    for (watched, _, was_set) in &mut watches {
                        *was_set |= *watched == key;
                    }
                }
                Action::Delete(key) => {
                    partition.write(now, Write::Delete { keys: vec![key.to_string().into()] });
                    lives_until.remove(&key);
                }
                Action::Watch(key) if lives_until.get(&key).is_some_and(|until| *until > now) => {}
                Action::Watch(key) => {
                    watches.push((key, watch(&mut partition, now, &key.to_string()), false));
                }
                Action::Sweep => drop(partition.write(now, Write::ExpireDue { limit: 9 })),
                Action::RemoveOthers(count) => remove_others(&mut partition, count, 25),
            }

            for (_, watch, was_set) in &watches {
                prop_assert_eq!(is_unchanged(&mut partition, now, watch), !was_set);
            }
        }
    }
}

#[test]
fn watch_reaches_back_over_the_whole_history_and_is_refused_beyond_it() {
    for per_run in [1_000, usize::MAX] {
        let mut partition = Partition::at_level_6();
        remove_others(&mut partition, 45, per_run);
        let [untouched, touched] = ["a", "b"].map(|key| watch(&mut partition, NOW, key));
        partition.write(NOW, Write::Atomic(create_and_remove("b").into()));

        remove_others(&mut partition, HISTORY - 1, per_run);
        assert!(is_unchanged(&mut partition, NOW, &untouched));
        assert!(!is_unchanged(&mut partition, NOW, &touched));

        remove_others(&mut partition, 1, per_run);
        for watch in [untouched, touched] {
            assert_eq!(partition.read(NOW, &watch), Refusal::WatchUnknown.into());
        }
    }
}

#[test]
fn rows_do_not_depend_on_how_entries_are_divided_into_runs() {
    let commands = || {
        (0..70).map(|command| {
            let keys = (0..997).map(|number| format!("{command}.{number}"));
            let writes = keys.flat_map(|key| create_and_remove(&key)).collect();
            Command { stamp: Timestamp(NOW), writes }
        })
    };

    let [mut together, mut apart] = [Partition::at_level_6(), Partition::at_level_6()];
    together.run(commands());
    commands().for_each(|command| drop(apart.run([command])));
    assert!(together.store.0 == apart.store.0);
}

#[test]
fn reset_of_the_time_only_affects_the_watches_of_expired_keys() {
    let mut partition = Partition::at_level_6();
    let later = NOW + 1_000_000;
    partition.write(NOW, set("k", Expiry::In(10)));
    partition.write(later, Write::Delete { keys: vec!["absent".into()] });
    let [expired, absent] = ["k", "absent"].map(|key| watch(&mut partition, later, key));

    partition.write(NOW, Write::Database(DatabaseWrite::ResetTime { tolerance_ms: 5_000 }));
    partition.write(NOW, Write::Atomic(create_and_remove("k").into()));
    assert_eq!(partition.read(NOW, &expired), Refusal::WatchUnknown.into());
    assert!(is_unchanged(&mut partition, NOW, &absent));
}

#[test]
fn flush_never_reports_a_key_as_changed_that_may_not_have_existed() {
    let mut partition = Partition::at_level_6();
    let in_database_7 = Database::new(7).expect("a database").key(&"k".into());
    let version = partition.read(NOW, &Read::Version { key: in_database_7.clone() });
    let version = version.to_integer().expect("a version").cast_unsigned();
    let elsewhere = Read::VersionSince { key: in_database_7, version };

    partition.write(NOW, Write::set("present", "1"));
    let [present, removed, flushed, absent] =
        ["present", "removed", "flushed", "absent"].map(|key| watch(&mut partition, NOW, key));
    partition.write(NOW, Write::Atomic(create_and_remove("removed").into()));
    partition.write(NOW, Write::set("flushed", "1"));

    let flush = PrepareFlush {
        participants: vec![PartitionId(0)],
        read_index: partition.state.applied,
        database: None,
    };
    step(&mut partition, 1, TransactionWrite::PrepareFlush(flush.into()));
    assert_eq!(step(&mut partition, 1, COMMIT), Status::Committed);

    for watch in [present, removed] {
        assert!(!is_unchanged(&mut partition, NOW, &watch), "{watch:?}");
    }
    for watch in [flushed, absent] {
        assert_eq!(partition.read(NOW, &watch), Refusal::WatchUnknown.into(), "{watch:?}");
    }
    let afterwards = watch(&mut partition, NOW, "flushed");
    remove_others(&mut partition, 40, 25);
    for watch in [elsewhere, afterwards] {
        assert!(is_unchanged(&mut partition, NOW, &watch), "{watch:?}");
    }
}

#[test]
fn watch_from_level_5_stays_exact_at_level_6() {
    let mut partition = Partition::at_level_5();
    partition.write(NOW, Write::Atomic(create_and_remove("a").into()));
    let [untouched, touched] = ["a", "b"].map(|key| watch(&mut partition, NOW, key));

    partition.level = FeatureLevel::SIXTH;
    remove_others(&mut partition, 20_000, 1_000);
    partition.write(NOW, Write::Atomic(create_and_remove("b").into()));

    assert!(is_unchanged(&mut partition, NOW, &untouched));
    assert!(!is_unchanged(&mut partition, NOW, &touched));
}

#[test]
fn optimistic_transaction_notices_only_the_removal_of_its_own_key() {
    #[derive(Clone, Copy, Debug, PartialEq)]
    enum Removal {
        Never,
        BeforeTransaction,
        InTransaction,
        BeforeCommit,
    }
    use Removal::*;

    for removal in [Never, BeforeTransaction, InTransaction, BeforeCommit] {
        let mut partition = Partition::at_level_6();
        step(&mut partition, 0, COMMIT);
        let watch = watch(&mut partition, NOW, "k");
        let meanwhile = |partition: &mut Partition, moment| {
            remove_others(partition, 20_000, 1_000);
            if removal == moment {
                partition.write(NOW, Write::Atomic(create_and_remove("k").into()));
            }
        };

        meanwhile(&mut partition, BeforeTransaction);
        let mut txn = OptimisticTxn::new(Partitioner::new(1), Timestamp(NOW))
            .with_feature_level(partition.level);
        let mut transaction = txn.transaction(&partition);
        for write in create_and_remove("k").into_iter().filter(|_| removal == InTransaction) {
            transaction.write(write).unwrap();
        }
        let reply = transaction.read(watch.clone()).unwrap();
        assert_eq!(is_same(&watch, &reply), matches!(removal, Never | BeforeCommit), "{removal:?}");

        meanwhile(&mut partition, BeforeCommit);
        let (_, prepare) = txn.into_commit().unwrap().prepares.pop_first().unwrap();
        let (reads, expected) = prepare.checks(partition.level);
        assert_eq!(partition.read(NOW, &reads[0]) == expected[0], removal != BeforeCommit);
        let status = step(&mut partition, 1, TransactionWrite::Prepare(prepare.into()));
        assert_eq!(status == Status::Committed, removal != BeforeCommit, "{removal:?}");
    }
}
