//! `cargo xtask with-server`: runs a program while a new server runs. The suites call it in their
//! network namespace.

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
    /// The folder for the server's data and logs
    #[arg(long, value_name = "PATH")]
    data: PathBuf,
    /// The program and its arguments
    #[arg(last = true)]
    command: Vec<String>,
}

pub(crate) fn with_server(workspace: &Workspace, options: &Options) -> Result<()> {
    let (program, arguments) = options.command.split_first().context("no program is given")?;
    let _server = Server::start(workspace, options.server, &options.servers, &options.data)?;
    run(program).args(arguments).shown()
}
