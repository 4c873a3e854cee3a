//! `cargo xtask test`: all checks in three tiers. The last line is a summary.

use std::process::ExitCode;

use anyhow::Result;
use clap::Args;

use super::{bench, clients, frameworks, fuzz, sim, up};
use crate::cargo::{build_all, cargo, cargo_without_rocksdb};
use crate::chart;
use crate::cluster;
use crate::console;
use crate::generated;
use crate::gotools;
use crate::images::{self, NODE, OPERATOR};
use crate::libtest::{self, Tests};
use crate::monitoring;
use crate::packages::{self, Purpose};
use crate::porcupine;
use crate::progress::{Progress, Step};
use crate::released::{self, RELEASES};
use crate::rocksdb;
use crate::server::ServerOptions;
use crate::shell::{Run, run};
use crate::stages::Stages;
use crate::test_servers;
use crate::tidy;
use crate::workspace::Workspace;

/// The packages that need neither RocksDB nor Kubernetes.
const PURE: [&str; 7] = [
    "flin-batch",
    "flin-data",
    "flin-replica",
    "flin-resp",
    "flin-check",
    "flin-engine",
    "flin-settings",
];

/// How often the long tests repeat the scenario `durability`.
const SOAK_ROUNDS: usize = 10;

/// How long each fuzz target runs beyond its committed inputs, in a usual test and in a long one.
const FUZZ_SECONDS: [u32; 2] = [5, 60];

/// How many new seeds are simulated, in a usual test and in a long one.
const SIM_SEEDS: [u64; 2] = [150, 5_000];

/// How much to test.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Only what needs no RocksDB and no cluster: seconds
    #[arg(long, conflicts_with = "long")]
    fast: bool,
    /// Also the frameworks' own suites, the soaks and the benchmarks
    #[arg(long)]
    long: bool,
    /// Only these scenarios in the kind cluster, separated by commas
    #[arg(long, value_name = "NAME", value_delimiter = ',', conflicts_with_all = ["fast", "long", "package"])]
    scenario: Vec<String>,
    /// Only the tests of this package, in the dev profile, which compiles a change soonest
    #[arg(short, long, conflicts_with_all = ["fast", "long"])]
    package: Option<String>,
    /// With --package: more arguments for `cargo test`, such as the name of a test
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, requires = "package")]
    arguments: Vec<String>,
}

pub(crate) fn test(workspace: &Workspace, options: Options) -> Result<ExitCode> {
    let progress = Progress::start(workspace);
    if let Some(package) = &options.package {
        return test_package(workspace, &progress, package, &options.arguments);
    }
    println!("cargo xtask test (logs are in {})", workspace.cache.join("log").display());
    let mut stages = Stages::new(&progress);
    if options.scenario.is_empty() {
        stages.check("format", |step| format(workspace, step));
        stages.check("tidy", |_| tidy::check(&workspace.root));
        if options.fast {
            fast(workspace, &mut stages);
        } else {
            all(workspace, &mut stages, &progress, options.long);
        }
    } else {
        let which: Vec<_> = options.scenario.iter().flat_map(|name| ["--scenario", name]).collect();
        let needs_released_operator = which.contains(&"chart-upgrade");
        in_cluster(workspace, &mut stages, &progress, &which, needs_released_operator);
    }
    println!("\n{}", stages.summary("test"));
    Ok(if stages.passed() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn test_package(
    workspace: &Workspace,
    progress: &Progress,
    package: &str,
    arguments: &[String],
) -> Result<ExitCode> {
    progress.step("packages", |step| packages::ensure(step, Purpose::Build))?;
    progress.step("compile RocksDB", |step| rocksdb::ensure(workspace, step))?;
    // Whoever needs the release says so if it is not built: that takes longer than a change of one package should.
    let tests = cargo_test(workspace)?.args(["--package", package]).args(arguments);
    // Cargo and the tests have printed what is wrong.
    Ok(if tests.shown().is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// What needs neither RocksDB nor a cluster. Its dependencies still need a C compiler.
fn fast(workspace: &Workspace, stages: &mut Stages<'_>) {
    if !stages.check("packages", |step| packages::ensure(step, Purpose::Build)) {
        stages.skip("everything else", "the machine is not ready");
        return;
    }
    stages.tests("pure tests", |step| {
        let tests =
            cargo_without_rocksdb(workspace).args(["test", "--release", "--no-default-features"]);
        libtest::run(tests.args(PURE.iter().flat_map(|name| ["--package", name])), &[], step)
    });
    stages.tests("xtask tests", |step| own_tests(workspace, step));
}

fn all(workspace: &Workspace, stages: &mut Stages<'_>, progress: &Progress, long: bool) {
    let ready = stages.check("packages", |step| packages::ensure(step, Purpose::Test))
        && compile(workspace, stages, progress);
    if !ready {
        stages.skip("everything else", "the machine is not ready");
        return;
    }
    stages.check("test servers", |step| test_servers::ensure(workspace, step));
    stages.tests("workspace tests", |step| libtest::run(workspace_tests(workspace)?, &[], step));
    stages.tests("xtask tests", |step| own_tests(workspace, step));
    if long {
        stages.tests("long tests", |step| long_tests(workspace, step));
    }
    let seconds = FUZZ_SECONDS[usize::from(long)];
    stages.tests("simulation", |step| {
        build_all(workspace, step)?;
        sim::stage(workspace, step, SIM_SEEDS[usize::from(long)])
    });
    stages.tests("porcupine", |step| porcupine::compare(workspace, step));
    stages.tests("clients", |step| clients::stage(workspace, step));
    let every = frameworks::Options::default();
    stages.tests("frameworks", |step| frameworks::stage(workspace, step, &every));
    if long {
        stages.tests("framework suites", |step| frameworks::suites_stage(workspace, step, &every));
    }
    stages.check("console sources", |step| console::check(workspace, step));
    stages.tests("console", |step| console::test(workspace, step, &ServerOptions::default(), None));
    stages.tests("mutants", |step| sim::mutants(workspace, step));
    stages.tests("fuzz", |step| fuzz::stage(workspace, step, long, seconds));
    stages.check("generated files", |step| generated::compare(workspace, step));
    if stages.check("helm", |step| gotools::ensure_helm(workspace, step)) {
        stages.check("helm lint", |step| chart::lint(workspace, step));
        stages.check("chart snapshots", |_| chart::compare_snapshots(workspace));
        stages.check("monitoring", |step| {
            monitoring::check(workspace, step, &ServerOptions::default())
        });
    } else {
        stages.skip("chart", "helm is missing");
    }
    let tier = if long { "long" } else { "default" };
    if in_cluster(workspace, stages, progress, &["--tier", tier], long) && long {
        stages.tests("soak", |step| soak(workspace, step));
        stages.group("benchmarks", || bench::run_in(workspace, progress, &bench::Options::long()));
    }
}

/// Brings the kind cluster up and runs scenarios in it. Returns whether there is a cluster.
fn in_cluster(
    workspace: &Workspace,
    stages: &mut Stages<'_>,
    progress: &Progress,
    which: &[&str],
    with_released_operator: bool,
) -> bool {
    if !stages.group("up", || up::bring_up_for_tests(workspace, progress)) {
        stages.skip("scenarios", "there is no cluster to run them in");
        return false;
    }
    // The scenario that needs them says so if they are missing.
    stages.check("images of releases", |step| {
        load_released_images(workspace, step, with_released_operator)
    });
    stages.tests("scenarios", |step| scenarios(workspace, step, which));
    true
}

/// Compiles the tests, and at the same time the third-party programs that later stages need. Returns whether tests can run.
fn compile(workspace: &Workspace, stages: &mut Stages<'_>, progress: &Progress) -> bool {
    let compiled = up::both(
        // What fails here fails again, and counts, when it is needed.
        || prepare_cluster(workspace, progress).ok(),
        || {
            if !stages.check("compile RocksDB", |step| rocksdb::ensure(workspace, step)) {
                return false;
            }
            // Tests that need them say so if they are missing.
            stages.check("compile releases", |step| released::ensure(workspace, step));
            stages.check("clippy", |step| clippy(workspace, step));
            stages.check("compile tests", |step| {
                workspace_tests(workspace)?.args(["--no-run", "--timings"]).logged(step.log())
            });
            true
        },
    );
    compiled.is_ok_and(|(_, compiled)| compiled)
}

fn prepare_cluster(workspace: &Workspace, progress: &Progress) -> Result<()> {
    up::prepare(workspace, progress)?;
    cluster::prepare(workspace, progress)?;
    progress.step("compile helm", |step| gotools::ensure_helm(workspace, step))
}

fn format(workspace: &Workspace, step: &Step) -> Result<()> {
    run("cargo").dir(&workspace.root).args(["fmt", "--all", "--check"]).logged(step.log())?;
    // The fuzz targets are a workspace of their own.
    run("cargo")
        .dir(workspace.root.join("testing/fuzz"))
        .args(["fmt", "--check"])
        .logged(step.log())
}

fn clippy(workspace: &Workspace, step: &Step) -> Result<()> {
    cargo(workspace)?
        .args(["clippy", "--release", "--workspace", "--all-targets", "--", "-D", "warnings"])
        .logged(step.log())
}

fn workspace_tests(workspace: &Workspace) -> Result<Run> {
    Ok(cargo_test(workspace)?.args(["--release", "--workspace", "--exclude", "xtask"]))
}

/// `cargo test`, with the variables by which tests find other programs.
fn cargo_test(workspace: &Workspace) -> Result<Run> {
    let tests =
        cargo(workspace)?.env(released::NODE_VARIABLE, released::last_node(workspace)).arg("test");
    Ok(match test_servers::programs(workspace) {
        Some(programs) => tests.env(test_servers::VARIABLE, programs),
        None => tests,
    })
}

/// Brings an image of each released version into the cluster, for scenarios that upgrade.
fn load_released_images(workspace: &Workspace, step: &Step, with_operator: bool) -> Result<()> {
    released::ensure(workspace, step)?;
    let mut loaded = Vec::new();
    let operator = with_operator.then(|| released::ensure_operator(workspace, step)).transpose()?;
    let nodes = RELEASES.map(|release| (NODE, release));
    for (program, release) in nodes.into_iter().chain(operator.map(|release| (OPERATOR, release))) {
        let image = program.image_of(release.version);
        let folder = release.folder(workspace);
        let key = images::ensure_from(workspace, step, program, &folder, &image)?;
        loaded.push((image, key));
    }
    cluster::load_images(workspace, step, &loaded)
}

/// What usual tests leave out (`#[ignore = "long: ..."]`). It is shown as it goes, so that it is not taken to hang.
fn long_tests(workspace: &Workspace, step: &Step) -> Result<Tests> {
    let tests = workspace_tests(workspace)?.arg("--tests");
    libtest::run(tests, &["--ignored", "--nocapture"], step)
}

/// The tests of this program, in the profile that it is built in.
fn own_tests(workspace: &Workspace, step: &Step) -> Result<Tests> {
    libtest::run(cargo_without_rocksdb(workspace).args(["test", "--package", "xtask"]), &[], step)
}

fn scenarios(workspace: &Workspace, step: &Step, which: &[&str]) -> Result<Tests> {
    let run = run(workspace.binary("flin-e2e")).dir(&workspace.root).arg("run").args(which);
    let run = run
        .env("HELM", workspace.tool("helm"))
        .env("RELEASED_CHART", released::last_chart(workspace));
    libtest::run_to_end(run, step, libtest::read_scenarios)
}

/// Repeats the most important scenario, to find rare failures.
fn soak(workspace: &Workspace, step: &Step) -> Result<Tests> {
    let mut all = Tests::default();
    for _ in 0..SOAK_ROUNDS {
        std::fs::remove_file(step.log()).ok();
        let tests = scenarios(workspace, step, &["--scenario", "durability"])?;
        all += &tests;
        if tests.failed > 0 {
            break;
        }
    }
    Ok(all)
}
