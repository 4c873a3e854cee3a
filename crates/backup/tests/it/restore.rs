//! Tests the effects of a restore on its target cluster.

use flin_backup::{Error, Repository, Until};
use flin_data::operation::{ExpireCondition, ExpireTime, Refusal, Reply, Write};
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
/// restore takes ten writes: two to inquire, two to begin, two for each key (its element and its
/// record), and two to finish.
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
    for writes in 2..10 {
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
fn unfinished_restore_hides_partial_keys_and_rejects_writes_until_a_flush() {
    let target = interrupted(&backed_up("field").1, 7);
    assert_eq!((target.rows().len(), target.existing("ab")), (3, "a".into()));
    assert_eq!(target.write(Write::set("a", "1")), Refusal::Restoring.into());
    write_to_both(&target, &Write::Flush);
    assert_eq!(target.rows(), []);
    assert_eq!(target.write(Write::set("a", "1")), Reply::Ok);
}

#[test]
fn another_backup_replaces_an_unfinished_restore() {
    let target = interrupted(&backed_up("first").1, 7);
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
