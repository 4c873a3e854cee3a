//! `cargo xtask frameworks`: runs test programs that use frameworks, or the frameworks' own test
//! suites.

use std::process::ExitCode;

use anyhow::{Result, ensure};
use clap::Args;

use crate::frameworks::{self, Framework, Setup};
use crate::libtest::Tests;
use crate::packages::{self, Purpose};
use crate::progress::{Progress, Step};
use crate::record::Units;
use crate::server::ServerOptions;
use crate::stages::Stages;
use crate::suites::{Runner, Suite};
use crate::workspace::Workspace;

/// Options of `frameworks`.
#[derive(Debug, Default, Args)]
pub(crate) struct Options {
    /// Run only these frameworks or suites, such as bullmq,celery
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    only: Vec<String>,
    /// Run only against this server
    #[arg(long, value_enum)]
    server: Option<Setup>,
    /// Run the frameworks' own test suites instead, by default against Flin
    #[arg(long)]
    suites: bool,
    #[command(flatten)]
    servers: ServerOptions,
}

pub(crate) fn frameworks(workspace: &Workspace, options: &Options) -> Result<ExitCode> {
    let progress = Progress::start(workspace);
    progress.step("packages", |step| packages::ensure(step, Purpose::Frameworks))?;
    let stages = Stages::new(&progress);
    if options.suites {
        stages.tests("framework suites", |step| {
            suites_stage(workspace, step, options, Units::default())
        });
    } else {
        stages.tests("frameworks", |step| stage(workspace, step, options));
        let log = std::fs::read_to_string(workspace.log("frameworks")).unwrap_or_default();
        log.lines().filter(|line| line.starts_with("ok ")).for_each(|line| println!("{line}"));
    }
    Ok(stages.finish("frameworks"))
}

/// Runs the test programs. Each program counts as one test per setup.
pub(super) fn stage(workspace: &Workspace, step: &Step, options: &Options) -> Result<Tests> {
    let selected = Framework::select(&options.only)?;
    frameworks::install(workspace, step, &selected)?;
    let mut tests = Tests::default();
    for setup in options.server.map_or(Setup::ALL.to_vec(), |only| vec![only]) {
        let mut runnable = selected.clone();
        runnable.retain(|framework| setup != Setup::Redis || !framework.needs_json());

        options.servers.build(workspace, step, setup.kind())?;
        tests += &frameworks::run(workspace, step, &runnable, setup, &options.servers)?;
    }
    Ok(tests)
}

/// Runs the suites, each as a unit.
pub(super) fn suites_stage(
    workspace: &Workspace,
    step: &Step,
    options: &Options,
    units: Units,
) -> Result<Tests> {
    let setup = options.server.unwrap_or(Setup::Flin);
    ensure!(
        matches!(setup, Setup::Redis | Setup::Flin),
        "the suites run against `redis` or `flin`"
    );
    let suites = Suite::select(workspace, &options.only)?;
    options.servers.build(workspace, step, setup.kind())?;
    Runner { workspace, step, server: setup.kind(), options: &options.servers }.run(&suites, units)
}
