//! `cargo xtask clients`: runs client libraries in five languages against Flin and Redis.

use std::process::ExitCode;

use anyhow::Result;
use clap::Args;

use crate::clients::{self, Library, Selection};
use crate::libtest::Tests;
use crate::packages::{self, Purpose};
use crate::progress::{Progress, Step};
use crate::server::{Kind, ServerOptions};
use crate::stages::Stages;
use crate::workspace::Workspace;

/// Options of `clients`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Run only these libraries: redis-py, glide, go-redis, rueidis, ioredis, node-redis, jedis,
    /// lettuce, redisson, redis-rs
    #[arg(long, value_delimiter = ',', value_parser = Library::named)]
    only: Vec<&'static Library>,
    /// Run only these parts of the scenario, given as names of files in e2e/clients/scenario
    #[arg(long, value_delimiter = ',')]
    chapters: Vec<String>,
    /// Run only this test
    #[arg(long, value_enum, conflicts_with = "chapters")]
    test: Option<Test>,
    /// Run only against this server
    #[arg(long, value_enum)]
    server: Option<Kind>,
    #[command(flatten)]
    servers: ServerOptions,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Test {
    /// Commands and their replies
    Scenario,
    /// Cluster clients, while nodes fail and join
    Cluster,
}

pub(crate) fn clients(workspace: &Workspace, options: Options) -> Result<ExitCode> {
    let progress = Progress::start(workspace);
    let test = if options.chapters.is_empty() { options.test } else { Some(Test::Scenario) };
    let mut selection =
        Selection { chapters: options.chapters, options: options.servers, ..Selection::all() };
    if !options.only.is_empty() {
        selection.libraries = options.only;
    }
    selection.servers.retain(|server| options.server.is_none_or(|only| only == *server));

    progress.step("packages", |step| packages::ensure(step, Purpose::Clients))?;
    if selection.servers.contains(&Kind::Flin) {
        progress.step("compile flin-node", |step| {
            selection.options.build(workspace, step, Kind::Flin)
        })?;
    }
    progress.step("client libraries", |step| clients::install(workspace, step, &selection))?;

    let stages = Stages::new(&progress);
    stages.tests("clients", |step| run(workspace, step, &selection, test));
    println!("\n{}", std::fs::read_to_string(workspace.log("clients"))?.trim_end());
    Ok(stages.finish("clients"))
}

/// Runs both tests with all libraries against both servers.
pub(super) fn stage(workspace: &Workspace, step: &Step) -> Result<Tests> {
    let selection = Selection::all();
    selection.options.build(workspace, step, Kind::Flin)?;
    clients::install(workspace, step, &selection)?;
    run(workspace, step, &selection, None)
}

/// Runs the given test, or both tests.
fn run(
    workspace: &Workspace,
    step: &Step,
    selection: &Selection,
    test: Option<Test>,
) -> Result<Tests> {
    let mut tests = Tests { programs: 1, ..Tests::default() };
    if test != Some(Test::Cluster) {
        tests = clients::run(workspace, step, selection)?;
    }
    if test != Some(Test::Scenario) {
        clients::cluster::run(workspace, step, selection, &mut tests)?;
    }
    Ok(tests)
}
