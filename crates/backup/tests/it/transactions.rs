//! Tests that transactions are restored atomically, regardless of where the logs are cut and of
//! skew between the partitions' clocks.

use flin_backup::{Archiver, Repository, Until};
use flin_data::database::Database;
use flin_data::keys::Kind;
use flin_data::operation::{ExpireCondition, ExpireTime, MembersWrite, Write};
use flin_data::partitioner::Partitioner;
use flin_data::transaction::{
    OptimisticTxn, Page, PrepareFlush, Source as _, TransactionId, TransactionWrite,
};
use flin_storage::ids::{LogIndex, PartitionId, Timestamp};

use crate::cluster::{Cluster, put_field};
use crate::store::MemoryStore;

pub type Step = (PartitionId, Write);

/// Returns the steps of a transaction that spans both partitions of a two-partition cluster:
/// prepare, finish and forget. Each step runs first in partition 0, then in partition 1.
pub fn steps(cluster: &Cluster, nonce: u64, keys: [&str; 2]) -> Vec<Step> {
    let mut writes = cluster.prepares(keys.map(|key| put_field(key, "new")));
    assert_eq!(writes.len(), 2, "{keys:?} are in different partitions");
    writes.extend(vec![TransactionWrite::Finish { commit: true }; 2]);
    alternating_steps(nonce, writes)
}

/// Returns the steps of a transaction that flushes database 0, with `rounds` rounds of `Finish`.
pub fn flush_steps(rounds: usize) -> Vec<Step> {
    let participants = vec![PartitionId(0), PartitionId(1)];
    let database = Some(Database::DEFAULT);
    let flush = PrepareFlush { participants, read_index: LogIndex(u64::MAX), database };
    let mut writes = vec![TransactionWrite::PrepareFlush(flush.into()); 2];
    writes.extend(vec![TransactionWrite::Finish { commit: true }; 2 * rounds]);
    alternating_steps(9, writes)
}

pub fn alternating_steps(nonce: u64, mut writes: Vec<TransactionWrite>) -> Vec<Step> {
    writes.extend(vec![TransactionWrite::Forget { by_coordinator: true }; 2]);
    let id = TransactionId { started: Timestamp(0), nonce };
    [0, 1]
        .map(PartitionId)
        .into_iter()
        .cycle()
        .zip(writes.into_iter().map(|write| Write::Transaction { id, write }))
        .collect()
}

pub fn run_step(cluster: &Cluster, (partition, write): &Step) {
    cluster.write_to(*partition, write.clone());
}

fn archive_and_restore(source: &Cluster, repository: &Repository, time_ms: u64) -> Cluster {
    Archiver::new(repository, source.at(1_000)).round(|gap| panic!("{gap}")).unwrap();
    let target = Cluster::restored(repository, Until::Time(time_ms));
    assert!(
        target.lock().partitions.iter().all(|(group, _)| group.transactions.entries.is_empty())
    );
    target
}

#[test]
fn transaction_is_restored_if_and_only_if_both_partitions_prepared_it_before_the_cut() {
    for steps_before_cut in (0..4).flat_map(|first| (0..4).map(move |second| [first, second])) {
        let source = Cluster::new(2);
        let repository = Repository::new(MemoryStore::default());
        repository.create(&source, None).unwrap();
        for (number, step) in steps(&source, 1, ["a", "b"]).iter().enumerate() {
            run_step(
                source.at(if number / 2 < steps_before_cut[number % 2] { 10 } else { 30 }),
                step,
            );
        }

        let expected = if steps_before_cut.contains(&0) { "" } else { "ab" };
        assert_eq!(
            archive_and_restore(&source, &repository, 20).existing("ab"),
            expected,
            "steps before the cut: {steps_before_cut:?}"
        );
    }
}

#[test]
fn transaction_in_the_snapshots_is_finished_or_dropped() {
    for taken in 1..=5 {
        let source = Cluster::new(2);
        let repository = Repository::new(MemoryStore::default());
        for key in ["a", "b"] {
            source.write(put_field(key, "old"));
        }
        steps(&source, 1, ["a", "b"])[..taken].iter().for_each(|step| run_step(&source, step));
        repository.create(&source, None).unwrap();
        let target = Cluster::restored(&repository, Until::Backup);
        let fields = if taken == 1 { 1 } else { 2 };
        assert_eq!(target.rows().len(), 2 * (1 + fields), "after {taken} steps");
    }
}

#[test]
fn transaction_is_skipped_if_one_of_its_prepares_follows_a_skipped_commit() {
    let source = Cluster::new(3);
    let repository = Repository::new(MemoryStore::default());
    repository.create(&source, None).unwrap();
    // `b`, `c` and `a` belong to partitions 0, 1 and 2, respectively. Only partition 0's clock is
    // past the cut.
    for (partition, write) in steps(&source, 1, ["b", "c"]) {
        source.at(if partition.0 == 0 { 30 } else { 10 }).write_to(partition, write);
    }
    for (partition, write) in steps(&source, 2, ["c", "a"]) {
        source.write_to(PartitionId(partition.0 + 1), write);
    }
    assert_eq!(source.existing("abc"), "abc");
    assert_eq!(archive_and_restore(&source, &repository, 20).existing("abc"), "");
}

#[test]
fn replay_validates_like_the_nodes_even_if_keys_expire_without_being_written() {
    let source = Cluster::new(2);
    let repository = Repository::new(MemoryStore::default());
    for (key, at) in [("{b}first", 5), ("b", 6)] {
        source.write(put_field(key, "stays"));
        source.write(put_field(key, "expires"));
        let write = MembersWrite::Expire {
            members: vec!["expires".into()],
            at: ExpireTime::At(at),
            condition: ExpireCondition::Always,
        };
        source.write(Write::Members { key: key.into(), kind: Kind::Hash, write });
    }
    repository.create(&source, None).unwrap();

    source.at(10).write_to(PartitionId(0), Write::ExpireDue { limit: 1 });
    steps(&source, 1, ["a", "b"]).iter().for_each(|step| run_step(&source, step));
    assert_eq!(archive_and_restore(&source, &repository, 20).rows(), source.rows());
}

/// Returns a cluster with two partitions. Each partition needs two steps to remove the keys of
/// database 0, and holds one other key that survives the flush.
pub fn cluster_to_flush() -> Cluster {
    let cluster = Cluster::new(2);
    for tag in ["a", "b"] {
        let key = |number: usize| format!("{{{tag}}}{number}").into();
        cluster.write(Write::set(Database::SYSTEM.key(&key(0)), "stays"));
        cluster.write(Write::SetMany { pairs: (0..1_000).map(|n| (key(n), "".into())).collect() });
    }
    cluster
}

#[test]
fn flush_is_restored_in_all_partitions_or_in_none_wherever_the_logs_are_cut() {
    for steps_before_cut in (0..5).flat_map(|first| (0..5).map(move |second| [first, second])) {
        let source = cluster_to_flush();
        let repository = Repository::new(MemoryStore::default());
        repository.create(&source, None).unwrap();
        for (number, step) in flush_steps(2).iter().enumerate() {
            run_step(
                source.at(if number / 2 < steps_before_cut[number % 2] { 10 } else { 30 }),
                step,
            );
        }
        assert_eq!(source.rows().len(), 2);
        let expected = if steps_before_cut.contains(&0) { 2_002 } else { 2 };
        let rows = archive_and_restore(&source, &repository, 20).rows();
        assert_eq!(rows.len(), expected, "steps before the cut: {steps_before_cut:?}");
    }
}

#[test]
fn flush_in_the_snapshots_is_finished_or_dropped() {
    for taken in 1..=7 {
        let source = cluster_to_flush();
        let repository = Repository::new(MemoryStore::default());
        flush_steps(2)[..taken].iter().for_each(|step| run_step(&source, step));
        repository.create(&source, None).unwrap();
        let rows = Cluster::restored(&repository, Until::Backup).rows();
        assert_eq!(rows.len(), if taken == 1 { 2_002 } else { 2 }, "after {taken} steps");
    }
}

#[test]
fn flush_at_the_cut_removes_the_transaction_it_was_waiting_for() {
    for prepares in 1..=2 {
        let source = Cluster::new(2);
        let repository = Repository::new(MemoryStore::default());
        source.write(put_field("c", "old"));
        steps(&source, 10, ["a", "b"])[..prepares].iter().for_each(|step| run_step(&source, step));
        flush_steps(1)[..2].iter().for_each(|step| run_step(&source, step));
        repository.create(&source, None).unwrap();
        assert_eq!(Cluster::restored(&repository, Until::Backup).existing("abc"), "");
    }
}

/// Returns the steps that rename `a`, which is in partition 1, to `b`, copying one field per page.
/// Also returns the number of steps up to and including the second `Prepare`.
pub fn rename_steps(cluster: &Cluster) -> (Vec<Step>, usize) {
    let lock = |key: &'static str| TransactionWrite::Lock { keys: vec![key.into()] };
    let mut txn = OptimisticTxn::new(Partitioner::new(2), Timestamp(0)).with_page_elements(1);
    txn.transaction(cluster).rename(&"a".into(), &"b".into()).unwrap();

    let mut writes = vec![lock("b"), lock("a")];
    let mut copy = txn.paged_copy().unwrap();
    while let Some(fetch) = copy.next_fetch() {
        let page = copy.next_page(cluster.fetch(&copy.from, fetch).unwrap()).unwrap();
        writes.extend([page, Page::default()].map(TransactionWrite::Stage));
    }
    for share in txn.into_commit().unwrap().prepares.into_values() {
        writes.push(TransactionWrite::Prepare(share.into()));
    }

    let committed = writes.len();
    writes.extend(vec![TransactionWrite::Finish { commit: true }; 2]);
    (alternating_steps(1, writes), committed)
}

#[test]
fn paged_rename_is_restored_atomically_at_any_snapshot_and_cut_position() {
    let fields = |key| ["1", "2"].map(|field| put_field(key, field));
    let elements = |cluster: &Cluster| {
        let rows = cluster.rows().into_iter();
        rows.filter(|(key, _)| key[0] == b'E').collect::<Vec<_>>()
    };
    let source = || {
        let cluster = Cluster::new(2);
        let writes = fields("a").into_iter().chain([put_field("b", "old")]);
        writes.for_each(|write| drop(cluster.write(write)));
        // The first transaction step in a partition raises the partition's fence.
        alternating_steps(0, Vec::new()).iter().for_each(|step| run_step(&cluster, step));
        cluster
    };
    let renamed = Cluster::new(2);
    fields("b").into_iter().for_each(|write| drop(renamed.write(write)));

    let (steps, committed) = rename_steps(&source());
    let cuts = [3, committed - 1, committed, steps.len()];
    let cases = [0, 3, 5, committed - 1, committed + 1].map(|taken| cuts.map(|cut| (taken, cut)));
    for (in_snapshots, cut) in cases.into_iter().flatten().filter(|(taken, cut)| taken <= cut) {
        let source = source();
        let repository = Repository::new(MemoryStore::default());
        let expected = elements(if cut < committed { &source } else { &renamed });
        for (number, step) in steps.iter().enumerate() {
            if number == in_snapshots {
                repository.create(&source, None).unwrap();
            }
            run_step(source.at(if number < cut { 10 } else { 30 }), step);
        }

        let target = archive_and_restore(&source, &repository, 20);
        assert_eq!(target.existing("ab"), if cut < committed { "ab" } else { "b" });
        assert!(
            elements(&target) == expected,
            "{in_snapshots} steps in the snapshots, {cut} steps before the cut"
        );
    }
}
