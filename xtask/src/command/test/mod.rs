//! `cargo xtask test`: runs the stages of a tier ([`catalog`]), and prints a summary.

mod cargo_tests;
mod catalog;
mod long_tests;
mod parts;
mod scenarios;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use clap::{ArgGroup, Args};

use self::catalog::{Action, Phase, Scope, Stage, Tier};
use super::{sim, up};
use crate::cargo::{ALL_PROGRAMS, Profile};
use crate::libtest::Tests;
use crate::packages::{self, Purpose};
use crate::progress::Progress;
use crate::record::{Record, Units, stage_of};
use crate::stages::Stages;
use crate::workspace::{BuildMode, Workspace};
use crate::{azurite, cargo, cluster, conda, gotools, parallel, released, rocksdb};

/// The options that turn off resuming. A run with any of these options never skips tests that
/// passed earlier.
const NON_RESUMING_OPTIONS: [&str; 3] = ["fast", "scenario", "package"];

/// Options of `test`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("long_tier").args(["long", "part"]))]
pub(crate) struct Options {
    /// Run only the format and tidy checks, the tests that start no server, and a few simulated
    /// clusters
    #[arg(long, conflicts_with = "long_tier")]
    fast: bool,
    /// Run every stage, with more seeds and all scenarios. Skips tests that have already passed on
    /// this commit
    #[arg(long)]
    long: bool,
    /// Run only these parts of the long tier, separated by commas (see
    /// docs/internals/testing.md)
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    #[arg(conflicts_with_all = ["only", "scenario", "package"])]
    part: Vec<String>,
    /// With --long or --part: run the selected tests again, even if they have already passed
    #[arg(long, requires = "long_tier", conflicts_with_all = NON_RESUMING_OPTIONS)]
    restart: bool,
    /// With --long or --part: start no more tests after this many minutes, and fail if any remain
    #[arg(
        long,
        value_name = "MINUTES",
        requires = "long_tier",
        conflicts_with_all = NON_RESUMING_OPTIONS
    )]
    stop_after: Option<u32>,
    /// Test a release build: fully optimized, and without conda-forge's RocksDB and Kubernetes
    #[arg(long, conflicts_with = "package")]
    release: bool,
    /// Run only these stages, separated by commas (listed in docs/internals/testing.md)
    #[arg(long, value_name = "STAGE", value_delimiter = ',')]
    only: Vec<String>,
    /// Run only these scenarios in the kind cluster, separated by commas
    #[arg(long, value_name = "NAME", value_delimiter = ',', conflicts_with_all = ["fast", "only"])]
    scenario: Vec<String>,
    /// Run only this package's tests, using the dev profile, which is the fastest to recompile
    #[arg(short, long, conflicts_with_all = ["fast", "long", "only", "scenario"])]
    package: Option<String>,
    /// With --package: additional arguments for `cargo test`, such as the name of a test
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, requires = "package")]
    #[arg(conflicts_with_all = ["fast", "long", "part", "only", "scenario", "release"])]
    arguments: Vec<String>,
}

pub(crate) fn test(workspace: &Workspace, options: Options) -> Result<ExitCode> {
    let mode = if options.release { BuildMode::Release } else { BuildMode::Local };
    let workspace = &workspace.in_mode(mode);
    let progress = Progress::start(workspace);
    if let Some(package) = &options.package {
        return test_package(workspace, &progress, package, &options.arguments);
    }

    let has_parts = !options.part.is_empty();
    let tier = match options {
        Options { fast: true, .. } => Tier::Fast,
        _ if options.long || has_parts => Tier::Long,
        _ => Tier::Default,
    };

    let units = has_parts.then(|| parts::units_of(&options.part)).transpose()?;
    let only = match &units {
        Some(units) => units.iter().map(|unit| stage_of(unit).to_owned()).collect(),
        None if options.scenario.is_empty() => options.only,
        None => vec!["scenarios".into()],
    };
    let chosen = catalog::choose(tier, &only)?;

    let resumes = tier == Tier::Long && options.scenario.is_empty();
    let stop_after = options.stop_after.map(|minutes| Duration::from_secs(60) * minutes);
    let record =
        if resumes { Record::resume(workspace, stop_after) } else { Record::open(workspace) };
    if options.restart {
        let stages: Vec<_> = chosen.iter().map(|stage| stage.name.to_owned()).collect();
        record.forget(units.as_ref().unwrap_or(&stages))?;
    }

    println!("cargo xtask test (logs are in {})", workspace.cache.join("log").display());
    if resumes {
        println!("{}", record.introduction());
    }
    let mut run = TestRun {
        workspace,
        progress: &progress,
        chosen,
        tier,
        units,
        scenarios: options.scenario,
        record: &record,
        results: Stages::new(&progress),
    };
    run.skip_passed();
    run.run_all();

    let code = run.results.finish("test");
    if resumes {
        let mut left = parts::all();
        left.retain(|part| !part.units.iter().all(|unit| record.has_passed(unit)));

        let left: Vec<_> = left.iter().map(|part| part.name).collect();
        println!("{}", record.closing_message(&left));
    }
    Ok(code)
}

fn test_package(
    workspace: &Workspace,
    progress: &Progress,
    package: &str,
    arguments: &[String],
) -> Result<ExitCode> {
    progress.step("packages", |step| packages::ensure(step, Purpose::Build))?;
    progress.step("conda packages", |step| conda::ensure(workspace, step))?;
    if package == "flin-backup" {
        progress.step("Azurite", |step| azurite::ensure(workspace, step))?;
    }
    progress.step("RocksDB library", |step| rocksdb::ensure(workspace, step))?;

    // Don't build the releases here, because that would make testing a single package too slow. A
    // test that needs a release reports that it is missing.
    let tests = cargo_tests::package_test_command(workspace, package, arguments)?;
    // Cargo and the tests have already printed any errors.
    Ok(if tests.shown().is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The selected stages, and their results so far.
struct TestRun<'a> {
    workspace: &'a Workspace,
    progress: &'a Progress,
    chosen: Vec<&'static Stage>,
    tier: Tier,
    /// The units of the selected parts, if the run is limited to certain parts.
    units: Option<Vec<String>>,
    /// The scenarios to run instead of the tier's own scenarios.
    scenarios: Vec<String>,
    record: &'a Record,
    results: Stages<'a>,
}

impl TestRun<'_> {
    /// Removes the stages that have already passed, so that nothing is installed or built for them.
    fn skip_passed(&mut self) {
        self.chosen.retain(|stage| {
            let passed = self.record.passed_earlier(stage.name);
            passed.inspect(|tests| self.results.passed_earlier(stage.name, *tests)).is_none()
        });
    }

    fn run_all(&self) {
        self.run_phase(Phase::Sources);
        if self.will_run(Phase::Busy) && !(self.install() && self.compile()) {
            return self.results.not_run("everything else", "there is no build to test");
        }

        let foreground = || {
            parallel::join(|| self.run_phase(Phase::Busy), || self.run_phase(Phase::Waiting));
            self.run_phase(Phase::Exclusive);
        };
        parallel::join(|| self.run_phase(Phase::Background), foreground);

        // Start the cluster last. It uses CPU time even when idle, and it would compete with the
        // background stages, because their low priority has no effect relative to containers.
        if self.will_run(Phase::Cluster) && !self.results.group("up", || self.bring_up()) {
            return self.results.not_run("tests in kind", "there is no cluster");
        }
        self.run_phase(Phase::Cluster);
    }

    /// Returns whether any selected stage is in this phase or a later one, and there is still time
    /// to start it.
    fn will_run(&self, phase: Phase) -> bool {
        self.chosen.iter().any(|stage| stage.phase >= phase) && !self.record.is_time_up()
    }

    /// Returns whether the selected stages need no servers and no binaries other than the
    /// simulation.
    fn needs_only_a_compiler(&self) -> bool {
        self.chosen.iter().all(|stage| stage.needs_only_a_compiler())
    }

    fn run_phase(&self, phase: Phase) {
        for stage in self.chosen.iter().filter(|stage| stage.phase == phase) {
            self.run_stage(stage);
        }
    }

    fn run_stage(&self, stage: &Stage) {
        if self.record.is_time_up() {
            return self.results.stopped(stage.name);
        }

        let counts_for_long_tier = !stage.grows || self.tier == Tier::Long;
        let units =
            if counts_for_long_tier { self.record.units(stage.name) } else { Units::default() };
        let units = units.limited_to(self.units.as_deref());
        let scope = Scope { tier: self.tier, scenarios: &self.scenarios, units };

        match stage.action {
            Action::Check(run) => self.results.check(stage.name, |step| {
                let no_tests = Tests { programs: 1, ..Tests::default() };
                units.finish(run(self.workspace, step).map(|()| no_tests)).map(drop)
            }),
            Action::Tests(run) => self.results.tests(stage.name, |step| {
                let result = run(self.workspace, step, &scope);
                // Running only some scenarios does not count as passing the whole stage.
                if self.scenarios.is_empty() { units.finish(result) } else { result }
            }),
        };
    }

    fn bring_up(&self) -> Result<()> {
        up::bring_up_for_tests(self.workspace, self.progress, Profile::Tested)?;

        // A killed run leaves its scenario's namespace behind, with pods still running.
        if self.tier == Tier::Long {
            self.progress.step("remove old namespaces", |step| {
                scenarios::remove_namespaces(self.workspace, step)
            })?;
        }
        Ok(())
    }

    /// Installs the stages' prerequisites. Returns whether it succeeded.
    fn install(&self) -> bool {
        if self.needs_only_a_compiler() {
            return self.results.check("packages", |step| packages::ensure(step, Purpose::Build));
        }
        let purpose = if self.scenarios.is_empty() { Purpose::Test } else { Purpose::Cluster };
        self.results.check("packages", |step| {
            packages::ensure(step, purpose)?;
            conda::ensure(self.workspace, step)
        })
    }

    /// Compiles Flin and its tests, while concurrently preparing Kubernetes if it is needed.
    /// Returns whether the tests can run.
    fn compile(&self) -> bool {
        // The fuzz targets have their own build.
        if self.chosen.iter().all(|stage| stage.name == "fuzz") {
            return true;
        }

        let Self { workspace, progress, .. } = *self;
        let kubernetes = || {
            up::prepare(workspace, progress)?;
            cluster::prepare(workspace, progress)?;
            progress.step("helm", |step| gotools::ensure_helm(workspace, step))
        };
        let flin = || {
            progress.step("RocksDB library", |step| rocksdb::ensure(workspace, step))?;

            // Building binaries and tests together keeps all cores busy until the build finishes.
            let mut targets = if self.needs_only_a_compiler() {
                vec!["--bin", "flin-sim"]
            } else {
                ALL_PROGRAMS.into()
            };
            if self.chosen.iter().any(|stage| stage.runs_cargo_tests()) {
                targets.push("--tests");
            }
            progress.step("compile Flin", |step| cargo::build_targets(workspace, step, targets))?;

            if self.chosen.iter().any(|stage| stage.name == "process-tests") {
                progress.step("Azurite", |step| azurite::ensure(workspace, step))?;
                progress.step("compile the last release", |step| {
                    released::ensure_last(workspace, step)
                })?;
            }
            if self.chosen.iter().any(|stage| stage.name == "mutants") {
                // Compile these up front, because a background build would hold cargo's lock and
                // block other stages. Ignore failures, which will recur and be reported in the
                // stage.
                progress.step("compile mutants", |step| sim::compile_mutants(workspace, step)).ok();
            }
            Ok(())
        };

        // Ignore a Kubernetes failure here. It will recur and be reported when the cluster starts.
        let kubernetes = || self.will_run(Phase::Cluster).then(kubernetes);
        self.results.group("compile", || up::join_if_memory_allows(kubernetes, flin)?.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_run_that_resumes_can_stop_or_restart() {
        let is_accepted = |line: &str| {
            let command = Options::augment_args(clap::Command::new("test"));
            command.try_get_matches_from(line.split(' ')).is_ok()
        };
        assert!(is_accepted("test --long --only soak --restart --stop-after 45"));
        assert!(is_accepted("test --part fuzz,mutants --restart --stop-after 45 --release"));
        assert!(!is_accepted("test --part fuzz --only soak"));
        assert!(!is_accepted("test --part fuzz --fast"));
        assert!(!is_accepted("test --part fuzz mutants"));
        assert!(!is_accepted("test --fast --deny-skip"));
        assert!(!is_accepted("test --restart"));
        assert!(!is_accepted("test --fast --stop-after 45"));
        assert!(!is_accepted("test --long --scenario scale --stop-after 45"));
    }
}
