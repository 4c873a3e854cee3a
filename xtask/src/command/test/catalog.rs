//! Defines the stages of `cargo xtask test`: each stage's tier, what it needs, and what it runs.

use anyhow::{Context, Result};

use super::{cargo_tests, scenarios};
use crate::command::{bench, clients, frameworks, fuzz, sim};
use crate::libtest::Tests;
use crate::progress::Step;
use crate::record::Units;
use crate::server::ServerOptions;
use crate::workspace::Workspace;
use crate::{chart, console, docs, generated, gotools, lint, monitoring, porcupine, tidy, workers};

/// How thoroughly to test. Each tier includes the tiers before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tier {
    /// Run before each commit.
    Fast,
    /// Run before each push.
    Default,
    /// Run every night and before a release. A change only needs to pass the parts that cover it.
    Long,
}

impl Tier {
    /// Returns the number of new seeds to simulate.
    pub(super) fn seeds(self) -> u64 {
        match self {
            Self::Fast => 10,
            Self::Default => 50,
            Self::Long => 5_000,
        }
    }
}

/// How long to fuzz each target after running its committed inputs.
const FUZZ_SECONDS: u32 = 60;

/// The phase in which a stage runs, which is determined by what the stage needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    /// Stages that only read the sources and need no build.
    Sources,
    /// Stages that need the build and keep the CPUs busy. They run concurrently with `Waiting`.
    Busy,
    /// Stages that need the build and mostly wait for servers and other processes.
    Waiting,
    /// Stages that need the build and must run alone, because they hold cargo's lock or run many
    /// nodes that are sensitive to timeouts.
    Exclusive,
    /// Purely CPU-bound stages, which use the CPU time left over by the three phases above.
    Background,
    /// Stages that need the kind cluster.
    Cluster,
}

/// What a stage does.
#[derive(Debug, Clone, Copy)]
pub(super) enum Action {
    /// A check that passes or fails as a whole.
    Check(fn(&Workspace, &Step) -> Result<()>),
    /// A set of tests whose results are counted individually.
    Tests(fn(&Workspace, &Step, &Scope) -> Result<Tests>),
}

/// The tests that a stage should run.
#[derive(Debug)]
pub(super) struct Scope<'a> {
    pub(super) tier: Tier,
    /// The scenarios to run instead of the tier's own scenarios.
    pub(super) scenarios: &'a [String],
    pub(super) units: Units<'a>,
}

/// A stage, and the first tier that includes it.
#[derive(Debug)]
pub(super) struct Stage {
    pub(super) name: &'static str,
    pub(super) tier: Tier,
    pub(super) phase: Phase,
    pub(super) action: Action,
    /// Whether the long tier runs more tests in this stage. If so, passing it in a shorter tier
    /// does not count towards the long tier.
    pub(super) grows: bool,
}

impl Stage {
    /// Returns whether the stage can run without servers, other languages, a browser or Docker.
    pub(super) fn needs_only_a_compiler(&self) -> bool {
        self.tier == Tier::Fast || ["mutants", "fuzz"].contains(&self.name)
    }

    /// Returns whether the stage runs the workspace's test binaries.
    pub(super) fn runs_cargo_tests(&self) -> bool {
        ["unit-tests", "process-tests", "long-tests"].contains(&self.name)
    }

    const fn extended_in_long_tier(self) -> Self {
        Self { grows: true, ..self }
    }
}

const fn check(
    name: &'static str,
    tier: Tier,
    phase: Phase,
    run: fn(&Workspace, &Step) -> Result<()>,
) -> Stage {
    Stage { name, tier, phase, action: Action::Check(run), grows: false }
}

const fn tests(
    name: &'static str,
    tier: Tier,
    phase: Phase,
    run: fn(&Workspace, &Step, &Scope) -> Result<Tests>,
) -> Stage {
    Stage { name, tier, phase, action: Action::Tests(run), grows: false }
}

/// All stages. Within a phase, stages run in this order. `docs/internals/testing.md` lists the
/// run times that the tier assignments are based on.
pub(super) const STAGES: &[Stage] = {
    use Phase::{Background, Busy, Cluster, Exclusive, Sources, Waiting};
    use Tier::{Default, Fast, Long};
    &[
        check("format", Fast, Sources, lint::format),
        check("tidy", Fast, Sources, |workspace, _| tidy::check(&workspace.root)),
        tests("xtask-tests", Fast, Sources, |workspace, step, _| {
            cargo_tests::xtask(workspace, step)
        }),
        tests("unit-tests", Fast, Busy, |workspace, step, _| cargo_tests::unit(workspace, step)),
        // Runs before the simulation, which takes much longer and can be stopped between units.
        tests("mutants", Long, Background, |workspace, step, _| sim::mutants(workspace, step)),
        tests("simulation", Fast, Background, |workspace, step, scope| {
            sim::stage(workspace, step, scope.tier.seeds(), scope.units)
        })
        .extended_in_long_tier(),
        // This stage has its own target directory, so it doesn't block other stages on cargo's
        // lock.
        check("fuzz-sources", Default, Background, fuzz::lint),
        check("clippy", Default, Exclusive, lint::clippy),
        tests("dependencies", Default, Exclusive, |workspace, step, _| {
            lint::dependencies(workspace, step)
        }),
        tests("workflows", Default, Exclusive, |workspace, step, _| {
            lint::workflows(workspace, step)
        }),
        check("generated-files", Default, Exclusive, generated::compare),
        check("chart", Default, Exclusive, |workspace, step| {
            gotools::ensure_helm(workspace, step)?;
            chart::lint(workspace, step)?;
            chart::compare_snapshots(workspace)
        }),
        check("console-sources", Default, Exclusive, console::check),
        tests("process-tests", Default, Exclusive, |workspace, step, _| {
            cargo_tests::processes(workspace, step)
        }),
        tests("frameworks", Default, Waiting, |workspace, step, _| {
            frameworks::stage(workspace, step, &frameworks::Options::default())
        }),
        tests("workers", Default, Waiting, |workspace, step, _| workers::stage(workspace, step)),
        tests("docs-site", Default, Waiting, |workspace, step, _| {
            docs::site::test(workspace, step)
        }),
        tests("docs-commands", Default, Waiting, |workspace, step, _| {
            docs::commands::local(workspace, step, &ServerOptions::default())
        }),
        tests("scenarios", Default, Cluster, |workspace, step, scope| match scope.tier {
            Long => scenarios::long(workspace, step, scope.scenarios, scope.units),
            _ => scenarios::run(workspace, step, scope.scenarios),
        })
        .extended_in_long_tier(),
        tests("long-tests", Long, Exclusive, |workspace, step, scope| {
            cargo_tests::long(workspace, step, scope.units)
        }),
        tests("porcupine", Long, Exclusive, |workspace, step, _| {
            porcupine::compare(workspace, step)
        }),
        tests("clients", Long, Exclusive, |workspace, step, _| clients::stage(workspace, step)),
        tests("worker-endurance", Long, Exclusive, |workspace, step, _| {
            workers::endurance_stage(workspace, step)
        }),
        tests("worker-installs", Long, Exclusive, |workspace, step, _| {
            workers::git_install_stage(workspace, step)
        }),
        tests("framework-suites", Long, Exclusive, |workspace, step, scope| {
            frameworks::suites_stage(workspace, step, &frameworks::Options::default(), scope.units)
        }),
        tests("console", Long, Exclusive, |workspace, step, _| {
            console::test(workspace, step, &ServerOptions::default(), None)
        }),
        check("monitoring", Long, Exclusive, |workspace, step| {
            gotools::ensure_helm(workspace, step)?;
            monitoring::check(workspace, step, &ServerOptions::default())
        }),
        tests("fuzz", Long, Exclusive, |workspace, step, scope| {
            fuzz::stage(workspace, step, FUZZ_SECONDS, scope.units)
        }),
        tests("soak", Long, Cluster, |workspace, step, scope| {
            scenarios::soak(workspace, step, scope.units)
        }),
        check("benchmarks", Long, Cluster, bench::stage),
        check("docs-kubernetes", Long, Cluster, docs::commands::kubernetes),
        check("docs-containers", Long, Cluster, docs::containers::check),
    ]
};

/// Returns the names of all stages, which together make up the long tier.
fn all_names() -> Vec<&'static str> {
    STAGES.iter().map(|stage| stage.name).collect()
}

/// Returns the named stages, or all stages in `tier` if `names` is empty.
pub(super) fn choose(tier: Tier, names: &[String]) -> Result<Vec<&'static Stage>> {
    for name in names {
        STAGES.iter().find(|stage| stage.name == name).with_context(|| {
            format!("no stage is called `{name}`; there are: {}", all_names().join(", "))
        })?;
    }
    let is_chosen = |stage: &&Stage| match names {
        [] => stage.tier <= tier,
        names => names.iter().any(|name| name == stage.name),
    };
    Ok(STAGES.iter().filter(is_chosen).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(tier: Tier, only: &[&str]) -> Result<Vec<&'static str>> {
        let only: Vec<_> = only.iter().map(ToString::to_string).collect();
        Ok(choose(tier, &only)?.iter().map(|stage| stage.name).collect())
    }

    #[test]
    fn long_tier_runs_every_stage_and_the_fast_one_needs_only_a_compiler() {
        assert_eq!(names(Tier::Long, &[]).unwrap().len(), STAGES.len());
        let fast = ["format", "tidy", "xtask-tests", "unit-tests", "simulation"];
        assert_eq!(names(Tier::Fast, &[]).unwrap(), fast);
    }

    #[test]
    fn named_stages_run_regardless_of_their_tier() {
        assert_eq!(names(Tier::Default, &["fuzz", "tidy"]).unwrap(), ["tidy", "fuzz"]);
    }

    #[test]
    fn unknown_stage_is_rejected_with_the_available_names() {
        let error = names(Tier::Default, &["tidy", "fuz"]).unwrap_err().to_string();
        assert!(error.starts_with("no stage is called `fuz`; there are: format, tidy,"), "{error}");
    }

    #[test]
    fn manual_lists_every_stage_with_its_tier() {
        let page = include_str!("../../../../docs/internals/testing.md");
        for Stage { name, tier, .. } in STAGES {
            let row = format!("| `{name}` | {} |", format!("{tier:?}").to_lowercase());
            assert!(page.contains(&row), "docs/internals/testing.md has no row {row}");
        }
    }
}
