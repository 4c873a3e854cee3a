//! In-memory files, for code that reads files by path.

use std::fs::File;
use std::io::{Seek, Write};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use rustix::fs::{MemfdFlags, memfd_create};

/// An anonymous in-memory file that disappears when the process exits.
#[derive(Debug)]
pub struct MemoryFile {
    file: File,
    path: PathBuf,
}

impl MemoryFile {
    /// Creates an empty file.
    ///
    /// # Panics
    /// Panics if the kernel cannot create the file.
    pub fn new() -> Self {
        let file = memfd_create(c"fuzz", MemfdFlags::CLOEXEC).expect("a file in memory");
        let file = File::from(file);
        let path = PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()));
        MemoryFile { file, path }
    }

    /// Returns a path at which this process can open the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Replaces the file's contents.
    ///
    /// # Panics
    /// Panics if the kernel is out of memory.
    pub fn fill(&mut self, bytes: &[u8]) {
        self.file.set_len(0).expect("an in-memory file can be truncated");
        self.file.rewind().expect("an in-memory file is seekable");
        self.file.write_all(bytes).expect("room for a few kilobytes");
    }
}

impl Default for MemoryFile {
    fn default() -> Self {
        Self::new()
    }
}
