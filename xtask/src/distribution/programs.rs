//! Writes the archives of `flin` and `flin-node` for hosts without containers.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use super::{Build, copy_files};
use crate::architecture::Architecture;
use crate::archive;
use crate::images::NODE;
use crate::shell::run;
use crate::workspace::Workspace;

/// The version of the C library in Debian 12, the oldest system that the binaries must run on.
const GLIBC_MAX: (u32, u32) = (2, 36);
/// The beginnings of the names of the libraries that a minimal Debian system has.
const BASE_LIBRARIES: [&str; 5] = ["ld-linux", "libc.so", "libm.so", "libgcc_s.so", "libstdc++.so"];

/// Writes an archive of each binary for each build. `others` lists output directories from other
/// hosts, whose archives are copied.
pub(crate) fn write_programs(
    workspace: &Workspace,
    builds: &[Build],
    others: &[PathBuf],
    output: &Path,
) -> Result<()> {
    let archives = output.join("bin");
    let work = output.join("work");
    fs::create_dir_all(&archives)?;

    for &Build { architecture, ref dir } in builds {
        for program in NODE.programs() {
            let binary = dir.join(program);
            check_portable(&binary, architecture)?;

            fs::create_dir_all(&work)?;
            let strip = run(architecture.tool("strip")).args(["--strip-debug", "-o"]);
            strip.arg(work.join(program)).arg(&binary).quiet()?;
            fs::copy(workspace.root.join("LICENSE"), work.join("LICENSE"))?;

            let name =
                format!("{program}-{}-linux-{}.tar.gz", workspace.version, architecture.name());
            archive::compress(&work, &[program, "LICENSE"], &archives.join(name))?;
            fs::remove_dir_all(&work)?;
        }
    }

    for other in others {
        copy_files(&other.join("bin"), &archives)?;
    }
    Ok(())
}

/// Checks that `binary` needs nothing that a minimal Debian 12 lacks.
fn check_portable(binary: &Path, architecture: Architecture) -> Result<()> {
    let headers =
        run(architecture.tool("objdump")).arg("--private-headers").arg(binary).output()?;
    let missing = missing_requirements(&headers);
    ensure!(
        missing.is_empty(),
        "{} needs {}, which a minimal Debian 12 does not have: build it on Debian 12",
        binary.display(),
        missing.join(", ")
    );
    Ok(())
}

/// Returns the libraries and the C library versions in objdump's `headers` that Debian 12 lacks.
fn missing_requirements(headers: &str) -> Vec<&str> {
    let mut missing = Vec::new();
    for line in headers.lines() {
        let Some(name) = line.split_whitespace().next_back() else { continue };
        let is_missing = if line.trim_start().starts_with("NEEDED") {
            !BASE_LIBRARIES.iter().any(|library| name.starts_with(library))
        } else {
            glibc_version(name).is_some_and(|version| version > GLIBC_MAX)
        };
        if is_missing {
            missing.push(name);
        }
    }
    missing
}

fn glibc_version(name: &str) -> Option<(u32, u32)> {
    let mut numbers = name.strip_prefix("GLIBC_")?.split('.').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn foreign_library_and_newer_c_library_are_found() {
        let headers = "  NEEDED  libc.so.6\n  NEEDED  libzstd.so.1\n\n\
            0x09691a75 0x00 03 GLIBC_2.2.5\n0x069691b6 0x00 05 GLIBC_2.36\n\
            0x069691b9 0x00 09 GLIBC_2.39\n0x0297f870 0x00 07 GLIBCXX_3.4.30\n";
        assert_eq!(missing_requirements(headers), ["libzstd.so.1", "GLIBC_2.39"]);
    }
}
