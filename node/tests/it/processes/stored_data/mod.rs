//! Tests that this version can open data that released versions have stored.
//!
//! For each format, `node/tests/stored-data` contains the data directories of a cluster with one
//! key of every kind. `format-N` was shut down cleanly. `format-N-killed` was stopped with
//! `kill -9`, which leaves the log ahead of the state. `format-N.txt` lists what clients must be
//! able to read. `cargo xtask record-release` adds the samples for a format by compiling this
//! module against the release's crates, so this module must not depend on any other test module.
//!
//! Starting with format 4, `format-N-standby` contains the clusters involved in a switch to a
//! [`standby`].

pub mod backup;
mod content;
pub mod dev_cluster;
mod fifo_groups;
mod format_2;
mod format_3;
pub mod format_4;
mod format_5;
mod format_6;
mod notation;
mod standby;
mod timers;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use flin_storage::feature_level::FeatureLevel;
use tempfile::TempDir;

use dev_cluster::DevCluster;

/// The top-level directory in each archive.
pub const DIRECTORY: &str = "compat";
/// The keys that were written just before the nodes were killed. `late:1` has the value `v1`, and
/// so on.
const LATE_KEYS: std::ops::RangeInclusive<u32> = 1..=300;
/// The newest format whose additions [`write`] and [`read`] cover.
const FORMAT_WITH_CONTENT_MAX: u32 = 5;
const CREATE: [&str; 5] = ["--create", "--sparse", "--zstd", "--owner=0", "--group=0"];

fn stored_data() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored-data")
}

/// Returns the formats that have a sample. A test in `xtask` checks that every release's format has
/// one.
fn stored_formats() -> Vec<u32> {
    let files = fs::read_dir(stored_data()).expect("the samples");
    let names = files.filter_map(|file| file.ok()?.file_name().into_string().ok());
    let formats: Vec<u32> = names
        .filter_map(|name| name.strip_prefix("format-")?.strip_suffix(".txt")?.parse().ok())
        .collect();
    assert!(formats.contains(&1), "{formats:?}");
    formats
}

/// Returns the path at which to save a new sample of `format`, without any file suffix. Returns
/// `None` in a normal test run.
fn new_sample(format: u32) -> Option<PathBuf> {
    let sample = std::env::var("NEW_SAMPLE").ok()?;
    assert!(sample.ends_with(&format!("-{format}")), "{sample} would have format {format}");
    assert!(
        format <= FORMAT_WITH_CONTENT_MAX,
        "add the data that format {format} stores to the sample's content"
    );
    Some(sample.into())
}

/// Returns the format of a cluster's data.
pub fn format_of(data: &Path) -> u32 {
    let identity = fs::read_to_string(data.join("node-0/identity")).expect("an identity");
    let format = identity.lines().find_map(|line| line.strip_prefix("format = ")?.parse().ok());
    format.expect("an identity has a format")
}

/// Runs `tar` with `arguments` on the archive `file` and its `members`, which are relative to
/// `dir`.
fn tar(arguments: &[&str], file: &Path, dir: &Path, members: &[&str]) {
    let mut tar = Command::new("tar");
    tar.args(arguments).arg("--file").arg(file).arg("--directory").arg(dir);
    if arguments.contains(&"--create") {
        // Exclude the log messages of the nodes and of RocksDB, because they identify the host.
        tar.args(["--exclude=node-?.log*", "--exclude=LOG*"]);
    }
    let output = tar.args(members).output().expect("tar starts");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "tar (which needs zstd) failed with {}: {stderr}",
        file.display()
    );
}

/// Writes the content that `format` adds to the earlier formats.
async fn write(cluster: &DevCluster, format: u32) {
    let mut redis = cluster.redis().await;
    match format {
        1 => content::write(&mut redis).await,
        2 => format_2::write(&mut redis).await,
        3 => format_3::write(cluster).await,
        4 => format_4::write(&mut redis).await,
        5 => format_5::write(&mut redis).await,
        6 => format_6::write(&mut redis).await,
        _ => {}
    }
}

/// Reads the content of all formats up to `format`, as a client sees it.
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
    if format >= 5 {
        lines.extend(format_5::read(&mut cluster.redis().await).await);
    }
    if format >= 6 {
        lines.extend(format_6::read(&mut cluster.redis().await).await);
    }
    lines
}

/// Extracts a sample into the [`DIRECTORY`] subdirectory of a new temporary directory, and returns
/// that directory.
pub fn extract(format: u32, is_killed: bool) -> TempDir {
    let archive = format!("format-{format}{}.tar.zst", if is_killed { "-killed" } else { "" });
    println!("{archive}");
    let directory = TempDir::new().expect("a temporary directory");
    tar(&["--extract"], &stored_data().join(archive), directory.path(), &[]);
    directory
}

/// Asserts that nodes of this version can read all of a format's content from an extracted sample.
pub async fn assert_content_is_complete(directory: &TempDir, format: u32) {
    assert_same(&read_stored(directory, format, false).await, &expected(format));
}

/// Opens an extracted sample with nodes of this version, and returns the content that a client
/// sees.
async fn read_stored(directory: &TempDir, format: u32, is_killed: bool) -> Vec<String> {
    let data = directory.path().join(DIRECTORY);
    let cluster = DevCluster::start(&data).await;
    let found = read(&cluster, format).await;

    if is_killed && format >= 2 {
        format_2::assert_transactions_are_atomic(&mut cluster.redis().await).await;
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
    if format >= 5 {
        format_5::check(&mut cluster.redis().await).await;
    }
    if format >= 6 {
        format_6::check(&mut cluster.redis().await).await;
    }

    // Nodes raise the feature level only as far as they must to serve clients, so that a rollback
    // to the last release remains possible.
    let level = format.max(FeatureLevel::OLDEST_SERVED.0);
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

/// Compares line by line, so that a failure shows only the key that differs.
fn assert_same(found: &[String], expected: &[String]) {
    for (found, expected) in found.iter().zip(expected) {
        assert_eq!(found, expected);
    }
    assert_eq!(found.len(), expected.len(), "the number of lines");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn data_of_every_format_is_fully_readable() {
    for format in stored_formats() {
        assert_content_is_complete(&extract(format, false), format).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn data_of_every_format_is_fully_readable_after_the_nodes_were_killed() {
    for format in stored_formats() {
        let mut expected = expected(format);
        // This key was the first write after the last start.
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

/// If `NEW_SAMPLE` is set, this test also saves the data as a sample.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn new_data_has_the_same_content_as_stored_data() {
    let directory = TempDir::new().expect("a temporary directory");
    let data = directory.path().join(DIRECTORY);
    let cluster = DevCluster::start(&data).await;
    let newest = format_of(&data);

    // Skip topics, because their entry IDs are timestamps.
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
        save_sample(cluster, directory.path(), &sample).await;
    } else {
        format_4::write_timers(&cluster, timers::SHORT_DELAY_MS).await;
        format_4::check(&cluster).await;
        format_5::check(&mut cluster.redis().await).await;
        format_6::check(&mut cluster.redis().await).await;
    }
}

/// Writes a sample's files from the cluster whose data is in `directory`.
async fn save_sample(cluster: DevCluster, directory: &Path, sample: &Path) {
    let file = |suffix: &str| PathBuf::from(format!("{}{suffix}", sample.display()));
    let data = directory.join(DIRECTORY);
    let lines = read(&cluster, format_of(&data)).await;
    let text = format!("{}\n{} lines\n", lines.join("\n"), lines.len());
    fs::write(file(".txt"), text).expect("written");
    format_4::write_timers(&cluster, timers::SAMPLE_DELAY_MS).await;
    cluster.stop();
    tar(&CREATE, &file(".tar.zst"), directory, &[DIRECTORY]);

    let cluster = DevCluster::start(&data).await;
    let mut redis = cluster.redis().await;
    content::send(&mut redis, "SET ready 1").await;
    content::write_late(&mut redis, LATE_KEYS).await;
    format_4::write_late(&cluster).await;
    format_3::write_late(&cluster).await;
    let _clients = format_2::start_transactions(&cluster).await;
    cluster.kill();
    tar(&CREATE, &file("-killed.tar.zst"), directory, &[DIRECTORY]);

    standby::write(directory, timers::SAMPLE_DELAY_MS).await;
    tar(&CREATE, &file("-standby.tar.zst"), directory, &standby::DIRECTORIES);
}
