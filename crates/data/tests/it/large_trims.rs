//! Tests that trimming many entries removes them as a single range, with the same result as several
//! small trims.

use flin_data::apply::Apply;
use flin_data::command::{Command, Committed, Content};
use flin_data::operation::{
    ENTRIES_MAX, EntryId, NewEntryId, Reply, StreamWrite, Trim, TrimStrategy, Write,
};
use flin_data::transaction::Status;
use flin_storage::engine::WriteBatch;
use flin_storage::ids::{FeatureLevel, Term, Timestamp};

use crate::partition::{PARTITION, Partition};
use crate::transactions::{COMMIT, NOW, run, step};

fn add(count: usize) -> Vec<Write> {
    let id = NewEntryId::Now;
    let fields = vec!["field".into(), "value".into()];
    let write = StreamWrite::Add { id, fields, trim: None, if_present: false };
    vec![Write::Stream { key: "k".into(), write }; count]
}

fn trim(length: u32) -> Write {
    let trim = Trim { keep: TrimStrategy::Length(length.into()), roughly: false, most: 0 };
    Write::Stream { key: "k".into(), write: StreamWrite::Trim(trim) }
}

fn command(writes: Vec<Write>) -> Command {
    Command { stamp: Timestamp(NOW), writes }
}

fn with_entries(count: usize) -> Partition {
    let mut partition = Partition::at_level_4();
    partition.run([command(add(count))]);
    partition
}

#[test]
fn large_trims_in_one_run_leave_the_same_rows_as_small_trims() {
    let rename = Write::Rename { key: "k".into(), to: "other".into() };
    let [large, small] = [3_000, 500].map(|step| {
        let trims =
            |from: u32, to: u32| (to..from).step_by(step).rev().map(trim).collect::<Vec<_>>();
        let mut partition = with_entries(5_000);
        // The second trim removes both entries that are stored in the engine and entries added by
        // this run.
        let writes = [trims(5_000, 2_000), add(1_500), trims(3_500, 500), vec![rename.clone()]];
        partition.run(writes.map(command));
        partition.store
    });
    assert!(large == small);
    assert!((500..510).contains(&large.0.len()));
}

#[test]
fn large_trim_takes_few_edits() {
    let partition = with_entries(5_000);
    let index = partition.state.applied.next();
    let content = Content::Command(command(vec![trim(1)]));
    let mut apply = Apply::begin(&partition.store, PARTITION, partition.state.clone());
    apply.entry(PARTITION, partition.level, Committed { index, term: Term(6), content }).unwrap();
    let mut batch = WriteBatch::default();
    apply.finish(&mut batch, |_, _| {}).unwrap();
    assert!(batch.edits.len() < 10, "{} edits", batch.edits.len());
}

#[test]
fn large_trim_in_an_optimistic_transaction_removes_its_rows() {
    let mut partition = with_entries(3_000);
    step(&mut partition, 0, COMMIT);
    let (replies, prepare) = run(&partition, vec![trim(1)]);
    assert_eq!(replies, [Reply::Int(2_999)]);
    assert_eq!(step(&mut partition, 1, prepare), Status::Prepared);
    step(&mut partition, 1, COMMIT);
    assert!(partition.store.0.len() < 20);
}

#[test]
fn trim_keeping_few_entries_matches_small_trims_even_after_deletions() {
    for kept in [0, 1, 700] {
        let [large, small] = [1, 10].map(|steps| {
            let mut partition = with_entries(4_000);
            let ids = [0, 17, 3_500, 4_998, 4_999].map(|sequence| EntryId { ms: NOW, sequence });
            let write = StreamWrite::Delete { ids: ids.into() };
            let trims: Vec<_> = (0..steps).rev().map(|step| trim(kept + step * 500)).collect();
            let writes = [add(1_000), vec![Write::Stream { key: "k".into(), write }], trims];
            partition.run(writes.map(command));
            // A record's version depends on the number of writes in its last entry, so finish with
            // an identical entry.
            partition.run([command(add(1))]);
            partition.store
        });
        assert!(large == small, "{kept} stay");
        assert!((kept..kept + 10).contains(&(large.0.len() as u32)));
    }
}

#[test]
fn trim_keeping_few_entries_is_unlimited_from_feature_level_4() {
    let count = ENTRIES_MAX as usize + 500;
    for (mut partition, left) in [(Partition::at_level_4(), 3), (Partition::at_level_3(), 500)] {
        partition.run([command(add(count)), command(vec![trim(3)])]);
        assert!((left..left + 10).contains(&partition.store.0.len()));
    }
}

#[test]
fn trim_removes_every_excess_entry_from_feature_level_6() {
    let step_entries = u64::from(ENTRIES_MAX);
    let excess = step_entries + 5_000;
    let by_length = TrimStrategy::Length(step_entries);
    let by_id = TrimStrategy::From(EntryId { ms: NOW, sequence: excess });

    let mut filled = Partition::at_level_5();
    filled.run([command(add((excess + step_entries) as usize))]);

    for (level, keep, most, removed) in [
        (FeatureLevel::FIFTH, by_id, 0, step_entries),
        (FeatureLevel::SIXTH, by_id, 0, excess),
        (FeatureLevel::SIXTH, by_length, 0, excess),
        (FeatureLevel::SIXTH, by_id, excess - 1, excess - 1),
    ] {
        let store = filled.store.clone();
        let mut partition = Partition { store, state: filled.state.clone(), level };
        let trim = StreamWrite::Trim(Trim { keep, roughly: false, most });
        let reply = partition.write(NOW, Write::Stream { key: "k".into(), write: trim });
        assert_eq!(reply, Reply::Int(removed.cast_signed()), "{keep:?} at {level:?}");

        let left = (excess + step_entries - removed) as usize;
        assert!((left..left + 10).contains(&partition.store.0.len()));
    }
}

#[test]
fn trim_in_an_optimistic_transaction_removes_every_excess_entry() {
    let mut partition = Partition::at_level_6();
    partition.run([command(add(ENTRIES_MAX as usize + 500))]);
    let (replies, _) = run(&partition, vec![trim(3)]);
    assert_eq!(replies, [Reply::Int(i64::from(ENTRIES_MAX) + 497)]);
}
