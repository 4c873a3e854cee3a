//! The results of the scaling runs, and their tables.

use flin_bench::report::{Host, Results, Section, Table, latency, or_dash};
use serde::{Deserialize, Serialize};

use super::data::Data;
use super::writers::Writes;

/// The latest run for each data kind, size and binary, as written to the `--out` JSON file.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Report {
    runs: Vec<Run>,
}

/// The results of all steps with one kind of data.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Run {
    #[serde(flatten)]
    pub(super) host: Host,
    pub(super) flin: String,
    /// Whether the nodes ran the last release.
    pub(super) is_release: bool,
    pub(super) data: Data,
    pub(super) percent: u32,
    pub(super) connections: u32,
    pub(super) load_seconds: f64,
    /// The writers' performance while no replicas are moving.
    pub(super) rest_on_three: Writes,
    pub(super) rest_on_five: Option<Writes>,
    /// The steps. If a step does not finish, it is the last one.
    pub(super) steps: Vec<Step>,
    /// The number of writes that were acknowledged and read back.
    pub(super) acknowledged: u64,
}

/// The results of one membership change.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Step {
    pub(super) name: String,
    /// Whether the step starts or ends with five nodes.
    pub(super) has_five_nodes: bool,
    pub(super) time: Wait,
    /// The amount of live data that was moved.
    pub(super) bytes_moved: u64,
    pub(super) writes: Writes,
    pub(super) elections: usize,
    pub(super) peak_mib: u64,
    /// The time from the end of the step until the moved replicas' disk space was freed, or `None`
    /// if the benchmark did not wait for that.
    pub(super) space: Option<Wait>,
}

/// The time until a condition was met or the wait timed out.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Wait {
    pub(super) seconds: f64,
    pub(super) has_ended: bool,
}

impl Report {
    /// Adds a run, replacing any earlier run with the same data, size and binary.
    pub(super) fn insert(&mut self, run: Run) {
        let order = |run: &Run| (run.data, run.is_release, std::cmp::Reverse(run.percent));
        self.runs.retain(|other| order(other) != order(&run));
        self.runs.push(run);
        self.runs.sort_by_key(order);
    }
}

impl Results for Report {
    const MARKER: &str = "cargo xtask bench --scaling";

    fn section(&self) -> Section {
        // The runs with less data or with the last release only serve as comparisons.
        let is_shown = |run: &&Run| run.percent == 100 && !run.is_release;
        let runs: Vec<_> = self.runs.iter().filter(is_shown).collect();
        let Some(first) = runs.first() else {
            return Section::new("The current version has no results at the full size.".to_owned());
        };

        let mut idle = Table::new(
            &["data"],
            &["load time", "writes/s on 3 nodes", "writes/s on 5 nodes", "writes verified"],
        );
        let rate = |writes: &Writes| format!("{:.0}", writes.per_second);
        for run in &runs {
            let figures = [
                format!("{:.0} s", run.load_seconds),
                rate(&run.rest_on_three),
                or_dash(run.rest_on_five.as_ref().map(rate)),
                run.acknowledged.to_string(),
            ];
            idle.row(&[run.data.name()], figures);
        }

        let mut section = Section::new(first.host.describe(&format!("Flin {}", first.flin)));
        section.push(steps_table(&runs));
        section.push("The write rates while no replicas are moving, and the totals of each run:");
        section.push(idle);
        section
    }
}

/// The titles of the figures that [`Step::figures`] returns.
const STEP_COLUMNS: [&str; 10] = [
    "GiB moved",
    "time",
    "s/GiB",
    "failed writes",
    "longest wait",
    "p99",
    "write rate",
    "unplanned elections",
    "peak memory",
    "space freed after",
];

/// Builds a table with a row for each step of each run.
pub(super) fn steps_table(runs: &[&Run]) -> Table {
    let mut table = Table::new(&["data", "step"], &STEP_COLUMNS);
    for run in runs {
        for step in &run.steps {
            let on_five = run.rest_on_five.as_ref().filter(|_| step.has_five_nodes);
            table.row(&[run.data.name(), &step.name], step.figures(&run.rest_on_three, on_five));
        }
    }
    table
}

impl Step {
    /// Formats the step as one line for the console.
    pub(super) fn line(&self, rest: &Writes) -> String {
        let figures = STEP_COLUMNS.iter().zip(self.figures(rest, None));
        let mut parts: Vec<_> =
            figures.map(|(title, figure)| format!("{title} {figure}")).collect();
        parts.extend(self.writes.error.clone());
        format!("{}: {}", self.name, parts.join("; "))
    }

    /// Formats the step's figures. A step from or to five nodes is also compared with five idle
    /// nodes, because they share the same cores.
    fn figures(&self, rest: &Writes, on_five: Option<&Writes>) -> [String; 10] {
        let Self { time, bytes_moved, writes, elections, peak_mib, space, .. } = self;
        let gib = *bytes_moved as f64 / f64::from(1 << 30);
        let per_gib = (time.has_ended && gib > 0.0).then(|| format!("{:.1}", time.seconds / gib));
        let rate = |rest: &Writes| format!("{:.2}x", writes.per_second / rest.per_second);
        [
            format!("{gib:.2}"),
            time.cell(),
            or_dash(per_gib),
            writes.failed.to_string(),
            latency(writes.longest_us),
            latency(writes.p99_us),
            [rest].into_iter().chain(on_five).map(rate).collect::<Vec<_>>().join(", "),
            elections.to_string(),
            format!("{peak_mib} MiB"),
            or_dash(space.map(Wait::cell)),
        ]
    }
}

impl Wait {
    fn cell(self) -> String {
        let Self { seconds, has_ended } = self;
        if has_ended { format!("{seconds:.1} s") } else { format!("over {seconds:.0} s") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(percent: u32, is_release: bool, seconds: f64, has_ended: bool) -> Run {
        let writes = |per_second| Writes { per_second, ..Writes::default() };
        let step = Step {
            name: "replace".into(),
            has_five_nodes: false,
            time: Wait { seconds, has_ended },
            bytes_moved: (10 << 30) * u64::from(percent) / 100,
            writes: writes(40.0),
            elections: 0,
            peak_mib: 500,
            space: None,
        };
        Run {
            host: Host::default(),
            flin: "1.0.0".into(),
            is_release,
            data: Data::Values,
            percent,
            connections: 16,
            load_seconds: 1.0,
            rest_on_three: writes(100.0),
            rest_on_five: None,
            steps: vec![step],
            acknowledged: 1,
        }
    }

    #[test]
    fn only_the_last_full_run_of_the_current_version_is_shown() {
        let mut report = Report::default();
        report.insert(run(10, true, 15.0, false));
        report.insert(run(100, false, 999.0, true));
        report.insert(run(10, false, 5.0, true));
        report.insert(run(100, false, 100.0, true));

        let text = report.section().to_string();
        let row = "| values | replace | 10.00 | 100.0 s | 10.0 | 0 | 0 µs | 0 µs | 0.40x | 0 | \
                   500 MiB | - |";
        assert!(text.contains(row), "{text}");
        assert_eq!(text.matches("| replace |").count(), 1, "{text}");
    }

    #[test]
    fn step_that_timed_out_has_no_speed() {
        let text = steps_table(&[&run(10, true, 15.0, false)]).to_string();
        assert!(text.contains("| over 15 s | - |"), "{text}");
    }

    #[test]
    fn committed_page_shows_the_committed_figures_of_scaling() {
        flin_bench::report::assert_page_shows::<Report>("scaling.json");
    }
}
