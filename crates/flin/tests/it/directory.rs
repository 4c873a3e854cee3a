//! Tests of opening: one process at a time, and errors for directories that cannot be used.

use std::fs;

use flin::{Durability, Error, Flin, Options};
use flin_engine::data_dir::{DataDir, DataDirError};
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{ClusterId, NodeId};

#[test]
fn database_can_be_open_only_once() {
    let directory = tempfile::tempdir().unwrap();
    let db = Flin::open(directory.path()).unwrap();
    let handle = db.clone();
    let refused = Flin::open(directory.path()).unwrap_err();
    assert!(matches!(&refused, Error::TryLater(_)), "{refused:?}");
    assert!(refused.to_string().contains("open already"), "{refused}");
    drop(db);
    handle.set("a", "1").unwrap();
    assert!(Flin::open(directory.path()).is_err(), "there is still a handle");
    drop(handle);
    assert_eq!(Flin::open(directory.path()).unwrap().get("a").unwrap().unwrap(), "1");
}

#[test]
fn node_and_embedded_database_refuse_the_directory_of_the_other() {
    let directory = tempfile::tempdir().unwrap();
    drop(Flin::open(directory.path()).unwrap());
    let refused = DataDir::open(directory.path()).unwrap_err();
    assert!(matches!(refused, DataDirError::Embedded { .. }), "{refused}");

    let directory = tempfile::tempdir().unwrap();
    let mut data = DataDir::open(directory.path()).unwrap();
    data.write_identity(ClusterId(7), NodeId(1), FeatureLevel::FIRST).unwrap();
    drop(data);
    let refused = Flin::open(directory.path()).unwrap_err();
    assert!(matches!(&refused, Error::Unusable(_)), "{refused:?}");
    assert!(refused.to_string().contains("the data of a Flin node"), "{refused}");
}

#[test]
fn directory_of_a_node_without_an_identity_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let data = DataDir::open(directory.path()).unwrap();
    data.save_nonce("5f1c").unwrap();
    drop(data);
    assert!(matches!(Flin::open(directory.path()), Err(Error::Unusable(_))));

    let directory = tempfile::tempdir().unwrap();
    DataDir::open(directory.path()).unwrap().retire("").unwrap();
    assert!(matches!(Flin::open(directory.path()), Err(Error::Unusable(_))));
}

#[test]
fn foreign_directory_is_refused_and_not_changed() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("thesis.txt"), "years of work").unwrap();
    assert!(matches!(Flin::open(directory.path()), Err(Error::Unusable(_))));
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1, "nothing was added");
}

#[test]
fn database_without_its_log_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    Flin::open(directory.path()).unwrap().set("a", "1").unwrap();
    fs::remove_dir_all(directory.path().join("log")).unwrap();
    for _ in 0..2 {
        let refused = Flin::open(directory.path()).unwrap_err();
        assert!(refused.to_string().contains("was removed"), "{refused}");
    }
}

#[test]
fn short_lived_handles_leave_few_files() {
    let directory = tempfile::tempdir().unwrap();
    let open = || Options::new().durability(Durability::Relaxed).open(directory.path()).unwrap();
    for number in 0..15 {
        open().set([number], [number; 300]).unwrap();
        let files = fs::read_dir(directory.path().join("log")).unwrap();
        let bytes: u64 = files.map(|file| file.unwrap().metadata().unwrap().len()).sum();
        assert!(bytes < 200 << 20, "{bytes} bytes for {number} keys");
    }
    let db = open();
    (0..15).for_each(|number| assert_eq!(db.get([number]).unwrap().unwrap(), [number; 300][..]));
}
