//! Crash tests: a recorded program, and power failures after its changes.

use std::collections::HashMap;
use std::collections::hash_map::DefaultHasher;
use std::fs;
use std::hash::{Hash, Hasher};
use std::ops::RangeInclusive;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::disk::{DirContents, Disk, Persisted};
use crate::recording::{Change, note, record};

/// The environment variable with the directory of the recorded process.
const DIR_VARIABLE: &str = "FLIN_POWERCUT_FOLDER";

/// The notes of the recorded process about its steps.
const BEGUN: &str = "begun";
const DURABLE: &str = "durable";

/// The directory for a test that runs as the recorded process. In a usual run of all tests it is
/// `None`, and the test has nothing to do.
pub fn recorded_dir() -> Option<PathBuf> {
    std::env::var_os(DIR_VARIABLE).map(PathBuf::from)
}

/// Notes that the recorded process begins this step. From now on a power failure may leave its
/// effect.
pub fn step_begun(step: usize) {
    note(&format!("{BEGUN} {step}"));
}

/// Notes that this step was acknowledged as durable. From now on a power failure must leave it and
/// all steps before it.
pub fn step_durable(step: usize) {
    note(&format!("{DURABLE} {step}"));
}

/// A temporary directory, in memory if possible, because thousands of them are written.
pub fn scratch_dir() -> TempDir {
    let memory = Path::new("/dev/shm");
    let dir = if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() };
    dir.expect("create a temporary directory")
}

/// The recorded changes of a process, and the directory before them.
#[derive(Debug)]
pub struct CrashTest {
    initial: DirContents,
    changes: Vec<Change>,
}

/// After which changes the power fails, and which of the unsynced changes survive.
#[derive(Clone, Copy, Debug)]
pub enum CrashPoints {
    /// After every change, in eight ways.
    All,
    /// About so many crashes, spread over all changes and ways.
    Some(usize),
}

impl CrashTest {
    /// Runs the test `name` of this test binary as a process of its own and records its changes in
    /// `dir`, which it gets from [`recorded_dir`].
    ///
    /// # Panics
    /// As [`record`](crate::record), and if the recorded changes do not lead to the contents of the
    /// directory afterwards.
    pub fn record(name: &str, dir: &Path) -> CrashTest {
        let initial = DirContents::load(dir).expect("read the directory");
        let mut program = Command::new(std::env::current_exe().expect("this test binary"));
        program.args(["--exact", name]).env(DIR_VARIABLE, dir);
        let changes = record(dir, &program);
        let mut disk = Disk::new(&initial);
        changes.iter().for_each(|change| disk.apply(change));
        let last = DirContents::load(dir).expect("read the directory");
        assert!(disk.crash_state(Persisted::Everything) == last, "all changes were recorded");
        CrashTest { initial, changes }
    }

    /// Lets the power fail at all `points`, and calls `open` with a directory that has what is
    /// left. `open` returns the last step whose effect it finds, or what is wrong. That step must
    /// have begun, and no later one may have been durable.
    ///
    /// # Panics
    /// If a durable step is lost, or anything is wrong. The message names a directory with what was
    /// left.
    pub fn check(&self, points: CrashPoints, mut open: impl FnMut(&Path) -> Result<usize, String>) {
        let mut disk = Disk::new(&self.initial);
        let mut steps = 0..=0;
        // Most changes lead to a state that was checked before.
        let mut checked: HashMap<u64, usize> = HashMap::new();
        for (number, change) in self.changes.iter().enumerate() {
            disk.apply(change);
            if let Change::Note(text) = change {
                steps = after_note(steps, text);
                continue;
            }
            for persisted in points.at(number, self.changes.len()) {
                let contents = disk.crash_state(persisted);
                let mut hasher = DefaultHasher::new();
                contents.hash(&mut hasher);
                let step = checked
                    .get(&hasher.finish())
                    .copied()
                    .map_or_else(|| open_copy(&contents, &mut open), Ok);
                match step {
                    Ok(step) if steps.contains(&step) => {
                        checked.insert(hasher.finish(), step);
                    }
                    wrong => panic!(
                        "the power failed after change {number} of {}, {change:.300?}, and of the \
                         unsynced changes {persisted:?} survived. Expected one of the steps \
                         {steps:?}, found {wrong:?}. The files are in {}",
                        self.changes.len(),
                        save(&contents).display()
                    ),
                }
            }
        }
        println!(
            "{} changes, {} different states after a crash",
            self.changes.len(),
            checked.len()
        );
    }
}

impl CrashPoints {
    /// What survives in each crash after change `number` of `changes`.
    fn at(self, number: usize, changes: usize) -> Vec<Persisted> {
        let seed = number as u64;
        let ways = [
            Persisted::Nothing,
            Persisted::TornEnd,
            Persisted::Some(seed),
            Persisted::Everything,
            Persisted::Names,
            Persisted::TornBegin,
            Persisted::Some(!seed),
            Persisted::Bytes,
        ];
        match self {
            CrashPoints::All => ways.to_vec(),
            CrashPoints::Some(count) => {
                let interval = changes.div_ceil(count);
                let chosen =
                    number.is_multiple_of(interval).then(|| ways[number / interval % ways.len()]);
                chosen.into_iter().collect()
            }
        }
    }
}

/// The steps that may be the last one after a crash: from the last durable one to the last that has
/// begun.
fn after_note(steps: RangeInclusive<usize>, text: &str) -> RangeInclusive<usize> {
    let (what, step) = text.split_once(' ').unwrap_or_default();
    match (what, step.parse::<usize>()) {
        (BEGUN, Ok(step)) => *steps.start()..=step,
        (DURABLE, Ok(step)) => step.max(*steps.start())..=*steps.end(),
        // Other output on standard error.
        _ => steps,
    }
}

/// Calls `open` with a temporary directory that has these contents.
fn open_copy(
    contents: &DirContents,
    open: &mut impl FnMut(&Path) -> Result<usize, String>,
) -> Result<usize, String> {
    let dir = scratch_dir();
    contents.restore(dir.path()).expect("write the files");
    let found = catch_unwind(AssertUnwindSafe(|| open(dir.path())));
    found.unwrap_or_else(|_| Err("a panic".to_owned()))
}

/// Saves the files of a failed check for debugging.
fn save(contents: &DirContents) -> PathBuf {
    let dir = tempfile::tempdir().expect("create a directory").keep();
    contents.restore(&dir).expect("write the files");
    fs::canonicalize(&dir).unwrap_or(dir)
}
