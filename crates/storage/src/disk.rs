//! Abstracts the file system operations that the log needs, so that tests and simulations can
//! replace the disk.

use std::fmt;
use std::io;
use std::path::Path;

/// A file system. Clones are handles to the same file system.
///
/// Writes are not automatically durable. A file's contents become durable after
/// [`DiskFile::sync_data`], and its name becomes durable after [`Disk::sync_dir`] on its directory.
pub trait Disk: Clone + fmt::Debug + Send + Sync + 'static {
    /// An open file.
    type File: DiskFile;

    /// Creates `dir` and any missing parents. Succeeds if the directory already exists.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;

    /// Returns the names of the entries in `dir`, sorted.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Creates a new file and opens it for reading and writing. The file must not already exist.
    fn create(&self, path: &Path) -> io::Result<Self::File>;

    /// Opens an existing file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Self::File>;

    /// Renames a file within its directory, replacing any file that already has the new name.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file. Open handles can still read it.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Makes the entries in `dir` durable, including any file creations, renames and removals.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
}

/// An open file on a [`Disk`]. There is no cursor, so every read and write takes an offset.
pub trait DiskFile: fmt::Debug + Send + Sync + 'static {
    /// Fills `bytes` with the data that starts at `offset`.
    ///
    /// # Errors
    /// Returns [`io::ErrorKind::UnexpectedEof`] if the file ends before the buffer is full.
    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()>;

    /// Writes all of `bytes` at `offset`. This takes a single system call unless the kernel does a
    /// partial write.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// Blocks until all written bytes are on stable storage (`fdatasync`). After an error, it is
    /// unknown which bytes are durable, even if a second call succeeds.
    fn sync_data(&self) -> io::Result<()>;

    /// Allocates `len` bytes on disk and extends the file to that length. The new bytes are zeroed.
    fn allocate(&self, len: u64) -> io::Result<()>;

    /// Hints that there will be many short writes between syncs, none of them past the file's
    /// current length. The implementation may then perform them without system calls.
    fn expect_unsynced_writes(&self) {}

    /// Advises the kernel to drop the file from the page cache. This does not change its contents.
    fn evict(&self);

    /// Returns the file's length.
    fn len(&self) -> io::Result<u64>;

    /// Returns whether the file is empty.
    fn is_empty(&self) -> io::Result<bool> {
        self.len().map(|len| len == 0)
    }
}
