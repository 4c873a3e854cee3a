//! The client packages in `clients/`, and the worker of `flin-client`: checks them, installs them
//! as a user would, and runs them.

mod conformance;
mod packages;

use anyhow::{Context, Result, ensure};

use self::packages::{Installed, Language};
use crate::libtest::{Failure, Tests};
use crate::progress::{Step, error_chain};
use crate::server::{Kind, Server, ServerOptions};
use crate::workspace::Workspace;

/// The most lines of a worker that the manual shows.
const SHOWN_LINES_MAX: usize = 10;

/// One test for the examples of each language, and one for its conformance.
pub(crate) fn stage(workspace: &Workspace, step: &Step) -> Result<Tests> {
    let options = ServerOptions::default();
    options.build(workspace, step, Kind::Flin)?;
    let install = |language| {
        Installed::new(workspace, step, language).with_context(|| format!("install {language:?}"))
    };
    let packages = Language::ALL.into_iter().map(install).collect::<Result<Vec<_>>>()?;

    let folder = workspace.cache.join("workers/run");
    std::fs::remove_dir_all(&folder).ok();
    let mut server = Server::start(workspace, Kind::Flin, &options, &folder.join("data"))?;
    server.use_followers();
    let test = conformance::Test { server: &server, folder: &folder };

    let page = std::fs::read_to_string(workspace.root.join("docs/build/workers.md"))?;
    let examples = packages.iter().map(|it| {
        check_page(workspace, &page, it).and(test.examples(it)).and(test.without_a_node(it))
    });
    let examples: Vec<_> = examples.collect();
    let conformance = test.run(&packages)?;

    let mut tests = Tests { programs: 1, ..Tests::default() };
    for (kind, results) in [("examples", examples), ("conformance", conformance)] {
        for (package, result) in packages.iter().zip(results) {
            let name = format!("{kind} of {}", package.language.name());
            tests.failures.extend(result.err().map(|it| Failure::new(name, error_chain(&it))));
        }
    }
    tests.failed = tests.failures.len();
    tests.passed = 2 * packages.len() - tests.failed;
    Ok(tests)
}

/// The manual shows only short parts of the examples that are run.
fn check_page(workspace: &Workspace, page: &str, package: &Installed) -> Result<()> {
    let read = |name| std::fs::read_to_string(workspace.root.join(package.language.example(name)));
    let examples = package.language.examples().iter().copied().map(read);
    let examples = examples.collect::<Result<String, _>>()?;

    let fence = format!("```{}\n", package.language.name());
    let blocks: Vec<_> =
        page.split(&fence).skip(1).filter_map(|it| it.split("```").next()).collect();
    ensure!(!blocks.is_empty(), "the page shows no worker");
    for block in blocks {
        ensure!(examples.contains(block), "shown, and not run:\n{block}");
        ensure!(block.lines().count() <= SHOWN_LINES_MAX, "too long:\n{block}");
    }
    Ok(())
}
