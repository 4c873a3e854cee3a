//! Writes container image archives that `docker load` and containerd can read, without using an
//! image builder.
//!
//! Each image consists of one layer and a configuration. No base image is pulled, and nothing in
//! the archive depends on the current time or the host, so identical content yields an identical
//! image ID.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::Serialize;
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};

use crate::architecture::Architecture;
use crate::shell::run;

/// The `PATH` environment variable of an image.
const PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// An image to write into an archive.
#[derive(Debug, Clone, Default)]
pub(crate) struct Image {
    /// The image's names, including tags.
    pub(crate) names: Vec<String>,
    /// The tar file that contains the image's file system.
    pub(crate) layer: PathBuf,
    pub(crate) config: Config,
}

/// The runtime configuration of an image, serialized with Docker's field names.
#[derive(Debug, Clone, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Config {
    pub(crate) entrypoint: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) cmd: Vec<String>,
    pub(crate) env: Vec<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) user: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) stop_signal: String,
    /// A set of directories. Docker writes a set as an object whose values are empty objects.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) volumes: BTreeMap<String, Map<String, Value>>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) exposed_ports: BTreeMap<String, Map<String, Value>>,
    pub(crate) labels: BTreeMap<String, String>,
}

impl Config {
    /// Creates a configuration that runs `entrypoint` with the standard `PATH`.
    pub(crate) fn running(entrypoint: &[&str]) -> Self {
        Self {
            entrypoint: entrypoint.iter().map(|&word| word.to_owned()).collect(),
            env: vec![PATH.to_owned()],
            ..Self::default()
        }
    }
}

/// Packs the directory `root` into a layer. The files are owned by root, sorted by name and have no
/// timestamps.
pub(crate) fn layer(root: &Path, file: &Path) -> Result<()> {
    tar(root, &["."], file, &["--owner=0", "--group=0"])
}

/// Packs a layer like [`layer`], but preserves file ownership.
pub(crate) fn layer_with_owners(root: &Path, file: &Path) -> Result<()> {
    tar(root, &["."], file, &[])
}

/// Packs the files with these `names` in the directory `root` like [`layer`], and compresses them.
pub(crate) fn compress(root: &Path, names: &[&str], file: &Path) -> Result<()> {
    tar(root, names, file, &["--owner=0", "--group=0", "--mode=go=rX", "--gzip"])
}

fn tar(root: &Path, names: &[&str], file: &Path, more: &[&str]) -> Result<()> {
    run("tar")
        .args(["--sort=name", "--mtime=@0", "--numeric-owner"])
        .args(more)
        .arg("-C")
        .arg(root)
        .arg("-cf")
        .arg(file)
        .args(names)
        .quiet()
}

/// Writes the contents of an archive into the new directory `dir`. The layer files are moved into
/// it.
///
/// Returns the ID (a digest) of each image.
pub(crate) fn write(dir: &Path, images: &[Image]) -> Result<Vec<String>> {
    std::fs::create_dir_all(dir).with_context(|| format!("make {}", dir.display()))?;

    let mut manifest = Vec::new();
    let mut identities = Vec::new();
    let mut layers: Vec<(&Path, String)> = Vec::new();
    for image in images {
        // Images can share a layer, whose file must be moved only once.
        let known = layers.iter().find(|(path, _)| *path == image.layer);
        let digest = match known {
            Some((_, digest)) => digest.clone(),
            None => {
                let digest = sha256sum(&image.layer)?;
                std::fs::rename(&image.layer, dir.join(format!("{digest}.tar")))
                    .with_context(|| format!("move {}", image.layer.display()))?;
                layers.push((&image.layer, digest.clone()));
                digest
            }
        };

        let config =
            serde_json::to_vec(&configuration(&image.config, &digest, Architecture::HOST))?;
        let identity = hex::encode(Sha256::digest(&config));
        std::fs::write(dir.join(format!("{identity}.json")), config)?;
        manifest.push(json!({
            "Config": format!("{identity}.json"),
            "RepoTags": image.names,
            "Layers": [format!("{digest}.tar")],
        }));
        identities.push(identity);
    }

    std::fs::write(dir.join("manifest.json"), serde_json::to_vec(&manifest)?)?;
    Ok(identities)
}

/// Builds the JSON configuration of an image, given the digest of its uncompressed layer.
pub(crate) fn configuration(config: &Config, layer: &str, architecture: Architecture) -> Value {
    json!({
        "architecture": architecture.name(),
        "os": "linux",
        "created": "1970-01-01T00:00:00Z",
        "config": config,
        "rootfs": { "type": "layers", "diff_ids": [format!("sha256:{layer}")] },
        "history": [{ "created": "1970-01-01T00:00:00Z", "created_by": "cargo xtask" }],
    })
}

/// Hashes a file with the external `sha256sum` tool. Hashing in process would be slow, because
/// layers are large and xtask is optimized for compile time.
pub(crate) fn sha256sum(file: &Path) -> Result<String> {
    let output = run("sha256sum").arg("--binary").arg(file).output()?;
    let digest = output.trim_start_matches('\\').split_whitespace().next();
    digest.map(str::to_owned).context("sha256sum printed nothing")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_content_has_equal_identity() {
        let dir = std::env::temp_dir().join(format!("flin-archive-{}", std::process::id()));
        let make = |name: &str, word: &str| {
            let root = dir.join(name).join("root");
            std::fs::create_dir_all(&root).unwrap();
            std::fs::write(root.join("file"), word).unwrap();
            let file = dir.join(name).join("layer.tar");
            layer(&root, &file).unwrap();
            let config = Config::running(&["/file"]);
            let image = Image { names: vec!["a:1".into()], layer: file, config };
            write(&dir.join(name).join("archive"), &[image]).unwrap()
        };

        let one = make("one", "x");
        let same = make("same", "x");
        let other = make("other", "y");
        std::fs::remove_dir_all(&dir).unwrap();

        assert_eq!(one, same);
        assert_ne!(one, other);
    }
}
