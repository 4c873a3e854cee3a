//! Tests for opening a database: exclusive access, unusable directories, and directories that move.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use flin::{Error, Flin};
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
fn node_and_embedded_database_reject_each_others_directories() {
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
fn directory_of_a_node_without_an_identity_is_rejected() {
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
fn foreign_directory_is_rejected_and_not_changed() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("thesis.txt"), "years of work").unwrap();
    assert!(matches!(Flin::open(directory.path()), Err(Error::Unusable(_))));
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1, "nothing was added");
}

#[test]
fn database_without_its_log_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    Flin::open(directory.path()).unwrap().set("a", "1").unwrap();
    fs::remove_dir_all(directory.path().join("log")).unwrap();
    for _ in 0..2 {
        let refused = Flin::open(directory.path()).unwrap_err();
        assert!(refused.to_string().contains("was removed"), "{refused}");
    }
}

/// A value size that is large enough to require a new segment and a value file.
const LONG_VALUE_BYTES: usize = 400_000;

fn write(db: &Flin, key: &str) {
    db.set(key, key.repeat(LONG_VALUE_BYTES / key.len())).unwrap();
}

#[track_caller]
fn assert_keys(path: &Path, keys: &[&str]) {
    let db = Flin::open(path).unwrap();
    assert_eq!(db.count().unwrap(), keys.len() as u64);
    for key in keys {
        assert!(db.get(key).unwrap().unwrap() == key.repeat(LONG_VALUE_BYTES / key.len()), "{key}");
    }
}

#[test]
fn dangling_link_is_named_as_the_cause_and_a_trailing_dot_is_accepted() {
    let root = tempfile::tempdir().unwrap();
    symlink("unmounted", root.path().join("link")).unwrap();
    let error = Flin::open(root.path().join("link")).unwrap_err().to_string();
    assert!(error.contains("symbolic link that leads nowhere"), "{error}");

    write(&Flin::open(root.path().join("new/.")).unwrap(), "key");
    assert_keys(&root.path().join("new"), &["key"]);
}

#[test]
fn symbolic_link_may_change_while_its_database_is_open() {
    let root = tempfile::tempdir().unwrap();
    let path = |name| root.path().join(name);
    write(&Flin::open(path("green")).unwrap(), "green");
    fs::create_dir(path("blue")).unwrap();
    symlink("blue", path("current")).unwrap();

    let blue = Flin::open(path("current")).unwrap();
    assert!(matches!(Flin::open(path("blue")), Err(Error::TryLater(_))));
    fs::remove_file(path("current")).unwrap();
    symlink("green", path("current")).unwrap();
    write(&blue, "blue");
    drop(blue);

    assert_keys(&path("blue"), &["blue"]);
    assert_keys(&path("green"), &["green"]);
}

#[test]
#[cfg(target_os = "linux")]
fn open_database_follows_its_renamed_directory_and_ignores_a_new_one_at_its_path() {
    let root = tempfile::tempdir().unwrap();
    let path = |name| root.path().join(name);
    let old = Flin::open(path("data")).unwrap();
    write(&old, "before");

    fs::rename(path("data"), path("moved")).unwrap();
    write(&Flin::open(path("data")).unwrap(), "successor");
    write(&old, "after");
    drop(old);

    assert_keys(&path("moved"), &["before", "after"]);
    assert_keys(&path("data"), &["successor"]);
}

#[test]
#[cfg(target_os = "linux")]
fn database_stops_when_its_directory_is_deleted_and_ignores_a_new_one_at_its_path() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("data");
    let old = Flin::open(&path).unwrap();

    fs::remove_dir_all(&path).unwrap();
    write(&Flin::open(&path).unwrap(), "successor");

    let deadline = Instant::now() + Duration::from_secs(60);
    while !matches!(old.set("lost", "1"), Err(Error::Stopped(_))) {
        assert!(Instant::now() < deadline, "the database still accepts writes");
        thread::sleep(Duration::from_millis(10));
    }
    let error = old.set("lost", "1").unwrap_err().to_string();
    assert!(error.contains("was deleted") && error.contains(path.to_str().unwrap()), "{error}");
    drop(old);

    assert_keys(&path, &["successor"]);
}

#[test]
fn copy_of_a_closed_database_is_independent() {
    let root = tempfile::tempdir().unwrap();
    let path = |name| root.path().join(name);
    write(&Flin::open(path("original")).unwrap(), "shared");
    let mut copy = std::process::Command::new("cp");
    assert!(copy.arg("-R").args([path("original"), path("copy")]).status().unwrap().success());

    let both = ["original", "copy"].map(|name| (Flin::open(path(name)).unwrap(), name));
    for (db, name) in both {
        write(&db, name);
    }

    assert_keys(&path("original"), &["shared", "original"]);
    assert_keys(&path("copy"), &["shared", "copy"]);
}

#[test]
fn error_names_the_real_path_of_a_missing_file() {
    let root = tempfile::tempdir().unwrap();
    Flin::open(root.path()).unwrap().set("a", "1").unwrap();
    let files = fs::read_dir(root.path().join("log")).unwrap().map(|file| file.unwrap().path());
    let segment = files.filter(|path| path.extension().is_some_and(|end| end == "log")).max();
    let segment = segment.unwrap();
    fs::remove_file(&segment).unwrap();

    let error = Flin::open(root.path()).unwrap_err().to_string();
    assert!(error.contains(segment.to_str().unwrap()), "{error}");
}

#[test]
fn one_process_can_open_many_small_databases() {
    let root = tempfile::tempdir().unwrap();
    let open = |number: u8| Flin::open(root.path().join(number.to_string())).unwrap();

    let all: Vec<_> = (0..40).map(open).collect();
    for (db, number) in all.iter().zip(0..) {
        db.set("owner", [number]).unwrap();
    }
    drop(all);

    for number in 0..40 {
        assert_eq!(open(number).get("owner").unwrap().unwrap(), [number][..]);
    }
}
