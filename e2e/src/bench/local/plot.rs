//! Charts of latency against throughput. Each store is a line, and each point on it is a connection
//! count. The upper panel shows the median and the lower panel the 99th percentile.

use std::error::Error;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, anyhow};
use plotters::coord::Shift;
use plotters::prelude::*;

use super::report::{Report, Run};
use super::system::System;
use super::workload::{SETTINGS, Workload};
use crate::bench::document::STRINGS;
use crate::bench::document::latency;

/// The width and height of a chart.
const PIXELS: (u32, u32) = (860, 840);

/// A chart of the unpipelined workloads whose titles share a prefix.
struct Drawing {
    /// The chart's path, relative to the page's directory.
    file: &'static str,
    title: &'static str,
    begins: &'static str,
}

const DRAWINGS: [Drawing; 2] = [
    Drawing {
        file: "benchmarks/local-set.svg",
        title: "SET 256 B: 1 to 256 connections",
        begins: "SET 256 B, ",
    },
    Drawing {
        file: "benchmarks/local-get.svg",
        title: "GET 256 B: 1 to 256 connections",
        begins: "GET 256 B, ",
    },
];

/// Each store's points, in order of increasing connection count. A point is a rate in requests per
/// second and a latency in microseconds.
type Lines = Vec<(System, Vec<(f64, f64)>)>;

/// Draws all charts under `folder`, the directory that contains the page.
///
/// # Errors
/// Fails if a file cannot be written.
pub(super) fn draw_all(report: &Report, folder: &Path) -> Result<()> {
    for drawing in &DRAWINGS {
        let path = folder.join(drawing.file);
        let svg = draw(report, drawing).map_err(|why| anyhow!("draw {}: {why}", path.display()))?;
        fs::write(&path, svg).with_context(|| format!("write {}", path.display()))?;
        println!("drawing: {}", path.display());
    }
    Ok(())
}

/// Returns the Markdown that embeds the charts in the page.
pub(super) fn references() -> String {
    let mut text = String::new();
    for Drawing { file, title, .. } in &DRAWINGS {
        write!(text, "\n![{title}]({file})\n").expect(STRINGS);
    }
    text
}

fn lines(report: &Report, begins: &str, latency_us: fn(&Run) -> f64) -> Lines {
    let three =
        SETTINGS.iter().find(|setting| setting.with_peers).expect("three nodes are measured");
    let is_drawn =
        |workload: &&Workload| workload.title.starts_with(begins) && workload.pipeline == 1;
    let mut workloads: Vec<&Workload> = three.workloads.iter().filter(is_drawn).collect();
    workloads.sort_by_key(|workload| workload.connections);

    let line = |system| {
        let point = |workload: &&Workload| {
            let rate = report.spread(workload.title, system, |run| Some(run.per_second))?;
            let latency = report.spread(workload.title, system, |run| Some(latency_us(run)))?;
            Some((rate.median, latency.median))
        };
        (system, workloads.iter().filter_map(point).collect::<Vec<_>>())
    };
    System::ALL.into_iter().map(line).filter(|(_, points)| !points.is_empty()).collect()
}

fn draw(
    report: &Report,
    Drawing { title, begins, .. }: &Drawing,
) -> Result<String, Box<dyn Error>> {
    let mut svg = String::new();
    {
        let area = SVGBackend::with_string(&mut svg, PIXELS).into_drawing_area();
        area.fill(&WHITE)?;
        let panels = area.titled(title, ("sans-serif", 18))?.split_evenly((2, 1));
        draw_panel(&panels[0], "median latency", &lines(report, begins, |run| run.p50_us))?;
        draw_panel(&panels[1], "99th percentile", &lines(report, begins, |run| run.p99_us))?;
        area.present()?;
    }
    Ok(svg)
}

/// Draws one panel of a chart. Both axes are logarithmic, because the stores are far apart.
fn draw_panel(
    area: &DrawingArea<SVGBackend<'_>, Shift>,
    name: &str,
    lines: &Lines,
) -> Result<(), Box<dyn Error>> {
    let points = || lines.iter().flat_map(|(_, points)| points);
    let bounds = |values: &mut dyn Iterator<Item = f64>| {
        let (low, high) =
            values.fold((f64::MAX, 1.0), |(low, high), value| (value.min(low), value.max(high)));
        low.min(high).max(1.0) / 1.5..high * 1.5
    };
    let rates = bounds(&mut points().map(|(rate, _)| *rate));
    let latencies = bounds(&mut points().map(|(_, latency)| *latency));

    let mut chart = ChartBuilder::on(area)
        .margin(14)
        .x_label_area_size(42)
        .y_label_area_size(72)
        .build_cartesian_2d(rates.log_scale(), latencies.log_scale())?;
    chart
        .configure_mesh()
        .x_desc("requests per second")
        .y_desc(name)
        .x_label_formatter(&|rate| format!("{rate:.0}"))
        .y_label_formatter(&|us| latency(*us as u64))
        .draw()?;

    for (index, (system, points)) in lines.iter().enumerate() {
        let style = Palette99::pick(index).stroke_width(2);
        let line = LineSeries::new(points.iter().copied(), style).point_size(4);
        chart
            .draw_series(line)?
            .label(system.title())
            .legend(move |(x, y)| PathElement::new(vec![(x, y), (x + 18, y)], style));
    }

    chart
        .configure_series_labels()
        .position(SeriesLabelPosition::UpperLeft)
        .background_style(WHITE.mix(0.8))
        .border_style(BLACK)
        .draw()?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::table::tests::{report, run};
    use super::*;

    #[test]
    fn each_measured_store_is_plotted_as_a_line() {
        let mut runs = Vec::new();
        for (title, per_second) in
            [("SET 256 B, 16 connections", 6_000.0), ("SET 256 B, 1 connection", 900.0)]
        {
            runs.push(run(System::FlinThree, 1, per_second));
            runs.last_mut().expect("it was pushed").title = title.to_owned();
        }
        let report = report(runs);
        let lines = lines(&report, "SET 256 B, ", |run| run.p50_us);
        assert_eq!(lines, [(System::FlinThree, vec![(900.0, 900.0), (6_000.0, 900.0)])]);
        let svg = draw(&report, &DRAWINGS[0]).expect("a drawing");
        assert!(svg.starts_with("<svg") && svg.contains("Flin, three nodes"), "{svg}");
        assert!(draw(&report, &DRAWINGS[1]).is_ok(), "nothing is drawn as nothing");
    }
}
