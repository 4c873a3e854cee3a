//! Tests for backing up an embedded database and for restoring a cluster's backup into one.

use std::process::Command;
use std::time::Duration;

use flin::{Backups, Error, Flin};
use flin_backup::{DirectoryStore, Repository, Selection};
use flin_storage::ids::FeatureLevel;

#[test]
fn backup_restores_keys_and_leases_and_new_messages_get_greater_ids() {
    let dir = tempfile::tempdir().unwrap();
    let open = |name| Flin::open(dir.path().join(name)).unwrap();
    let source = open("source");
    let backups = Backups::folder(dir.path().join("backups"));

    source.set("key", "before".repeat(1_000)).unwrap();
    let last_id = (0..20).map(|_| source.queue("jobs").push("job").unwrap()).max().unwrap();
    let leased = source.queue("jobs").take(Duration::from_secs(3_600)).unwrap().unwrap();

    let name = source.backup(&backups).unwrap();
    source.set("key", "after").unwrap();
    assert!(matches!(source.restore(&backups, None), Err(Error::Unusable(_))));

    open("target").restore(&backups, Some(&name)).unwrap();
    let target = open("target");
    assert_eq!(target.get("key").unwrap().unwrap(), "before".repeat(1_000));
    assert!(target.queue("jobs").ack(&leased).unwrap());
    assert!(target.queue("jobs").push("new").unwrap() > last_id);
}

#[test]
fn backup_of_a_cluster_is_restored() {
    let dir = tempfile::tempdir().unwrap();
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/../backup/tests/stored-data/format-1");
    let db = Flin::open(dir.path()).unwrap();
    db.restore(&Backups::folder(sample).encrypted("a passphrase for tests").unwrap(), None)
        .unwrap();

    assert_eq!(db.get("text").unwrap().unwrap(), "hello");
    assert_eq!(db.queue("jobs").lengths().unwrap().ready, 2);
}

#[test]
fn backup_of_an_old_database_has_the_newest_level_only_after_the_first_write() {
    let dir = tempfile::tempdir().unwrap();
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stored-data/format-4.tar.zst");
    let mut tar = Command::new("tar");
    tar.args(["--extract", "--file", sample, "--directory"]).arg(dir.path());
    assert!(tar.status().unwrap().success());
    let db = Flin::open(dir.path().join("closed")).unwrap();

    let level_of_new_backup = |name: &str| {
        let path = dir.path().join(name);
        db.backup(&Backups::folder(&path)).unwrap();
        let catalog = Repository::new(DirectoryStore::new(&path)).list(&Selection::default());
        catalog.unwrap().backups[0].feature_level
    };
    assert_eq!(level_of_new_backup("before"), FeatureLevel::THIRD);
    db.queue("mails").push("hello").unwrap();
    assert_eq!(level_of_new_backup("after"), FeatureLevel::NEWEST_DATA_LEVEL);

    // The backup has a queue in the old format and a queue in the new one.
    let copy = Flin::open(dir.path().join("copy")).unwrap();
    copy.restore(&Backups::folder(dir.path().join("after")), None).unwrap();
    for (queue, payload) in [("jobs", "first"), ("mails", "hello")] {
        let message = copy.queue(queue).take(Duration::from_secs(60)).unwrap();
        assert_eq!(message.unwrap().payload, payload);
    }
}

#[test]
fn backup_reports_a_lost_value_as_corruption() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("db");
    Flin::open(&path).unwrap().set("lost", vec![7; 400_000]).unwrap();
    for file in std::fs::read_dir(path.join("log")).unwrap() {
        let file = file.unwrap().path();
        if file.extension().is_some_and(|extension| extension == "values") {
            std::fs::remove_file(file).unwrap();
        }
    }

    let backups = Backups::folder(dir.path().join("backups"));
    let error = Flin::open(&path).unwrap().backup(&backups).unwrap_err();
    assert!(matches!(error, Error::Unusable(_)), "{error:?}");
    assert!(error.to_string().contains("`lost`"), "{error}");
}
