//! `cargo xtask package`: the chart, the images and their SBOMs, without Docker or a registry.

use std::path::PathBuf;

use anyhow::Result;

use crate::images::{NODE, OPERATOR};
use crate::packages::{self, Purpose};
use crate::progress::Progress;
use crate::workspace::Workspace;
use crate::{cargo, distribution, gotools, rocksdb};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// An empty or new folder
    #[arg(long, value_name = "FOLDER", default_value = "target/dist")]
    output: PathBuf,
    /// Add the images that this command wrote on a machine with another architecture
    #[arg(long, value_name = "FOLDER")]
    merge: Vec<PathBuf>,
    /// Take the programs from here instead of building them; they must be built from this checkout
    #[arg(long, value_name = "FOLDER")]
    programs: Option<PathBuf>,
}

pub(crate) fn package(workspace: &Workspace, options: Options) -> Result<()> {
    let progress = Progress::start(workspace);
    let output = std::path::absolute(options.output)?;
    distribution::create_folder(&output)?;
    let programs = options.programs.map_or_else(|| compile(workspace, &progress), Ok)?;
    progress.step("helm", |step| gotools::ensure_helm(workspace, step))?;
    progress.step("chart", |_| distribution::write_chart(workspace, &output))?;
    for program in [OPERATOR, NODE] {
        progress.step(program.name, |_| {
            distribution::write_image(workspace, program, &programs, &options.merge, &output)
        })?;
    }
    println!("The packages are in {}; docs/INSTALL.md says how to push them.", output.display());
    Ok(())
}

/// Returns the folder of the programs.
fn compile(workspace: &Workspace, progress: &Progress) -> Result<PathBuf> {
    let programs: Vec<_> = NODE.programs().chain(OPERATOR.programs()).collect();
    progress.step("packages", |step| packages::ensure(step, Purpose::Build))?;
    progress.step("compile RocksDB", |step| rocksdb::ensure(workspace, step))?;
    progress.step("compile", |step| cargo::build(workspace, step, &programs))?;
    Ok(workspace.target().join("release"))
}
