//! `cargo xtask tidy`: checks the project rules that the compiler cannot check.

use std::process::ExitCode;

use anyhow::Result;
use clap::Args;

use crate::tidy;
use crate::workspace::Workspace;

/// Options of `tidy`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Only list the import cycles between files, including the cycles that are currently allowed
    #[arg(long)]
    cycles: bool,
}

pub(crate) fn tidy(workspace: &Workspace, options: &Options) -> Result<ExitCode> {
    if options.cycles {
        return tidy::print_cycles(&workspace.root).map(|()| ExitCode::SUCCESS);
    }
    match tidy::check(&workspace.root) {
        Ok(()) => {
            println!("tidy");
            Ok(ExitCode::SUCCESS)
        }
        Err(error) => {
            println!("{error}");
            Ok(ExitCode::FAILURE)
        }
    }
}
