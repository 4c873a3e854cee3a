//! The archived log, points in time, and retention.

use bytes::Bytes;
use flin_backup::{Archiver, Error, Repository, Retention, Selection, Store, Until};
use flin_data::operation::Write;
use flin_storage::ids::PartitionId;

use crate::cluster::Cluster;
use crate::store::MemoryStore;

fn no_gap(reason: &Error) {
    panic!("{reason}");
}

fn keys_at(repository: &Repository, time_ms: u64) -> String {
    Cluster::restored(repository, Until::Time(time_ms)).existing("abc")
}

#[test]
fn every_time_is_restorable_across_backups_and_archivers() {
    let (source, repository) = (Cluster::new(1), Repository::new(MemoryStore::default()));
    let mut archiver = Archiver::new(&repository, source.at(5));
    archiver.round(|_| {}).unwrap();
    source.at(10).write(Write::set("a", "1"));
    archiver.round(no_gap).unwrap();
    source.at(20).write(Write::set("b", "1"));
    repository.create(source.at(25), None).unwrap();
    source.at(30).write(Write::set("c", "1"));
    archiver.round(no_gap).unwrap();
    source.at(40).write_to(PartitionId(0), Write::Flush);
    Archiver::new(&repository, &source).round(no_gap).unwrap();
    source.at(50).write(Write::set("b", "1"));
    archiver.round(no_gap).unwrap();
    assert_eq!(
        [9, 19, 20, 39, 40].map(|time| keys_at(&repository, time)),
        ["", "a", "ab", "abc", ""]
    );
    assert_eq!(Cluster::restored(&repository, Until::Latest).rows(), source.rows());
}

#[test]
fn gap_is_healed_by_a_full_backup_and_times_that_nothing_covers_are_refused() {
    let (source, repository) = (Cluster::new(1), Repository::new(MemoryStore::default()));
    repository.create(source.at(10), None).unwrap();
    source.at(20).write(Write::set("a", "1"));
    source.lock().compacted = 1;
    Archiver::new(&repository, source.at(30))
        .round(|reason| assert!(matches!(reason, Error::Gap(_))))
        .unwrap();
    assert_eq!(keys_at(&repository, 30), "a");
    for time in [9, 25, 31] {
        let error = Cluster::new(1).restore_from(&repository, Until::Time(time)).unwrap_err();
        assert!(error.to_string().contains("no backup covers"), "{error}");
    }
}

#[test]
fn archive_continues_in_the_middle_of_a_round_once_the_store_has_room() {
    let (source, store) = (Cluster::new(1), MemoryStore::default());
    let repository = Repository::new(store.clone());
    let append = |key: &'static str| {
        source.write(Write::Append { key: key.into(), value: vec![7; 4 << 20].into() })
    };
    append("a");
    repository.create(&source, None).unwrap();
    let objects = store.lock().objects.len();
    store.lock().objects_max = Some(objects + 1);
    let mut archiver = Archiver::new(&repository, source.at(10));
    append("b");
    append("a");
    assert!(archiver.round(no_gap).unwrap_err().is_transient());
    store.lock().objects_max = None;
    archiver.round(no_gap).unwrap();
    assert!(Cluster::restored(&repository, Until::Latest).rows() == source.rows());
}

#[test]
fn backup_that_fills_the_store_leaves_nothing() {
    let store = MemoryStore::default();
    store.lock().objects_max = Some(3);
    assert!(
        Repository::new(store.clone()).create(&Cluster::new(8), None).unwrap_err().is_transient()
    );
    assert!(store.lock().objects.is_empty());
}

#[test]
fn name_that_exists_returns_its_backup() {
    let (source, repository) = (Cluster::new(1), Repository::new(MemoryStore::default()));
    let [first, second] =
        [10, 20].map(|time| repository.create(source.at(time), Some("daily")).unwrap());
    assert_eq!(first, second);
}

#[test]
fn pruning_spares_other_clusters_and_backups_that_may_be_running() {
    const WEEK_MS: u64 = 7 * 24 * 3_600_000;
    let (source, store) = (Cluster::new(1), MemoryStore::default());
    let repository = Repository::new(store.clone());
    let create = |time, name| repository.create(source.at(time), Some(name)).unwrap().cluster_id;
    let other = create(1, "other");
    source.lock().id = 1;
    let [id, ..] = [create(2, "old"), create(3, "kept"), create(WEEK_MS, "new")];
    for begun in [4, WEEK_MS - 1] {
        store.put(&format!("{id}/data/{begun}-00/rows/part"), Bytes::new()).unwrap();
    }
    let retention = Retention { count: 2, since_ms: None };
    assert!(
        repository.prune(None, retention).unwrap_err().to_string().contains("several clusters")
    );
    assert_eq!(repository.prune(Some(id.clone()), retention).unwrap(), ["old"]);
    let folders = store.list(&format!("{id}/data")).unwrap();
    let begun: Vec<u64> =
        folders.iter().map(|id| id.split_once('-').unwrap().0.parse().unwrap()).collect();
    assert_eq!(begun, [3, WEEK_MS - 1, WEEK_MS]);
    repository.verify(&Selection::of_cluster(&other)).unwrap();
}
