//! `cargo xtask dev`: runs three nodes on loopback, without Kubernetes.

use anyhow::Result;
use clap::Args;

use crate::cargo;
use crate::packages::{self, Purpose};
use crate::progress::Progress;
use crate::rocksdb;
use crate::shell::run;
use crate::workspace::Workspace;

const PROGRAMS: [&str; 2] = ["flin-node", "flin"];

/// Options that are passed through to `flin-node dev`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Options for `flin-node dev`, for example `--nodes 1`
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    options: Vec<String>,
}

/// Builds `flin-node` and `flin`, links both into the tools directory, and replaces this process
/// with the node.
pub(crate) fn dev(workspace: &Workspace, options: Options) -> Result<()> {
    {
        let _lock = workspace.lock()?;
        let progress = Progress::start(workspace);
        progress.step("packages", |step| packages::ensure(step, Purpose::Build))?;
        progress.step("RocksDB library", |step| rocksdb::ensure(workspace, step))?;
        progress
            .step("compile flin-node and flin", |step| cargo::build(workspace, step, &PROGRAMS))?;
        for program in PROGRAMS {
            workspace.link_tool(program, &workspace.binary(program))?;
        }
        println!("For `flin`: export PATH=\"{}:$PATH\"", workspace.cache.join("bin").display());
    }
    Err(run(workspace.binary("flin-node")).arg("dev").args(options.options).replace())
}
