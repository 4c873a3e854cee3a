//! `cargo xtask with-server`: starts a fresh server and runs a command while the server is up. The
//! framework test suites call it inside their network namespace.

use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::Args;

use crate::server::{Kind, Server, ServerOptions};
use crate::shell::run;
use crate::workspace::Workspace;

/// Options of `with-server`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[arg(value_enum)]
    server: Kind,
    #[command(flatten)]
    servers: ServerOptions,
    /// The directory for the server's data and logs
    #[arg(long, value_name = "PATH")]
    data: PathBuf,
    /// The command to run, and its arguments
    #[arg(last = true)]
    command: Vec<String>,
}

pub(crate) fn with_server(workspace: &Workspace, options: &Options) -> Result<()> {
    let (program, arguments) = options.command.split_first().context("no program was given")?;
    let _server = Server::start(workspace, options.server, &options.servers, &options.data)?;
    run(program).args(arguments).shown()
}
