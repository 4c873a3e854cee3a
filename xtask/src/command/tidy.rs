//! `cargo xtask tidy`: checks the project rules that the compiler cannot check.

use std::process::ExitCode;

use crate::tidy;
use crate::workspace::Workspace;

pub(crate) fn tidy(workspace: &Workspace) -> ExitCode {
    match tidy::check(&workspace.root) {
        Ok(()) => {
            println!("tidy");
            ExitCode::SUCCESS
        }
        Err(error) => {
            println!("{error}");
            ExitCode::FAILURE
        }
    }
}
