//! Generates an image's software bill of materials (SBOM) in CycloneDX format. It lists the image's
//! crates and the Debian packages that provide its shared libraries.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use crate::architecture::Architecture;
use crate::cargo::{cargo_without_rocksdb, package_of};
use crate::images::Program;
use crate::shell::run;
use crate::workspace::Workspace;

pub(super) fn generate(
    workspace: &Workspace,
    program: Program,
    binaries: &[PathBuf],
    architecture: Architecture,
) -> Result<Value> {
    let packages = program.programs().map(package_of);
    let tree = cargo_without_rocksdb(workspace)
        .args([
            "tree",
            "--locked",
            "--edges=normal,no-proc-macro",
            "--prefix=none",
            "--format={p}|{l}|",
        ])
        .args(packages.map(|name| format!("--package={name}")))
        .args(architecture.cross_target().map(|target| format!("--target={target}")))
        .output()?;

    Ok(json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {
            "component": {"type": "container", "name": program.name, "version": workspace.version},
        },
        "components": ([crates(&tree), debian_packages(binaries, architecture)?].concat()),
    }))
}

/// Parses lines such as `serde v1.0.0|MIT|`. Workspace crates, whose directory follows the version,
/// get no package URL.
fn crates(tree: &str) -> Vec<Value> {
    let lines: BTreeSet<_> = tree.lines().map(|line| line.trim_end_matches(" (*)")).collect();
    let component = |line: &str| {
        let (package, license) = line.strip_suffix('|')?.split_once('|')?;
        let mut words = package.split(' ');
        let name = words.next()?;
        let version = words.next()?.strip_prefix('v')?;

        let mut component = json!({"type": "library", "name": name, "version": version});
        if words.next().is_none() {
            component["purl"] = package_url("cargo", name, version).into();
        }
        if !license.is_empty() {
            let choices: Vec<_> = license.split('/').map(str::trim).collect();
            component["licenses"] = json!([{"expression": choices.join(" OR ")}]);
        }
        Some(component)
    };
    lines.into_iter().filter_map(component).collect()
}

fn debian_packages(binaries: &[PathBuf], architecture: Architecture) -> Result<Vec<Value>> {
    let mut packages = BTreeSet::new();
    let libraries = binaries.iter().map(|binary| architecture.libraries(binary));
    for library in libraries.collect::<Result<Vec<_>>>()?.iter().flatten() {
        let library = library.file.display();
        // Use a wildcard prefix, because the package may list the file under `/usr`.
        let owners = run("dpkg-query").args(["--search", &format!("*{library}")]).output();
        let owners = owners.with_context(|| format!("find the Debian package of {library}"))?;
        let owners = owners.lines().filter(|line| !line.starts_with("diversion"));
        packages.extend(owners.filter_map(|line| Some(line.split_once(": ")?.0.to_owned())));
    }

    let vendor =
        format!("deb/{}", run("dpkg-vendor").args(["--query", "vendor"]).output()?.to_lowercase());
    let versions = run("dpkg-query")
        .args(["--show", "--showformat=${Package} ${Version}\n"])
        .args(packages)
        .output()?;

    let component = |(name, version)| {
        json!({
            "type": "library",
            "name": name,
            "version": version,
            "purl": package_url(&vendor, name, version),
        })
    };
    Ok(versions.lines().filter_map(|line| line.split_once(' ')).map(component).collect())
}

fn package_url(kind: &str, name: &str, version: &str) -> String {
    format!("pkg:{kind}/{name}@{version}").replace('+', "%2B")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crates_are_listed_once_and_without_local_paths() {
        let tree = "flin v0.2.0 (/src/flin)||\n\nlz4 v1.1.0+x|MIT/ISC|\nlz4 v1.1.0+x|MIT/ISC| (*)";
        let lz4 = json!({
            "type": "library",
            "name": "lz4",
            "version": "1.1.0+x",
            "purl": "pkg:cargo/lz4@1.1.0%2Bx",
            "licenses": [{"expression": "MIT OR ISC"}],
        });
        assert_eq!(
            crates(tree),
            [json!({"type": "library", "name": "flin", "version": "0.2.0"}), lz4]
        );
    }
}
