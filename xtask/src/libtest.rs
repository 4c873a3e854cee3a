//! Runs tests and counts their results by parsing the output of Rust's test harness or of our
//! end-to-end scenarios.
//!
//! No test is skipped. A test that lacks a server or a permission fails, and so does an ignored
//! test that no stage runs.

use std::fmt;
use std::ops::AddAssign;
use std::time::Duration;

use anyhow::Result;

use crate::progress::{Step, error_chain};
use crate::shell::Run;

/// A test binary that prints nothing for this long is considered hung. It is killed so that the
/// other stages can run.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(600);

/// The silence timeout for a test binary that only runs while the CPU is otherwise idle. The `fuzz`
/// stage keeps the CPU busy for 20 minutes.
const SILENCE_TIMEOUT_AT_IDLE_PRIORITY: Duration = Duration::from_secs(3_600);

/// The prefix of the `#[ignore]` reason of tests that run in the long tier.
const LONG: &str = "long: ";

/// The results of a test run: counts by outcome, and details of the failures.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Tests {
    pub(crate) passed: usize,
    pub(crate) failed: usize,
    pub(crate) failures: Vec<Failure>,
    /// The number of test binaries that reported a result. If it is 0, nothing ran, regardless of
    /// the other counts.
    pub(crate) programs: usize,
    /// The number of tests that were not run because they have already passed on this commit.
    pub(crate) passed_earlier: usize,
    /// The units of a stage that were not started because the time limit was reached.
    pub(crate) not_begun: Vec<String>,
}

/// A test that failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) name: String,
    /// The location and message of the test's panic, or its error. May be long or empty.
    pub(crate) cause: String,
}

impl Failure {
    pub(crate) fn new(name: impl Into<String>, cause: impl Into<String>) -> Self {
        Self { name: name.into(), cause: cause.into() }
    }
}

impl Tests {
    /// Returns the result of a successful command that counts as a single test.
    pub(crate) fn one_passed() -> Self {
        Self { passed: 1, programs: 1, ..Self::default() }
    }

    fn add_failure(&mut self, name: impl Into<String>, cause: impl Into<String>) {
        self.failed += 1;
        self.failures.push(Failure::new(name, cause));
    }

    /// Returns whether some tests ran, and none failed or remain to be run.
    pub(crate) fn have_all_passed(&self) -> bool {
        self.programs > 0 && self.failed == 0 && self.not_begun.is_empty()
    }
}

impl AddAssign<&Tests> for Tests {
    fn add_assign(&mut self, other: &Tests) {
        self.passed += other.passed;
        self.failed += other.failed;
        self.programs += other.programs;
        self.passed_earlier += other.passed_earlier;
        self.not_begun.extend(other.not_begun.iter().cloned());
        self.failures.extend(other.failures.iter().cloned());
    }
}

impl fmt::Display for Tests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} passed, {} failed", self.passed, self.failed)?;
        if self.passed_earlier > 0 {
            write!(f, ", {} passed earlier", self.passed_earlier)?;
        }
        Ok(())
    }
}

/// Sums the results of all test binaries in a log.
pub(crate) fn read(log: &str) -> Tests {
    let mut tests = Tests::default();
    for line in log.lines() {
        let line = line.trim();
        if let Some(result) = line.strip_prefix("test result: ") {
            add_result(&mut tests, result);
        } else if let Some((name, reason)) =
            parse_ignored(line).filter(|(_, why)| !why.starts_with(LONG))
        {
            tests.add_failure(name, format!("no stage runs this ignored test: {reason}"));
        }
    }

    // Search each binary's output separately, because tests in different binaries can have the same
    // name.
    for program in log.split("test result: ") {
        let names = program.lines().filter_map(|line| failure(line.trim()));
        tests.failures.extend(names.map(|name| Failure::new(name, cause(program, name))));
    }
    tests
}

/// Extracts the reason why the test `name` failed from the output of its test binary.
fn cause(program: &str, name: &str) -> String {
    // Use the last panic on the test's thread, because a property test panics for each input that
    // it tries while shrinking. Doc tests and tests that return an error have no such panic, so use
    // their captured output instead.
    let panic = program.rsplit_once(&format!("thread '{name}' "));
    let output = program.split_once(&format!("---- {name} stdout ----"));
    let details = match (panic, output) {
        (Some((_, panic)), _) => &panic[panic.find("panicked at ").unwrap_or(0)..],
        (None, Some((_, output))) => output,
        (None, None) => "",
    };

    let is_of_harness = |line: &str| {
        let starts = ["---- ", "failures:", "note: run with `RUST_BACKTRACE", "stack backtrace:"];
        starts.iter().any(|start| line.starts_with(start))
            || (line.starts_with("test ") && line.contains(" ... "))
    };
    let lines: Vec<_> = details.lines().take_while(|line| !is_of_harness(line)).collect();
    lines.join("\n").trim().to_owned()
}

/// Parses the name and reason from a line like `test soak ... ignored, long: three minutes`.
fn parse_ignored(line: &str) -> Option<(&str, &str)> {
    let (name, reason) = line.strip_prefix("test ")?.split_once(" ... ignored")?;
    Some((name, reason.strip_prefix(", ").unwrap_or("it has no reason")))
}

/// Adds the counts from a line like `ok. 3 passed; 0 failed; 1 ignored; 0 measured; 0 filtered out;
/// finished in 0.01s` to `tests`.
fn add_result(tests: &mut Tests, result: &str) {
    tests.programs += 1;
    let counts = result.split_once(". ").map_or(result, |(_, counts)| counts);
    for part in counts.split(';') {
        let mut words = part.split_whitespace();
        let (Some(count), Some(outcome)) = (words.next(), words.next()) else { continue };
        let Ok(count) = count.parse::<usize>() else { continue };
        match outcome {
            "passed" => tests.passed += count,
            "failed" => tests.failed += count,
            _ => {}
        }
    }
}

/// Parses the test name from a line like `test apply::expired_key_is_absent ... FAILED`.
fn failure(line: &str) -> Option<&str> {
    let (name, verdict) = line.strip_prefix("test ")?.rsplit_once(" ... ")?;
    verdict.starts_with("FAILED").then_some(name)
}

/// Returns the tests that the harness reported as slow and that never finished.
pub(crate) fn unfinished(log: &str) -> Vec<&str> {
    let slow = log.lines().filter_map(|line| {
        line.strip_prefix("test ")?.split_once(" has been running for over ").map(|(name, _)| name)
    });
    let ended = |name: &str| log.lines().any(|line| line.starts_with(&format!("test {name} ... ")));
    slow.filter(|name| !ended(name)).collect()
}

/// Returns the captured output of the failed tests, which the harness prints at the end of the run.
/// The result is empty if no test failed.
pub(crate) fn failure_output(log: &str) -> String {
    let mut output = String::new();
    let mut in_failures = false;
    for line in log.lines() {
        // The section ends with a list of the failed tests, which also has the heading `failures:`.
        if line == "failures:" || line.starts_with("test result: ") {
            in_failures = line == "failures:" && !in_failures;
        } else if in_failures {
            output.push_str(line);
            output.push('\n');
        }
    }
    output.trim().to_owned()
}

/// Parses the output of `flin-e2e run`, which has one line per scenario, such as
/// `ok      install    2.1 s  ...`. A failed scenario's error follows on indented lines.
pub(crate) fn read_scenarios(log: &str) -> Tests {
    let mut tests = Tests::default();
    let mut lines = log.lines();
    while let Some(line) = lines.next() {
        if line.starts_with("ok      ") {
            tests.passed += 1;
        } else if let Some(rest) = line.strip_prefix("FAILED  ") {
            let name = rest.split("  ").next().unwrap_or(rest);
            let error: Vec<_> =
                lines.clone().map_while(|line| line.strip_prefix("        ")).collect();
            tests.add_failure(format!("scenario {}", name.trim()), error.join("\n"));
        }
    }

    tests.programs = usize::from(tests.passed + tests.failed > 0);
    tests
}

/// Compiles and runs tests with cargo, and counts the results. The `harness` arguments are passed
/// to each test binary.
///
/// The silence timeout does not apply to the compiler, which may print nothing for longer than any
/// test.
pub(crate) fn run(tests: Run, harness: &[&str], step: &Step) -> Result<Tests> {
    run_to_end(compile(tests, harness, step)?, step, read)
}

/// Runs tests like [`run`], but gives them only idle CPU time.
pub(crate) fn run_when_idle(tests: Run, harness: &[&str], step: &Step) -> Result<Tests> {
    let tests = compile(tests, harness, step)?.when_idle();
    run_and_count(tests.silence(SILENCE_TIMEOUT_AT_IDLE_PRIORITY), step, read)
}

/// Compiles tests, and returns the command that runs them.
fn compile(tests: Run, harness: &[&str], step: &Step) -> Result<Run> {
    tests.clone().arg("--no-run").logged(step.log())?;
    Ok(tests.args(["--no-fail-fast", "--"]).args(harness))
}

/// Runs a test command, and counts the results by parsing its output with `read`.
pub(crate) fn run_to_end(tests: Run, step: &Step, read: fn(&str) -> Tests) -> Result<Tests> {
    run_and_count(tests.silence(SILENCE_TIMEOUT), step, read)
}

fn run_and_count(tests: Run, step: &Step, read: fn(&str) -> Tests) -> Result<Tests> {
    let start = step.log_len();
    let result = tests.logged(step.log());
    let log = step.log_from(start)?;
    let counts = read(&log);

    // Failed tests make the command fail too. If it failed without any failed test, something else
    // went wrong.
    match result {
        Err(error) if counts.failed == 0 => Err(match unfinished(&log)[..] {
            [] => error,
            ref names => error.context(format!("still running: {}", names.join(", "))),
        }),
        // The caller prints the names of the failed tests, so only print their output here.
        Err(error) => {
            let output = failure_output(&log);
            println!("{}", if output.is_empty() { error_chain(&error) } else { output });
            Ok(counts)
        }
        Ok(()) => Ok(counts),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::progress::Progress;
    use crate::shell;
    use crate::workspace::Workspace;

    const LOG: &str = "\
     Running unittests src/lib.rs (target/release/deps/flin_data-1)

running 3 tests
test slot::braces_choose_the_slot ... ok
test apply::expired_key_is_absent ... FAILED
test apply::slow ... ignored, long: a minute

test result: FAILED. 1 passed; 1 failed; 1 ignored; 0 measured; 0 filtered out; finished in 0.00s

   Doc-tests flin_data

test result: ok. 2 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.10s
";

    #[test]
    fn results_of_all_test_binaries_are_summed() {
        let tests = read(LOG);
        assert_eq!((tests.passed, tests.failed, tests.programs), (3, 1, 2));
        assert_eq!(tests.failures, [Failure::new("apply::expired_key_is_absent", "")]);
    }

    const PANIC_LOG: &str = "\
test a ... FAILED
test a::b ... FAILED
test c ... FAILED

failures:

---- a stdout ----
a line that the test printed

thread 'a' (17) panicked at src/a.rs:1:5:
an input that is shrunk
note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace

thread 'a' (17) panicked at src/a.rs:2:5:
assertion `left == right` failed
  left: 1
 right: 2

---- a::b stdout ----

thread 'a::b' panicked at src/b.rs:3:5:
no leader
stack backtrace:
   0: rust_begin_unwind

---- c stdout ----
Error: no such file

failures:
    a
    a::b
    c

test result: FAILED. 0 passed; 3 failed
";

    #[test]
    fn each_failure_has_its_own_panic_or_error() {
        // The output of a second test binary, which runs with `--nocapture`.
        let other = "thread 'a' (3) panicked at src/other.rs:4:5:\ntoo late\ntest a ... FAILED\n";
        let assertion = "assertion `left == right` failed\n  left: 1\n right: 2";
        let expected = [
            Failure::new("a", format!("panicked at src/a.rs:2:5:\n{assertion}")),
            Failure::new("a::b", "panicked at src/b.rs:3:5:\nno leader"),
            Failure::new("c", "Error: no such file"),
            Failure::new("a", "panicked at src/other.rs:4:5:\ntoo late"),
        ];
        assert_eq!(read(&format!("{PANIC_LOG}{other}")).failures, expected);
    }

    #[test]
    fn ignored_test_fails_unless_the_long_tier_runs_it() {
        let log = "test a ... ignored\ntest b ... ignored, flaky\ntest c ... ignored, long: slow\n";
        let tests = read(log);
        let expected = [
            Failure::new("a", "no stage runs this ignored test: it has no reason"),
            Failure::new("b", "no stage runs this ignored test: flaky"),
        ];
        assert_eq!((tests.failed, tests.failures), (2, expected.to_vec()));
    }

    #[test]
    fn failed_tests_are_quoted() {
        let log = "test a ... ok\ntest b ... FAILED\n\nfailures:\n\n---- b stdout ----\npanicked: \
                   1\n\nfailures:\n    b\n\ntest result: FAILED. 1 passed; 1 failed\n\n   \
                   Doc-tests c\n";
        assert_eq!(failure_output(log), "---- b stdout ----\npanicked: 1");
        assert_eq!(failure_output(LOG), "");
        let twice = format!("{log}{log}");
        assert_eq!(failure_output(&twice).matches("panicked").count(), 2);
    }

    #[test]
    fn unfinished_tests_are_named() {
        let log = "test a has been running for over 60 seconds\n\
                   test b::c has been running for over 60 seconds\ntest a ... ok\n";
        assert_eq!(unfinished(log), ["b::c"]);
    }

    #[test]
    fn scenarios_are_counted() {
        let log = "$ `flin-e2e run`\nok      install                 2.1 s  all is there\n\
                   FAILED  durability             60.0 s  50,000 keys survive\n        why\n\
                   FAILED  clean up\n";
        let tests = read_scenarios(log);
        assert_eq!((tests.passed, tests.failed, tests.programs), (1, 2, 1));
        let failures =
            [Failure::new("scenario durability", "why"), Failure::new("scenario clean up", "")];
        assert_eq!(tests.failures, failures);
        assert_eq!(read_scenarios("could not connect").programs, 0);
    }

    #[test]
    fn binaries_that_share_a_log_are_counted_once() {
        let progress = Progress::start(&Workspace::open().unwrap());
        let counts = progress.step("example units", |step| {
            let print = |line| run_to_end(shell::run("echo").arg(line), step, read_scenarios);
            print("FAILED  install")?;
            print("ok      scale")
        });
        assert_eq!(counts.unwrap(), Tests::one_passed());
    }

    #[test]
    fn log_without_results_has_no_binaries() {
        assert_eq!(read("error: could not compile `flin-data`").programs, 0);
    }
}
