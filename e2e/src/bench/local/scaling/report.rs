//! The results of the scaling runs, and their tables. Results that miss their goal are shown in
//! bold.

use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

use super::data::Data;
use super::writers::Writes;
use crate::bench::document::{STRINGS, latency};
use crate::bench::environment::Host;
use crate::bench::local::nodes::MEMORY_MIB;

/// The goals that the results are judged against.
const WAIT_US_MAX: u64 = 1_000_000;
const RATE_RATIO_MIN: f64 = 0.5;
const SPACE_SECONDS_MAX: f64 = 120.0;
const TO_TENTH_MAX: f64 = 1.5;
const TO_RELEASE_MAX: f64 = 2.0;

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

    pub(super) fn figures(&self) -> String {
        let Some(first) = self.runs.first() else { return String::new() };
        let mut text = format!(
            "{}.\n\n| data | Flin | step | GiB moved | time | s/GiB | failed writes | longest wait \
             | p99 | rate to rest | unplanned elections | peak memory | space free after \
             |\n|---|---|---|---:|---:|---:|---:|---:|---:|---:|---:|---:|---:|\n",
            first.host.summary(),
        );

        for run in &self.runs {
            for step in &run.steps {
                let on_five = run.rest_on_five.as_ref().filter(|_| step.has_five_nodes);
                let cells = step.cells(&run.rest_on_three, on_five).join(" | ");
                writeln!(text, "| {} | {} | {} | {cells} |", run.title(), run.flin, step.name)
                    .expect(STRINGS);
            }
        }

        text += &self.comparison();
        text.push('\n');
        text.extend(self.runs.iter().map(Run::note));
        text
    }

    /// Builds the table that compares the times for the full data set with those for 10% of it, and
    /// the times for 10% with the last release.
    fn comparison(&self) -> String {
        let mut rows = String::new();
        for run in self.runs.iter().filter(|run| run.percent == 100 && !run.is_release) {
            for step in run.steps.iter().filter(|step| step.time.has_ended) {
                let other = |percent, is_release| {
                    let wanted = (run.data, percent, is_release);
                    let run = self.runs.iter().find(|other_run| {
                        (other_run.data, other_run.percent, other_run.is_release) == wanted
                    });
                    run?.steps.iter().find(|other| other.name == step.name)
                };
                let to_tenth = other(10, false).and_then(|tenth| step.to_tenth(tenth));
                let tenths = other(10, false).zip(other(10, true));
                let to_release = tenths.map(|(tenth, released)| tenth.to_release(released));
                if to_tenth.is_some() || to_release.is_some() {
                    let cells = [to_tenth, to_release].map(or_dash).join(" | ");
                    writeln!(rows, "| {} | {} | {cells} |", run.data.name(), step.name)
                        .expect(STRINGS);
                }
            }
        }

        if rows.is_empty() {
            return rows;
        }
        format!(
            "\n| data | step | s/GiB to a tenth of the data | time to the last release, with a \
             tenth |\n|---|---|---:|---:|\n{rows}"
        )
    }
}

impl Run {
    fn title(&self) -> String {
        match self.percent {
            100 => self.data.name().to_owned(),
            percent => format!("{}, {percent}%", self.data.name()),
        }
    }

    fn note(&self) -> String {
        let on_five = self
            .rest_on_five
            .as_ref()
            .map(|writes| format!(" and {:.0} on five", writes.per_second));
        format!(
            "- {}, Flin {}: loaded in {:.0} s. At rest {} connections made {:.0} writes a second \
             on three nodes{}. All {} acknowledged writes were read back.\n",
            self.title(),
            self.flin,
            self.load_seconds,
            self.connections,
            self.rest_on_three.per_second,
            on_five.unwrap_or_default(),
            self.acknowledged,
        )
    }
}

impl Step {
    /// Formats the step as one line for the console.
    pub(super) fn line(&self, rest: &Writes) -> String {
        let [gib, time, per_gib, failed, longest, p99, rate, elections, peak, space] =
            self.cells(rest, None);
        let error = self.writes.error.as_ref().map(|error| format!(" ({error})"));
        format!(
            "{}: {time} for {gib} GiB, {per_gib} s/GiB; {failed} failed writes{}, longest wait \
             {longest}, p99 {p99}, rate {rate}; {elections} unplanned elections; peak {peak} of \
             {MEMORY_MIB}; space free after {space}",
            self.name,
            error.unwrap_or_default(),
        )
    }

    /// Formats the step's table cells. A step from or to five nodes is also compared with five idle
    /// nodes, because they share the same cores.
    fn cells(&self, rest: &Writes, on_five: Option<&Writes>) -> [String; 10] {
        let Self { time, writes, elections, peak_mib, space, .. } = self;
        let rate = |rest: &Writes| {
            let ratio = writes.per_second / rest.per_second;
            marked(format!("{ratio:.2}x"), ratio >= RATE_RATIO_MIN)
        };
        [
            format!("{:.2}", self.gib_moved()),
            time.cell(f64::INFINITY),
            or_dash(self.seconds_per_gib().map(|seconds| format!("{seconds:.1}"))),
            marked(writes.failed.to_string(), writes.failed == 0),
            marked(latency(writes.longest_us), writes.longest_us < WAIT_US_MAX),
            latency(writes.p99_us),
            [rest].into_iter().chain(on_five).map(rate).collect::<Vec<_>>().join(", "),
            marked(elections.to_string(), *elections == 0),
            marked(format!("{peak_mib} MiB"), *peak_mib <= MEMORY_MIB),
            or_dash(space.map(|space| space.cell(SPACE_SECONDS_MAX))),
        ]
    }

    fn gib_moved(&self) -> f64 {
        self.bytes_moved as f64 / f64::from(1 << 30)
    }

    fn seconds_per_gib(&self) -> Option<f64> {
        (self.time.has_ended && self.bytes_moved > 0).then(|| self.time.seconds / self.gib_moved())
    }

    fn to_tenth(&self, tenth: &Step) -> Option<String> {
        let ratio = self.seconds_per_gib()? / tenth.seconds_per_gib()?;
        Some(marked(format!("{ratio:.2}x"), ratio.max(1.0 / ratio) <= TO_TENTH_MAX))
    }

    fn to_release(&self, released: &Step) -> String {
        let ratio = self.time.seconds / released.time.seconds;
        if !released.time.has_ended {
            return format!("below {ratio:.2}x");
        }
        marked(format!("{ratio:.2}x"), ratio <= TO_RELEASE_MAX)
    }
}

impl Wait {
    fn cell(self, seconds_max: f64) -> String {
        let Self { seconds, has_ended } = self;
        if !has_ended {
            return format!("**not in {seconds:.0} s**");
        }
        marked(format!("{seconds:.1} s"), seconds <= seconds_max)
    }
}

fn marked(figure: String, meets_goal: bool) -> String {
    if meets_goal { figure } else { format!("**{figure}**") }
}

fn or_dash(figure: Option<String>) -> String {
    figure.unwrap_or_else(|| "-".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::document::tests::page_shows;
    use crate::bench::environment::tests::host;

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
            host: host(),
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
    fn last_runs_are_compared_and_missed_goals_are_bold() {
        let mut report = Report::default();
        report.insert(run(10, true, 15.0, false));
        report.insert(run(100, false, 999.0, true));
        report.insert(run(10, false, 5.0, true));
        report.insert(run(100, false, 100.0, true));

        let text = report.figures();
        let row = "| values | 1.0.0 | replace | 10.00 | 100.0 s | 10.0 | 0 | 0 µs | 0 µs | \
                   **0.40x** | 0 | 500 MiB | - |";
        assert!(text.contains(row) && !text.contains("999"), "{text}");
        assert!(text.contains("| **not in 15 s** | - |"), "{text}");
        assert!(text.contains("| values | replace | **2.00x** | below 0.33x |"), "{text}");
    }

    #[test]
    fn committed_page_shows_the_committed_figures_of_scaling() {
        page_shows("scaling.json", super::super::PART, Report::figures);
    }
}
