//! Imports and exports RDB files.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use flin_data::read::matches;
use flin_rdb::{Event, FileWriter, Flavor, Key, Loss, read_file};

use crate::client::{Client, DATABASES};
use crate::compare::{self, Ledger};
use crate::endpoint::Endpoint;
use crate::error::{Error, Result};
use crate::load::{Target, load};
use crate::monitor::{Monitor, Stage};
use crate::selection::Selection;
use crate::source::{check_selection, read_all};

const BUFFER_BYTES: usize = 1 << 20;
/// The number of bytes that an export writes before it asks the kernel to flush them to disk.
const WRITEBACK_BYTES: usize = 32 << 20;
/// The length of the hexadecimal end mark that follows a transfer from Redis. `redis-cli --rdb -`
/// cannot strip it.
const END_MARK_BYTES: usize = 40;

/// Copies the selected keys and all functions of an RDB file to a server. Nothing is written unless
/// the entire file is intact.
///
/// # Errors
/// Returns an [`Error`] on failure. Keys that were already written remain in the target.
pub fn import_file(path: &Path, target: &Target, monitor: &Monitor) -> Result {
    if belongs_to_append_only_directory(path) {
        return Err(Error::AppendOnlyDirectory);
    }
    require_regular_file(path)?;
    let mut file = BufReader::with_capacity(BUFFER_BYTES, File::open(path).map_err(Error::File)?);

    // This first pass over the file also checks that it is intact.
    target.check()?;
    let selection = &target.endpoint.selection;
    let mut found = FoundKeys::default();
    target.check_libraries(|emit| {
        read_file(&mut file, |event| match event {
            Event::Key(key) => {
                found.add(selection, &key);
                Ok(())
            }
            // The base of an append-only file is a valid RDB file without the later writes.
            Event::Property(name, value) if name == "aof-base" && value == "1" => {
                Err(Error::AppendOnlyDirectory)
            }
            event => emit(event),
        })
    })?;
    require_end(&mut file)?;
    found.check(selection)?;

    file.rewind().map_err(Error::File)?;
    monitor.update(|progress| progress.stage = Stage::Copying);
    load(&target.endpoint, monitor, &|_| {}, |emit| read_file(&mut file, selection.filter(emit)))?;
    if !target.compare {
        return Ok(());
    }

    file.rewind().map_err(Error::File)?;
    compare::compare_imported_file(&mut file, &target.endpoint, monitor)
}

/// The parts of a selection for which a file has keys.
#[derive(Default)]
struct FoundKeys {
    databases: BTreeSet<u64>,
    patterns: BTreeSet<Bytes>,
}

impl FoundKeys {
    fn add(&mut self, selection: &Selection, key: &Key) {
        if !selection.contains_database(key.database) {
            return;
        }
        self.databases.insert(key.database);
        for pattern in selection.patterns() {
            if !self.patterns.contains(pattern) && matches(pattern, &key.name) {
                self.patterns.insert(pattern.clone());
            }
        }
    }

    /// Fails if a pattern has no keys, or a database that Redis does not have by default.
    fn check(&self, selection: &Selection) -> Result {
        for database in selection.named_databases() {
            if database >= DATABASES && !self.databases.contains(&database) {
                return Err(Error::Selection(format!("the file has no database {database}")));
            }
        }
        selection.require_matches(|pattern| Ok(self.patterns.contains(pattern)))
    }
}

/// Returns whether `path` is the directory of an append-only file, or is named like a file in one.
/// Only the name reveals a base file that a replica has received as a snapshot.
fn belongs_to_append_only_directory(path: &Path) -> bool {
    let is_part = |path: &Path| {
        let name = path.to_string_lossy();
        let endings = [".base.rdb", ".base.aof", ".incr.aof", ".aof.manifest"];
        endings.iter().any(|ending| name.ends_with(ending))
    };
    match path.read_dir() {
        Ok(files) => files.flatten().any(|file| is_part(&file.path())),
        Err(_) => is_part(path),
    }
}

/// Fails if the RDB data is followed by anything other than a transfer's end mark.
fn require_end(file: impl Read) -> Result {
    let mut rest = Vec::new();
    file.take(END_MARK_BYTES as u64 + 1).read_to_end(&mut rest).map_err(Error::File)?;
    let is_mark = rest.len() == END_MARK_BYTES && rest.iter().all(u8::is_ascii_hexdigit);
    if rest.is_empty() || is_mark { Ok(()) } else { Err(Error::TrailingData) }
}

/// The file that an export writes.
#[derive(Clone, Debug)]
pub struct FileTarget {
    /// The file's path.
    pub path: PathBuf,
    /// The server that will load the file.
    pub flavor: Flavor,
    /// Whether an existing file may be replaced.
    pub replace: bool,
    /// Whether to compare the file with the source before giving it its final name.
    pub compare: bool,
    /// The keys to export, and the numbers of their databases in the file.
    pub selection: Selection,
}

/// Writes the contents of a Flin cluster to an RDB file. The file only gets its final name once it
/// is complete.
///
/// # Errors
/// Returns an [`Error`] on failure, such as [`Error::NotEmpty`] if the file exists and may not be
/// replaced.
pub fn export_file(source: &Endpoint, target: &FileTarget, monitor: &Monitor) -> Result {
    let path = &target.path;
    if path.exists() {
        require_regular_file(path)?;
        if !target.replace {
            return Err(Error::NotEmpty(path.display().to_string()));
        }
    }

    // A file has no client that could translate the numbers of the databases.
    let source = &Endpoint { selection: target.selection.inverse(), ..source.clone() };
    let mut client = Client::connect(source)?.require_standalone()?;
    check_selection(std::slice::from_ref(source), &source.selection)?;

    let path = std::path::absolute(path).map_err(Error::File)?;
    let dir = path.parent().unwrap_or(&path);
    let partial =
        tempfile::NamedTempFile::with_prefix_in("partial-export-", dir).map_err(Error::File)?;

    monitor.update(|progress| progress.stage = Stage::Copying);
    let ledger = write(&mut client, partial.as_file(), target, monitor)?;
    if target.compare {
        let mut file =
            BufReader::with_capacity(BUFFER_BYTES, partial.reopen().map_err(Error::File)?);
        compare::compare_after_export(source, &mut file, ledger, monitor)?;
    }

    partial.persist(&path).map_err(|failure| Error::File(failure.error))?;
    File::open(dir).and_then(|dir| dir.sync_all()).map_err(Error::File)
}

/// Writes all data to `file`. Returns the ledger of the keys that were read, which is empty unless
/// the file will be compared.
fn write(
    client: &mut Client,
    file: &File,
    target: &FileTarget,
    monitor: &Monitor,
) -> Result<Ledger> {
    let output = UncachedWriter { file, bytes: 0 };
    let mut writer = FileWriter::new(output, target.flavor).map_err(Error::File)?;
    let mut ledger = Ledger::new();
    let mut current = None;

    read_all(client, &mut |event| {
        if target.compare {
            ledger.record(&event);
        }
        match &event {
            Event::Key(key) => current = Some(key.clone()),
            Event::Element(element) => monitor.copied(0, element.bytes()),
            Event::EndOfKey => monitor.copied(current.take().is_some().into(), 0),
            Event::Unsupported(reason) => match current.take() {
                Some(key) => monitor.omit_key(&key, reason),
                None => monitor.omit(reason.clone()),
            },
            Event::Library(_) => monitor.update(|progress| progress.libraries += 1),
            Event::Property(..) => {}
        }

        if let Some(loss) = writer.write(event).map_err(Error::File)?
            && let Some(key) = &current
        {
            monitor.omit_key(key, &describe(loss));
            current.take_if(|_| loss.omits_key());
        }
        Ok(())
    })?;

    let length = writer.finish().map_err(Error::File)?;
    file.set_len(length).and_then(|()| file.sync_all()).map_err(Error::File)?;
    Ok(ledger)
}

fn describe(loss: Loss) -> String {
    match loss {
        Loss::AmbiguousString { bytes } => format!(
            "the stream has a string of {bytes} bytes, which versions of Redis store differently; \
             name the server that will load the file with --for, or export to the server"
        ),
        Loss::EmptyEntry => "the stream has an entry without fields".to_owned(),
        Loss::FieldExpiry => "only the expiry times of its fields".to_owned(),
    }
}

/// A file writer that flushes to disk as it goes, so that it does not fill the page cache.
struct UncachedWriter<'a> {
    file: &'a File,
    /// The number of bytes written since the last writeback.
    bytes: usize,
}

impl Write for UncachedWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.bytes >= WRITEBACK_BYTES {
            self.bytes = 0;
            // Start writing back the dirty pages, and drop the clean ones.
            #[cfg(target_os = "linux")]
            let _ = rustix::fs::fadvise(self.file, 0, None, rustix::fs::Advice::DontNeed);
        }
        self.file.write(bytes).inspect(|written| self.bytes += written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Seek for UncachedWriter<'_> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.file.seek(to)
    }
}

/// Fails unless `path` is a regular file. Pipes do not work, because an import reads its file twice
/// and an export seeks backwards.
fn require_regular_file(path: &Path) -> Result {
    match path.metadata().map_err(Error::File)?.is_file() {
        true => Ok(()),
        false => Err(Error::File(io::Error::other("it is a folder, pipe or device"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_transfer_end_marker_may_follow_the_data() {
        let mark = "09af".repeat(10);
        let is_accepted = |rest: &str| require_end(rest.as_bytes()).is_ok();
        assert!(is_accepted("") && is_accepted(&mark));
        for rest in ["*1\r\n".repeat(10), "a".repeat(39), format!("{mark}0")] {
            assert!(!is_accepted(&rest), "{rest}");
        }
    }
}
