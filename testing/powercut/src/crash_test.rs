//! Crash tests that record a process and simulate a power failure after each of its changes.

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

/// The environment variable that tells the recorded process which directory to use.
const DIR_VARIABLE: &str = "FLIN_POWERCUT_FOLDER";

/// The markers that the recorded process uses to report the progress of its steps.
const BEGUN: &str = "begun";
const DURABLE: &str = "durable";

/// Returns the directory that a test should use when it runs as the recorded process. Returns
/// `None` in a normal test run, in which case the test has nothing to do.
pub fn recorded_dir() -> Option<PathBuf> {
    std::env::var_os(DIR_VARIABLE).map(PathBuf::from)
}

/// Records that the process is starting `step`. From this point on, the step's effect may survive a
/// power failure.
pub fn step_begun(step: usize) {
    note(&format!("{BEGUN} {step}"));
}

/// Records that `step` was acknowledged as durable. From this point on, this step and all earlier
/// ones must survive a power failure.
pub fn step_durable(step: usize) {
    note(&format!("{DURABLE} {step}"));
}

/// Creates a temporary directory, in memory if possible, because a test writes thousands of them.
pub fn scratch_dir() -> TempDir {
    let memory = Path::new("/dev/shm");
    let dir = if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() };
    dir.expect("create a temporary directory")
}

/// The recorded changes of a process, and the directory's contents before those changes.
#[derive(Debug)]
pub struct CrashTest {
    initial: DirContents,
    changes: Vec<Change>,
}

/// The selection of crashes to simulate: after which changes the power fails, and which unsynced
/// changes survive.
#[derive(Clone, Copy, Debug)]
pub enum CrashPoints {
    /// Crashes after every change, in eight different ways.
    All,
    /// Crashes roughly this many times, spread evenly over the changes and the ways to crash.
    Some(usize),
}

impl CrashTest {
    /// Runs the test `name` from this test binary in a separate process and records its changes in
    /// `dir`. The test obtains `dir` from [`recorded_dir`].
    ///
    /// # Panics
    /// Panics in the same cases as [`record`](crate::record), and if replaying the recorded changes
    /// does not reproduce the directory's final contents.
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

    /// Simulates a power failure at each of the `points`, and calls `open` with a directory that
    /// contains the surviving data. `open` returns the last step whose effect it finds, or a
    /// description of what is wrong. That step must have started, and no later step may have been
    /// acknowledged as durable.
    ///
    /// # Panics
    /// Panics if a durable step is lost or anything else is wrong. The message names a directory
    /// that contains the surviving data.
    pub fn check(&self, points: CrashPoints, mut open: impl FnMut(&Path) -> Result<usize, String>) {
        let mut disk = Disk::new(&self.initial);
        let mut steps = 0..=0;
        // Cache the results by content hash, because most changes lead to a state that has already
        // been checked.
        let mut checked: HashMap<u64, usize> = HashMap::new();

        for (number, change) in self.changes.iter().enumerate() {
            disk.apply(change);
            if let Change::Note(text) = change {
                steps = update_step_range(steps, text);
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
    /// Returns the crashes to simulate after change `number`, out of `changes` changes in total.
    /// Each crash is described by the data that survives it.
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

/// Updates the range of steps that may be the last one to survive a crash. The range extends from
/// the last durable step to the last step that has started.
fn update_step_range(steps: RangeInclusive<usize>, text: &str) -> RangeInclusive<usize> {
    let (what, step) = text.split_once(' ').unwrap_or_default();
    match (what, step.parse::<usize>()) {
        (BEGUN, Ok(step)) => *steps.start()..=step,
        (DURABLE, Ok(step)) => step.max(*steps.start())..=*steps.end(),
        // Ignore any other output on standard error.
        _ => steps,
    }
}

/// Calls `open` with a temporary directory that contains `contents`.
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
