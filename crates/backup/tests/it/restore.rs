//! Tests the effects of a restore on its target cluster.

use flin_backup::{Archiver, Error, Repository, Selection, Until};
use flin_data::operation::{ExpireCondition, ExpireTime, Read, Refusal, Reply, Write};
use flin_storage::ids::PartitionId;

use crate::cluster::{Cluster, put_field};
use crate::store::MemoryStore;

fn backed_up(field: &str) -> (Cluster, Repository) {
    let source = Cluster::new(1);
    let repository = Repository::new(MemoryStore::default());
    for key in ["a", "b"] {
        source.write(put_field(key, field));
    }
    repository.create(&source, None).unwrap();
    (source, repository)
}

/// Returns a two-partition cluster whose restore was interrupted after `writes` writes. A complete
/// restore takes twelve writes: two to inquire, two to close the target, two to begin, two for each
/// key (its element and its record), and two to finish.
fn interrupted(repository: &Repository, writes: usize) -> Cluster {
    let target = Cluster::new(2);
    target.lock().restore_writes_left = Some(writes);
    assert!(matches!(target.restore_from(repository, Until::Backup), Err(Error::Cancelled)));
    target.lock().restore_writes_left = None;
    target
}

fn write_to_both(target: &Cluster, write: &Write) {
    for partition in [0, 1] {
        target.write_to(PartitionId(partition), write.clone());
    }
}

#[test]
fn restore_interrupted_at_any_point_can_be_retried() {
    let (source, repository) = backed_up("field");
    for writes in 2..12 {
        let target = interrupted(&repository, writes);
        target.restore_from(&repository, Until::Backup).unwrap();
        assert_eq!(target.rows(), source.rows(), "after {writes} writes");
        assert!(
            target
                .lock()
                .partitions
                .iter()
                .all(|(group, _)| group.keys == 1 && !group.restore.is_running)
        );
    }
}

#[test]
fn unfinished_restore_rejects_reads_and_writes_until_a_flush() {
    let target = interrupted(&backed_up("field").1, 9);
    assert_eq!(target.rows().len(), 3);
    for key in ["a", "b"] {
        assert_eq!(target.read(Read::Type { key: key.into() }), Refusal::Restoring.into());
    }
    assert_eq!(target.write(Write::set("a", "1")), Refusal::Restoring.into());
    write_to_both(&target, &Write::Flush);
    assert_eq!(target.rows(), []);
    assert_eq!(target.write(Write::set("a", "1")), Reply::Ok);
}

#[test]
fn target_is_closed_while_the_log_is_being_downloaded() {
    let store = MemoryStore::default();
    let repository = store.open(None);
    let source = Cluster::new(1);
    repository.create(&source, None).unwrap();
    for time_ms in [10, 20] {
        source.at(time_ms).write(Write::set("a", time_ms.to_string()));
        Archiver::new(&repository, &source).round(|gap| panic!("{gap}")).unwrap();
    }
    store.lock().objects.retain(|name, _| !name.contains("/log/0000000001"));

    let target = Cluster::new(2);
    target.restore_from(&repository, Until::Latest).unwrap_err();
    assert_eq!(target.read(Read::Get { key: "a".into() }), Refusal::Restoring.into());
}

#[test]
fn restore_includes_the_archive_unless_a_backup_is_named() {
    let repository = Repository::new(MemoryStore::default());
    let source = Cluster::new(1);
    source.write(Write::set("a", "1"));
    repository.create(&source, Some("night")).unwrap();
    source.at(10).write(Write::set("b", "1"));
    Archiver::new(&repository, &source).round(|gap| panic!("{gap}")).unwrap();

    for (name, expected) in [(None, "ab"), (Some("night".to_owned()), "a")] {
        let selection = Selection { cluster_id: None, name };
        let target = Cluster::new(2);
        let scratch = std::env::temp_dir();
        repository.restore(&selection, selection.default_until(), &target, &scratch).unwrap();
        assert_eq!(target.existing("ab"), expected);
    }
}

#[test]
fn another_backup_replaces_an_unfinished_restore() {
    let target = interrupted(&backed_up("first").1, 9);
    let (source, repository) = backed_up("second");
    target.restore_from(&repository, Until::Backup).unwrap();
    assert_eq!(target.rows(), source.rows());
}

#[test]
fn finished_restore_runs_again_only_after_a_flush() {
    let target = Cluster::new(2);
    let (_, repository) = backed_up("field");
    let restore =
        || (target.restore_from(&repository, Until::Backup).unwrap().keys, target.existing("ab"));
    restore();
    target.write(Write::Delete { keys: vec!["a".into()] });
    assert_eq!(restore(), (None, "b".into()));
    write_to_both(&target, &Write::Flush);
    assert_eq!(restore(), (Some(2), "ab".into()));
}

#[test]
fn non_empty_target_is_rejected_and_stays_writable() {
    let target = Cluster::new(2);
    target.write(Write::set("a", "1"));
    let error = target.restore_from(&backed_up("field").1, Until::Backup).unwrap_err();
    assert!(error.to_string().contains("not empty"), "{error}");
    assert_eq!(
        (target.existing("ab"), target.write(Write::set("b", "1"))),
        ("a".into(), Reply::Ok)
    );
}

#[test]
fn key_that_expired_before_the_restore_is_removed_with_its_elements() {
    let (source, repository) = backed_up("field");
    source.write(Write::Expire {
        key: "a".into(),
        at: ExpireTime::At(50),
        condition: ExpireCondition::Always,
    });
    repository.create(source.at(10), None).unwrap();

    let target = Cluster::new(2);
    let sweep = Write::ExpireDue { limit: 10 };
    write_to_both(target.at(100), &sweep);
    target.restore_from(&repository, Until::Backup).unwrap();
    write_to_both(&target, &sweep);
    assert_eq!((target.rows().len(), target.existing("ab")), (2, "b".into()));
}
