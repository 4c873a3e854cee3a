//! Tests logs that mix entries of several feature levels, and the feature level that a backup
//! records.

use bytes::Bytes;
use flin_backup::{
    Archiver, Error, Position, Positions, Repository, Result, Selection, Source, Until,
};
use flin_data::operation::{DatabaseWrite, End, ListWrite, Read, Reply, Write};
use flin_storage::ids::{FeatureLevel, PartitionId};

use crate::cluster::Cluster;
use crate::store::MemoryStore;

fn append(cluster: &Cluster, text: &'static str) {
    for key in ["a", "b", "c", "d"] {
        cluster.write(Write::Append { key: key.into(), value: text.into() });
    }
}

/// Returns the feature levels recorded in the store's manifests, in ascending order.
fn recorded_levels(store: &MemoryStore) -> Vec<u64> {
    let level = |json: &Bytes| {
        serde_json::from_slice::<serde_json::Value>(json).ok()?["manifest"]["feature_level"]
            .as_u64()
    };
    let mut levels: Vec<_> = store.lock().objects.values().filter_map(level).collect();
    levels.sort_unstable();
    levels
}

#[test]
fn log_with_and_without_sections_is_restored_with_a_different_partition_count() {
    let source = Cluster::new(4);
    let repository = Repository::new(MemoryStore::default());
    repository.create(source.at(10), None).unwrap();
    for (level, text) in [(2, "bare"), (3, "section"), (2, "bare again")] {
        source.lock().entry_level = FeatureLevel(level);
        append(source.at(20), text);
    }
    Archiver::new(&repository, &source).round(|reason| panic!("{reason}")).unwrap();
    repository.verify(&Selection::default()).unwrap();
    assert_eq!(Cluster::restored(&repository, Until::Latest).rows(), source.rows());
}

#[test]
fn replay_reproduces_decisions_based_on_versions_sizes_and_namespaces() {
    let source = Cluster::new(1);
    let repository = Repository::new(MemoryStore::default());
    let push = |key: &'static str| {
        let write = ListWrite::Push {
            values: vec![key.repeat(900).into(); 200],
            end: End::Back,
            if_present: false,
        };
        source.write(Write::List { key: key.into(), write })
    };
    let rename = |key: &'static str, to: &'static str| {
        assert_eq!(source.write(Write::Rename { key: key.into(), to: to.into() }), Reply::Ok)
    };
    let watch = |key: &'static str| {
        (
            key.into(),
            source.read(Read::Version { key: key.into() }).to_integer().unwrap().cast_unsigned(),
        )
    };

    push("a");
    rename("a", "b");
    push("u");
    let marks = vec![watch("a"), watch("b")];
    repository.create(source.at(10), None).unwrap();

    source.at(20).write(Write::IfUnchanged {
        marks,
        writes: vec![Write::set("x", "1"), Write::set("y", "1")],
    });
    rename("b", "c");
    push("b");
    push("c");
    let down_to_bytes = source.lock().partitions[0].0.data_bytes().unwrap() - 1;
    source.write(Write::Database(DatabaseWrite::Evict {
        keys: vec!["x".into(), "y".into()],
        down_to_bytes,
        all_keys: true,
    }));
    assert_eq!(source.existing("abcuxy"), "bcuy");

    Archiver::new(&repository, &source).round(|reason| panic!("{reason}")).unwrap();
    assert!(Cluster::restored(&repository, Until::Latest).rows() == source.rows());
}

#[test]
fn archiver_continues_the_log_when_the_cluster_or_entry_level_rises() {
    for (before, reported, entry_level) in [(2, 3, 2), (2, 2, 3), (3, 4, 3), (3, 3, 4), (4, 5, 5)] {
        let source = Cluster::new(2);
        let store = MemoryStore::default();
        let repository = Repository::new(store.clone());
        source.set_levels(before, before);
        append(&source, "old");
        repository.create(source.at(10), None).unwrap();
        let mut archiver = Archiver::new(&repository, &source);
        source.set_levels(reported, entry_level);
        append(source.at(20), "new");

        archiver.round(|reason| panic!("{reason}")).unwrap();
        assert_eq!(recorded_levels(&store), [u64::from(before)]);
        assert_eq!(Cluster::restored(&repository, Until::Latest).rows(), source.rows());
    }
}

#[test]
fn archiver_rejects_a_cluster_whose_level_it_does_not_know() {
    let source = Cluster::new(1);
    let repository = Repository::new(MemoryStore::default());
    repository.create(source.at(10), None).unwrap();
    source.set_levels(FeatureLevel::NEWEST.0 + 1, 5);

    let error = Archiver::new(&repository, source.at(20)).round(|_| {}).unwrap_err();
    assert!(error.to_string().contains("newer than this program"), "{error}");
}

#[test]
fn target_below_the_new_level_is_restored_only_up_to_the_finalization() {
    let source = Cluster::new(2);
    let repository = Repository::new(MemoryStore::default());
    source.set_levels(4, 4);
    repository.create(source.at(10), None).unwrap();
    append(source.at(20), "old");
    let before = source.rows();
    source.set_levels(5, 5);
    append(source.at(30), "new");
    Archiver::new(&repository, &source).round(|reason| panic!("{reason}")).unwrap();

    let target = Cluster::new(1);
    target.set_levels(4, 4);
    let error = target.restore_from(&repository, Until::Latest).unwrap_err();
    assert!(error.to_string().contains("the target is too old"), "{error}");

    target.restore_from(&repository, Until::Time(29)).unwrap();
    assert_eq!(target.rows(), before);
}

/// A cluster whose leaders start logging level 3 entries once a backup is under way.
struct Finalizing(Cluster);

impl Source for Finalizing {
    fn positions(&self) -> Result<Positions> {
        self.0.positions()
    }

    fn snapshot(&self, id: PartitionId, take: &mut dyn FnMut(Bytes) -> Result<()>) -> Result<()> {
        self.0.snapshot(id, take)?;
        self.0.set_levels(2, 3);
        append(&self.0, "new");
        Ok(())
    }

    fn log(&self, id: PartitionId, after: Position, until: u64) -> Result<(Vec<Bytes>, u64)> {
        self.0.log(id, after, until)
    }
}

#[test]
fn backup_records_the_level_of_entries_logged_while_it_ran() {
    let source = Finalizing(Cluster::new(1));
    let store = MemoryStore::default();
    source.0.set_levels(2, 2);
    Repository::new(store.clone()).create(&source, None).unwrap();
    assert_eq!(recorded_levels(&store), [3]);
}

#[test]
fn section_of_another_partition_is_reported_as_corruption() {
    let source = Cluster::new(2);
    let repository = Repository::new(MemoryStore::default());
    repository.create(source.at(10), None).unwrap();
    (0..2).for_each(|id| drop(source.at(20).write_to(PartitionId(id), Write::Flush)));
    source.lock().partitions.swap(0, 1);
    Archiver::new(&repository, &source).round(|reason| panic!("{reason}")).unwrap();
    let error = Cluster::new(1).restore_from(&repository, Until::Latest).unwrap_err();
    assert!(matches!(error, Error::Damaged { .. }), "{error}");
}
