//! `cargo xtask console`: builds the web console and tests it in a browser.

use std::process::ExitCode;

use anyhow::Result;
use clap::Args;

use crate::console;
use crate::packages::{self, Purpose};
use crate::progress::Progress;
use crate::server::ServerOptions;
use crate::stages::Stages;
use crate::workspace::Workspace;

/// Options of `console`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Also update the screenshots in docs/images
    #[arg(long)]
    screenshots: bool,
    /// Instead of running the tests, measure how much ten open consoles delay writes
    #[arg(long, conflicts_with = "screenshots")]
    bench: bool,
    #[command(flatten)]
    servers: ServerOptions,
}

pub(crate) fn console(workspace: &Workspace, options: &Options) -> Result<ExitCode> {
    let progress = Progress::start(workspace);
    let servers = &options.servers;
    progress.step("packages", |step| packages::ensure(step, Purpose::Console))?;
    progress.step("console bundle", |step| console::build(workspace, step))?;

    if options.bench {
        progress.step("compile", |step| console::benchmark(workspace, step, servers))?.shown()?;
        return Ok(ExitCode::SUCCESS);
    }

    let screenshots = options.screenshots.then(|| workspace.root.join("docs/images"));
    let stages = Stages::new(&progress);
    stages.check("console sources", |step| console::check(workspace, step));
    stages.tests("console", |step| console::test(workspace, step, servers, screenshots.as_deref()));
    Ok(stages.finish("console"))
}
