//! Tests the client packages in `clients/` and the worker of `flin-client`, by linting them,
//! installing them as a user would, and running them.

mod conformance;
mod packages;

use anyhow::{Context, Result, ensure};

use self::packages::{Installed, Language};
use crate::libtest::{Failure, Tests};
use crate::progress::{Step, error_chain};
use crate::server::{Kind, Server, ServerOptions};
use crate::workspace::Workspace;

/// The maximum number of lines in a worker snippet in the manual.
const SHOWN_LINES_MAX: usize = 10;

/// Runs two tests for each language: one for its examples and one for conformance.
pub(crate) fn stage(workspace: &Workspace, step: &Step) -> Result<Tests> {
    let options = ServerOptions::default();
    options.build(workspace, step, Kind::Flin)?;
    let install = |language| {
        Installed::new(workspace, step, language).with_context(|| format!("install {language:?}"))
    };
    let packages = Language::ALL.into_iter().map(install).collect::<Result<Vec<_>>>()?;

    let dir = workspace.cache.join("workers/run");
    std::fs::remove_dir_all(&dir).ok();
    let mut server = Server::start(workspace, Kind::Flin, &options, &dir.join("data"))?;
    server.use_followers();
    let test = conformance::Test { server: &server, dir: &dir };

    let page = std::fs::read_to_string(workspace.root.join("docs/build/workers.md"))?;
    let examples = packages.iter().map(|package| {
        check_page(workspace, &page, package)
            .and(test.examples(package))
            .and(test.without_a_node(package))
    });
    let examples: Vec<_> = examples.collect();
    let conformance = test.run(&packages)?;

    let mut tests = Tests { programs: 1, ..Tests::default() };
    for (kind, results) in [("examples", examples), ("conformance", conformance)] {
        for (package, result) in packages.iter().zip(results) {
            let name = format!("{kind} of {}", package.language.name());
            tests
                .failures
                .extend(result.err().map(|error| Failure::new(name, error_chain(&error))));
        }
    }
    tests.failed = tests.failures.len();
    tests.passed = 2 * packages.len() - tests.failed;
    Ok(tests)
}

/// Checks that the manual's code blocks are short, and that they are excerpts of the examples that
/// are tested.
fn check_page(workspace: &Workspace, page: &str, package: &Installed) -> Result<()> {
    let read = |name| std::fs::read_to_string(workspace.root.join(package.language.example(name)));
    let examples = package.language.examples().iter().copied().map(read);
    let examples = examples.collect::<Result<String, _>>()?;

    let fence = format!("```{}\n", package.language.name());
    let blocks: Vec<_> =
        page.split(&fence).skip(1).filter_map(|rest| rest.split("```").next()).collect();
    ensure!(!blocks.is_empty(), "the page shows no worker");
    for block in blocks {
        ensure!(examples.contains(block), "this code is shown but never run:\n{block}");
        ensure!(block.lines().count() <= SHOWN_LINES_MAX, "too long:\n{block}");
    }
    Ok(())
}
