//! The file system operations that the log needs, as a trait, so that tests and simulations can
//! replace the disk.

use std::fmt;
use std::io;
use std::path::Path;

/// A file system. Clones are handles to the same one.
///
/// Writes are not durable by themselves: the bytes of a file are after [`DiskFile::sync_data`], and
/// its name is after [`Disk::sync_dir`] of its directory.
pub trait Disk: Clone + fmt::Debug + Send + Sync + 'static {
    /// An open file.
    type File: DiskFile;

    /// Creates `dir` and its missing parents. It is no error if it exists.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;

    /// The names in `dir`, sorted.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Creates a file that must not exist yet, open for reading and writing.
    fn create(&self, path: &Path) -> io::Result<Self::File>;

    /// Opens a file that exists, for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Self::File>;

    /// Renames a file within its directory, replacing what had the new name.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file. Open handles can still read it.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Makes the names in `dir` durable: the files that were created, renamed and removed there.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
}

/// An open file of a [`Disk`]. Every call has an offset; there is no cursor.
pub trait DiskFile: fmt::Debug + Send + Sync + 'static {
    /// Fills `bytes` from `offset` on.
    ///
    /// # Errors
    /// [`io::ErrorKind::UnexpectedEof`] if the file ends before.
    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()>;

    /// Writes all of `bytes` at `offset`, with a single system call unless the kernel writes only a
    /// part.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// Returns when all written bytes are on stable storage (`fdatasync`). After an error it is
    /// unknown which of them are, even if a second call succeeds.
    fn sync_data(&self) -> io::Result<()>;

    /// Allocates `len` bytes on the disk and makes the file that long. The new bytes are zeros.
    fn allocate(&self, len: u64) -> io::Result<()>;

    /// Advises that many short writes will come between two syncs, none beyond the present length.
    /// They may do without a system call.
    fn expect_unsynced_writes(&self) {}

    /// Advises the kernel to drop the file from the page cache. Its content stays the same.
    fn evict(&self);

    /// The file's length.
    fn len(&self) -> io::Result<u64>;

    /// Whether the file is empty.
    fn is_empty(&self) -> io::Result<bool> {
        self.len().map(|len| len == 0)
    }
}
