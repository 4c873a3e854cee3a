//! A model of a file system with the worst behavior that `fsync(2)` allows.
//!
//! A file's contents and its name become durable separately, and a name is durable only once its
//! directory has been synced. Unsynced changes may partly survive: arbitrary sectors of the
//! contents, and a prefix of the name changes, because file systems journal those in order.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use crate::recording::Change;

/// The size of a sector, which is the unit that a disk writes atomically.
const SECTOR_BYTES: usize = 512;

/// The inode of the recorded directory.
const ROOT: usize = 0;

/// The unsynced changes that survive a power failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Persisted {
    /// No unsynced changes survive.
    Nothing,
    /// All name changes survive, but no file contents.
    Names,
    /// All file contents survive, but no name changes.
    Bytes,
    /// Everything survives, as it does when only the process dies.
    Everything,
    /// Everything survives, except that the last write to each file is torn. Only its first sector
    /// is written, and the rest is zeros.
    TornEnd,
    /// Everything survives, except that the last write to each file is torn. Only its last sector
    /// is written, and the rest is zeros.
    TornBegin,
    /// A random subset survives, chosen with this seed.
    Some(u64),
}

/// The contents of a directory tree. Each file maps to its bytes, and each subdirectory maps to
/// `None` and sorts before its files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct DirContents(BTreeMap<PathBuf, Option<Vec<u8>>>);

/// A model of the files in a directory that tracks which of their changes are durable.
#[derive(Debug)]
pub struct Disk {
    inodes: Vec<Inode>,
    names: Names,
    durable_names: Names,
    name_changes: Vec<NameChange>,
    /// The number of changes so far.
    changes: usize,
}

/// A map from a directory's inode and a name in that directory to the named inode.
type Names = BTreeMap<(usize, OsString), usize>;

#[derive(Debug, Default)]
struct Inode {
    is_dir: bool,
    bytes: Vec<u8>,
    durable: Vec<u8>,
    edits: Vec<Edit>,
}

/// A set of names that change atomically.
#[derive(Debug)]
struct NameChange {
    /// The change's position in the sequence of all changes to the disk.
    number: usize,
    names: Vec<((usize, OsString), Option<usize>)>,
}

/// A change to a file's contents.
#[derive(Debug)]
struct Edit {
    /// The change's position in the sequence of all changes to the disk.
    number: usize,
    action: Action,
}

#[derive(Debug)]
enum Action {
    Resize(usize),
    Write(usize, Vec<u8>),
}

impl Disk {
    /// Creates a disk on which all of `contents` is durable.
    pub fn new(contents: &DirContents) -> Disk {
        let mut disk = Disk {
            inodes: vec![Inode::dir()],
            names: Names::new(),
            durable_names: Names::new(),
            name_changes: Vec::new(),
            changes: 0,
        };

        for (path, bytes) in &contents.0 {
            let bytes = bytes.clone();
            disk.add(path, bytes.map_or_else(Inode::dir, Inode::file));
        }

        disk.durable_names = disk.names.clone();
        disk.name_changes.clear();
        disk
    }

    /// Applies a recorded change.
    ///
    /// # Panics
    /// Panics if the change does not match the existing files, which means that an earlier change
    /// was not recorded.
    pub fn apply(&mut self, change: &Change) {
        match change {
            Change::Note(_) => {}
            Change::CreateDir(path) => self.add(path, Inode::dir()),
            Change::Create(path) if self.find(path).is_some() => {}
            Change::Create(path) => self.add(path, Inode::default()),
            Change::Resize { path, len } => self.edit(path, |_| Action::Resize(*len)),
            Change::Grow { path, len } => {
                self.edit(path, |bytes| Action::Resize(bytes.len().max(*len)));
            }
            Change::Write { path, offset, bytes } => {
                self.edit(path, |now| Action::Write(offset.unwrap_or(now.len()), bytes.clone()));
            }
            Change::Link { from, to } => {
                let names = vec![(self.locate(to), Some(self.expect(from)))];
                self.apply_name_change(names);
            }
            Change::Rename { from, to } => {
                let inode = self.expect(from);
                let names = vec![(self.locate(from), None), (self.locate(to), Some(inode))];
                self.apply_name_change(names);
            }
            Change::Remove(path) => {
                let names = vec![(self.locate(path), None)];
                self.apply_name_change(names);
            }
            Change::Sync { path, begun } => self.sync(path, *begun),
        }
        self.changes += 1;
    }

    /// Returns what the directory would contain if the power failed now.
    pub fn crash_state(&self, persisted: Persisted) -> DirContents {
        let mut random = match persisted {
            Persisted::Some(seed) => SmallRng::seed_from_u64(seed),
            _ => SmallRng::seed_from_u64(0),
        };

        // Decide which name changes survive.
        let name_changes = match persisted {
            Persisted::Nothing | Persisted::Bytes => 0,
            Persisted::Some(_) => random.random_range(0..=self.name_changes.len()),
            _ => self.name_changes.len(),
        };
        let mut names = self.durable_names.clone();
        for change in &self.name_changes[..name_changes] {
            change.apply(&mut names);
        }

        // Walk the surviving directory tree and decide what survives of each file.
        let mut contents = DirContents::default();
        let mut dirs = vec![(ROOT, PathBuf::new())];
        while let Some((dir, path)) = dirs.pop() {
            for ((_, name), inode) in
                names.range((dir, OsString::new())..(dir + 1, OsString::new()))
            {
                let path = path.join(name);
                if self.inodes[*inode].is_dir {
                    dirs.push((*inode, path.clone()));
                    contents.0.insert(path, None);
                } else {
                    let bytes = self.inodes[*inode].crash_state(persisted, &mut random);
                    contents.0.insert(path, Some(bytes));
                }
            }
        }
        contents
    }

    fn sync(&mut self, path: &Path, begun: usize) {
        let inode = self.expect(path);
        if self.inodes[inode].is_dir {
            let name_changes = std::mem::take(&mut self.name_changes);
            let (synced, unsynced): (Vec<_>, Vec<_>) =
                name_changes.into_iter().partition(|r| r.number < begun && r.is_in(inode));
            synced.iter().for_each(|change| change.apply(&mut self.durable_names));
            self.name_changes = unsynced;
        } else {
            self.inodes[inode].sync(begun);
        }
    }

    fn edit(&mut self, path: &Path, action: impl FnOnce(&[u8]) -> Action) {
        let inode = self.expect(path);
        let inode = &mut self.inodes[inode];
        let action = action(&inode.bytes);
        action.apply(&mut inode.bytes, |_| true);
        inode.edits.push(Edit { number: self.changes, action });
    }

    fn add(&mut self, path: &Path, inode: Inode) {
        let names = vec![(self.locate(path), Some(self.inodes.len()))];
        self.inodes.push(inode);
        self.apply_name_change(names);
    }

    fn apply_name_change(&mut self, names: Vec<((usize, OsString), Option<usize>)>) {
        let change = NameChange { number: self.changes, names };
        change.apply(&mut self.names);
        self.name_changes.push(change);
    }

    /// Returns the inode of a path's parent directory, and the path's name within that directory.
    fn locate(&self, path: &Path) -> (usize, OsString) {
        let parent = path.parent().expect("the recorded directory itself does not change");
        let name = path.file_name().expect("a path without `..`");
        (self.expect(parent), name.to_owned())
    }

    fn expect(&self, path: &Path) -> usize {
        self.find(path).unwrap_or_else(|| panic!("{} does not exist", path.display()))
    }

    fn find(&self, path: &Path) -> Option<usize> {
        path.iter().try_fold(ROOT, |dir, name| self.names.get(&(dir, name.to_owned())).copied())
    }
}

impl NameChange {
    fn is_in(&self, dir: usize) -> bool {
        self.names.iter().any(|((parent, _), _)| *parent == dir)
    }

    fn apply(&self, names: &mut Names) {
        for (name, inode) in &self.names {
            match inode {
                Some(inode) => names.insert(name.clone(), *inode),
                None => names.remove(name),
            };
        }
    }
}

impl Inode {
    fn dir() -> Inode {
        Inode { is_dir: true, ..Inode::default() }
    }

    /// Creates a file whose `bytes` are already durable.
    fn file(bytes: Vec<u8>) -> Inode {
        Inode { durable: bytes.clone(), bytes, ..Inode::default() }
    }

    fn sync(&mut self, begun: usize) {
        let unsynced = self.edits.partition_point(|edit| edit.number < begun);
        for edit in self.edits.drain(..unsynced) {
            edit.action.apply(&mut self.durable, |_| true);
        }
    }

    fn crash_state(&self, persisted: Persisted, random: &mut SmallRng) -> Vec<u8> {
        if matches!(persisted, Persisted::Nothing | Persisted::Names) {
            return self.durable.clone();
        }

        let last = self.edits.len().saturating_sub(1);
        let mut bytes = self.durable.clone();
        for (number, edit) in self.edits.iter().enumerate() {
            let sectors = edit.action.sectors();
            edit.action.apply(&mut bytes, |sector| match persisted {
                Persisted::Some(_) => random.random(),
                Persisted::TornEnd if number == last => sector == 0,
                Persisted::TornBegin if number == last => sector + 1 == sectors,
                _ => true,
            });
        }

        // The file's length may become durable before its contents do.
        let has_length = match persisted {
            Persisted::Some(_) => random.random(),
            _ => true,
        };
        if has_length {
            bytes.resize(self.bytes.len(), 0);
        }
        bytes
    }
}

impl Action {
    /// Returns the number of sectors that the action writes to.
    fn sectors(&self) -> usize {
        match self {
            Action::Resize(_) => 1,
            Action::Write(offset, bytes) => {
                (offset % SECTOR_BYTES + bytes.len()).div_ceil(SECTOR_BYTES)
            }
        }
    }

    /// Applies the action to the sectors for which `keep` returns true. Sectors are numbered from
    /// the first one that the action writes.
    fn apply(&self, target: &mut Vec<u8>, mut keep: impl FnMut(usize) -> bool) {
        let (offset, bytes) = match self {
            Action::Resize(len) => {
                if keep(0) {
                    target.resize(*len, 0);
                }
                return;
            }
            Action::Write(offset, bytes) => (*offset, bytes),
        };

        let mut start = 0;
        for sector in 0..self.sectors() {
            let end =
                (SECTOR_BYTES * (offset / SECTOR_BYTES + sector + 1) - offset).min(bytes.len());
            if keep(sector) {
                if target.len() < offset + end {
                    target.resize(offset + end, 0);
                }
                target[offset + start..offset + end].copy_from_slice(&bytes[start..end]);
            }
            start = end;
        }
    }
}

impl DirContents {
    /// Reads the contents of a directory.
    ///
    /// # Errors
    /// Fails if the directory cannot be read.
    pub fn load(dir: &Path) -> io::Result<DirContents> {
        let mut contents = DirContents::default();
        contents.load_below(dir, Path::new(""))?;
        Ok(contents)
    }

    fn load_below(&mut self, root: &Path, dir: &Path) -> io::Result<()> {
        for entry in fs::read_dir(root.join(dir))? {
            let entry = entry?;
            let path = dir.join(entry.file_name());
            if entry.file_type()?.is_dir() {
                self.0.insert(path.clone(), None);
                self.load_below(root, &path)?;
            } else {
                self.0.insert(path, Some(fs::read(entry.path())?));
            }
        }
        Ok(())
    }

    /// Writes the contents to an existing directory.
    ///
    /// # Errors
    /// Fails if the directory cannot be written to.
    pub fn restore(&self, dir: &Path) -> io::Result<()> {
        for (path, bytes) in &self.0 {
            match bytes {
                None => fs::create_dir(dir.join(path))?,
                Some(bytes) => fs::write(dir.join(path), bytes)?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(contents: &DirContents, name: &str) -> Option<Vec<u8>> {
        contents.0.get(Path::new(name)).cloned().flatten()
    }

    fn disk(changes: &[Change]) -> Disk {
        let mut disk = Disk::new(&DirContents::default());
        changes.iter().for_each(|change| disk.apply(change));
        disk
    }

    fn write(path: &str, bytes: &[u8]) -> Change {
        Change::Write { path: path.into(), offset: None, bytes: bytes.to_vec() }
    }

    fn sync(path: &str, begun: usize) -> Change {
        Change::Sync { path: path.into(), begun }
    }

    #[test]
    fn file_survives_only_if_its_bytes_and_its_name_were_synced() {
        let create = Change::Create("a".into());
        let bytes = write("a", b"hello");
        let unnamed = disk(&[create.clone(), bytes.clone(), sync("a", 2)]);
        assert_eq!(unnamed.crash_state(Persisted::Nothing), DirContents::default());
        assert_eq!(
            file(&unnamed.crash_state(Persisted::Names), "a").as_deref(),
            Some(&b"hello"[..])
        );

        let empty = disk(&[create.clone(), bytes.clone(), sync("", 2)]);
        assert_eq!(file(&empty.crash_state(Persisted::Nothing), "a").as_deref(), Some(&b""[..]));
        assert_eq!(file(&empty.crash_state(Persisted::Bytes), "a").as_deref(), Some(&b"hello"[..]));

        let whole = disk(&[create, bytes, sync("a", 2), sync("", 2)]);
        assert_eq!(
            file(&whole.crash_state(Persisted::Nothing), "a").as_deref(),
            Some(&b"hello"[..])
        );
    }

    #[test]
    fn sync_does_not_cover_changes_made_after_it_started() {
        let changes = [Change::Create("a".into()), sync("", 1), write("a", b"x"), sync("a", 2)];
        assert_eq!(
            file(&disk(&changes).crash_state(Persisted::Nothing), "a").as_deref(),
            Some(&b""[..])
        );
    }

    #[test]
    fn renamed_directory_keeps_its_files() {
        let changes = [
            Change::CreateDir("old".into()),
            Change::Create("old/a".into()),
            sync("old", 2),
            sync("", 2),
            Change::Rename { from: "old".into(), to: "new".into() },
        ];
        let disk = disk(&changes);
        assert!(file(&disk.crash_state(Persisted::Nothing), "old/a").is_some());
        assert!(file(&disk.crash_state(Persisted::Names), "new/a").is_some());
    }

    #[test]
    fn torn_write_keeps_its_first_or_its_last_sector() {
        let long = [vec![1; 100], vec![2; 1_000]];
        let disk = disk(&[Change::Create("a".into()), write("a", &long[0]), write("a", &long[1])]);
        let end = file(&disk.crash_state(Persisted::TornEnd), "a").expect("it exists");
        assert_eq!(end, [long[0].clone(), vec![2; 412], vec![0; 588]].concat());
        let begin = file(&disk.crash_state(Persisted::TornBegin), "a").expect("it exists");
        assert_eq!(begin, [long[0].clone(), vec![0; 924], vec![2; 76]].concat());
    }
}
