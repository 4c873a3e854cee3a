//! Data that released versions have stored, opened by this version.
//!
//! `node/tests/stored-data` has for each format the data directories of a cluster with one of every
//! kind of key: `format-N` was stopped in order, `format-N-killed` ended with `kill -9`, after
//! which the log is ahead of the state. `format-N.txt` is what clients have to read.
//! `cargo xtask record-release` adds the samples of a format: it compiles this module against the
//! crates of the release, so the module uses no other one of these tests.
//!
//! From format 4 on, `format-N-standby` has the clusters of a switch to a [`standby`].

pub mod backup;
mod content;
pub mod dev_cluster;
mod fifo_groups;
mod format_2;
mod format_3;
pub mod format_4;
mod notation;
mod standby;
mod timers;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use flin_storage::feature_level::FeatureLevel;
use tempfile::TempDir;

use dev_cluster::DevCluster;

/// The folder in each archive.
pub const FOLDER: &str = "compat";
/// Keys that were written just before the nodes were killed: `late:1` is `v1`, and so on.
const LATE_KEYS: std::ops::RangeInclusive<u32> = 1..=300;
/// The newest format whose additions [`write`] and [`read`] know.
const FORMAT_WITH_CONTENT_MAX: u32 = 4;
const CREATE: [&str; 5] = ["--create", "--sparse", "--zstd", "--owner=0", "--group=0"];

fn stored_data() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored-data")
}

/// The formats that have a sample. A test of `xtask` checks that those of all releases do.
fn stored_formats() -> Vec<u32> {
    let files = fs::read_dir(stored_data()).expect("the samples");
    let names = files.filter_map(|file| file.ok()?.file_name().into_string().ok());
    let formats: Vec<u32> = names
        .filter_map(|name| name.strip_prefix("format-")?.strip_suffix(".txt")?.parse().ok())
        .collect();
    assert!(formats.contains(&1), "{formats:?}");
    formats
}

/// Where to keep a new sample of a format, without the suffixes of its files; `None` in a usual run
/// of the tests.
fn new_sample(format: u32) -> Option<PathBuf> {
    let sample = std::env::var("NEW_SAMPLE").ok()?;
    assert!(sample.ends_with(&format!("-{format}")), "{sample} would have format {format}");
    assert!(format <= FORMAT_WITH_CONTENT_MAX, "add what format {format} stores to the content");
    Some(sample.into())
}

/// The format of the data of a cluster.
pub fn format_of(data: &Path) -> u32 {
    let identity = fs::read_to_string(data.join("node-0/identity")).expect("an identity");
    let format = identity.lines().find_map(|line| line.strip_prefix("format = ")?.parse().ok());
    format.expect("an identity has a format")
}

/// Runs `tar` with the first arguments, an archive, and its `members` in `folder`.
fn tar(arguments: &[&str], file: &Path, folder: &Path, members: &[&str]) {
    let mut tar = Command::new("tar");
    tar.args(arguments).arg("--file").arg(file).arg("--directory").arg(folder);
    if arguments.contains(&"--create") {
        // Without the messages of nodes and of RocksDB, which name the machine.
        tar.args(["--exclude=node-?.log*", "--exclude=LOG*"]);
    }
    let output = tar.args(members).output().expect("tar starts");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "tar (which needs zstd) failed with {}: {said}",
        file.display()
    );
}

/// Writes what a format adds to the content of the formats before it.
async fn write(cluster: &DevCluster, format: u32) {
    let mut redis = cluster.redis().await;
    match format {
        1 => content::write(&mut redis).await,
        2 => format_2::write(&mut redis).await,
        3 => format_3::write(cluster).await,
        4 => format_4::write(&mut redis).await,
        _ => {}
    }
}

/// What clients find of the content up to a format.
async fn read(cluster: &DevCluster, format: u32) -> Vec<String> {
    let mut lines = content::read(&mut cluster.redis().await).await;
    if format >= 2 {
        lines.extend(format_2::read(&mut cluster.redis().await).await);
    }
    if format >= 3 {
        lines.extend(format_3::read(&mut cluster.redis().await).await);
    }
    if format >= 4 {
        lines.extend(format_4::read(&mut cluster.redis().await).await);
    }
    lines
}

/// A copy of stored data, in the [`FOLDER`] of the returned directory.
pub fn extract(format: u32, is_killed: bool) -> TempDir {
    let archive = format!("format-{format}{}.tar.zst", if is_killed { "-killed" } else { "" });
    println!("{archive}");
    let directory = TempDir::new().expect("a temporary directory");
    tar(&["--extract"], &stored_data().join(archive), directory.path(), &[]);
    directory
}

/// Checks that nodes of this version find all content of a format in a copy of its data.
pub async fn assert_all_there(directory: &TempDir, format: u32) {
    assert_same(&read_stored(directory, format, false).await, &expected(format));
}

/// What clients find in a copy of stored data that nodes of this version open.
async fn read_stored(directory: &TempDir, format: u32, is_killed: bool) -> Vec<String> {
    let data = directory.path().join(FOLDER);
    let cluster = DevCluster::start(&data).await;
    let found = read(&cluster, format).await;
    if is_killed && format >= 2 {
        format_2::assert_transactions_are_whole(&mut cluster.redis().await).await;
    }
    if format >= 3 {
        let stored = if is_killed { format_3::GROUPS_AFTER_MERGE } else { format_3::GROUPS };
        assert_eq!(cluster.overview().await.raft_groups.len(), stored);
    }
    if format >= 4 {
        format_4::check(&cluster).await;
        if is_killed {
            format_4::check_late(&cluster).await;
        }
    }

    // Nodes raise a level that they do not serve. Any other stays, so the release may come back.
    let is_served = FeatureLevel(format) >= FeatureLevel::OLDEST_SERVED;
    let level = if is_served { format } else { FeatureLevel::NEWEST.0 };
    assert_eq!(cluster.overview().await.feature_level, level);
    cluster.stop();
    assert_eq!(format_of(&data), level);
    found
}

fn expected(format: u32) -> Vec<String> {
    let text = fs::read_to_string(stored_data().join(format!("format-{format}.txt")));
    let text = text.expect("the expected content");
    let (content, _number_of_lines) = text.trim_end().rsplit_once('\n').expect("many lines");
    content.lines().map(str::to_owned).collect()
}

/// Compares line by line, so that a failure shows one key and not all.
fn assert_same(found: &[String], expected: &[String]) {
    for (found, expected) in found.iter().zip(expected) {
        assert_eq!(found, expected);
    }
    assert_eq!(found.len(), expected.len(), "the number of lines");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn data_of_every_format_are_all_there() {
    for format in stored_formats() {
        assert_all_there(&extract(format, false), format).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn data_of_every_format_are_all_there_after_the_nodes_were_killed() {
    for format in stored_formats() {
        let mut expected = expected(format);
        // The first thing that was written after the last start.
        expected.push(content::line(b"ready", b"string", -1, "b'1'"));
        expected.extend(LATE_KEYS.map(|number| {
            let key = format!("late:{number}");
            let value = format!("v{number}");
            content::line(key.as_bytes(), b"string", -1, &notation::bytes(value.as_bytes()))
        }));
        let mut found = read_stored(&extract(format, true), format, true).await;
        found.sort();
        expected.sort();
        assert_same(&found, &expected);
    }
}

/// With `NEW_SAMPLE` this keeps the data as a sample.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn new_data_have_the_content_of_stored_data() {
    let directory = TempDir::new().expect("a temporary directory");
    let data = directory.path().join(FOLDER);
    let cluster = DevCluster::start(&data).await;
    let newest = format_of(&data);
    // The ids of entries in topics are times.
    let timeless = |mut lines: Vec<String>| {
        lines.retain(|line| !line.starts_with("b'topic[") && !line.starts_with("b'compact["));
        lines
    };
    for format in 1..=newest {
        write(&cluster, format).await;
        if stored_formats().contains(&format) {
            assert_same(&timeless(read(&cluster, format).await), &timeless(expected(format)));
        }
    }
    if let Some(sample) = new_sample(newest) {
        keep_sample(cluster, directory.path(), &sample).await;
    } else {
        format_4::write_timers(&cluster, timers::SHORT_DELAY_MS).await;
        format_4::check(&cluster).await;
    }
}

/// Writes the files of a sample from the cluster whose data are in `directory`.
async fn keep_sample(cluster: DevCluster, directory: &Path, sample: &Path) {
    let file = |suffix: &str| PathBuf::from(format!("{}{suffix}", sample.display()));
    let data = directory.join(FOLDER);
    let lines = read(&cluster, format_of(&data)).await;
    let text = format!("{}\n{} lines\n", lines.join("\n"), lines.len());
    fs::write(file(".txt"), text).expect("written");
    format_4::write_timers(&cluster, timers::SAMPLE_DELAY_MS).await;
    cluster.stop();
    tar(&CREATE, &file(".tar.zst"), directory, &[FOLDER]);

    let cluster = DevCluster::start(&data).await;
    let mut redis = cluster.redis().await;
    content::say(&mut redis, "SET ready 1").await;
    content::write_late(&mut redis, LATE_KEYS).await;
    format_4::write_late(&cluster).await;
    format_3::write_late(&cluster).await;
    let _clients = format_2::start_transactions(&cluster).await;
    cluster.kill();
    tar(&CREATE, &file("-killed.tar.zst"), directory, &[FOLDER]);

    standby::write(directory, timers::SAMPLE_DELAY_MS).await;
    tar(&CREATE, &file("-standby.tar.zst"), directory, &standby::DIRECTORIES);
}
