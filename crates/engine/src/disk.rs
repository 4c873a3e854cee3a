//! The disk implementation that uses the operating system's file system.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt, OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use flin_storage::disk::{Disk, DiskFile};
use rustix::fs::FallocateFlags;
use rustix::io::Errno;

use crate::mapping::Mapping;

/// The maximum size of a write through a mapping. For larger writes, a system call is cheaper than
/// the page faults.
pub(crate) const MAPPED_WRITE_BYTES_MAX: usize = 8 << 10;
/// The number of bytes of a mapping that are made writable at a time.
pub(crate) const MAPPED_BLOCK_BYTES: usize = 64 << 10;

/// The suffix that [`replace_file`] appends to a file name to name its temporary file. A crash may
/// leave the temporary file behind.
pub const TEMP_SUFFIX: &str = ".new";

/// The permissions that [`File::create`] uses, before the umask is applied.
const DEFAULT_MODE: u32 = 0o666;
/// The permissions of the group and of other users.
const SHARED_MODE_BITS: u32 = 0o077;

/// The host's file system.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

/// An open file on a [`RealDisk`].
#[derive(Debug)]
pub struct RealFile {
    file: File,
    /// See [`DiskFile::expect_unsynced_writes`].
    mapping: OnceLock<Mapping>,
    /// The end offset of the mapped block that was written to most recently.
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

/// Atomically replaces a small file by writing a temporary file and renaming it. After a crash, the
/// file has either its old content or the complete new content. The replacement is only durable
/// after [`sync_dir`].
///
/// # Errors
/// Returns any file system error.
pub fn replace_file(path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace_file_with_mode(path, bytes, DEFAULT_MODE)
}

/// Replaces a file like [`replace_file`], but gives it the permissions in `mode`.
///
/// # Errors
/// Returns any file system error.
pub fn replace_file_with_mode(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let mut draft = path.as_os_str().to_owned();
    draft.push(TEMP_SUFFIX);

    let mut file =
        File::options().write(true).create(true).truncate(true).mode(mode).open(&draft)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&draft, path)
}

/// Replaces the file `name` in `dir` like [`replace_file`], and makes the change durable before
/// returning.
///
/// # Errors
/// Returns any file system error.
pub fn write_durably(dir: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    replace_file(&dir.join(name), bytes)?;
    sync_dir(dir)
}

/// Removes all permissions of the group and of other users from a file or directory, if it exists.
/// Does nothing if only its owner could do so, or if the file system has no permissions.
///
/// # Errors
/// Returns any other file system error.
pub fn make_private(path: &Path) -> io::Result<()> {
    use io::ErrorKind::{NotFound, PermissionDenied, ReadOnlyFilesystem, Unsupported};

    let Some(metadata) = if_exists(fs::metadata(path))? else { return Ok(()) };
    let mode = metadata.permissions().mode();
    if mode & SHARED_MODE_BITS == 0 {
        return Ok(());
    }

    let ignored = [NotFound, PermissionDenied, ReadOnlyFilesystem, Unsupported];
    match fs::set_permissions(path, fs::Permissions::from_mode(mode & !SHARED_MODE_BITS)) {
        Err(error) if ignored.contains(&error.kind()) => Ok(()),
        result => result,
    }
}

/// Converts the result of a file operation to an `Option` that is `None` if the file does not
/// exist.
///
/// # Errors
/// Returns any other error from the operation.
pub fn if_exists<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Makes the directory entries in `dir` durable.
///
/// # Errors
/// Returns any file system error.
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

        // Populate a whole block when a write first reaches it, to avoid a fault for every page.
        let offset = offset as usize;
        let block_end = (offset + bytes.len()).next_multiple_of(MAPPED_BLOCK_BYTES);
        if self.block_end.swap(block_end, Ordering::Relaxed) != block_end {
            mapping.populate(offset, block_end - offset);
        }
        mapping.write(offset, bytes)
    }

    fn expect_unsynced_writes(&self) {
        // Only Linux guarantees that `fdatasync` covers writes made through a mapping.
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
            // Some file systems, such as overlays and network mounts, cannot preallocate space. On
            // those, a full disk is only detected by the first write.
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
