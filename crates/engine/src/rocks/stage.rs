//! Staged ranges. Key-value pairs are written to SST files alongside the database, and then
//! atomically replace ranges of the database.
//!
//! ```text
//! stages/<name>/000001.sst ...  the pairs; only the first file spans several partitions
//! stages/<name>/finished        exists once the stage is complete; stores the number of files
//! stages/<name>/installing      exists during the install; stores the ranges to replace
//! stages/<name>.gone/           a stage that is being removed
//! ```
//! A [replacement](super::replace) takes several steps, and the `installing` marker makes them
//! atomic. RocksDB is given hard links to the files, so the stage stays complete until it is known
//! to be installed. If a crash interrupts an install, the install is repeated when the engine is
//! opened. That is harmless even if the install had already finished.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use bytes::{Buf, BufMut};
use flin_data::keys::partition_of_row;
use flin_storage::engine::{EngineError, KeyRange, Result, Stage};
use rocksdb::{Options, SstFileWriter};

use super::RocksEngine;
use super::flush::flush_despite_backlog;
use super::large_values::LargeValues;
use super::options::{RocksOptions, TABLE_FILE_BYTES, db_options};
use crate::disk::{if_exists, sync_dir, write_durably};

/// The options for writing staged files. The file format does not depend on any [`RocksOptions`].
static FILE_OPTIONS: LazyLock<Options> = LazyLock::new(|| {
    let options = db_options(&RocksOptions::default(), &rocksdb::Cache::new_lru_cache(0));
    options.expect("the defaults are valid")
});

/// The size up to which the first file accepts pairs from additional partitions, so that a small
/// snapshot is a single file.
pub(super) const FIRST_FILE_BYTES: usize = 64 << 20;

const FINISHED: &str = "finished";
const INSTALLING: &str = "installing";
const REMOVING_EXTENSION: &str = "gone";

/// A stage that is being written.
struct RocksStage {
    dir: PathBuf,
    /// The number of files, including the open one.
    files: u32,
    open: Option<SstFileWriter<'static>>,
    last: Vec<u8>,
    /// The total size of the pairs written so far.
    bytes: usize,
    large_values: Arc<LargeValues>,
}

impl RocksEngine {
    pub(super) fn begin_stage(&self, name: &str) -> Result<Box<dyn Stage + Send>> {
        self.remove_stage(name)?;
        let dir = self.stage_dir(name)?;
        let begun = fs::create_dir(&dir).and_then(|()| sync_dir(&self.stages));
        begun.map_err(failed("begin the stage", name))?;
        Ok(Box::new(RocksStage {
            dir,
            files: 0,
            open: None,
            last: Vec::new(),
            bytes: 0,
            large_values: self.large_values.clone(),
        }))
    }

    pub(super) fn install_stage(&self, name: &str, ranges: &[KeyRange]) -> Result<()> {
        let dir = self.begin_install(name, ranges)?;
        self.complete_install(&dir, ranges).map_err(failed("install the stage", name))
    }

    pub(super) fn remove_stage(&self, name: &str) -> Result<()> {
        let dir = self.stage_dir(name)?;
        let failed = failed("discard the stage", name);
        if dir.join(INSTALLING).try_exists().map_err(&failed)? {
            return Err(failed(io::Error::other("the stage is being installed")));
        }
        self.clear(&dir).map_err(failed)
    }

    /// Completes any interrupted installs and removes all other stages, whose transfers ended when
    /// the process exited.
    pub(super) fn recover_stages(&self) -> Result<()> {
        let recover = failed("recover the stages of", "the engine");
        let list = || -> io::Result<Vec<PathBuf>> {
            fs::read_dir(&self.stages)?.map(|entry| Ok(entry?.path())).collect()
        };

        for dir in list().map_err(&recover)? {
            let marker_path = dir.join(INSTALLING);
            if dir.extension().is_some_and(|extension| extension == REMOVING_EXTENSION) {
                fs::remove_dir_all(&dir).map_err(&recover)?;
            } else if let Some(marker) = if_exists(fs::read(&marker_path)).map_err(&recover)? {
                let act = || format!("complete the install of the stage {}", dir.display());
                let ranges = decode_ranges(&marker)
                    .ok_or_else(|| EngineError::new(act(), "the install marker is corrupted"))?;
                self.complete_install(&dir, &ranges).map_err(|e| EngineError::new(act(), e))?;
            } else {
                self.clear(&dir).map_err(&recover)?;
            }
        }
        Ok(())
    }

    /// Durably marks a stage as being installed and returns its directory.
    fn begin_install(&self, name: &str, ranges: &[KeyRange]) -> Result<PathBuf> {
        let dir = self.stage_dir(name)?;
        let failed = failed("install the stage", name);
        if ranges.is_empty() || ranges.iter().any(|(from, to)| from >= to) {
            return Err(failed(io::Error::other("a range is empty")));
        }
        if if_exists(fs::read(dir.join(FINISHED))).map_err(&failed)?.is_none() {
            return Err(failed(io::Error::other("it is not finished")));
        }

        // If the install survives a crash, all earlier batches must survive it too.
        flush_despite_backlog(&self.db, true)?;
        write_durably(&dir, INSTALLING, &encode_ranges(ranges)).map_err(&failed)?;
        Ok(dir)
    }

    /// Installs the marked stage in `dir` and then removes it. It is safe to repeat this after a
    /// crash.
    fn complete_install(&self, dir: &Path, ranges: &[KeyRange]) -> io::Result<()> {
        let files = link_files(dir)?;
        self.replace(ranges, &files)?;
        self.clear(dir)
    }

    /// Removes a stage atomically by renaming it before deleting it.
    fn clear(&self, dir: &Path) -> io::Result<()> {
        let gone = dir.with_extension(REMOVING_EXTENSION);
        if gone.try_exists()? {
            fs::remove_dir_all(&gone)?;
        }
        if if_exists(fs::rename(dir, &gone))?.is_none() {
            return Ok(());
        }
        sync_dir(&self.stages)?;
        fs::remove_dir_all(&gone)
    }

    fn stage_dir(&self, name: &str) -> Result<PathBuf> {
        let plain = |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'-';
        if name.is_empty() || !name.bytes().all(plain) {
            let what = "its name is not of the form [a-z0-9-]+";
            return Err(EngineError::new(format!("use the stage `{name}`"), what));
        }
        Ok(self.stages.join(name))
    }
}

/// Creates hard links to the files of a finished stage and returns their paths. An ingestion can
/// consume the links without affecting the stage.
fn link_files(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let count = decode_finished(&fs::read(dir.join(FINISHED))?)
        .ok_or_else(|| io::Error::new(ErrorKind::InvalidData, "the stage is corrupted"))?;
    let link = |number| {
        let link = dir.join(format!("{number:06}.link.sst"));
        if_exists(fs::remove_file(&link))?;
        fs::hard_link(stage_file(dir, number), &link).map(|()| link)
    };
    (1..=count).map(link).collect()
}

impl Stage for RocksStage {
    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        if self.files > 0 && key <= &self.last[..] {
            return Err(self.failed("its key is not greater than the previous one"));
        }
        if self.needs_new_file(key) {
            self.close_file()?;
        }

        self.large_values.record_staged(value).map_err(|error| self.failed(error))?;
        self.bytes += key.len() + value.len();
        self.last.clear();
        self.last.extend_from_slice(key);
        let written = self.file().and_then(|file| file.put(key, value));
        written.map_err(|error| self.failed(error))
    }

    fn finish(mut self: Box<Self>) -> Result<()> {
        self.close_file()?;
        // The files must be durable before the marker that declares the stage complete.
        let marked = sync_dir(&self.dir)
            .and_then(|()| write_durably(&self.dir, FINISHED, &encode_finished(self.files)));
        marked.map_err(|error| self.failed(error))
    }
}

impl RocksStage {
    fn needs_new_file(&self, key: &[u8]) -> bool {
        let is_full = self.open.as_ref().is_some_and(|file| file.file_size() >= TABLE_FILE_BYTES);
        let partition = partition_of_row(key);
        let is_shared = self.files == 1 && self.bytes < FIRST_FILE_BYTES && partition.is_some();
        is_full || (partition != partition_of_row(&self.last) && !is_shared)
    }

    /// Returns the open file, opening the next one if necessary.
    fn file(&mut self) -> Result<&mut SstFileWriter<'static>, rocksdb::Error> {
        if self.open.is_none() {
            self.files += 1;
            let file = SstFileWriter::create(&FILE_OPTIONS);
            file.open(stage_file(&self.dir, self.files))?;
            self.open = Some(file);
        }
        Ok(self.open.as_mut().expect("it was just opened"))
    }

    /// Finishes the open file, which also syncs it.
    fn close_file(&mut self) -> Result<()> {
        let Some(mut file) = self.open.take() else { return Ok(()) };
        file.finish().map_err(|error| self.failed(error))
    }

    fn failed(&self, why: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> EngineError {
        EngineError::new(format!("write the stage {}", self.dir.display()), why)
    }
}

fn failed<'a>(act: &'a str, name: &'a str) -> impl Fn(io::Error) -> EngineError + 'a {
    move |source| EngineError::new(format!("{act} {name}"), source)
}

fn stage_file(dir: &Path, number: u32) -> PathBuf {
    dir.join(format!("{number:06}.sst"))
}

/// Prepends a checksum to the bytes. The encoding is persisted and must stay stable.
fn with_checksum(bytes: Vec<u8>) -> Vec<u8> {
    let mut all = crc32fast::hash(&bytes).to_le_bytes().to_vec();
    all.extend(bytes);
    all
}

/// Verifies the checksum and returns the bytes that follow it.
fn verify(mut bytes: &[u8]) -> Option<&[u8]> {
    let crc = bytes.try_get_u32_le().ok()?;
    (crc32fast::hash(bytes) == crc).then_some(bytes)
}

fn encode_finished(files: u32) -> Vec<u8> {
    with_checksum(files.to_le_bytes().to_vec())
}

fn decode_finished(bytes: &[u8]) -> Option<u32> {
    verify(bytes)?.try_get_u32_le().ok()
}

/// Encodes `ranges` for the install marker. Each key is preceded by its length and the number of
/// ranges minus one. The last key has neither prefix, so that a single range is encoded in the form
/// that 0.2.0 reads.
fn encode_ranges(ranges: &[KeyRange]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut keys: Vec<_> = ranges.iter().flat_map(|(from, to)| [from, to]).collect();
    let last = keys.pop();
    for key in keys {
        bytes.put_u32_le(key.len() as u32);
        bytes.put_u32_le(ranges.len() as u32 - 1);
        bytes.extend_from_slice(key);
    }
    bytes.extend(last.into_iter().flatten());
    with_checksum(bytes)
}

fn decode_ranges(bytes: &[u8]) -> Option<Vec<KeyRange>> {
    let mut bytes = verify(bytes)?;
    let mut keys = Vec::new();
    loop {
        let length = bytes.try_get_u32_le().ok()?;
        let extra_ranges = bytes.try_get_u32_le().ok()?;
        keys.push(bytes.split_off(..length as usize)?.to_vec());
        if keys.len() as u64 > 2 * u64::from(extra_ranges) {
            keys.push(bytes.to_vec());
            let pairs = keys.chunks_exact(2).map(|pair| (pair[0].clone(), pair[1].clone()));
            return Some(pairs.collect());
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use flin_storage::engine::{Edit, Engine, Reader, WriteBatch};

    use super::*;

    /// The steps of an install. The process may be killed after any of them.
    #[derive(Clone, Copy, Debug)]
    enum Step {
        Marked,
        Linked,
        Replaced,
        Cleared,
    }

    fn install_until(engine: &RocksEngine, name: &str, ranges: &[KeyRange], step: Step) {
        let dir = engine.begin_install(name, ranges).expect("mark");
        let link = || link_files(&dir).expect("link");
        match step {
            Step::Marked => {}
            Step::Linked => drop(link()),
            Step::Replaced => engine.replace(ranges, &link()).expect("replace"),
            Step::Cleared => engine.complete_install(&dir, ranges).expect("install"),
        }
    }

    fn put(engine: &RocksEngine, key: &'static str, value: &'static str) {
        let edit = Edit::Put { key: Bytes::from(key), value: Bytes::from(value) };
        engine.write(WriteBatch { edits: vec![edit] }).expect("write");
    }

    fn content(engine: &RocksEngine) -> Vec<String> {
        let mut pairs = Vec::new();
        let mut visit = |key: &[u8], value: &[u8]| {
            let text = String::from_utf8_lossy;
            pairs.push(format!("{}={}", text(key), text(value)));
            std::ops::ControlFlow::Continue(())
        };
        engine.scan(b"", b"~", &mut visit).expect("scan");
        pairs
    }

    fn copy(from: &Path, to: &Path) {
        fs::create_dir_all(to).expect("create");
        for entry in fs::read_dir(from).expect("list") {
            let entry = entry.expect("list");
            let target = to.join(entry.file_name());
            if entry.file_type().expect("stat").is_dir() {
                copy(&entry.path(), &target);
            } else {
                // RocksDB removes obsolete logs in the background.
                match fs::copy(entry.path(), target) {
                    Err(error) if error.kind() == ErrorKind::NotFound => {}
                    other => drop(other.expect("copy")),
                }
            }
        }
    }

    #[test]
    fn install_interrupted_at_any_step_is_completed_on_open() {
        for step in [Step::Marked, Step::Linked, Step::Replaced, Step::Cleared] {
            let dir = tempfile::tempdir().expect("a directory");
            let engine = RocksEngine::open(dir.path().join("a"), RocksOptions::default());
            let engine = engine.expect("open");
            // A compaction could replace files while they are being copied, which cannot happen in
            // a crash.
            engine.db.set_options(&[("disable_auto_compactions", "true")]).expect("an option");
            for (key, value) in [("a1", "old"), ("b1", "old"), ("b2", "old"), ("c1", "old")] {
                put(&engine, key, value);
            }

            let mut stage = engine.stage("b").expect("stage");
            stage.put(b"b2", b"new").expect("put");
            stage.put(b"b3", b"new").expect("put");
            stage.finish().expect("finish");
            install_until(&engine, "b", &[(b"b".into(), b"c".into())], step);
            put(&engine, "z", "after, and not flushed");

            // Copy the directory to simulate killing the process at this point.
            copy(&dir.path().join("a"), &dir.path().join("b"));
            for round in 0..2 {
                let reopened = RocksEngine::open(dir.path().join("b"), RocksOptions::default());
                let reopened = reopened.expect("open what a crash left");
                let expected = ["a1=old", "b2=new", "b3=new", "c1=old"];
                assert_eq!(content(&reopened), expected, "after {step:?}, opened {round} times");
                let left = fs::read_dir(&reopened.stages).expect("list").count();
                assert_eq!(left, 0, "after {step:?}");
            }
        }
    }

    #[test]
    fn stages_that_are_not_being_installed_are_removed_on_open() {
        let dir = tempfile::tempdir().expect("a directory");
        let engine = RocksEngine::open(dir.path(), RocksOptions::default()).expect("open");
        let mut unfinished = engine.stage("unfinished").expect("stage");
        unfinished.put(b"a", b"1").expect("put");
        drop(unfinished);
        let mut finished = engine.stage("finished").expect("stage");
        finished.put(b"b", b"2").expect("put");
        finished.finish().expect("finish");
        drop(engine);

        let engine = RocksEngine::open(dir.path(), RocksOptions::default()).expect("open");
        assert_eq!(fs::read_dir(&engine.stages).expect("list").count(), 0);
        assert!(content(&engine).is_empty());
    }

    #[test]
    fn markers_round_trip_and_corruption_is_detected() {
        assert_eq!(decode_finished(&encode_finished(7)), Some(7));
        let ranges = [(b"from".into(), b"to".into()), (b"u".into(), b"v".into())];
        assert_eq!(
            encode_ranges(&ranges[..1])[4..],
            *b"\x04\0\0\0\0\0\0\0fromto",
            "the format that 0.2.0 wrote"
        );
        assert_eq!(decode_ranges(&encode_ranges(&ranges[..1])), Some(ranges[..1].into()));

        let range = encode_ranges(&ranges);
        assert_eq!(decode_ranges(&range), Some(ranges.into()));
        for byte in 0..range.len() {
            let mut bad = range.clone();
            bad[byte] ^= 1;
            assert_eq!(decode_ranges(&bad), None, "byte {byte}");
        }
    }
}
