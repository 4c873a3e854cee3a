//! Parses test results from the output of `pytest -rpfE` and `go test -v`.

use std::collections::BTreeSet;

/// The names of the tests that ran, grouped by outcome.
#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) passed: BTreeSet<String>,
    pub(super) failed: BTreeSet<String>,
    /// Whether a test process exited before running all its tests.
    pub(super) aborted: bool,
}

impl Report {
    pub(super) fn parse(output: &str) -> Self {
        let mut report = Self::default();
        for line in output.lines() {
            let (word, rest) = line.trim_start_matches("--- ").split_once(' ').unwrap_or_default();
            let before = |end| rest.split(end).next().unwrap_or_default().to_owned();
            match word {
                "PASSED" => report.passed.extend([rest.to_owned()]),
                "FAILED" | "ERROR" if before(" ").contains(".py") => {
                    report.failed.extend([before(" - ")]);
                }
                // A subtest's parameters come before its name, and may contain spaces.
                _ if word.starts_with("SUBFAILED") => {
                    let name = rest.split(' ').find(|part| part.contains(".py::"));
                    report.failed.extend(name.map(str::to_owned));
                }
                "PASS:" => report.passed.extend([before(" ")]),
                "FAIL:" => report.failed.extend([before(" ")]),
                "panic:" | "INTERNALERROR>" => report.aborted = true,
                _ => report.aborted |= word.starts_with("!!!") || line.ends_with(" failed]"),
            }
        }

        // A test whose teardown fails is listed as both passed and failed.
        report.passed.retain(|test| !report.failed.contains(test));
        report
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_of_pytest_are_read_without_messages_and_logs() {
        let report = Report::parse(
            "ERROR    rq:worker.py:7 logged\nPASSED a.py::one\nPASSED a.py::two\n\
             ERROR a.py::two - teardown\nFAILED a.py::three[x y] - assert 1 - 2",
        );
        assert_eq!(report.passed.into_iter().collect::<Vec<_>>(), ["a.py::one"]);
        assert_eq!(
            report.failed.into_iter().collect::<Vec<_>>(),
            ["a.py::three[x y]", "a.py::two"]
        );
        assert!(!report.aborted);
    }

    #[test]
    fn failed_subtest_fails_its_test() {
        let report = Report::parse("PASSED a.py::one\nSUBFAILED(x=1, y=2) a.py::one - assert 0");
        assert!(report.passed.is_empty());
        assert_eq!(report.failed.into_iter().collect::<Vec<_>>(), ["a.py::one"]);
    }

    #[test]
    fn panic_of_a_go_test_aborts_the_run() {
        let report = Report::parse("--- PASS: TestA (0.1s)\n--- FAIL: TestB (1s)\npanic: nil map");
        assert_eq!(report.passed.into_iter().collect::<Vec<_>>(), ["TestA"]);
        assert_eq!(report.failed.into_iter().collect::<Vec<_>>(), ["TestB"]);
        assert!(report.aborted);
    }
}
