//! Imports and exports RDB files.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Seek, SeekFrom, Write};
use std::path::Path;

use flin_rdb::{Event, FileWriter, read_file};

use crate::client::Client;
use crate::endpoint::Endpoint;
use crate::error::Error;
use crate::load::{Target, load};
use crate::monitor::{Monitor, Stage};
use crate::source::read_all;

const BUFFER_BYTES: usize = 1 << 20;
/// How much of an export is written before the system is told to move it to the disk.
const WRITEBACK_BYTES: usize = 32 << 20;

/// Copies the content of an RDB file to a server. Nothing is written unless all of the file is intact.
///
/// # Errors
/// [`Error`]; keys that were written before it stay.
pub fn import_file(path: &Path, target: &Target, monitor: &Monitor) -> Result<(), Error> {
    require_regular_file(path)?;
    let mut file = BufReader::with_capacity(BUFFER_BYTES, File::open(path).map_err(Error::File)?);
    target.check()?;
    read_file(&mut file, |_| Ok::<_, Error>(()))?;
    if !file.fill_buf().map_err(Error::File)?.is_empty() {
        return Err(Error::TrailingData);
    }
    file.rewind().map_err(Error::File)?;
    monitor.update(|progress| progress.stage = Stage::Copying);
    load(&target.endpoint, monitor, &|_| {}, |loader| {
        read_file(&mut file, |event| loader.write(event))
    })
}

/// Writes the content of a Flin cluster to an RDB file, which gets its name once it is complete.
///
/// # Errors
/// [`Error`]; [`Error::NotEmpty`] if the file exists, unless it is to be replaced.
pub fn export_file(
    source: &Endpoint,
    path: &Path,
    replace: bool,
    monitor: &Monitor,
) -> Result<(), Error> {
    if path.exists() {
        require_regular_file(path)?;
        if !replace {
            return Err(Error::NotEmpty(path.display().to_string()));
        }
    }
    let mut client = Client::connect(source)?;
    if client.is_cluster()? {
        return Err(Error::ClusterTarget(source.address.clone()));
    }
    let path = std::path::absolute(path).map_err(Error::File)?;
    let folder = path.parent().unwrap_or(&path);
    let partial =
        tempfile::NamedTempFile::with_prefix_in("partial-export-", folder).map_err(Error::File)?;
    monitor.update(|progress| progress.stage = Stage::Copying);
    write(&mut client, partial.as_file(), monitor)?;
    partial.persist(&path).map_err(|failure| Error::File(failure.error))?;
    File::open(folder).and_then(|folder| folder.sync_all()).map_err(Error::File)
}

fn write(client: &mut Client, file: &File, monitor: &Monitor) -> Result<(), Error> {
    let output = Uncached { file, bytes: 0 };
    let (mut writer, mut current) = (FileWriter::new(output).map_err(Error::File)?, None);
    read_all(client, &mut |event| {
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
        writer.write(event).map_err(Error::File)
    })?;
    let length = writer.finish().map_err(Error::File)?;
    file.set_len(length).and_then(|()| file.sync_all()).map_err(Error::File)
}

/// A file that goes to the disk while it is written, and does not fill the page cache.
struct Uncached<'a> {
    file: &'a File,
    /// What was written since the last writeback.
    bytes: usize,
}

impl Write for Uncached<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.bytes >= WRITEBACK_BYTES {
            self.bytes = 0;
            // This begins to write the dirty pages, and drops the others.
            #[cfg(target_os = "linux")]
            let _ = rustix::fs::fadvise(self.file, 0, None, rustix::fs::Advice::DontNeed);
        }
        self.file.write(bytes).inspect(|written| self.bytes += written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Seek for Uncached<'_> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.file.seek(to)
    }
}

/// Pipes do not work: an import reads its file twice, and an export goes back in it.
fn require_regular_file(path: &Path) -> Result<(), Error> {
    match path.metadata().map_err(Error::File)?.is_file() {
        true => Ok(()),
        false => Err(Error::File(io::Error::other("it is a folder, pipe or device"))),
    }
}
