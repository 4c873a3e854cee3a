//! Runs the stages of a test run and collects their results. A failed stage does not stop later
//! stages, and all results are shown in a table at the end.

use std::fmt::Write as _;
use std::process::ExitCode;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::libtest::Tests;
use crate::progress::{Progress, Step, error_chain, format_duration};

/// The maximum number of failed tests whose cause the summary shows. Further failures are only
/// listed by name.
const CAUSES_MAX: usize = 10;
/// The maximum number of lines to show for each cause.
const CAUSE_LINES_MAX: usize = 10;

/// The maximum number of characters to show for each cause.
const CAUSE_CHARS_MAX: usize = 1_500;

/// The outcome of a stage.
#[derive(Debug, Clone, PartialEq, Eq)]
enum StageOutcome {
    Passed,
    /// The stage was skipped, because it has already passed on this commit.
    PassedEarlier,
    Failed,
    /// The time limit was reached before the stage, or some of its units, could start.
    Stopped,
    /// The stage could not run because another stage failed. Contains the reason.
    NotRun(String),
}

impl StageOutcome {
    fn has_passed(&self) -> bool {
        matches!(self, Self::Passed | Self::PassedEarlier)
    }
}

/// A row of the summary table.
#[derive(Debug, Clone)]
struct Row {
    name: String,
    took: Duration,
    tests: Option<Tests>,
    outcome: StageOutcome,
}

/// The results of all stages so far. Stages may run in parallel.
#[derive(Debug)]
pub(crate) struct Stages<'a> {
    progress: &'a Progress,
    rows: Mutex<Vec<Row>>,
}

impl<'a> Stages<'a> {
    pub(crate) fn new(progress: &'a Progress) -> Self {
        Self { progress, rows: Mutex::default() }
    }

    /// Runs a stage that contains no tests. Returns whether it passed.
    pub(crate) fn check(&self, name: &str, act: impl FnOnce(&Step) -> Result<()>) -> bool {
        let started = Instant::now();
        let result = self.progress.step(name, act);
        self.record(name, started, None, result)
    }

    /// Runs a test stage. The stage fails if any test fails, or if no tests ran.
    pub(crate) fn tests(&self, name: &str, act: impl FnOnce(&Step) -> Result<Tests>) -> bool {
        let started = Instant::now();
        let mut counted = None;
        let result = self.progress.step(name, |step| {
            let tests = counted.insert(act(step)?);
            step.note(tests.to_string());
            self.check_results(tests)
        });
        self.record(name, started, counted, result)
    }

    /// Runs a stage that prints its own steps.
    pub(crate) fn group(&self, name: &str, act: impl FnOnce() -> Result<()>) -> bool {
        let started = Instant::now();
        let result = act();
        if let Err(error) = &result {
            println!(
                "          FAILED {name}: {}",
                error_chain(error).lines().next().unwrap_or_default()
            );
        }
        self.record(name, started, None, result)
    }

    /// Records a stage that cannot run because another one failed.
    pub(crate) fn not_run(&self, name: &str, why: &str) {
        println!("          -- {name}: not run, {why}");
        self.record_without_running(name, None, StageOutcome::NotRun(why.to_owned()));
    }

    /// Records a stage that passed in an earlier run, with its number of tests.
    pub(crate) fn passed_earlier(&self, name: &str, passed_earlier: usize) {
        println!("          -- {name}: passed earlier");
        let tests = (passed_earlier > 0).then(|| Tests { passed_earlier, ..Tests::default() });
        self.record_without_running(name, tests, StageOutcome::PassedEarlier);
    }

    /// Records a stage that is not started because the time limit was reached.
    pub(crate) fn stopped(&self, name: &str) {
        self.record_without_running(name, None, StageOutcome::Stopped);
    }

    /// Prints the summary, and returns success if every stage passed.
    pub(crate) fn finish(self, command: &str) -> ExitCode {
        println!("\n{}", self.summary(command));
        if self.passed() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }

    fn record_without_running(&self, name: &str, tests: Option<Tests>, outcome: StageOutcome) {
        self.rows().push(Row { name: name.to_owned(), took: Duration::ZERO, tests, outcome });
    }

    fn check_results(&self, tests: &Tests) -> Result<()> {
        let Tests { failed, failures, programs, not_begun, .. } = tests;
        let names: Vec<_> = failures.iter().map(|failure| failure.name.as_str()).collect();
        ensure!(*failed == 0, "{failed} tests failed:\n  {}", names.join("\n  "));
        ensure!(*programs > 0 || !not_begun.is_empty(), "no test ran");
        Ok(())
    }

    fn record(
        &self,
        name: &str,
        started: Instant,
        tests: Option<Tests>,
        result: Result<()>,
    ) -> bool {
        let passed = result.is_ok();
        if let Err(error) = result {
            // The step has already printed the first line.
            if let Some((_, rest)) = error_chain(&error).split_once('\n') {
                println!("{}", indented(rest));
            }
        }

        let outcome = match &tests {
            _ if !passed => StageOutcome::Failed,
            Some(tests) if !tests.not_begun.is_empty() => StageOutcome::Stopped,
            _ => StageOutcome::Passed,
        };
        self.rows().push(Row { name: name.to_owned(), took: started.elapsed(), tests, outcome });
        passed
    }

    fn rows(&self) -> MutexGuard<'_, Vec<Row>> {
        self.rows.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn passed(&self) -> bool {
        self.rows().iter().all(|row| row.outcome.has_passed())
    }

    /// Formats the table of stages, the failed tests with their causes, and the totals.
    fn summary(&self, command: &str) -> String {
        let rows = self.rows();
        let mut text = table(&rows);

        let mut all = Tests::default();
        rows.iter().filter_map(|row| row.tests.as_ref()).for_each(|tests| all += tests);
        for (index, failure) in all.failures.iter().enumerate() {
            let _ = writeln!(text, "failed: {}", failure.name);
            if index < CAUSES_MAX {
                text += &excerpt(&failure.cause);
            }
        }

        for Row { name, tests, .. } in rows.iter() {
            if let Some(tests) = tests.as_ref().filter(|tests| !tests.not_begun.is_empty()) {
                let _ = writeln!(text, "not begun in {name}: {}", tests.not_begun.join(", "));
            }
        }

        let stopped = rows.iter().filter(|row| row.outcome == StageOutcome::Stopped).count();
        let failed = rows.iter().filter(|row| !row.outcome.has_passed()).count() - stopped;
        let verdict = match (failed, stopped) {
            (0, 0) => "all ok".to_owned(),
            (_, 0) => format!("{failed} FAILED"),
            (0, _) => format!("{stopped} unfinished"),
            _ => format!("{failed} FAILED, {stopped} unfinished"),
        };
        let time = format_duration(self.progress.elapsed());
        format!("{text}\n{} stages in {time}, {verdict}\n{command}: {all}", rows.len())
    }
}

fn table(rows: &[Row]) -> String {
    let width = rows.iter().map(|row| row.name.len()).max().unwrap_or(0).max(5);
    let mut text = format!("{:<width$}  {:>7}  {:>6}  result\n", "stage", "time", "tests");
    for Row { name, took, tests, outcome } in rows {
        let count = tests.as_ref().map(|tests| tests.passed + tests.passed_earlier + tests.failed);
        let count = count.map_or("-".to_owned(), |count| count.to_string());
        let result = match outcome {
            StageOutcome::Passed => "ok".to_owned(),
            StageOutcome::PassedEarlier => "passed earlier".to_owned(),
            StageOutcome::Failed => "FAILED".to_owned(),
            StageOutcome::Stopped => "unfinished: the time is up".to_owned(),
            StageOutcome::NotRun(why) => format!("not run: {why}"),
        };

        let took = format_duration(*took);
        let _ = writeln!(text, "{name:<width$}  {took:>7}  {count:>6}  {result}");
    }
    text
}

/// Returns the beginning of a failure's cause, indented.
fn excerpt(cause: &str) -> String {
    let lines: Vec<_> = cause.lines().filter(|line| !line.trim().is_empty()).collect();
    let whole = lines.join("\n");
    let first_lines = lines[..lines.len().min(CAUSE_LINES_MAX)].join("\n");
    let mut shown: String = first_lines.chars().take(CAUSE_CHARS_MAX).collect();
    if shown.len() < whole.len() {
        shown += " ...";
    }
    shown.lines().map(|line| format!("    {line}\n")).collect()
}

fn indented(text: &str) -> String {
    text.lines().map(|line| format!("            {line}")).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::libtest::Failure;
    use crate::workspace::Workspace;

    fn progress() -> Progress {
        Progress::start(&Workspace::open().unwrap())
    }

    #[test]
    fn last_lines_summarize_the_run() {
        let progress = progress();
        let stages = Stages::new(&progress);
        stages.check("example check", |_| Ok(()));
        stages.tests("example tests", |_| {
            let failures = vec![Failure::new("a::b", "panicked at a.rs:1:5:\nno leader")];
            Ok(Tests { passed: 3, failed: 1, programs: 1, failures, ..Tests::default() })
        });
        stages.not_run("scenarios", "no cluster");

        let summary = stages.summary("test");
        let failure = "failed: a::b\n    panicked at a.rs:1:5:\n    no leader\n\n3 stages in ";
        assert!(summary.contains(failure), "{summary}");
        assert!(summary.ends_with(", 2 FAILED\ntest: 3 passed, 1 failed"), "{summary}");
        assert!(!stages.passed());
    }

    #[test]
    fn summary_of_many_long_failures_stays_short() {
        let progress = progress();
        let stages = Stages::new(&progress);
        let failure = |number| Failure::new(format!("test_{number}"), "why\n".repeat(50));
        let failures = (0..12).map(failure).collect();
        stages.tests("example tests", |_| {
            Ok(Tests { failed: 12, programs: 1, failures, ..Tests::default() })
        });

        let summary = stages.summary("test");
        assert_eq!(summary.matches("    why").count(), CAUSES_MAX * CAUSE_LINES_MAX);
        assert!(summary.contains("why ...\nfailed: test_10\nfailed: test_11\n"), "{summary}");
        let cut = format!("    {} ...\n", "ä".repeat(CAUSE_CHARS_MAX));
        assert_eq!(excerpt(&"ä".repeat(2_000)), cut);
    }

    #[test]
    fn earlier_passes_count_and_unfinished_units_fail_the_run() {
        let progress = progress();
        let stages = Stages::new(&progress);
        stages.passed_earlier("clients", 40);
        assert!(stages.passed());

        let not_begun = vec!["rollout".into(), "upgrade".into()];
        stages.tests("example tests", |_| Ok(Tests { not_begun, ..Tests::default() }));
        assert!(!stages.passed());

        stages.stopped("soak");
        let summary = stages.summary("test");
        assert!(summary.contains("40  passed earlier\n"), "{summary}");
        assert!(summary.contains("not begun in example tests: rollout, upgrade\n"), "{summary}");
        let totals = ", 2 unfinished\ntest: 0 passed, 0 failed, 40 passed earlier";
        assert!(summary.ends_with(totals), "{summary}");
    }

    #[test]
    fn test_stage_without_any_tests_fails() {
        let progress = progress();
        let stages = Stages::new(&progress);
        assert!(stages.check_results(&Tests::default()).is_err());
        assert!(stages.check_results(&Tests { programs: 1, ..Tests::default() }).is_ok());
    }
}
