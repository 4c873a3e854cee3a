//! An in-memory disk that can simulate a power failure, which loses some or all of the unsynced
//! data.
//!
//! The disk models the worst behavior that `fsync(2)` allows. A file's contents and its name become
//! durable separately. Unsynced writes reach the disk in any order, sector by sector. After a
//! failed sync, the page cache still holds bytes that will never reach the disk. Only the creation
//! of a directory is durable immediately.

mod file;
mod inode;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use flin_storage::disk::Disk;

pub use self::file::MemoryFile;
use self::inode::Inode;
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{RngCore as _, SeedableRng as _};

/// An in-memory [`Disk`]. Clones are handles to the same disk.
#[derive(Clone, Debug, Default)]
pub struct MemoryDisk(Arc<Mutex<State>>);

/// The kinds of crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    /// The process is killed. The page cache survives but remains unsynced.
    Kill,
    /// The power fails, and everything that was not synced is lost.
    LoseUnsynced,
    /// The power fails, and a random part of the unsynced data is lost: arbitrary sectors, and the
    /// most recent changes to file names.
    Torn {
        /// The random seed. The same seed always loses the same parts.
        seed: u64,
    },
}

#[derive(Debug, Default)]
struct State {
    epoch: u64,
    /// The number of mutating operations that may still succeed before the power fails, or `None`
    /// for no limit.
    operations_left: Option<u64>,
    operations: u64,
    is_off: bool,
    full: bool,
    free_bytes: Option<u64>,
    sync_fails: bool,
    write_fails: bool,
    is_unreadable: bool,
    inodes: Vec<Inode>,
    directories: BTreeSet<PathBuf>,
    names: BTreeMap<PathBuf, usize>,
    durable_names: BTreeMap<PathBuf, usize>,
    pending_names: Vec<NameChange>,
}

#[derive(Debug)]
struct NameChange {
    /// The name that is removed.
    removed: Option<PathBuf>,
    /// The name that is added, and the inode of its file.
    added: Option<(PathBuf, usize)>,
}

impl MemoryDisk {
    /// Creates an empty disk.
    pub fn new() -> Self {
        Self::default()
    }

    /// Simulates a crash followed by a restart. Open files stop working, and the disk contains only
    /// the data that survived.
    pub fn crash(&self, how: Crash) {
        self.state().crash(how);
    }

    /// Returns an independent disk with a copy of this disk's durable data, like a volume snapshot.
    pub fn image(&self) -> Self {
        let state = self.state();
        let mut image = State {
            inodes: state.inodes.clone(),
            directories: state.directories.clone(),
            durable_names: state.durable_names.clone(),
            ..State::default()
        };
        image.crash(Crash::LoseUnsynced);
        Self(Arc::new(Mutex::new(image)))
    }

    /// Cuts the power after `operations` more mutating operations. From then on, every operation
    /// returns an error until [`Self::crash`] is called.
    pub fn power_off_after(&self, operations: u64) {
        self.state().operations_left = Some(operations);
    }

    /// Returns whether a power failure has been scheduled with [`Self::power_off_after`].
    pub fn will_power_off(&self) -> bool {
        self.state().operations_left.is_some()
    }

    /// Returns whether the power failure scheduled with [`Self::power_off_after`] has happened.
    pub fn is_powered_off(&self) -> bool {
        self.state().is_off
    }

    /// Returns the number of mutating operations so far.
    pub fn operations(&self) -> u64 {
        self.state().operations
    }

    /// Makes the next sync of a file or directory fail. The data that it should have written never
    /// reaches the disk.
    pub fn fail_next_sync(&self) {
        self.state().sync_fails = true;
    }

    /// Makes the next write fail with an I/O error.
    pub fn fail_next_write(&self) {
        self.state().write_fails = true;
    }

    /// Sets the free space that the disk reports. This does not limit any write.
    pub fn set_free_bytes(&self, bytes: u64) {
        self.state().free_bytes = Some(bytes);
    }

    /// Returns the free space, which is unlimited unless it has been set.
    pub fn reported_free_bytes(&self) -> u64 {
        self.state().free_bytes.unwrap_or(u64::MAX)
    }

    /// Sets whether the disk is full. While it is, creating, allocating or extending a file fails
    /// with `StorageFull`.
    pub fn set_full(&self, full: bool) {
        self.state().full = full;
    }

    /// Sets whether the disk is unreadable. While it is, every file read fails with `EIO`. The
    /// stored data is not affected.
    pub fn set_unreadable(&self, is_unreadable: bool) {
        self.state().is_unreadable = is_unreadable;
    }

    /// Clears all faults, including those that have not been triggered yet.
    pub fn clear_faults(&self) {
        let mut state = self.state();
        state.operations_left = None;
        state.is_unreadable = false;
        state.is_off = false;
        state.full = false;
        state.sync_fails = false;
        state.write_fails = false;
    }

    /// Returns the contents of a file, including unsynced data, or `None` if the file does not
    /// exist.
    pub fn contents(&self, path: &Path) -> Option<Vec<u8>> {
        let state = self.state();
        state.names.get(path).map(|inode| state.inodes[*inode].bytes.clone())
    }

    /// Returns whether a file has been evicted from the page cache and has not been read or written
    /// since.
    pub fn is_evicted(&self, path: &Path) -> bool {
        let state = self.state();
        state.names.get(path).is_some_and(|inode| state.inodes[*inode].is_evicted)
    }

    /// Modifies a file's bytes on the disk to simulate silent corruption.
    ///
    /// # Panics
    /// If the file does not exist.
    pub fn damage(&self, path: &Path, change: impl Fn(&mut Vec<u8>)) {
        let mut state = self.state();
        let inode = state.names[path];
        change(&mut state.inodes[inode].bytes);
        change(&mut state.inodes[inode].durable);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no operation on the memory disk panics halfway")
    }
}

impl State {
    /// Counts a mutating operation. Returns an error if the power is off.
    fn change(&mut self) -> io::Result<()> {
        self.check()?;
        match &mut self.operations_left {
            Some(0) => self.is_off = true,
            Some(left) => *left -= 1,
            None => {}
        }
        self.check()?;
        self.operations += 1;
        Ok(())
    }

    fn check(&self) -> io::Result<()> {
        if self.is_off { Err(io::Error::other("the power failed")) } else { Ok(()) }
    }

    fn check_space(&self) -> io::Result<()> {
        if self.full { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    fn sync_result(&mut self) -> io::Result<()> {
        if std::mem::take(&mut self.sync_fails) {
            return Err(io::Error::other("failpoint: sync"));
        }
        Ok(())
    }

    fn find(&self, path: &Path) -> io::Result<usize> {
        self.names.get(path).copied().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn rename(&mut self, change: NameChange) {
        change.apply(&mut self.names);
        self.pending_names.push(change);
    }

    fn crash(&mut self, how: Crash) {
        self.epoch += 1;
        self.operations_left = None;
        self.is_off = false;
        self.sync_fails = false;
        self.write_fails = false;

        let mut random = match how {
            // The page cache outlives the process; only the open files are gone.
            Crash::Kill => return,
            Crash::LoseUnsynced => None,
            Crash::Torn { seed } => Some(SplitMix64::seed_from_u64(seed)),
        };

        // File systems journal name changes in order, so a prefix of the changes survives.
        let kept = random
            .as_mut()
            .map_or(0, |random| random.next_u64() as usize % (self.pending_names.len() + 1));
        for change in self.pending_names.drain(..).take(kept) {
            change.apply(&mut self.durable_names);
        }
        self.names = self.durable_names.clone();
        for inode in &mut self.inodes {
            inode.crash(random.as_mut());
        }

        // No files are open after a crash, so inodes without a name can be freed.
        let named: BTreeSet<usize> = self.names.values().copied().collect();
        for (number, inode) in self.inodes.iter_mut().enumerate() {
            if !named.contains(&number) {
                *inode = Inode::default();
            }
        }
    }
}

impl NameChange {
    fn apply(&self, names: &mut BTreeMap<PathBuf, usize>) {
        if let Some(path) = &self.removed {
            names.remove(path);
        }
        if let Some((path, inode)) = &self.added {
            names.insert(path.clone(), *inode);
        }
    }

    fn is_in(&self, dir: &Path) -> bool {
        let path = self.removed.as_ref().or(self.added.as_ref().map(|(path, _)| path));
        path.and_then(|path| path.parent()) == Some(dir)
    }
}

impl Disk for MemoryDisk {
    type File = MemoryFile;

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.state();
        state.change()?;
        state.directories.extend(dir.ancestors().map(Path::to_path_buf));
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let state = self.state();
        state.check()?;
        if !state.directories.contains(dir) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let inside = state.names.keys().filter(|path| path.parent() == Some(dir));
        Ok(inside.filter_map(|path| Some(path.file_name()?.to_str()?.to_owned())).collect())
    }

    fn create(&self, path: &Path) -> io::Result<MemoryFile> {
        let mut state = self.state();
        state.change()?;
        state.check_space()?;
        if state.names.contains_key(path) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        if !path.parent().is_some_and(|dir| state.directories.contains(dir)) {
            return Err(io::ErrorKind::NotFound.into());
        }

        let inode = state.inodes.len();
        state.inodes.push(Inode::default());
        state.rename(NameChange { removed: None, added: Some((path.to_path_buf(), inode)) });
        Ok(MemoryFile { disk: self.clone(), inode, epoch: state.epoch })
    }

    fn open(&self, path: &Path) -> io::Result<MemoryFile> {
        let state = self.state();
        state.check()?;
        let inode = state.find(path)?;
        Ok(MemoryFile { disk: self.clone(), inode, epoch: state.epoch })
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.state();
        state.change()?;
        let inode = state.find(from)?;
        let added = Some((to.to_path_buf(), inode));
        state.rename(NameChange { removed: Some(from.to_path_buf()), added });
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state();
        state.change()?;
        state.find(path)?;
        state.rename(NameChange { removed: Some(path.to_path_buf()), added: None });
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.state();
        state.change()?;
        state.sync_result()?;

        let pending = std::mem::take(&mut state.pending_names);
        let (here, elsewhere): (Vec<_>, Vec<_>) =
            pending.into_iter().partition(|change| change.is_in(dir));
        for change in here {
            change.apply(&mut state.durable_names);
        }
        state.pending_names = elsewhere;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use flin_storage::disk::DiskFile;

    use super::*;

    fn disk() -> MemoryDisk {
        let disk = MemoryDisk::new();
        disk.create_dir(Path::new("/d")).expect("create the directory");
        disk
    }

    #[test]
    fn file_is_lost_when_its_directory_was_not_synced() {
        let disk = disk();
        let file = disk.create(Path::new("/d/a")).expect("create");
        file.write_at(b"hello", 0).expect("write");
        file.sync_data().expect("sync");
        disk.crash(Crash::LoseUnsynced);
        assert_eq!(disk.contents(Path::new("/d/a")), None);
    }

    #[test]
    fn only_synced_bytes_survive() {
        let disk = disk();
        let file = disk.create(Path::new("/d/a")).expect("create");
        disk.sync_dir(Path::new("/d")).expect("sync the directory");
        file.write_at(b"hello", 0).expect("write");
        file.sync_data().expect("sync");
        file.write_at(b"J", 0).expect("write");
        assert_eq!(disk.contents(Path::new("/d/a")).as_deref(), Some(&b"Jello"[..]));
        disk.crash(Crash::LoseUnsynced);
        assert_eq!(disk.contents(Path::new("/d/a")).as_deref(), Some(&b"hello"[..]));
        assert!(
            file.len().is_err(),
            "a file that was opened before the crash must not work after it"
        );
    }

    #[test]
    fn failed_sync_loses_its_bytes_even_when_the_next_one_succeeds() {
        let disk = disk();
        let file = disk.create(Path::new("/d/a")).expect("create");
        disk.sync_dir(Path::new("/d")).expect("sync the directory");
        file.write_at(b"hello", 0).expect("write");
        disk.fail_next_sync();
        assert!(file.sync_data().is_err());
        file.sync_data().expect("sync");
        disk.crash(Crash::LoseUnsynced);
        assert_eq!(disk.contents(Path::new("/d/a")).as_deref(), Some(&b""[..]));
    }

    #[test]
    fn torn_crash_keeps_some_sectors_and_loses_others() {
        let disk = disk();
        let file = disk.create(Path::new("/d/a")).expect("create");
        disk.sync_dir(Path::new("/d")).expect("sync the directory");
        file.allocate(64 * 512).expect("allocate");
        file.sync_data().expect("sync");
        file.write_at(&[1; 64 * 512], 0).expect("write");
        disk.crash(Crash::Torn { seed: 7 });
        let bytes = disk.contents(Path::new("/d/a")).expect("the file is there");
        let kept = bytes.chunks(512).filter(|sector| sector[0] == 1).count();
        assert!((10..54).contains(&kept), "{kept} of 64 sectors were kept");
        assert!(bytes.chunks(512).all(|sector| sector.iter().all(|b| *b == sector[0])));
    }
}
