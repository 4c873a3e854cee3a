//! `cargo xtask docs`: builds the manual as a website, and tests it.

use std::process::ExitCode;

use anyhow::Result;
use clap::{Args, ValueEnum};

use crate::docs::{commands, site};
use crate::packages::{self, Purpose};
use crate::progress::Progress;
use crate::server::ServerOptions;
use crate::stages::Stages;
use crate::workspace::Workspace;

/// Options of `docs`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Test these parts of the manual (comma-separated), or all parts if no value is given
    #[arg(long, value_name = "PART", value_delimiter = ',', num_args = 0..=1)]
    #[arg(default_missing_values = ["site", "commands"])]
    test: Vec<ManualPart>,
    #[command(flatten)]
    servers: ServerOptions,
}

/// A part of the manual that can be tested.
#[derive(Debug, Clone, Copy, ValueEnum)]
enum ManualPart {
    /// Open the site in Chromium
    Site,
    /// Run the commands in the README and the getting-started pages
    Commands,
}

pub(crate) fn docs(workspace: &Workspace, options: &Options) -> Result<ExitCode> {
    let progress = Progress::start(workspace);
    if options.test.is_empty() {
        let site = progress.step("site", |step| site::build(workspace, step))?;
        println!("Open file://{}/index.html in a browser.", site.display());
        return Ok(ExitCode::SUCCESS);
    }

    progress.step("packages", |step| packages::ensure(step, Purpose::Docs))?;
    let stages = Stages::new(&progress);
    for part in &options.test {
        match part {
            ManualPart::Site => stages.tests("docs-site", |step| site::test(workspace, step)),
            ManualPart::Commands => stages
                .tests("docs-commands", |step| commands::local(workspace, step, &options.servers)),
        };
    }
    Ok(stages.finish("docs"))
}
