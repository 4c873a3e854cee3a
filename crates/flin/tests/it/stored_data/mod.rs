//! Tests that this version can open databases written by released versions.
//!
//! `crates/flin/tests/stored-data` contains one archive per format. Each archive contains:
//!
//! - a database that was closed, and one whose process was killed after writing more;
//! - from format 2, a database that was restored from a backup;
//! - from format 3, a database that was restored from a cluster's backup;
//! - from format 4, one such database per feature level, plus a closed and a killed database with
//!   [`value_files`].
//!
//! `cargo xtask record-release` adds an archive by compiling this module against the release's
//! crates, so this module must not depend on any other test module.

mod content;
mod value_files;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use flin::{Backups, EntryId, Flin};
use flin_storage::ids::FeatureLevel;

/// The number of keys that are written just before the process exits without closing the database.
/// `late/0` has the value `0`, and so on.
const LATE_KEYS: u64 = 300;
/// The environment variable that tells the child process which directory to use.
const CHILD_DIR: &str = "FLIN_TEST_STORED_DATA_DIR";

fn tar(arguments: &[&str], archive: &Path, dir: &Path) {
    let mut tar = Command::new("tar");
    tar.args(arguments).arg("--file").arg(archive).arg("--directory").arg(dir);
    if arguments.contains(&"--create") {
        // Exclude RocksDB's log files, which contain the host name.
        tar.args(["--exclude=LOG*", "--exclude=backups", "."]);
    }
    let output = tar.output().expect("tar starts");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "tar (which needs zstd) failed: {said}");
}

/// Checks the closed and the killed database in `dir`.
fn check(dir: &Path) {
    content::check(&Flin::open(dir.join("closed")).unwrap(), 0);
    let db = Flin::open(dir.join("killed")).unwrap();
    content::check(&db, LATE_KEYS);
    for number in 0..LATE_KEYS {
        assert_eq!(db.get(format!("late/{number}")).unwrap().unwrap(), number.to_string());
    }
}

fn check_restored(dir: &Path) {
    content::check(&Flin::open(dir.join("restored")).unwrap(), 0);
}

fn check_value_files(dir: &Path) {
    value_files::check_closed(&dir.join("values-closed"));
    value_files::check_killed(&dir.join("values-killed"));
}

/// Returns the name of the database that was restored from a cluster's backup at feature level
/// `level`.
fn from_cluster(level: u32) -> String {
    if level == 3 { "from-cluster".into() } else { format!("from-cluster-{level}") }
}

/// Restores the stored backup of each feature level from 3 upwards, and returns the highest level.
fn restore_from_clusters(dir: &Path) -> u32 {
    let in_checkout = Path::new(env!("CARGO_MANIFEST_DIR")).join("../backup/tests/stored-data");
    let samples = std::env::var_os("STORED_BACKUPS").map_or(in_checkout, PathBuf::from);
    let sample = |level: u32| samples.join(format!("format-1-level-{level}"));
    let last_level = (3..).take_while(|level| sample(*level).exists()).last().unwrap();

    for level in 3..=last_level {
        let backups = Backups::folder(sample(level)).encrypted("a passphrase for tests").unwrap();
        Flin::open(dir.join(from_cluster(level))).unwrap().restore(&backups, None).unwrap();
    }
    last_level
}

fn check_from_clusters(dir: &Path, last_level: u32) {
    for level in 3..=last_level {
        let db = Flin::open(dir.join(from_cluster(level))).unwrap();
        check_rows_of_format_3(&db);
        if level >= 4 {
            check_rows_of_format_4(&db);
        }
    }
}

/// Checks the keys in the backup that the library can read. The long strings are stored in chunks.
fn check_rows_of_format_3(db: &Flin) {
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

/// Checks a string longer than 16 MiB, a trimmed stream, and the order of restored FIFO groups.
fn check_rows_of_format_4(db: &Flin) {
    let long = db.get("string:long").unwrap().unwrap();
    assert_eq!(long[16_777_211..16_777_224], *b"\0over-16-MiB\0");
    assert_eq!(long[16_999_999..], *b"\0far-appended");
    assert_eq!(db.stream("trimmed").length().unwrap(), 2);

    let queue = db.queue("groups");
    for expected in [
        &["redriven-2", "retried-1", "dead-2", "removed-1", "urgent-1", "ungrouped"][..],
        &["urgent-2", "redriven-1", "retried-2", "dead-3", "removed-3"],
        &[],
    ] {
        let lease = Duration::from_secs(3_600);
        let taken: Vec<_> = std::iter::from_fn(|| queue.take(lease).unwrap()).collect();
        let payloads: Vec<_> = taken.iter().map(|message| message.payload.clone()).collect();
        assert_eq!(payloads, expected);
        for message in &taken {
            assert!(queue.ack(message).unwrap());
        }
    }
}

/// Returns the format number in an archive's file name.
fn format_of(archive: &Path) -> u32 {
    let name = archive.file_name().unwrap().to_str().unwrap();
    name.trim_start_matches("format-").trim_end_matches(".tar.zst").parse().unwrap()
}

/// A test in `xtask` checks that there is an archive for each release's format.
#[test]
fn databases_of_every_format_are_fully_readable() {
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored-data");
    let archives: Vec<_> = samples.read_dir().unwrap().map(|file| file.unwrap().path()).collect();
    assert!(!archives.is_empty());
    for archive in archives {
        println!("{}", archive.display());
        let directory = tempfile::tempdir().unwrap();
        tar(&["--extract"], &archive, directory.path());
        let format = format_of(&archive);

        check(directory.path());
        if format >= 2 {
            check_restored(directory.path());
        }
        check_from_clusters(directory.path(), FeatureLevel(format).data_level().0);
        if format >= 4 {
            check_value_files(directory.path());
        }
    }
}

#[test]
fn first_write_upgrades_the_format_and_old_keys_are_still_counted() {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored-data/format-3.tar.zst");
    let directory = tempfile::tempdir().unwrap();
    tar(&["--extract"], &archive, directory.path());
    let path = directory.path().join("closed");
    let identity = || std::fs::read_to_string(path.join("identity")).unwrap();
    let count = Flin::open(&path).unwrap().count().unwrap();
    assert!(identity().contains("format = 1\n"));

    let db = Flin::open(&path).unwrap();
    let keys: Vec<_> = db.scan_prefix("").take(20).map(|pair| pair.unwrap().0).collect();
    keys.iter().for_each(|key| db.set(key, [7; 5_000]).unwrap());
    assert!(identity().contains("format = 6\nembedded\nrows = 6\n"));
    drop(db);

    let db = Flin::open(&path).unwrap();
    assert_eq!(db.count().unwrap(), count);
    assert_eq!(db.get_many(&keys).unwrap(), vec![Some(vec![7; 5_000].into()); 20]);
}

/// If `NEW_SAMPLE` is set, this test saves the databases as a sample.
#[test]
fn new_databases_have_the_same_content_as_stored_ones() {
    let directory = tempfile::tempdir().unwrap();
    let open = |name: &str| Flin::open(directory.path().join(name)).unwrap();
    let db = open("closed");
    let backups = Backups::folder(directory.path().join("backups"));
    content::write(&db).unwrap();
    db.backup(&backups).unwrap();
    drop(db);
    open("restored").restore(&backups, None).unwrap();
    let last_level = restore_from_clusters(directory.path());
    value_files::write_closed(&directory.path().join("values-closed")).unwrap();

    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args(["--exact", "stored_data::child_process_exits_without_closing_the_database"]);
    let status = child.env(CHILD_DIR, directory.path()).status().unwrap();
    assert!(!status.success(), "it aborts");

    if let Ok(sample) = std::env::var("NEW_SAMPLE") {
        let create = ["--create", "--sparse", "--zstd", "--owner=0", "--group=0"];
        tar(&create, format!("{sample}.tar.zst").as_ref(), directory.path());
    }
    check(directory.path());
    check_restored(directory.path());
    check_from_clusters(directory.path(), last_level);
    check_value_files(directory.path());
}

#[test]
fn child_process_exits_without_closing_the_database() {
    let Some(directory) = std::env::var_os(CHILD_DIR).map(PathBuf::from) else { return };
    let _unclosed = value_files::write_unclosed(&directory.join("values-killed")).unwrap();

    // Data written before the first close ends up in the engine's state. The remaining writes are
    // only in the log.
    content::write(&Flin::open(directory.join("killed")).unwrap()).unwrap();
    let db = Flin::open(directory.join("killed")).unwrap();
    for number in 0..LATE_KEYS {
        db.set(format!("late/{number}"), number.to_string()).unwrap();
    }
    std::process::abort();
}
