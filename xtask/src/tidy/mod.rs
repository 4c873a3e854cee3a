//! Rules that no compiler checks: which packages may import each other, what pure code may not
//! use, how long files may be, and a few points of style.

#[cfg(test)]
mod docs;
mod imports;
mod purity;
mod shape;
mod source;
mod style;

use std::path::Path;

use anyhow::{Result, bail};

use crate::workspace::files_below;

/// A Rust source file, and its location in the repository.
pub(crate) struct SourceFile {
    /// The path relative to the repository root, with `/` as the separator.
    path: String,
    /// The part (package directory) that the file belongs to, such as `data`, `node` or `xtask`.
    part: String,
    text: String,
}

/// Checks the repository, and fails with one line for each rule violation.
pub(crate) fn check(root: &Path) -> Result<()> {
    let mut problems = Vec::new();
    for (part, dir) in parts(root)? {
        let manifest = std::fs::read_to_string(dir.join("Cargo.toml"))?;
        problems.extend(imports::check_manifest(&part, &manifest)?);
    }

    let files = source_files(root)?;
    for file in &files {
        problems.extend(imports::check_source(file));
        problems.extend(purity::check(file));
        problems.extend(shape::check(file));
        problems.extend(style::check(file));
    }

    if files.is_empty() {
        bail!("{} holds no Rust to look at", root.display());
    }
    if problems.is_empty() {
        return Ok(());
    }

    problems.sort();
    bail!(
        "{}\n{} rules broken; docs/internals/development.md says why they are there",
        problems.join("\n"),
        problems.len()
    )
}

/// Returns every Rust file in the workspace's packages.
fn source_files(root: &Path) -> Result<Vec<SourceFile>> {
    let mut files = Vec::new();
    for (part, dir) in parts(root)? {
        for path in files_below(&dir)? {
            let name = path.strip_prefix(root).unwrap_or(&path).to_string_lossy().into_owned();
            if name.ends_with(".rs") && !name.contains("/target/") {
                let text = std::fs::read_to_string(&path)?;
                files.push(SourceFile { path: name, part: part.clone(), text });
            }
        }
    }
    Ok(files)
}

/// Returns the directory name and path of every package in the workspace.
fn parts(root: &Path) -> Result<Vec<(String, std::path::PathBuf)>> {
    let mut dirs = Vec::new();
    for parent in ["", "crates", "tools", "testing"].map(|dir| root.join(dir)) {
        for entry in std::fs::read_dir(&parent)? {
            let dir = entry?.path();
            if dir.join("Cargo.toml").is_file() {
                let name = dir.file_name().unwrap_or_default().to_string_lossy().into_owned();
                dirs.push((name, dir));
            }
        }
    }
    dirs.sort();
    Ok(dirs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_repository_follows_the_rules() {
        let package = std::env::var("CARGO_MANIFEST_DIR").unwrap();
        let root = Path::new(&package).parent().unwrap();
        if let Err(error) = check(root) {
            panic!("{error}");
        }
    }
}
