//! A model of a file system that does the worst that `fsync(2)` allows.
//!
//! The bytes of a file and its name become durable separately; a name is durable once its directory
//! is synced. What was not synced survives in part: any sectors of the bytes, and the first changes
//! of names, because file systems journal these in order.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use crate::recording::Change;

/// The unit that a disk writes atomically.
const SECTOR_BYTES: usize = 512;

/// The inode of the recorded directory.
const ROOT: usize = 0;

/// Which of the changes that were not synced are on the disk after a power failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Persisted {
    /// None.
    Nothing,
    /// All changes of names, and no bytes.
    Names,
    /// All bytes, and no changes of names.
    Bytes,
    /// All, as after the end of a process.
    Everything,
    /// All, but the last write to each file is torn: only its first sector is there, the rest is
    /// zeros.
    TornEnd,
    /// All, but the last write to each file is torn: only its last sector is there, the rest is
    /// zeros.
    TornBegin,
    /// Random ones, chosen with this seed.
    Some(u64),
}

/// The contents of a directory: the bytes of each file, and `None` for each subdirectory, which
/// comes before its files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct DirContents(BTreeMap<PathBuf, Option<Vec<u8>>>);

/// The files in a directory, and which of their changes are durable.
#[derive(Debug)]
pub struct Disk {
    inodes: Vec<Inode>,
    names: Names,
    durable_names: Names,
    name_changes: Vec<NameChange>,
    /// The number of changes so far.
    changes: usize,
}

/// The inode of each name in each directory.
type Names = BTreeMap<(usize, OsString), usize>;

#[derive(Debug, Default)]
struct Inode {
    is_dir: bool,
    bytes: Vec<u8>,
    durable: Vec<u8>,
    edits: Vec<Edit>,
}

/// Names that change atomically.
#[derive(Debug)]
struct NameChange {
    /// The number of the change of the disk.
    number: usize,
    names: Vec<((usize, OsString), Option<usize>)>,
}

/// A change of a file's bytes.
#[derive(Debug)]
struct Edit {
    /// The number of the change of the disk.
    number: usize,
    action: Action,
}

#[derive(Debug)]
enum Action {
    Resize(usize),
    Write(usize, Vec<u8>),
}

impl Disk {
    /// A disk with these contents, all of them durable.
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
    /// If the change does not fit the files, because an earlier one was not recorded.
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
                self.rename(names);
            }
            Change::Rename { from, to } => {
                let inode = self.expect(from);
                let names = vec![(self.locate(from), None), (self.locate(to), Some(inode))];
                self.rename(names);
            }
            Change::Remove(path) => {
                let names = vec![(self.locate(path), None)];
                self.rename(names);
            }
            Change::Sync { path, begun } => self.sync(path, *begun),
        }
        self.changes += 1;
    }

    /// The contents of the directory if the power fails now.
    pub fn crash_state(&self, persisted: Persisted) -> DirContents {
        let mut random = match persisted {
            Persisted::Some(seed) => SmallRng::seed_from_u64(seed),
            _ => SmallRng::seed_from_u64(0),
        };
        let name_changes = match persisted {
            Persisted::Nothing | Persisted::Bytes => 0,
            Persisted::Some(_) => random.random_range(0..=self.name_changes.len()),
            _ => self.name_changes.len(),
        };
        let mut names = self.durable_names.clone();
        for change in &self.name_changes[..name_changes] {
            change.apply(&mut names);
        }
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
        self.rename(names);
    }

    fn rename(&mut self, names: Vec<((usize, OsString), Option<usize>)>) {
        let change = NameChange { number: self.changes, names };
        change.apply(&mut self.names);
        self.name_changes.push(change);
    }

    /// The inode of a path's directory, and its name there.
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

    /// A durable file with these bytes.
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
        // The length may be durable before the bytes are.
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
    /// The number of sectors that it writes to.
    fn sectors(&self) -> usize {
        match self {
            Action::Resize(_) => 1,
            Action::Write(offset, bytes) => {
                (offset % SECTOR_BYTES + bytes.len()).div_ceil(SECTOR_BYTES)
            }
        }
    }

    /// Applies the action to the sectors for which `keep` returns true. They are counted from the
    /// first one written.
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
    /// If it cannot be read.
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
    /// If it cannot be written.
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
    fn sync_does_not_cover_changes_after_its_begin() {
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
