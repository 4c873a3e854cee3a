//! Databases that released versions have stored, opened by this version.
//!
//! `crates/flin/tests/stored-data` has an archive for each format: a database that was closed, one whose process was killed
//! after it had written more, and from format 2 on one that was restored from a backup.
//! From format 3 on one more was restored from the backup of a cluster, which alone brings rows of that format.
//! `cargo xtask record-release` adds an archive: it compiles this module against the crates of the release, so the
//! module uses no other one of these tests.

mod content;

use std::path::{Path, PathBuf};
use std::process::Command;

use flin::{Backups, EntryId, Flin};

/// Keys that were written just before the process ended without closing the database: `late/0` is `0`, and so on.
const LATE_KEYS: u64 = 300;
/// An environment variable with the directory for a process that ends like this.
const CHILD_DIR: &str = "FLIN_TEST_STORED_DATA_DIR";

fn tar(arguments: &[&str], archive: &Path, folder: &Path) {
    let mut tar = Command::new("tar");
    tar.args(arguments).arg("--file").arg(archive).arg("--directory").arg(folder);
    if arguments.contains(&"--create") {
        // Without the messages of RocksDB, which name the machine.
        tar.args(["--exclude=LOG*", "closed", "killed", "restored", "from-cluster"]);
    }
    let output = tar.output().expect("tar starts");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "tar (which needs zstd) failed: {said}");
}

/// Checks both databases in a folder.
fn check(folder: &Path) {
    content::check(&Flin::open(folder.join("closed")).unwrap(), 0);
    let db = Flin::open(folder.join("killed")).unwrap();
    content::check(&db, LATE_KEYS);
    for number in 0..LATE_KEYS {
        assert_eq!(db.get(format!("late/{number}")).unwrap().unwrap(), number.to_string());
    }
}

fn check_restored(folder: &Path) {
    content::check(&Flin::open(folder.join("restored")).unwrap(), 0);
}

/// Restores the stored backup of a cluster at feature level 3.
fn restore_from_cluster(db: &Flin) {
    let in_checkout = Path::new(env!("CARGO_MANIFEST_DIR")).join("../backup/tests/stored-data");
    let samples = std::env::var_os("STORED_BACKUPS").map_or(in_checkout, PathBuf::from);
    let backups = Backups::folder(samples.join("format-1-level-3"));
    db.restore(&backups.encrypted("a passphrase for tests").unwrap(), None).unwrap();
}

/// Checks the keys of that backup which the library can read. The long strings are in chunks.
fn check_from_cluster(folder: &Path) {
    let db = Flin::open(folder.join("from-cluster")).unwrap();
    assert_eq!(db.get("text").unwrap().unwrap(), "hello");
    let appended: String = (0..40).map(|number| format!("{number};").repeat(400)).collect();
    assert!(
        db.get("string:appended")
            .unwrap()
            .unwrap()
            .starts_with(format!("start;{appended}").as_bytes())
    );
    let holes = db.get("string:holes").unwrap().unwrap();
    assert_eq!((&holes[4_089..4_094], &holes[99_999..]), (&b"\0over"[..], &b"\0middle"[..]));
    assert_eq!(
        db.stream("stream:late")
            .after(EntryId::default())
            .last()
            .unwrap()
            .unwrap()
            .get("n")
            .unwrap(),
        "60"
    );
}

/// A test of `xtask` checks that the format of each release has an archive.
#[test]
fn databases_of_every_format_are_all_there() {
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored-data");
    let archives: Vec<_> = samples.read_dir().unwrap().map(|file| file.unwrap().path()).collect();
    assert!(!archives.is_empty());
    for archive in archives {
        println!("{}", archive.display());
        let directory = tempfile::tempdir().unwrap();
        tar(&["--extract"], &archive, directory.path());
        check(directory.path());
        if !archive.ends_with("format-1.tar.zst") {
            check_restored(directory.path());
        }
        if directory.path().join("from-cluster").exists() {
            check_from_cluster(directory.path());
        }
    }
}

#[test]
fn first_write_raises_the_format_and_old_keys_are_still_counted() {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored-data/format-3.tar.zst");
    let directory = tempfile::tempdir().unwrap();
    tar(&["--extract"], &archive, directory.path());
    let path = directory.path().join("closed");
    let identity = || std::fs::read_to_string(path.join("identity")).unwrap();
    let count = Flin::open(&path).unwrap().count().unwrap();
    assert!(identity().contains("format = 1\n"));

    let db = Flin::open(&path).unwrap();
    let keys = Vec::from_iter(db.scan_prefix("").take(20).map(|pair| pair.unwrap().0));
    keys.iter().for_each(|key| db.set(key, [7; 5_000]).unwrap());
    assert!(identity().contains("format = 4\n"));
    drop(db);

    let db = Flin::open(&path).unwrap();
    assert_eq!(db.count().unwrap(), count);
    assert_eq!(db.get_many(&keys).unwrap(), vec![Some(vec![7; 5_000].into()); 20]);
}

/// With `NEW_SAMPLE` this keeps the databases as a sample.
#[test]
fn new_databases_have_the_content_of_stored_ones() {
    let directory = tempfile::tempdir().unwrap();
    let open = |name: &str| Flin::open(directory.path().join(name)).unwrap();
    let (db, backups) = (open("closed"), Backups::folder(directory.path().join("backups")));
    content::write(&db).unwrap();
    db.backup(&backups).unwrap();
    drop(db);
    open("restored").restore(&backups, None).unwrap();
    restore_from_cluster(&open("from-cluster"));

    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args(["--exact", "stored_data::child_process_ends_without_closing_the_database"]);
    let status = child.env(CHILD_DIR, directory.path().join("killed")).status().unwrap();
    assert!(!status.success(), "it aborts");

    if let Ok(sample) = std::env::var("NEW_SAMPLE") {
        let create = ["--create", "--sparse", "--zstd", "--owner=0", "--group=0"];
        tar(&create, format!("{sample}.tar.zst").as_ref(), directory.path());
    }
    check(directory.path());
    check_restored(directory.path());
    check_from_cluster(directory.path());
}

#[test]
fn child_process_ends_without_closing_the_database() {
    let Some(directory) = std::env::var_os(CHILD_DIR) else { return };
    // What is written before it is closed once is in the state, and the rest only in the log.
    content::write(&Flin::open(&directory).unwrap()).unwrap();
    let db = Flin::open(&directory).unwrap();
    for number in 0..LATE_KEYS {
        db.set(format!("late/{number}"), number.to_string()).unwrap();
    }
    std::process::abort();
}
