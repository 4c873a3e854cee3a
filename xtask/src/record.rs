//! Records which tests have passed on a commit, so that the long tier can resume where it stopped.
//!
//! A *unit* is a stage, such as `clients`, or a piece of a stage, such as `scenarios/rollout`. The
//! file `passed/<commit>-<profile>.json` in the cache lists the units that have passed. It is
//! atomically replaced after each unit, so killing a run only loses the units that are in progress.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, bail};

use crate::libtest::{Failure, Tests};
use crate::progress::error_chain;
use crate::shell::run;
use crate::workspace::Workspace;

/// The number of tests in each unit that has passed, by unit name.
type Passed = BTreeMap<String, usize>;

/// The test record of the commit under test.
#[derive(Debug)]
pub(crate) struct Record {
    workspace: Workspace,
    /// The state of the sources when the run started, or the reason why they do not match a commit.
    sources: Result<Sources>,
    /// Whether the working tree changed during the run. Stays set even if the change is reverted,
    /// because the build may have picked it up.
    has_changed: AtomicBool,
    passed: Mutex<Passed>,
    /// Whether to skip units that have already passed.
    resumes: bool,
    started: Instant,
    /// The time limit, measured from `started`. No new unit is started after it has elapsed.
    stop_after: Option<Duration>,
}

/// Runs and records the units of one stage. The default value runs every unit and records nothing.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Units<'a> {
    record: Option<&'a Record>,
    stage: &'a str,
    /// The units, across all stages, that the run is limited to.
    chosen: Option<&'a [String]>,
}

/// The state of a clean working tree.
#[derive(Debug, PartialEq, Eq)]
struct Sources {
    commit: String,
    /// The modification time of each file. This detects a change that was made and reverted while a
    /// single unit was running.
    modified: Vec<Option<SystemTime>>,
}

impl Record {
    /// Opens the record for a run that records its results but skips nothing.
    pub(crate) fn open(workspace: &Workspace) -> Self {
        let sources = Sources::read(&workspace.root);
        let text = sources.as_ref().ok().and_then(|clean| fs::read(path(workspace, clean)).ok());
        let passed = text.and_then(|text| serde_json::from_slice(&text).ok());

        Self {
            workspace: workspace.clone(),
            sources,
            has_changed: AtomicBool::new(false),
            passed: Mutex::new(passed.unwrap_or_default()),
            resumes: false,
            started: Instant::now(),
            stop_after: None,
        }
    }

    /// Opens the record for a run that skips units that have already passed, and starts no new unit
    /// once `stop_after` has elapsed.
    pub(crate) fn resume(workspace: &Workspace, stop_after: Option<Duration>) -> Self {
        Self { resumes: true, stop_after, ..Self::open(workspace) }
    }

    pub(crate) fn units<'a>(&'a self, stage: &'a str) -> Units<'a> {
        Units { record: Some(self), stage, chosen: None }
    }

    /// Returns the number of tests in `unit` if this run skips it because it has already passed.
    pub(crate) fn passed_earlier(&self, unit: &str) -> Option<usize> {
        self.passed().get(unit).copied().filter(|_| self.resumes)
    }

    pub(crate) fn is_time_up(&self) -> bool {
        self.stop_after.is_some_and(|time| self.started.elapsed() >= time)
    }

    /// Removes the given units from the record, along with the units that they contain and the
    /// stages that contain them.
    pub(crate) fn forget(&self, units: &[impl AsRef<str>]) -> Result<()> {
        let mut passed = self.passed();
        for unit in units.iter().map(AsRef::as_ref) {
            passed.retain(|other, _| other != unit && stage_of(other) != unit);
            passed.remove(stage_of(unit));
        }
        self.save(&passed)
    }

    /// Returns whether a unit has passed, either on its own or as part of its stage.
    pub(crate) fn has_passed(&self, unit: &str) -> bool {
        let passed = self.passed();
        passed.contains_key(unit) || passed.contains_key(stage_of(unit))
    }

    /// Returns the message to print at the start of a resuming run.
    pub(crate) fn introduction(&self) -> String {
        match &self.sources {
            Ok(sources) => format!(
                "Skipping everything that has already passed on commit {}.",
                sources.short()
            ),
            Err(why) => format!("Nothing is recorded or skipped: {why}."),
        }
    }

    /// Returns the message to print at the end of the run: either that the whole tier has passed,
    /// or which parts are `left`.
    pub(crate) fn closing_message(&self, left: &[&str]) -> String {
        let commit = match &self.sources {
            Ok(sources) => sources.short(),
            Err(why) => return format!("This run does not count for the long tier: {why}."),
        };

        if left.is_empty() {
            return format!("The whole long tier has passed on commit {commit}.");
        }

        let remark = match self.has_changed.load(Ordering::Relaxed) {
            true => " Nothing was recorded after the working tree changed.",
            false => "",
        };
        format!("Parts that have not passed on commit {commit}: {}.{remark}", left.join(", "))
    }

    /// Records a unit's result. If a unit that passed earlier fails, both the unit and its stage
    /// must be run again.
    fn update(&self, unit: &str, result: &Result<Tests>) {
        if !self.tree_matches_commit() {
            return;
        }

        let mut passed = self.passed();
        match result {
            Ok(tests) if tests.have_all_passed() => {
                passed.insert(unit.to_owned(), tests.passed + tests.passed_earlier)
            }
            _ => passed.remove(unit).or(passed.remove(stage_of(unit))),
        };

        // Failing to save the record does not invalidate the test result.
        if let Err(error) = self.save(&passed) {
            println!("          {unit} is not recorded: {error:#}");
        }
    }

    /// Returns whether the working tree has matched the commit ever since the run started.
    fn tree_matches_commit(&self) -> bool {
        let Ok(sources) = &self.sources else { return false };

        let is_same = Sources::read(&self.workspace.root).is_ok_and(|now| now == *sources);
        let had_changed = self.has_changed.fetch_or(!is_same, Ordering::Relaxed);
        if !is_same && !had_changed && self.resumes {
            println!("          The working tree has changed, so nothing more is recorded.");
        }
        is_same && !had_changed
    }

    fn save(&self, passed: &Passed) -> Result<()> {
        let Ok(sources) = &self.sources else { return Ok(()) };
        let path = path(&self.workspace, sources);
        replace_file(&path, &serde_json::to_vec_pretty(passed)?)
            .with_context(|| format!("write {}", path.display()))
    }

    fn passed(&self) -> MutexGuard<'_, Passed> {
        self.passed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<'a> Units<'a> {
    /// Restricts the run to the `chosen` units, if given.
    pub(crate) fn limited_to(self, chosen: Option<&'a [String]>) -> Self {
        Self { chosen, ..self }
    }

    fn includes(self, unit: &str) -> bool {
        let is_match = |chosen: &String| chosen == unit || chosen == self.stage;
        self.chosen.is_none_or(|chosen| chosen.iter().any(is_match))
    }

    /// Runs one unit, unless it was not chosen, it has already passed, or the time limit has been
    /// reached. An error counts as a failed test, so that the next unit can run.
    pub(crate) fn run(self, name: &str, act: impl FnOnce() -> Result<Tests>) -> Tests {
        let unit = format!("{}/{name}", self.stage);
        if !self.includes(&unit) {
            return Tests::default();
        }

        if let Some(record) = self.record {
            if let Some(passed_earlier) = record.passed_earlier(&unit) {
                return Tests { passed_earlier, programs: 1, ..Tests::default() };
            }
            if record.is_time_up() {
                return Tests { not_begun: vec![name.to_owned()], ..Tests::default() };
            }
        }

        let result = act();
        if let Some(record) = self.record {
            record.update(&unit, &result);
        }

        result.unwrap_or_else(|error| {
            let cause = error_chain(&error);
            println!("FAILED  {name}: {cause}");
            Tests { failed: 1, failures: vec![Failure::new(name, cause)], ..Tests::default() }
        })
    }

    /// Records the stage's result if the whole stage was run, and returns `result`.
    pub(crate) fn finish(self, result: Result<Tests>) -> Result<Tests> {
        if let Some(record) = self.record.filter(|_| self.includes(self.stage)) {
            record.update(self.stage, &result);
        }
        result
    }
}

impl Sources {
    /// Reads the state of the working tree. Fails unless it is clean.
    fn read(root: &Path) -> Result<Self> {
        // Don't lock the index, so that a concurrent `git commit` does not fail.
        let git = || run("git").dir(root).arg("--no-optional-locks");
        let commit = git().args(["rev-parse", "HEAD"]).output().context("git reports no commit")?;

        let changes = git().args(["status", "--porcelain", "--untracked-files=normal"]).output()?;
        if let Some(change) = changes.lines().next() {
            bail!("the working tree is not clean ({change})");
        }

        let files = git().args(["ls-files", "-z"]).output()?;
        let modified = |file| fs::symlink_metadata(root.join(file)).ok()?.modified().ok();
        Ok(Self { commit, modified: files.split_terminator('\0').map(modified).collect() })
    }

    fn short(&self) -> &str {
        self.commit.get(..8).unwrap_or(&self.commit)
    }
}

fn path(workspace: &Workspace, sources: &Sources) -> PathBuf {
    let name = format!("{}-{}.json", sources.commit, workspace.mode.profile());
    workspace.cache.join("passed").join(name)
}

/// Returns the stage that a unit belongs to.
pub(crate) fn stage_of(unit: &str) -> &str {
    unit.split_once('/').map_or(unit, |(stage, _)| stage)
}

/// Atomically replaces a file, so that it has either the old or the new content even if this
/// process is killed.
fn replace_file(path: &Path, content: &[u8]) -> std::io::Result<()> {
    fs::create_dir_all(path.parent().unwrap_or(path))?;
    let unfinished = path.with_extension("unfinished");
    let mut file = File::create(&unfinished)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&unfinished, path)
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;
    use crate::workspace::BuildMode;

    /// A temporary repository with one commit, and a cache directory.
    struct Checkout(Workspace);

    impl Checkout {
        fn new(name: &str) -> Self {
            let dir = std::env::temp_dir().join(format!("xtask-{name}-{}", std::process::id()));
            let root = dir.join("root");
            let cache = dir.join("cache");
            fs::create_dir_all(&root).unwrap();
            let checkout = Self(Workspace { root, cache, ..Workspace::open().unwrap() });

            checkout.git(&["init"]);
            checkout.write("source", "first");
            File::open(checkout.0.root.join("source"))
                .and_then(|file| file.set_modified(SystemTime::UNIX_EPOCH))
                .unwrap();
            checkout.commit();
            checkout
        }

        fn git(&self, arguments: &[&str]) {
            let git = run("git").dir(&self.0.root).env("GIT_CONFIG_GLOBAL", "/dev/null");
            // When a Git hook runs the tests, these variables point to the real repository.
            let git = git.without_env("GIT_DIR").without_env("GIT_INDEX_FILE");
            let author = ["-c", "user.name=Test", "-c", "user.email=test@example.com"];
            git.args(author).args(arguments).quiet().unwrap();
        }

        fn write(&self, file: &str, text: &str) {
            fs::write(self.0.root.join(file), text).unwrap();
        }

        fn commit(&self) {
            self.git(&["add", "."]);
            self.git(&["commit", "--allow-empty", "--message", "change"]);
        }

        fn resume(&self) -> Record {
            Record::resume(&self.0, None)
        }
    }

    impl Drop for Checkout {
        fn drop(&mut self) {
            fs::remove_dir_all(self.0.root.parent().unwrap()).ok();
        }
    }

    fn pass() -> Result<Tests> {
        Ok(Tests { passed: 3, programs: 1, ..Tests::default() })
    }

    /// Returns whether the given unit of the `soak` stage gets run. If it runs, it passes.
    fn runs(record: &Record, unit: &str) -> bool {
        record.units("soak").run(unit, pass).passed > 0
    }

    #[test]
    fn next_run_skips_passed_units_even_if_the_first_run_never_finished() {
        let checkout = Checkout::new("skips");
        let first = checkout.resume();
        assert!(runs(&first, "1"));

        let next = checkout.resume();
        let skipped = next.units("soak").run("1", || unreachable!());
        assert_eq!((skipped.passed, skipped.passed_earlier), (0, 3));
        assert!(runs(&next, "2"));
        assert_eq!(next.passed_earlier("soak"), None);
    }

    #[test]
    fn unit_that_has_not_passed_completely_is_not_recorded() {
        let checkout = Checkout::new("fails");
        let results = [
            Err(anyhow!("it has crashed")),
            Ok(Tests::default()),
            Ok(Tests { failed: 1, ..pass().unwrap() }),
            Ok(Tests { not_begun: vec!["2".into()], ..pass().unwrap() }),
        ];
        for result in results {
            let result = checkout.resume().units("soak").finish(result);
            assert!(!checkout.resume().units("soak").run("1", || result).have_all_passed());
            assert_eq!(*checkout.resume().passed(), Passed::new());
        }
    }

    #[test]
    fn passed_stage_is_pending_again_once_one_of_its_units_fails() {
        let checkout = Checkout::new("again");
        checkout.resume().units("soak").finish(pass()).unwrap();
        assert_eq!(checkout.resume().passed_earlier("soak"), Some(3));

        Record::open(&checkout.0).units("soak").run("1", || Err(anyhow!("a rare failure")));
        assert_eq!(checkout.resume().passed_earlier("soak"), None);
    }

    #[test]
    fn shorter_tier_skips_nothing_and_its_last_result_counts() {
        let checkout = Checkout::new("shorter");
        assert!(runs(&Record::open(&checkout.0), "1"));
        assert!(runs(&Record::open(&checkout.0), "1"));
        assert!(!runs(&checkout.resume(), "1"));

        Record::open(&checkout.0).units("soak").run("1", || Err(anyhow!("a rare failure")));
        assert!(runs(&checkout.resume(), "1"));
    }

    #[test]
    fn dirty_tree_skips_and_records_nothing() {
        let checkout = Checkout::new("dirty");
        assert!(runs(&checkout.resume(), "1"));

        checkout.write("new", "");
        let dirty = checkout.resume();
        let expected = "Nothing is recorded or skipped: the working tree is not clean (?? new).";
        assert_eq!(dirty.introduction(), expected);
        assert!(runs(&dirty, "1"));

        fs::remove_file(checkout.0.root.join("new")).unwrap();
        assert!(runs(&dirty, "2"));
        assert!(runs(&checkout.resume(), "2"));
    }

    #[test]
    fn commit_during_a_run_ends_the_recording_and_has_a_record_of_its_own() {
        let checkout = Checkout::new("commit");
        let record = checkout.resume();
        assert!(runs(&record, "1"));
        checkout.commit();
        assert!(runs(&record, "2"));
        assert_eq!(*checkout.resume().passed(), Passed::new());

        checkout.git(&["reset", "--soft", "HEAD~"]);
        assert!(runs(&record, "3"));
        assert_eq!(checkout.resume().passed().keys().collect::<Vec<_>>(), ["soak/1"]);
        assert!(record.closing_message(&["soak"]).ends_with("after the working tree changed."));
    }

    #[test]
    fn change_that_is_reverted_during_a_unit_ends_the_recording() {
        let checkout = Checkout::new("undone");
        checkout.resume().units("soak").run("1", || {
            checkout.write("source", "second");
            checkout.write("source", "first");
            pass()
        });

        assert!(runs(&checkout.resume(), "1"));
        assert!(!runs(&checkout.resume(), "1"));
    }

    #[test]
    fn no_unit_begins_when_the_time_is_up() {
        let checkout = Checkout::new("time");
        assert!(runs(&checkout.resume(), "1"));

        let record = Record::resume(&checkout.0, Some(Duration::ZERO));
        assert_eq!(record.units("soak").run("1", || unreachable!()).passed_earlier, 3);
        assert_eq!(record.units("soak").run("2", || unreachable!()).not_begun, ["2"]);
    }

    #[test]
    fn stage_has_passed_until_it_is_forgotten() {
        let checkout = Checkout::new("tier");
        assert!(runs(&checkout.resume(), "1"));
        checkout.resume().units("soak-more").finish(pass()).unwrap();
        assert!(!checkout.resume().has_passed("soak"));
        assert!(checkout.resume().closing_message(&["soak"]).ends_with(": soak."));

        checkout.resume().units("soak").finish(pass()).unwrap();
        assert!(checkout.resume().has_passed("soak"));
        let conclusion = checkout.resume().closing_message(&[]);
        assert!(conclusion.starts_with("The whole long tier has passed on commit "));

        checkout.resume().forget(&["soak"]).unwrap();
        assert_eq!(checkout.resume().passed().keys().collect::<Vec<_>>(), ["soak-more"]);
    }

    #[test]
    fn part_runs_only_its_units_and_does_not_count_as_the_stage() {
        let checkout = Checkout::new("part");
        let chosen = ["soak/2".to_owned()];
        let record = checkout.resume();
        let units = record.units("soak").limited_to(Some(&chosen));

        assert_eq!(units.run("1", || unreachable!()), Tests::default());
        assert_eq!(units.run("2", pass).passed, 3);
        units.finish(pass()).unwrap();

        assert!(checkout.resume().has_passed("soak/2"));
        assert!(!checkout.resume().has_passed("soak/1"));
    }

    #[test]
    fn forgetting_a_unit_keeps_the_others_but_not_their_stage() {
        let checkout = Checkout::new("forget");
        assert!(runs(&checkout.resume(), "1"));
        assert!(runs(&checkout.resume(), "2"));
        checkout.resume().units("soak").finish(pass()).unwrap();

        checkout.resume().forget(&["soak/2"]).unwrap();
        assert_eq!(checkout.resume().passed().keys().collect::<Vec<_>>(), ["soak/1"]);
    }

    #[test]
    fn local_build_does_not_count_for_a_release() {
        let checkout = Checkout::new("release");
        assert!(runs(&checkout.resume(), "1"));
        assert!(runs(&Record::resume(&checkout.0.in_mode(BuildMode::Release), None), "1"));
    }
}
