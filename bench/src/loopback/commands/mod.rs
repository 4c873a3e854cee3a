//! Measures the CPU time of every command on small, medium and large keys, on a single Flin node
//! and on Redis. Both sync every write.
//!
//! The requests are pipelined, so a figure is the cost of the command rather than of a round trip.
//! The commands are listed in `rows.txt`.

#[cfg(test)]
mod coverage;
mod pipeline;
mod report;
mod rows;
mod subject;
mod template;

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use clap::{Args, value_parser};
use flin_bench::report::{Host, Spread, publish};

use self::report::{Measurement, Report};
use self::rows::Row;
use self::subject::{Sample, Subject};
use self::template::Size;
use super::system::System;

const SMALL: Size = Size { keys: 1_000, elements: 10 };
const MEDIUM: Size = Size { keys: 100, elements: 500 };

/// Options of `flin-bench commands`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    local: super::Options,
    /// The number of elements in each large key.
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u64).range(1..))]
    large: u64,
}

/// Runs the benchmark, prints the tables and writes the result files.
///
/// # Errors
/// Fails if a row gets an error or has no effect. The other rows are still measured.
pub(crate) fn run(Options { local, large }: &Options) -> Result<()> {
    local.prepare()?;
    let only = local.only.as_deref().unwrap_or_default();
    let families = rows::select(only)?;
    ensure!(!families.is_empty(), "no row contains `{only}`");

    let mut report = Report {
        host: Host::read()?,
        flin: env!("CARGO_PKG_VERSION").to_owned(),
        redis: local.programs.versions()?.remove("Redis").unwrap_or_default(),
        rounds: local.rounds,
        sizes: [SMALL, MEDIUM, Size { keys: 2, elements: *large }],
        measurements: Vec::new(),
    };
    let mut failures = Vec::new();

    for family in &families {
        let began = Instant::now();
        for (index, size) in report.sizes.into_iter().enumerate() {
            let rows: Vec<_> =
                family.rows.iter().filter(|row| index == 0 || row.is_sized()).collect();
            if rows.is_empty() {
                continue;
            }

            // Start new stores, because the keys that `FLUSHALL` has deleted would slow down Flin's
            // range reads until they are compacted.
            let flin = Subject::start(System::FlinOne, local)?;
            let redis = Subject::start(System::RedisAlways, local)?;
            let redis = redis.supports(&family.fill).then_some(&redis);
            flin.fill(family, size).context("fill Flin")?;
            if let Some(redis) = redis {
                redis.fill(family, size).context("fill Redis")?;
            }
            for row in rows {
                let redis = redis.filter(|redis| redis.supports(&row.measured));
                match measure(row, size, &flin, redis, local.rounds) {
                    Ok((flin_us, redis_us)) => {
                        let row = row.text.to_owned();
                        report.measurements.push(Measurement {
                            row,
                            size: index,
                            flin_us,
                            redis_us,
                        });
                    }
                    Err(error) => failures
                        .push(format!("`{}` on {} elements: {error:#}", row.text, size.elements)),
                }
            }
        }
        println!("{}: {:.0} s", family.name, began.elapsed().as_secs_f64());
    }

    ensure!(failures.is_empty(), "some rows failed:\n{}", failures.join("\n"));
    if local.only.is_some() {
        println!("\n{}", report.section_with(usize::MAX));
        return Ok(());
    }
    publish(&report, local.out.as_deref(), &local.page)
}

/// Returns the median CPU time of a row in Flin and in Redis, in microseconds.
fn measure(
    row: &Row,
    size: Size,
    flin: &Subject,
    redis: Option<&Subject>,
    rounds: u32,
) -> Result<(f64, Option<f64>)> {
    let mut flin_samples = Vec::new();
    let mut redis_samples = Vec::new();
    for _ in 0..rounds {
        let seed = rand::random();
        flin_samples.push(flin.measure(row, size, seed).context("Flin")?);
        if let Some(redis) = redis {
            redis_samples.push(redis.measure(row, size, seed).context("Redis")?);
        }
    }

    // A mistake in a row, such as an invalid receipt, would measure a command that does nothing.
    // Some commands normally return 0, which Redis's replies reveal.
    for (index, command) in row.measured.iter().enumerate() {
        let has_content = |sample: &Sample| sample.has_content[index];
        let is_expected = redis.is_none() || redis_samples.iter().any(has_content);
        ensure!(
            flin_samples.iter().any(has_content) || !is_expected,
            "Flin's replies to {} were all nil, empty or not positive",
            command.name()
        );
    }

    let median = |samples: &[Sample]| {
        let spread = Spread::of(samples.iter().map(|sample| sample.cpu_us))?;
        Some((spread.median * 100.0).round() / 100.0)
    };
    Ok((median(&flin_samples).expect("there is at least one round"), median(&redis_samples)))
}
