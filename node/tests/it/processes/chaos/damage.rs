//! Flips bits in the files of a node that is down.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use rand::Rng as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

/// The spacing of corrupted bytes in a file that is corrupted throughout. The spacing is small
/// enough that every part of a table file or log is hit.
const SPACING_BYTES: u64 = 64;

/// The extent of the corruption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// Bits throughout all log files or all table files.
    AllOver,
    /// A single bit in one file.
    OneBit,
}

/// Corrupts the log or the table files in a node's data directory, and returns a description of the
/// corruption.
pub fn damage(data: &Path, extent: Extent, rng: &mut StdRng) -> String {
    let (dir, ending) =
        *[("log", ".log"), ("state/db", ".sst")].choose(rng).expect("there are two");
    let files = files(&data.join(dir), ending);
    match extent {
        Extent::AllOver => {
            for file in &files {
                let length = fs::metadata(file).expect("a file").len();
                for from in (0..length).step_by(SPACING_BYTES as usize) {
                    flip(file, from, length.min(from + SPACING_BYTES), rng);
                }
            }
            format!("{} files {dir}/*{ending} all over", files.len())
        }
        Extent::OneBit => {
            let file = files.choose(rng).expect("there are files");
            let length = fs::metadata(file).expect("a file").len();
            let offset = flip(file, 0, length, rng);
            format!("byte {offset} of the {length} of {}", file.display())
        }
    }
}

fn files(dir: &Path, ending: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).expect("a folder");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    let mut files: Vec<_> = paths.filter(|path| path.to_string_lossy().ends_with(ending)).collect();
    assert!(!files.is_empty(), "{} holds no *{ending}", dir.display());
    // Directory order is unspecified, so sort the files to make the same seed pick the same file.
    files.sort();
    files
}

/// Flips one bit of a random byte in `from..to`, and returns that byte's offset.
fn flip(file: &Path, from: u64, to: u64, rng: &mut StdRng) -> u64 {
    let offset = rng.random_range(from..to);
    let file = OpenOptions::new().read(true).write(true).open(file).expect("a file");
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset).expect("a byte");
    byte[0] ^= 1 << rng.random_range(0..8);
    file.write_all_at(&byte, offset).expect("a byte");
    offset
}
