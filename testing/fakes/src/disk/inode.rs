//! The contents of a file, and the model of which sectors survive a power failure.

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::RngCore as _;

/// The size of a sector, which is the unit that the disk writes atomically.
const SECTOR_BYTES: usize = 512;

#[derive(Clone, Debug, Default)]
pub(super) struct Inode {
    /// The contents that a reader sees, including unsynced writes.
    pub bytes: Vec<u8>,
    /// The contents that are durable on the disk.
    pub durable: Vec<u8>,
    /// Whether the file has been evicted from the page cache and has not been used since.
    pub is_evicted: bool,
    pending: Vec<Pending>,
}

#[derive(Clone, Debug)]
enum Pending {
    Write { offset: usize, bytes: Vec<u8> },
    Grow { len: usize },
}

impl Inode {
    pub fn write(&mut self, offset: usize, bytes: &[u8]) {
        self.is_evicted = false;
        write_into(&mut self.bytes, offset, bytes);
        self.pending.push(Pending::Write { offset, bytes: bytes.to_vec() });
    }

    /// Extends the file with zeros to `len` bytes if it is shorter than that.
    pub fn grow(&mut self, len: usize) {
        if self.bytes.len() < len {
            self.bytes.resize(len, 0);
            self.pending.push(Pending::Grow { len });
        }
    }

    /// Simulates a failed sync. The kernel marks the unsynced pages as clean, so they stay in the
    /// page cache but are never written.
    pub fn fail_sync(&mut self) {
        self.pending.clear();
    }

    pub fn sync(&mut self) {
        for pending in self.pending.drain(..) {
            pending.apply(&mut self.durable, |_| true);
        }
    }

    pub fn crash(&mut self, random: Option<&mut SplitMix64>) {
        if let Some(random) = random {
            for pending in self.pending.drain(..) {
                pending.apply(&mut self.durable, |_| random.next_u64().is_multiple_of(2));
            }
        }
        self.pending.clear();
        self.bytes = self.durable.clone();
    }
}

impl Pending {
    /// Applies the change to the sectors for which `keep` returns true.
    fn apply(&self, target: &mut Vec<u8>, mut keep: impl FnMut(usize) -> bool) {
        match self {
            Pending::Grow { len } => {
                if keep(0) && target.len() < *len {
                    target.resize(*len, 0);
                }
            }
            Pending::Write { offset, bytes } => {
                let mut start = 0;
                while start < bytes.len() {
                    let sector = (offset + start) / SECTOR_BYTES;
                    let end = ((sector + 1) * SECTOR_BYTES - offset).min(bytes.len());
                    if keep(sector) {
                        write_into(target, offset + start, &bytes[start..end]);
                    }
                    start = end;
                }
            }
        }
    }
}

fn write_into(target: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    let end = offset + bytes.len();
    if target.len() < end {
        target.resize(end, 0);
    }
    target[offset..end].copy_from_slice(bytes);
}
