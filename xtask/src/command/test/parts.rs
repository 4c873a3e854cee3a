//! Divides the long tier into parts. Each part takes at most 45 minutes on two cores, excluding the
//! build.
//!
//! A part is a list of units. A unit is either a whole stage, such as `clients`, or a single
//! scenario, test or batch within a stage, such as `scenarios/rollout`.

use anyhow::{Context, Result};

use super::catalog::{self, Tier};
use super::long_tests;
use crate::command::sim;

/// The parts of the simulation. Its batches are divided evenly among them.
const SIMULATION_PARTS: [&str; 4] =
    ["simulation-1", "simulation-2", "simulation-3", "simulation-4"];

/// The parts that consist of whole stages, other than the `default` part.
const STAGE_PARTS: [(&str, &[&str]); 6] = [
    ("integrations", &["porcupine", "clients", "console", "monitoring"]),
    ("worker-packages", &["worker-endurance", "worker-installs"]),
    ("framework-suites", &["framework-suites"]),
    ("mutants", &["mutants"]),
    ("fuzz", &["fuzz"]),
    ("kind-soak", &["soak", "benchmarks", "docs-kubernetes", "docs-containers"]),
];

/// The parts of the `scenarios` stage, each with the names of its scenarios.
const SCENARIO_PARTS: [(&str, &[&str]); 9] = [
    (
        "kind-basics",
        &[
            "install",
            "external-access",
            "bad-input",
            "invalid-specs",
            "collections",
            "topology",
            "overload",
            "security",
            "tls-default",
            "tls-on",
            "own-certificate",
            "tenants",
            "openshift",
        ],
    ),
    (
        "kind-scaling",
        &["scale", "scale-faults", "bad-scale", "no-room", "workers", "replication-factor"],
    ),
    ("kind-large", &["scale-large", "undo", "many-clusters"]),
    ("kind-jobs", &["scale-jobs", "scale-tied", "one-server"]),
    (
        "kind-data",
        &[
            "durability",
            "backup",
            "backup-settings",
            "volume-lost",
            "recreate",
            "copied-cluster",
            "quorum-lost",
            "volumes",
            "full-volumes",
        ],
    ),
    ("kind-regions", &["standby", "switchover"]),
    (
        "kind-operator",
        &[
            "refusals",
            "interrupted-install",
            "operator-steps",
            "control-plane-away",
            "lifecycle",
            "pod-template",
            "lease",
        ],
    ),
    (
        "kind-maintenance",
        &[
            "rollout",
            "addresses",
            "maintenance",
            "worker-drained",
            "unhealthy-evicted",
            "out-of-service",
            "worker-stopped",
        ],
    ),
    ("kind-upgrades", &["upgrade", "chart-upgrade"]),
];

/// A named part of the long tier.
#[derive(Debug, Clone)]
pub(super) struct LongTierPart {
    pub(super) name: &'static str,
    pub(super) units: Vec<String>,
}

/// Returns all parts.
pub(super) fn all() -> Vec<LongTierPart> {
    // Stages that grow in the long tier are excluded here, because they have their own parts.
    let default_stages = catalog::STAGES.iter().filter(|stage| stage.tier <= Tier::Default);
    let units = default_stages.filter(|stage| !stage.grows).map(|stage| stage.name.to_owned());
    let mut parts = vec![LongTierPart { name: "default", units: units.collect() }];

    let batches: Vec<_> = sim::batches(Tier::Long.seeds()).map(|batch| batch.name).collect();
    let shares = batches.chunks(batches.len().div_ceil(SIMULATION_PARTS.len()));
    for (name, batches) in SIMULATION_PARTS.into_iter().zip(shares) {
        parts.push(part(name, "simulation/", batches));
    }

    parts.extend(long_tests::PARTS.map(|(name, tests)| part(name, "long-tests/", tests)));
    parts.extend(STAGE_PARTS.map(|(name, stages)| part(name, "", stages)));
    parts.extend(SCENARIO_PARTS.map(|(name, scenarios)| part(name, "scenarios/", scenarios)));
    parts
}

fn part(name: &'static str, prefix: &str, units: &[impl AsRef<str>]) -> LongTierPart {
    let units = units.iter().map(|unit| format!("{prefix}{}", unit.as_ref()));
    LongTierPart { name, units: units.collect() }
}

/// Returns the units of the named parts.
pub(super) fn units_of(names: &[String]) -> Result<Vec<String>> {
    let parts = all();
    let mut units = Vec::new();
    for name in names {
        let part = parts.iter().find(|part| part.name == name).with_context(|| {
            let known: Vec<_> = parts.iter().map(|part| part.name).collect();
            format!("no part is called `{name}`; there are: {}", known.join(", "))
        })?;
        units.extend(part.units.iter().cloned());
    }
    Ok(units)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shell::run;
    use crate::workspace::Workspace;

    /// Runs `git grep` with `arguments` on the given Rust source files, and returns the matching
    /// lines.
    fn grep(arguments: &[&str], files: &str) -> Vec<String> {
        let git = run("git").dir(Workspace::open().unwrap().root);
        let search = git.args(["grep", "--untracked", "-h", "--no-line-number", "--no-color"]);
        let found = search.args(arguments).args(["--", files, ":!xtask"]).output().unwrap();
        found.lines().map(str::to_owned).collect()
    }

    fn between<'a>(line: &'a str, before: &str, after: char) -> Option<&'a str> {
        Some(line.split_once(before)?.1.split_once(after)?.0)
    }

    /// Returns the units of the long tier, as defined in the source code.
    fn units_in_the_sources() -> Vec<String> {
        let mut units = Vec::new();
        for line in grep(&["^        name: "], "e2e/src/scenario/catalog.rs") {
            units.push(format!("scenarios/{}", between(&line, "\"", '"').unwrap()));
        }

        let mut lines = grep(&["-A4", "-F", "#[ignore = \"long: "], "*.rs").into_iter();
        while lines.any(|line| line.contains("#[ignore = \"long: ")) {
            let function = lines.find(|line| line.contains("fn ")).unwrap();
            units.push(format!("long-tests/{}", between(&function, "fn ", '(').unwrap()));
        }

        let batches = sim::batches(Tier::Long.seeds());
        units.extend(batches.map(|batch| format!("simulation/{}", batch.name)));

        let divided = ["scenarios", "long-tests", "simulation"];
        let stages = catalog::STAGES.iter().map(|stage| stage.name);
        units.extend(stages.filter(|stage| !divided.contains(stage)).map(str::to_owned));
        units
    }

    #[test]
    fn every_unit_belongs_to_exactly_one_part() {
        let mut expected = units_in_the_sources();
        let mut assigned: Vec<_> = all().into_iter().flat_map(|part| part.units).collect();

        for unit in &expected {
            let count = assigned.iter().filter(|assigned| *assigned == unit).count();
            assert_eq!(count, 1, "{unit} must be in exactly one part (parts.rs, long_tests.rs)");
        }

        expected.sort();
        assigned.sort();
        assert_eq!(assigned, expected, "a part names a unit that does not exist");
    }

    /// The default tier skips every test whose name contains the name of a long test.
    #[test]
    fn no_other_function_contains_the_name_of_a_long_test() {
        for name in long_tests::names() {
            let functions = grep(&["-E", &format!("fn [a-z0-9_]*{name}")], "*.rs");
            assert_eq!(functions.len(), 1, "{functions:?}");
        }
    }

    #[test]
    fn unknown_part_is_rejected_with_the_available_names() {
        let error = units_of(&["fuzz".into(), "kind".into()]).unwrap_err().to_string();
        assert!(error.starts_with("no part is called `kind`; there are: default, "), "{error}");
    }

    #[test]
    fn manual_lists_every_part() {
        let page = include_str!("../../../../docs/internals/testing.md");
        let (_, section) = page.split_once("### Parts of the long tier").unwrap();
        let (section, _) = section.split_once("\n#").unwrap();

        for LongTierPart { name, .. } in all() {
            assert!(
                section.contains(&format!("`{name}`")),
                "the manual does not list the part {name}"
            );
        }
    }
}
