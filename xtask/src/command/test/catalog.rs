//! The stages of `cargo xtask test`: the tier of each, what it needs, and what it runs.

use anyhow::{Context, Result};

use super::{cargo_tests, scenarios};
use crate::command::{bench, clients, frameworks, fuzz, sim};
use crate::libtest::Tests;
use crate::progress::Step;
use crate::record::Units;
use crate::server::ServerOptions;
use crate::workspace::Workspace;
use crate::{chart, console, docs, generated, gotools, lint, monitoring, porcupine, tidy, workers};

/// How much is tested. Each tier includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tier {
    /// Before each commit.
    Fast,
    /// Before each push.
    Default,
    /// Every night, and before a release. A change needs only the parts that cover it.
    Long,
}

impl Tier {
    /// How many new seeds are simulated.
    pub(super) fn seeds(self) -> u64 {
        match self {
            Self::Fast => 10,
            Self::Default => 150,
            Self::Long => 5_000,
        }
    }
}

/// How long each fuzz target runs beyond its committed inputs.
const FUZZ_SECONDS: u32 = 60;

/// When a stage runs, which follows from what it needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    /// It reads the sources, and needs no build.
    Sources,
    /// It needs the build, and keeps the CPUs busy. It runs concurrently with `Waiting`.
    Busy,
    /// It needs the build, and mostly waits for servers and other programs.
    Waiting,
    /// It needs the build, and runs alone: it holds cargo's lock, or many nodes depend on timeouts.
    Exclusive,
    /// It only computes, so it gets the CPU time that the three phases above leave.
    Background,
    /// It needs the kind cluster.
    Cluster,
}

/// What a stage does.
#[derive(Debug, Clone, Copy)]
pub(super) enum Action {
    /// It passes or fails as a whole.
    Check(fn(&Workspace, &Step) -> Result<()>),
    /// It counts its tests.
    Tests(fn(&Workspace, &Step, &Scope) -> Result<Tests>),
}

/// How much a stage tests.
#[derive(Debug)]
pub(super) struct Scope<'a> {
    pub(super) tier: Tier,
    /// The scenarios to run instead of those of the tier.
    pub(super) scenarios: &'a [String],
    pub(super) units: Units<'a>,
}

/// A stage, and the first tier that runs it.
#[derive(Debug)]
pub(super) struct Stage {
    pub(super) name: &'static str,
    pub(super) tier: Tier,
    pub(super) phase: Phase,
    pub(super) action: Action,
    /// Whether the long tier runs more of it, so that a shorter tier's run does not count there.
    pub(super) grows: bool,
}

impl Stage {
    /// Whether it runs without servers, other languages, a browser and Docker.
    pub(super) fn needs_only_a_compiler(&self) -> bool {
        self.tier == Tier::Fast || ["mutants", "fuzz"].contains(&self.name)
    }

    /// Whether it runs the test programs of the workspace.
    pub(super) fn runs_cargo_tests(&self) -> bool {
        ["unit-tests", "process-tests", "long-tests"].contains(&self.name)
    }

    const fn growing(self) -> Self {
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

/// All stages. Those of one phase run in this order. `docs/internals/development.md` has the times
/// from which the tiers were chosen.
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
        // Before the seeds, which take much longer and can be stopped between their units.
        tests("mutants", Long, Background, |workspace, step, _| sim::mutants(workspace, step)),
        tests("simulation", Fast, Background, |workspace, step, scope| {
            sim::stage(workspace, step, scope.tier.seeds(), scope.units)
        })
        .growing(),
        // It has its own target directory, so no other stage waits for cargo's lock.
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
        .growing(),
        tests("long-tests", Long, Exclusive, |workspace, step, scope| {
            cargo_tests::long(workspace, step, scope.units)
        }),
        tests("porcupine", Long, Exclusive, |workspace, step, _| {
            porcupine::compare(workspace, step)
        }),
        tests("clients", Long, Exclusive, |workspace, step, _| clients::stage(workspace, step)),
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
    ]
};

/// The names of all stages, which together are the long tier.
fn all_names() -> Vec<&'static str> {
    STAGES.iter().map(|stage| stage.name).collect()
}

/// The stages with these names, or those of `tier` if there are no names.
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
    fn named_stages_run_whatever_their_tier() {
        assert_eq!(names(Tier::Default, &["fuzz", "tidy"]).unwrap(), ["tidy", "fuzz"]);
    }

    #[test]
    fn unknown_stage_is_refused_with_the_names_of_all() {
        let error = names(Tier::Default, &["tidy", "fuz"]).unwrap_err().to_string();
        assert!(error.starts_with("no stage is called `fuz`; there are: format, tidy,"), "{error}");
    }

    #[test]
    fn manual_lists_every_stage_with_its_tier() {
        let page = include_str!("../../../../docs/internals/development.md");
        for Stage { name, tier, .. } in STAGES {
            let row = format!("| `{name}` | {} |", format!("{tier:?}").to_lowercase());
            assert!(page.contains(&row), "docs/internals/development.md has no row {row}");
        }
    }
}
