//! `cargo xtask package`: packages the chart, the images, their SBOMs and the binaries, without
//! needing Docker or a registry.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::Result;

use crate::architecture::Architecture;
use crate::distribution::Build;
use crate::images::{NODE, OPERATOR};
use crate::packages::{self, Purpose};
use crate::progress::Progress;
use crate::workspace::Workspace;
use crate::{cargo, distribution, gotools, rocksdb};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The output directory, which must be empty or not exist yet
    #[arg(long, value_name = "DIR", default_value = "target/dist")]
    output: PathBuf,
    /// The architectures to build images for, separated by commas
    #[arg(long, value_enum, value_delimiter = ',', default_value = Architecture::HOST.name())]
    architecture: Vec<Architecture>,
    /// Also include the images that this command wrote on a host with a different architecture
    #[arg(long, value_name = "DIR")]
    merge: Vec<PathBuf>,
    /// Use the binaries in this directory instead of building them. They must have been built from
    /// this checkout for this host's architecture
    #[arg(long, value_name = "DIR", conflicts_with = "architecture")]
    programs: Option<PathBuf>,
}

pub(crate) fn package(workspace: &Workspace, options: Options) -> Result<()> {
    let progress = Progress::start(workspace);
    let output = std::path::absolute(options.output)?;
    distribution::create_dir(&output)?;

    let builds = match options.programs {
        Some(dir) => vec![Build { architecture: Architecture::HOST, dir }],
        None => compile(
            workspace,
            &progress,
            &options.architecture.into_iter().collect::<BTreeSet<_>>(),
        )?,
    };

    progress.step("helm", |step| gotools::ensure_helm(workspace, step))?;
    progress.step("chart", |_| distribution::write_chart(workspace, &output))?;
    for program in [OPERATOR, NODE] {
        progress.step(program.name, |_| {
            distribution::write_image(workspace, program, &builds, &options.merge, &output)
        })?;
    }

    progress.step("binaries", |_| {
        distribution::write_programs(workspace, &builds, &options.merge, &output)
    })?;

    println!(
        "The packages are in {}; docs/internals/releasing.md says how to push them.",
        output.display()
    );
    Ok(())
}

fn compile(
    workspace: &Workspace,
    progress: &Progress,
    architectures: &BTreeSet<Architecture>,
) -> Result<Vec<Build>> {
    let programs: Vec<_> = NODE.programs().chain(OPERATOR.programs()).collect();
    progress.step("packages", |step| {
        architectures.iter().try_for_each(|architecture| architecture.check_tools())?;
        packages::ensure(step, Purpose::Build)
    })?;

    let build = |&architecture: &Architecture| {
        let name = architecture.name();
        progress.step(&format!("compile RocksDB for {name}"), |step| {
            rocksdb::ensure_static(workspace, step, architecture)
        })?;
        let dir = progress.step(&format!("compile for {name}"), |step| {
            cargo::build_optimized(workspace, step, &programs, architecture)
        })?;
        Ok(Build { architecture, dir })
    };
    architectures.iter().map(build).collect()
}
