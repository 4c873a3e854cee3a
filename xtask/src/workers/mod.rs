//! Tests the client packages in `clients/` and the worker of `flin-client`, by linting them,
//! installing them as a user would, and running them.

mod constants;
mod failover;
mod git_install;
mod history;
mod manual;
mod packages;
mod program;
mod proxy;
mod scenarios;
mod trial;

use std::path::PathBuf;

use anyhow::Result;

pub(crate) use self::packages::{Installed, Language};
use self::program::Program;
use crate::libtest::{Failure, Tests};
use crate::parallel;
use crate::progress::{Step, error_chain};
use crate::server::{Kind, Server, ServerOptions};
use crate::workspace::Workspace;

/// The number of tests that run concurrently. They spend most of their time waiting.
const CONCURRENT_TESTS: usize = 8;

/// A test's name and its body.
type Test<'a> = (String, Box<dyn Fn() -> Result<()> + Sync + 'a>);

/// Runs each package's own tests, the manual's examples, the scenarios and a short failover test.
pub(crate) fn stage(workspace: &Workspace, step: &Step) -> Result<Tests> {
    let packages = install(workspace, step)?;
    let programs = Program::all(&packages);
    let (mut server, dir) = start_cluster(workspace, "run")?;
    let port = server.port;
    let dir = &dir;
    let packages = &packages;

    // The packages' own tests have shorter timeouts, so they do not run alongside the scenarios.
    let mut tests: Vec<Test> = Vec::new();
    for package in packages.iter().filter(|package| package.language != Language::Rust) {
        let name = package.language.name();
        let run = move || package.test(workspace, port, step.branch(name).log());
        tests.push((format!("{name}: the package's own tests"), Box::new(run)));
    }

    for language in Language::ALL {
        let check = move || constants::check(&workspace.root, language);
        tests.push((format!("{}: the specified constants", language.name()), Box::new(check)));
    }

    // The examples of all languages share a queue, so they are a single test.
    let examples = move || manual::test(workspace, packages, port, dir);
    tests.push(("the manual's examples".into(), Box::new(examples)));
    let mut results = run_concurrently(&tests);

    tests.clear();
    for scenario in scenarios::all() {
        for program in &programs {
            let run = move || scenario.run(program, port, dir);
            tests.push((format!("{}: {}", program.name, scenario.name), Box::new(run)));
        }
    }
    results.extend(run_concurrently(&tests));

    let summaries = failover::run(&mut server, &programs, &failover::SHORT, dir)?;
    for (program, summary) in programs.iter().zip(summaries) {
        let result =
            summary.and_then(|summary| step.append(&format!("{}: {summary}\n", program.name)));
        results.push((format!("{}: failover", program.name), result));
    }
    Ok(count(results))
}

/// Runs the failover test at its full size. Each program has the host and a new cluster to itself,
/// because this test limits how long a group may stall.
pub(crate) fn endurance_stage(workspace: &Workspace, step: &Step) -> Result<Tests> {
    let packages = install(workspace, step)?;
    let mut results = Vec::new();
    let mut stalls = Vec::new();

    for program in Program::all(&packages) {
        let name = program.name;
        let (mut server, dir) = start_cluster(workspace, &format!("endurance-{name}"))?;
        let summary = failover::run(&mut server, &[program], &failover::LONG, &dir);
        let result = summary.and_then(|mut summaries| summaries.remove(0)).and_then(|summary| {
            stalls.push(format!("{name} {:.1} s", summary.longest_stall.as_secs_f64()));
            step.append(&format!("{name}: {summary}\n"))?;
            summary.check_stall()
        });
        results.push((format!("{name}: endurance"), result));
    }

    step.note(format!("longest stalls: {}", stalls.join(", ")));
    Ok(count(results))
}

/// Installs each package from a git URL.
pub(crate) fn git_install_stage(workspace: &Workspace, step: &Step) -> Result<Tests> {
    let results = [Language::Go, Language::Python, Language::TypeScript].map(|language| {
        let name = format!("{}: installation from git", language.name());
        (name, git_install::test(workspace, step, language))
    });
    Ok(count(results))
}

/// Builds the node, and installs all packages.
fn install(workspace: &Workspace, step: &Step) -> Result<Vec<Installed>> {
    ServerOptions::default().build(workspace, step, Kind::Flin)?;
    Language::ALL.into_iter().map(|language| Installed::new(workspace, step, language)).collect()
}

/// Starts three nodes. Also returns an empty directory for the output of the tests.
fn start_cluster(workspace: &Workspace, name: &str) -> Result<(Server, PathBuf)> {
    let dir = workspace.cache.join("workers").join(name);
    std::fs::remove_dir_all(&dir).ok();

    let options = ServerOptions::default();
    let mut server = Server::start(workspace, Kind::Flin, &options, &dir.join("data"))?;
    server.use_followers();
    Ok((server, dir))
}

fn run_concurrently(tests: &[Test]) -> Vec<(String, Result<()>)> {
    let results = parallel::on_threads(CONCURRENT_TESTS, tests, |(_, run)| run());
    results.into_iter().map(|((name, _), result)| (name.clone(), result)).collect()
}

fn count(results: impl IntoIterator<Item = (String, Result<()>)>) -> Tests {
    let mut tests = Tests { programs: 1, ..Tests::default() };
    for (name, result) in results {
        match result {
            Ok(()) => tests.passed += 1,
            Err(error) => tests.failures.push(Failure::new(name, error_chain(&error))),
        }
    }
    tests.failed = tests.failures.len();
    tests
}
