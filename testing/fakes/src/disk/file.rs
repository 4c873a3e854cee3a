//! An open file on an in-memory disk.

use std::io;
use std::sync::MutexGuard;

use flin_storage::disk::DiskFile;

use super::{MemoryDisk, State};

/// The errno that a failed read returns.
const EIO: i32 = 5;

/// An open file on a [`MemoryDisk`]. All calls on it fail after a crash.
#[derive(Debug)]
pub struct MemoryFile {
    pub(super) disk: MemoryDisk,
    pub(super) inode: usize,
    pub(super) epoch: u64,
}

impl MemoryFile {
    fn state(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.disk.state();
        if state.epoch != self.epoch {
            return Err(io::Error::other("the power failed after this file was opened"));
        }
        state.check()?;
        Ok(state)
    }
}

impl DiskFile for MemoryFile {
    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        let mut state = self.state()?;
        if state.is_unreadable {
            return Err(io::Error::from_raw_os_error(EIO));
        }

        let offset = usize::try_from(offset).map_err(io::Error::other)?;
        state.inodes[self.inode].is_evicted = false;
        let source = state.inodes[self.inode].bytes.get(offset..offset + bytes.len());
        bytes.copy_from_slice(source.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut state = self.state()?;
        state.change()?;
        if std::mem::take(&mut state.write_fails) {
            return Err(io::Error::other("failpoint: write"));
        }

        let offset = usize::try_from(offset).map_err(io::Error::other)?;
        let full = state.full;
        let inode = &mut state.inodes[self.inode];
        if full && offset + bytes.len() > inode.bytes.len() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        inode.write(offset, bytes);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut state = self.state()?;
        state.change()?;
        let result = state.sync_result();
        let inode = &mut state.inodes[self.inode];
        match result {
            Ok(()) => inode.sync(),
            Err(_) => inode.fail_sync(),
        }
        result
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        let mut state = self.state()?;
        state.change()?;
        state.check_space()?;
        let len = usize::try_from(len).map_err(io::Error::other)?;
        state.inodes[self.inode].grow(len);
        Ok(())
    }

    fn evict(&self) {
        if let Ok(mut state) = self.state() {
            state.inodes[self.inode].is_evicted = true;
        }
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.state()?.inodes[self.inode].bytes.len() as u64)
    }
}
