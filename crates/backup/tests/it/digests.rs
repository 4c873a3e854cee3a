//! Tests that a restore checks the digest of every section that contains a `Prepare`.

use flin_backup::{Archiver, DirectoryStore, Error, Repository, Until};
use flin_data::digest::Digest;
use flin_data::envelope::{Envelope, Section};
use flin_data::operation::{Read, Reply, Write};
use flin_data::transaction::TransactionId;
use flin_storage::ids::{LogIndex, PartitionId, Timestamp};

use crate::cluster::Cluster;
use crate::store::MemoryStore;

fn append(key: &'static str) -> Write {
    Write::Append { key: key.into(), value: "more".into() }
}

/// Returns a single-partition cluster and a repository with a backup of it. The snapshot contains a
/// key that the log never touches. The log contains a write to `a` at 20 ms, followed by entry 3, a
/// transaction at 30 ms that depends on that write.
fn cluster_with_transaction() -> (Cluster, Repository) {
    let source = Cluster::new(1);
    let repository = Repository::new(MemoryStore::default());
    source.write(Write::set("u", "untouched"));
    repository.create(source.at(10), None).unwrap();
    source.at(20).write(Write::set("a", "first"));

    let id = TransactionId { started: Timestamp(30), nonce: 1 };
    let write = source.at(30).prepares([append("a"), append("b")]).remove(0);
    source.write_to(PartitionId(0), Write::Transaction { id, write });
    assert_eq!(source.existing("abu"), "abu");
    (source, repository)
}

/// Alters the logged write to `a`, so that replaying it produces a record that differs from the
/// cluster's.
fn tamper_with_write(source: &Cluster) {
    let mut state = source.lock();
    let entry = &mut state.partitions[0].1[1];
    let mut envelope = Envelope::decode(entry.clone()).unwrap();
    let writes = [Write::set("a", "other")];
    envelope.sections = vec![Section::new(PartitionId(0), LogIndex(2), Digest(0), &writes)];
    *entry = envelope.encode();
}

fn archive(source: &Cluster, repository: &Repository) {
    Archiver::new(repository, source.at(1_000)).round(|gap| panic!("{gap}")).unwrap();
}

#[test]
fn transaction_digest_matches_even_though_replay_loads_only_some_keys() {
    let (source, repository) = cluster_with_transaction();
    archive(&source, &repository);
    assert_eq!(Cluster::restored(&repository, Until::Latest).rows(), source.rows());
}

/// The archive was recorded by `crates/data/tests/recorded-logs/record.py`. Its snapshots contain
/// every key type. Its log modifies those keys, and includes expiries, transactions across Raft
/// groups and paged copies.
#[test]
fn archive_from_a_released_version_reproduces_its_digests() {
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/recorded-archive");
    let target = Cluster::restored(&Repository::new(DirectoryStore::new(dir)), Until::Latest);

    // Only the last transaction in the archive writes this key.
    assert_eq!(target.read(Read::Get { key: "spread:5".into() }), Reply::Bytes("1".into()));
}

#[test]
fn restore_fails_on_a_prepare_with_a_digest_mismatch() {
    let (source, repository) = cluster_with_transaction();
    tamper_with_write(&source);
    archive(&source, &repository);

    let error = Cluster::new(1).restore_from(&repository, Until::Latest).unwrap_err();
    assert!(matches!(error, Error::ReplayDiffers { index: LogIndex(3), .. }), "{error}");
    assert!(error.to_string().contains("before 1970-01-01T00:00:00.03"), "{error}");
    assert!(!error.is_transient());
}

#[test]
fn time_before_a_mismatching_prepare_can_be_restored_into_the_same_target() {
    let (source, repository) = cluster_with_transaction();
    tamper_with_write(&source);
    archive(&source, &repository);

    let target = Cluster::new(1);
    target.restore_from(&repository, Until::Latest).unwrap_err();
    target.restore_from(&repository, Until::Time(29)).unwrap();
    assert_eq!(target.existing("abu"), "au");
}
