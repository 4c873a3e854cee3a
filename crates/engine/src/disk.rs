//! The file system of the operating system.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt, OpenOptionsExt as _};
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use flin_storage::disk::{Disk, DiskFile};
use rustix::fs::FallocateFlags;
use rustix::io::Errno;

use crate::mapping::Mapping;

/// For a longer write a system call costs less than the faults of its pages.
pub(crate) const MAPPED_WRITE_BYTES_MAX: usize = 8 << 10;
/// So much of a mapping is made writable at a time.
pub(crate) const MAPPED_BLOCK_BYTES: usize = 64 << 10;

/// What [`replace_file`] appends to the name of a file for its draft. A crash may leave the draft.
pub const DRAFT_SUFFIX: &str = ".new";

/// The permissions of [`File::create`], before the umask.
const DEFAULT_MODE: u32 = 0o666;

/// The file system of the machine.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

/// A file of [`RealDisk`].
#[derive(Debug)]
pub struct RealFile {
    file: File,
    /// See [`DiskFile::expect_unsynced_writes`].
    mapping: OnceLock<Mapping>,
    /// The end of the block that it has last written to.
    block_end: AtomicUsize,
}

impl RealFile {
    fn new(file: File) -> Self {
        RealFile { file, mapping: OnceLock::new(), block_end: AtomicUsize::new(0) }
    }
}

impl Disk for RealDisk {
    type File = RealFile;

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        fs::create_dir_all(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(dir)? {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.sort();
        Ok(names)
    }

    fn create(&self, path: &Path) -> io::Result<RealFile> {
        OpenOptions::new().read(true).write(true).create_new(true).open(path).map(RealFile::new)
    }

    fn open(&self, path: &Path) -> io::Result<RealFile> {
        OpenOptions::new().read(true).write(true).open(path).map(RealFile::new)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        sync_dir(dir)
    }
}

/// Replaces a small file atomically, by way of a draft. After a crash the file is complete, or as
/// it was. The new one is durable only after [`sync_dir`].
///
/// # Errors
/// Those of the file system.
pub fn replace_file(path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace_file_with_mode(path, bytes, DEFAULT_MODE)
}

/// As [`replace_file`], with the permissions of `mode`.
///
/// # Errors
/// Those of the file system.
pub fn replace_file_with_mode(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let mut draft = path.as_os_str().to_owned();
    draft.push(DRAFT_SUFFIX);

    let mut file =
        File::options().write(true).create(true).truncate(true).mode(mode).open(&draft)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&draft, path)
}

/// As [`replace_file`], for the file `name` in `dir`, which is durable on return.
///
/// # Errors
/// Those of the file system.
pub fn write_durably(dir: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    replace_file(&dir.join(name), bytes)?;
    sync_dir(dir)
}

/// The outcome of an operation on a file; `None` if there is no such file.
///
/// # Errors
/// Any other error of the operation.
pub fn if_exists<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Makes the names in `dir` durable.
///
/// # Errors
/// Those of the file system.
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

impl DiskFile for RealFile {
    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_exact_at(bytes, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let Some(mapping) = self.mapping.get().filter(|_| bytes.len() <= MAPPED_WRITE_BYTES_MAX)
        else {
            return self.file.write_all_at(bytes, offset);
        };
        let offset = offset as usize;
        let block_end = (offset + bytes.len()).next_multiple_of(MAPPED_BLOCK_BYTES);
        if self.block_end.swap(block_end, Ordering::Relaxed) != block_end {
            mapping.populate(offset, block_end - offset);
        }
        mapping.write(offset, bytes)
    }

    fn expect_unsynced_writes(&self) {
        // Only Linux promises that `fdatasync` covers a mapping.
        if cfg!(target_os = "linux")
            && let Ok(mapping) = Mapping::new(&self.file, true)
        {
            self.mapping.get_or_init(|| mapping);
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        self.mapping.get().into_iter().for_each(Mapping::release_pages);
        self.file.sync_data()
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        match rustix::fs::fallocate(&self.file, FallocateFlags::empty(), 0, len) {
            // Some file systems (overlays, network mounts) cannot allocate. A full disk is then
            // noticed by the first write.
            Err(Errno::OPNOTSUPP | Errno::NOSYS) if self.len()? < len => self.file.set_len(len),
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(()),
            other => other.map_err(io::Error::from),
        }
    }

    fn evict(&self) {
        #[cfg(target_os = "linux")]
        let _ = rustix::fs::fadvise(&self.file, 0, None, rustix::fs::Advice::DontNeed);
    }

    fn len(&self) -> io::Result<u64> {
        self.file.metadata().map(|metadata| metadata.len())
    }
}
