//! Formats the results as Markdown and as console output.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::plot;
use super::report::{Report, Run};
use super::system::System;
use super::workload::KEYS;
use crate::bench::document::{Part, STRINGS, latency};

/// This benchmark's section of the page.
pub(super) const PART: Part = Part("cargo xtask bench --local");

/// Summarizes the host and the versions in one sentence.
pub(super) fn environment(report: &Report) -> String {
    let others = report.others.iter().map(|(name, version)| format!(", {name} {version}"));
    format!(
        "{}; a page is written and synced in {}; Flin {}{}",
        report.host.summary(),
        latency(report.sync_us),
        report.flin,
        others.collect::<String>(),
    )
}

/// Formats a run as one line.
pub(super) fn run_line(run: &Run) -> String {
    let errors = match &run.error {
        _ if run.errors == 0 => String::new(),
        Some(first) => format!("  {} ERRORS, the first: {first}", run.errors),
        None => format!("  {} reads found nothing", run.errors),
    };
    let of_disk = |name, figure: Option<f64>| match figure {
        Some(figure) => format!("  {name} {figure:.3}"),
        None => String::new(),
    };
    format!(
        "round {} {} {:<38} {:<24} {:>8.0}/s  p50 {:>7}  p99 {:>7}  cpu {:>5.1} µs{}{}{errors}",
        run.round,
        run.workload,
        run.title,
        run.system.title(),
        run.per_second,
        latency(run.p50_us as u64),
        latency(run.p99_us as u64),
        run.cpu_us,
        of_disk("written per byte", run.written),
        of_disk("syncs per write", run.syncs),
    )
}

/// Formats the most important results for the page. The JSON file has the complete results.
pub(super) fn figures(report: &Report) -> String {
    let mut text = format!(
        "{}.\n\n{KEYS} keys for each size of values; medians of {} rounds of {} s.\n",
        environment(report),
        report.rounds,
        report.seconds,
    );

    text += &table(report, "Requests per second", true, |title, system| {
        let speed = report.spread(title, system, |run| Some(run.per_second))?;
        Some(format!("{:.0}", speed.median))
    });

    text += &table(
        report,
        "Median latency, 99th percentile, processor time of all servers per request",
        false,
        |title, system| {
            let median = |figure: fn(&Run) -> f64| {
                report.spread(title, system, |run| Some(figure(run))).map(|spread| spread.median)
            };
            Some(format!(
                "{}, {}, {:.0} µs",
                latency(median(|run| run.p50_us)? as u64),
                latency(median(|run| run.p99_us)? as u64),
                median(|run| run.cpu_us)?,
            ))
        },
    );

    text += &plot::references();
    text.push('\n');
    let mut errors = BTreeMap::<_, u64>::new();
    report.runs.iter().for_each(|run| *errors.entry(run.system.title()).or_default() += run.errors);
    for (system, count) in errors.into_iter().filter(|(_, count)| *count > 0) {
        writeln!(text, "- {system}: {count} requests failed or found nothing.").expect(STRINGS);
    }

    let used = busiest(report, |system| !system.is_peer());
    writeln!(text, "- The generator for Flin and Redis used at most {used:.0}% of a processor.")
        .expect(STRINGS);
    for peer in System::PEERS {
        let used = busiest(report, |system| system == peer);
        if used > 0.0 {
            writeln!(
                text,
                "- {}: the generator used at most {used:.0}% of a processor.",
                peer.title()
            )
            .expect(STRINGS);
        }
    }
    text
}

/// Returns the generator's highest CPU usage on any store that matches `is_one`, in percent of one
/// CPU.
fn busiest(report: &Report, is_one: impl Fn(System) -> bool) -> f64 {
    let runs = report.runs.iter().filter(|run| is_one(run.system));
    runs.map(|run| run.generator * 100.0).fold(0.0, f64::max)
}

/// Builds a table with a row for each workload and a column for each measured store. Single-node
/// and three-node Flin share a column, because no workload runs on both.
fn table(
    report: &Report,
    name: &str,
    has_ceilings: bool,
    cell: impl Fn(&str, System) -> Option<String>,
) -> String {
    let is_measured = |system: &System| report.runs.iter().any(|run| run.system == *system);
    let others: Vec<System> =
        System::ALL.into_iter().filter(|system| !system.is_flin() && is_measured(system)).collect();

    let mut text = format!("\n{name}:\n\n| | workload | Flin |");
    let mut rule = "|---|---|---:|".to_owned();
    let ceiling = has_ceilings.then_some("the generator alone");
    for column in others.iter().map(|system| system.title()).chain(ceiling) {
        write!(text, " {column} |").expect(STRINGS);
        rule += "---:|";
    }
    writeln!(text, "\n{rule}").expect(STRINGS);

    let mut titles: Vec<&str> = Vec::new();
    for run in &report.runs {
        let title = &*run.title;
        if titles.contains(&title) {
            continue;
        }
        titles.push(title);

        let flin = cell(title, System::FlinOne).or_else(|| cell(title, System::FlinThree));
        let mut cells = vec![flin];
        cells.extend(others.iter().map(|system| cell(title, *system)));
        if has_ceilings {
            cells.push(report.ceilings.get(title).map(|ceiling| format!("{ceiling:.0}")));
        }
        let cells: Vec<String> =
            cells.into_iter().map(|cell| cell.unwrap_or_else(|| "-".to_owned())).collect();
        writeln!(text, "| {} | {title} | {} |", run.workload, cells.join(" | ")).expect(STRINGS);
    }
    text
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::bench::document::tests::page_shows;
    use crate::bench::environment::tests::host;

    /// Returns a run with the given rate.
    pub(in crate::bench::local) fn run(system: System, round: u32, per_second: f64) -> Run {
        Run {
            workload: "S1".into(),
            title: "SET 1 KiB".into(),
            system,
            round,
            per_second,
            p50_us: 900.0,
            p99_us: 12_345.0,
            p999_us: 250_000.0,
            cpu_us: 12.34,
            written: Some(2.5),
            syncs: (system == System::FlinOne).then_some(0.125),
            errors: 0,
            error: None,
            generator: 0.5,
        }
    }

    /// Returns a report with the given runs.
    pub(in crate::bench::local) fn report(runs: Vec<Run>) -> Report {
        Report {
            host: host(),
            flin: "0.1.0".into(),
            others: [("Redis".to_owned(), "8.0.2".to_owned())].into(),
            sync_us: 180,
            seconds: 10,
            rounds: 3,
            ceilings: [("SET 1 KiB".to_owned(), 123_456.7)].into(),
            runs,
        }
    }

    #[test]
    fn committed_page_shows_the_committed_local_figures() {
        page_shows("local.json", PART, figures);
    }

    #[test]
    fn each_store_that_was_measured_has_a_column_of_medians() {
        let report = report(vec![
            run(System::RedisEverySecond, 1, 8_000.0),
            run(System::RedisAlways, 1, 4_000.0),
            run(System::FlinOne, 1, 3_000.0),
            run(System::FlinOne, 2, 9_000.0),
            run(System::FlinOne, 3, 6_000.0),
        ]);
        let text = figures(&report);
        let rows: Vec<&str> = text.lines().filter(|line| line.starts_with('|')).collect();
        let latencies = "900 µs, 12.3 ms, 12 µs";
        assert_eq!(
            rows,
            [
                "| | workload | Flin | Redis, fsync always | Redis, fsync every second | the \
                 generator alone |",
                "|---|---|---:|---:|---:|---:|",
                "| S1 | SET 1 KiB | 6000 | 4000 | 8000 | 123457 |",
                "| | workload | Flin | Redis, fsync always | Redis, fsync every second |",
                "|---|---|---:|---:|---:|",
                &format!("| S1 | SET 1 KiB | {latencies} | {latencies} | {latencies} |"),
            ]
        );
        assert!(
            text.contains("a page is written and synced in 180 µs; Flin 0.1.0, Redis 8.0.2."),
            "{text}"
        );
    }
}
