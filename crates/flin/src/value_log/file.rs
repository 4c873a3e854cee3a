//! The disk interface that the value log needs. Tests replace its implementation.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;

use flin_engine::disk::RealDisk;
use flin_engine::mapping::Mapping;
use flin_engine::rocks::RocksEngine;
use flin_engine::space::Volume;
use flin_storage::disk::Disk;
use flin_storage::engine::Engine;

pub(crate) trait ValueDisk: Disk {
    /// The engine that stores the rows on this disk.
    type Engine: Engine;

    /// Opens a file for reading. Reads see later writes, and keep working after the file is
    /// removed.
    fn map(&self, path: &Path) -> io::Result<Arc<dyn ValueFile>>;

    /// Returns the number of bytes that can still be written in `dir`.
    fn free_bytes(&self, dir: &Path) -> io::Result<u64>;
}

/// A file that contains values. Its methods mirror the methods of [`Mapping`].
pub(crate) trait ValueFile: Send + Sync {
    fn size_bytes(&self) -> u64;
    fn read(&self, offset: u32, length: u32, out: &mut Vec<u8>) -> io::Result<()>;
    fn prefetch(&self, _offset: u32, _length: u32) {}
}

impl ValueDisk for RealDisk {
    type Engine = RocksEngine;

    fn map(&self, path: &Path) -> io::Result<Arc<dyn ValueFile>> {
        Ok(Arc::new(Mapping::new(&File::open(path)?, false)?))
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        let volume = Volume::measure(dir)?;
        Ok(if volume.total_bytes == 0 { u64::MAX } else { volume.free_bytes })
    }
}

impl ValueFile for Mapping {
    fn size_bytes(&self) -> u64 {
        Mapping::size_bytes(self) as u64
    }

    fn read(&self, offset: u32, length: u32, out: &mut Vec<u8>) -> io::Result<()> {
        Mapping::read(self, offset as usize, length as usize, out)
    }

    fn prefetch(&self, offset: u32, length: u32) {
        Mapping::prefetch(self, offset as usize, length as usize);
    }
}
