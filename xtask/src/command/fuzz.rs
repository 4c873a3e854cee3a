//! `cargo xtask fuzz`: runs the fuzz targets of all decoders.
//!
//! The targets are in `testing/fuzz/`. That package is outside the workspace, because all of its
//! dependencies must be compiled with the coverage counters that guide the fuzzer. Neither nightly
//! Rust nor cargo-fuzz is required: xtask passes the same flags that cargo-fuzz uses for a build
//! without a sanitizer, and `libfuzzer-sys` bundles libFuzzer.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::Args;
use flin_kit::log::tail_of_file;

use crate::cargo::cargo_without_rocksdb;
use crate::libtest::Tests;
use crate::parallel::on_each_core;
use crate::progress::{Progress, Step};
use crate::record::Units;
use crate::shell::{Run, run};
use crate::workspace::Workspace;

/// The rustc flags that instrument branches and comparisons to guide libFuzzer.
const RUSTFLAGS: [&str; 9] = [
    "-Cpasses=sancov-module",
    "-Cllvm-args=-sanitizer-coverage-level=4",
    "-Cllvm-args=-sanitizer-coverage-inline-8bit-counters",
    "-Cllvm-args=-sanitizer-coverage-pc-table",
    "-Cllvm-args=-sanitizer-coverage-trace-compares",
    "-Cllvm-args=-simplifycfg-branch-fold-threshold=0",
    "--cfg=fuzzing",
    "-Cdebug-assertions",
    "-Coverflow-checks",
];

/// The directory in the cache that the targets are built in.
const TARGET_DIR: &str = "fuzz-target";

/// The targets that depend on the Kubernetes types, which are the slowest to compile.
const KUBERNETES: [&str; 1] = ["flincluster"];

/// The time limit for a single input. Exceeding it counts as a failure, just like a panic.
const INPUT_SECONDS_MAX: u32 = 10;
/// The total memory limit of a target.
const TARGET_MEBIBYTES_MAX: u32 = 1024;
/// The extra time that a target gets, beyond its fuzzing time, to run the committed inputs and
/// exit.
const GRACE: Duration = Duration::from_secs(120);

/// What to fuzz, and for how long.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Run only this target, named after a file in testing/fuzz/fuzz_targets
    target: Option<String>,
    /// How long to run each target
    #[arg(long, default_value_t = 10)]
    seconds: u32,
}

pub(crate) fn fuzz(workspace: &Workspace, options: &Options) -> Result<ExitCode> {
    let progress = Progress::start(workspace);
    let mut chosen = targets(workspace)?;
    if let Some(only) = &options.target {
        let all = chosen.join(", ");
        chosen.retain(|target| target == only);
        if chosen.is_empty() {
            bail!("no target is called `{only}`; there are: {all}");
        }
    }

    let dir = progress.step("fuzz targets", |step| build(workspace, step, &chosen))?;
    let runs = on_each_core(&chosen, |target| {
        progress.step(target, |step| {
            let stats = run_target(workspace, &dir, target, options.seconds, step.log())?;
            step.note(stats.summary());
            Ok(())
        })
    });

    let failed = runs.iter().filter(|(_, run)| run.is_err()).count();
    for (_, run) in &runs {
        if let Err(error) = run {
            println!("\n{error}");
        }
    }
    println!("\nfuzz: {} targets, {failed} failed", runs.len());
    Ok(if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs every target on its committed inputs, and then fuzzes it for `seconds`. Each target counts
/// as one test and is one unit.
pub(crate) fn stage(
    workspace: &Workspace,
    step: &Step,
    seconds: u32,
    units: Units,
) -> Result<Tests> {
    let chosen = targets(workspace)?;
    let dir = build(workspace, step, &chosen)?;
    let runs = on_each_core(&chosen, |target| {
        units.run(target, || {
            let log = workspace.log(&format!("fuzz-{target}"));
            run_target(workspace, &dir, target, seconds, &log).map(|_| Tests::one_passed())
        })
    });

    let mut all = Tests::default();
    runs.iter().for_each(|(_, tests)| all += tests);
    Ok(all)
}

/// Runs clippy on all targets, which checks that they compile without paying for a full build.
pub(crate) fn lint(workspace: &Workspace, step: &Step) -> Result<()> {
    cargo(workspace)
        .args(["clippy", "--locked", "--all-features", "--", "-D", "warnings"])
        .when_idle()
        .logged(step.log())
}

/// Prepares a cargo command that runs in the fuzz targets' workspace.
fn cargo(workspace: &Workspace) -> Run {
    cargo_without_rocksdb(workspace)
        .dir(workspace.root.join("testing/fuzz"))
        .env("CARGO_TARGET_DIR", workspace.cache.join(TARGET_DIR))
}

/// Returns the sorted names of all targets.
fn targets(workspace: &Workspace) -> Result<Vec<String>> {
    let dir = workspace.root.join("testing/fuzz/fuzz_targets");
    let mut names = Vec::new();
    for entry in std::fs::read_dir(&dir).with_context(|| format!("list {}", dir.display()))? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "rs") {
            names.extend(path.file_stem().map(|name| name.to_string_lossy().into_owned()));
        }
    }
    names.sort();
    Ok(names)
}

/// Builds the chosen targets, and returns the directory that contains them.
fn build(workspace: &Workspace, step: &Step, chosen: &[String]) -> Result<PathBuf> {
    let host = host()?;

    // An explicit `--target` keeps cargo from instrumenting build scripts and macros, which would
    // fail to link. `--locked` is needed because a rewritten lock file would stop the long tier
    // from recording its results.
    let mut cargo = cargo(workspace).env("CARGO_ENCODED_RUSTFLAGS", RUSTFLAGS.join("\x1F")).args([
        "build",
        "--locked",
        "--release",
        "--target",
        &host,
    ]);
    for name in chosen {
        cargo = cargo.args(["--bin", name]);
    }
    if chosen.iter().any(|target| KUBERNETES.contains(&target.as_str())) {
        cargo = cargo.args(["--features", "kubernetes"]);
    }

    cargo.logged(step.log())?;
    Ok(workspace.cache.join(TARGET_DIR).join(host).join("release"))
}

/// Returns the target triple that rustc compiles for by default.
fn host() -> Result<String> {
    let output = run("rustc").arg("-vV").output()?;
    let host = output.lines().find_map(|line| line.strip_prefix("host: "));
    host.map(str::to_owned).context("rustc reports no host")
}

/// Runs one target on its existing inputs, and then fuzzes from those inputs for `seconds`.
fn run_target(
    workspace: &Workspace,
    dir: &Path,
    target: &str,
    seconds: u32,
    log: &Path,
) -> Result<FuzzStats> {
    let program = dir.join(target);
    let fuzz_dir = workspace.root.join("testing/fuzz");
    let corpus = workspace.cache.join("fuzz").join(target);
    std::fs::create_dir_all(&corpus).with_context(|| format!("make {}", corpus.display()))?;
    std::fs::remove_file(log).ok();

    let mut fuzzer = run(&program)
        // libFuzzer writes new inputs to the first directory, and only reads the others.
        .arg(&corpus)
        .timeout(Duration::from_secs(seconds.into()) + GRACE);
    for dir in ["corpus", "crashes"].map(|name| fuzz_dir.join(name).join(target)) {
        if dir.is_dir() {
            fuzzer = fuzzer.arg(dir);
        }
    }
    let dictionary = fuzz_dir.join("dictionaries").join(format!("{target}.dict"));
    if dictionary.is_file() {
        fuzzer = fuzzer.arg(format!("-dict={}", dictionary.display()));
    }

    let artifacts = workspace.cache.join("fuzz").join(format!("{target}-"));
    let status = fuzzer
        .arg(format!("-max_total_time={seconds}"))
        .arg(format!("-timeout={INPUT_SECONDS_MAX}"))
        .arg(format!("-rss_limit_mb={TARGET_MEBIBYTES_MAX}"))
        .arg(format!("-artifact_prefix={}", artifacts.display()))
        .arg("-print_final_stats=1")
        .env("RUST_BACKTRACE", "1")
        .status_logged(log)?;

    let output = std::fs::read(log).with_context(|| format!("read {}", log.display()))?;
    let output = String::from_utf8_lossy(&output);
    if status.success() {
        return Ok(FuzzStats::read(&output));
    }

    let Some(input) = failing_input(&output) else {
        bail!(
            "{target} exited with {status}; the end of {}:\n{}",
            log.display(),
            tail_of_file(log)
        );
    };
    let kept = save_crash_input(&fuzz_dir, target, input)?;
    bail!(
        "{target}: {}\n  the input is {}\n  to reproduce: {} {}",
        reason(&output),
        kept.display(),
        program.display(),
        kept.display()
    )
}

/// Copies an input that a target failed on into `crashes`, so that it can be committed with the
/// fix.
fn save_crash_input(own: &Path, target: &str, input: &Path) -> Result<PathBuf> {
    let dir = own.join("crashes").join(target);
    std::fs::create_dir_all(&dir).with_context(|| format!("make {}", dir.display()))?;
    let name = input.file_name().unwrap_or_default().to_string_lossy();
    let kept = dir.join(name.trim_start_matches(&format!("{target}-")));
    std::fs::copy(input, &kept).with_context(|| format!("copy {}", input.display()))?;
    Ok(kept)
}

/// The statistics that libFuzzer prints when it exits.
#[derive(Debug, Default, PartialEq, Eq)]
struct FuzzStats {
    /// The number of inputs that were run.
    runs: u64,
    /// The number of coverage points that were reached.
    coverage: u64,
    /// The number of inputs that increased coverage.
    inputs: u64,
}

impl FuzzStats {
    fn read(said: &str) -> Self {
        let number = |text: &str| text.split_whitespace().next()?.parse().ok();
        let last = |mark: &str| {
            let line = said.lines().rev().find_map(|line| line.split_once(mark));
            line.and_then(|(_, rest)| number(rest)).unwrap_or_default()
        };
        Self {
            runs: last("stat::number_of_executed_units:"),
            coverage: last(" cov: "),
            inputs: last("stat::new_units_added:"),
        }
    }

    fn summary(&self) -> String {
        let Self { runs, coverage, inputs } = self;
        format!("{runs} runs, coverage {coverage}, {inputs} new inputs")
    }
}

/// Returns the path where libFuzzer saved the failing input.
fn failing_input(said: &str) -> Option<&Path> {
    let line = said.lines().rev().find_map(|line| line.split_once("Test unit written to "));
    line.map(|(_, path)| Path::new(path.trim()))
}

/// Returns the reason why the target failed: the panic message, or libFuzzer's error message.
fn reason(said: &str) -> String {
    let panic = said.lines().skip_while(|line| !line.contains(" panicked at "));
    let panic: Vec<&str> =
        panic.take_while(|line| !line.starts_with("stack backtrace")).take(8).collect();
    if !panic.is_empty() {
        return panic.join("\n  ");
    }
    let error = said.lines().find(|line| line.contains("ERROR: ") || line.contains("ALARM: "));
    error.unwrap_or("it failed without a message").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SUCCESS_LOG: &str = "\
INFO: Seed: 1\n#2\tINITED cov: 100 ft: 120 corp: 1/1b exec/s: 0 rss: 30Mb\n\
#4096\tDONE   cov: 456 ft: 789 corp: 12/345b lim: 4096 exec/s: 1000 rss: 40Mb\n\
Done 4096 runs in 5 second(s)\nstat::number_of_executed_units: 4096\n\
stat::new_units_added:          3\n";

    const CRASH_LOG: &str = "\
thread '<unnamed>' (7) panicked at fuzz_targets/key.rs:1:1:\nattempt to add with overflow\n\
stack backtrace:\n   0: x\n==7== ERROR: libFuzzer: deadly signal\n\
artifact_prefix='/c/key-'; Test unit written to /c/key-crash-0a1b\nBase64: AA==\n";

    #[test]
    fn stats_are_read_from_the_end_of_the_run() {
        let stats = FuzzStats::read(SUCCESS_LOG);
        assert_eq!(stats, FuzzStats { runs: 4096, coverage: 456, inputs: 3 });
        assert_eq!(stats.summary(), "4096 runs, coverage 456, 3 new inputs");
        assert_eq!(failing_input(SUCCESS_LOG), None);
    }

    #[test]
    fn crash_has_its_input_and_reason() {
        assert_eq!(failing_input(CRASH_LOG), Some(Path::new("/c/key-crash-0a1b")));
        let reason = reason(CRASH_LOG);
        assert!(reason.ends_with("attempt to add with overflow"), "{reason}");
    }

    #[test]
    fn every_target_has_committed_inputs() {
        let workspace = Workspace::open().unwrap();
        let targets = targets(&workspace).unwrap();
        assert!(targets.len() > 10);
        for target in targets {
            let dir = workspace.root.join("testing/fuzz/corpus").join(&target);
            assert!(dir.read_dir().is_ok_and(|mut files| files.next().is_some()), "{target}");
        }
    }
}
