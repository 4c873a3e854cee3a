//! Writes the release artifacts: the chart, the images, their SBOMs and the archives of the
//! binaries. They are plain files that any registry client can push.

mod oci;
mod programs;
mod sbom;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::architecture::Architecture;
use crate::images::{self, Program};
use crate::rocksdb;
use crate::shell::run;
use crate::workspace::{Workspace, files_below};
use crate::{archive, chart};
use oci::Layout;
pub(crate) use programs::write_programs;

/// Writes the chart as an archive and as an OCI layout.
pub(crate) fn write_chart(workspace: &Workspace, output: &Path) -> Result<()> {
    chart::helm(workspace).args(["package", chart::CHART, "--destination"]).arg(output).quiet()?;
    let archive = output.join(format!("flin-{}.tgz", workspace.version));
    let metadata = chart::helm(workspace).args(["show", "chart"]).arg(&archive).output()?;
    let metadata: Value = serde_yaml::from_str(&metadata)?;

    let layout = Layout::create(output.join("oci/flin"))?;
    let config = layout.add_json("application/vnd.cncf.helm.config.v1+json", &metadata)?;
    let content =
        layout.add_file("application/vnd.cncf.helm.chart.content.v1.tar+gzip", &archive)?;
    layout.tag(layout.add_manifest(config, content)?, &workspace.version)
}

/// The compiled binaries for one architecture.
pub(crate) struct Build {
    pub(crate) architecture: Architecture,
    pub(crate) dir: PathBuf,
}

/// Writes an image and an SBOM of `program` for each build. `others` lists output directories from
/// other hosts, whose images are merged in under the same tag.
pub(crate) fn write_image(
    workspace: &Workspace,
    program: Program,
    builds: &[Build],
    others: &[PathBuf],
    output: &Path,
) -> Result<()> {
    let dir = Path::new("oci").join(program.name);
    let layout = Layout::create(output.join(&dir))?;
    let sboms = output.join("sbom");
    fs::create_dir_all(&sboms)?;

    let mut manifests = Vec::new();
    for &Build { architecture, ref dir } in builds {
        let binaries: Vec<_> = program.programs().map(|name| dir.join(name)).collect();
        for binary in &binaries {
            ensure!(
                rocksdb::shared_library_of(binary, architecture)?.is_none(),
                "{} links RocksDB as a shared library, but a release needs the static one: omit \
                 --programs, or build it with ROCKSDB_COMPILE=1",
                binary.display()
            );
        }

        manifests.push(add_image(&layout, program, &binaries, architecture, &output.join("work"))?);
        let sbom = sbom::generate(workspace, program, &binaries, architecture)?;
        let file = sboms.join(format!("{}-{}.cdx.json", program.name, architecture.name()));
        fs::write(&file, format!("{sbom:#}\n"))
            .with_context(|| format!("write {}", file.display()))?;
    }

    for other in others {
        let imported = layout.import(&other.join(&dir), &workspace.version);
        manifests.extend(imported.with_context(|| format!("merge {}", other.display()))?);
        copy_files(&other.join("sbom"), &sboms)?;
    }

    layout.tag(layout.add_index(&manifests)?, &workspace.version)
}

fn add_image(
    layout: &Layout,
    program: Program,
    binaries: &[PathBuf],
    architecture: Architecture,
    work: &Path,
) -> Result<Value> {
    let layer = images::layer(work, binaries, architecture)?;
    let config =
        archive::configuration(&program.config(), &archive::sha256sum(&layer)?, architecture);
    run("gzip").arg("--no-name").arg(&layer).quiet()?;

    let mut manifest = layout.add_manifest(
        layout.add_json("application/vnd.oci.image.config.v1+json", &config)?,
        layout.add_file(
            "application/vnd.oci.image.layer.v1.tar+gzip",
            &layer.with_extension("tar.gz"),
        )?,
    )?;
    manifest["platform"] = json!({"os": "linux", "architecture": architecture.name()});

    fs::remove_dir_all(work)?;
    Ok(manifest)
}

/// Creates the output directory. Fails if it is not empty, so that no files from an earlier release
/// are included.
pub(crate) fn create_dir(output: &Path) -> Result<()> {
    fs::create_dir_all(output).with_context(|| format!("make {}", output.display()))?;
    let is_empty = fs::read_dir(output)?.next().is_none();
    ensure!(is_empty, "{} is not empty: remove it, or choose another --output", output.display());
    Ok(())
}

fn copy_files(from: &Path, to: &Path) -> Result<()> {
    for file in files_below(from)? {
        fs::copy(&file, to.join(file.strip_prefix(from)?))
            .with_context(|| format!("copy {}", file.display()))?;
    }
    Ok(())
}
