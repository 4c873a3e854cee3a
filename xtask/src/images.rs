//! Builds Flin's container images from locally built binaries, without pulling a base image.
//!
//! An image contains a binary, the shared libraries that it links, and the few files that the C
//! library reads. The node image also contains `flin`, for use with `kubectl exec`. Images have no
//! shell and run as an unprivileged user. `images/` contains equivalent Dockerfiles for users who
//! have access to a registry.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde_json::Map;

use crate::architecture::Architecture;
use crate::archive::{self, Config, Image};
use crate::docker::docker;
use crate::progress::Step;
use crate::rocksdb;
use crate::shell::run;
use crate::workspace::{Key, Workspace};

/// The user that every image runs as.
const USER: &str = "65532:65532";

/// The label that records the key (content hash) of an image's inputs.
const LABEL: &str = "flin.io/made-from";

/// The directory that holds an image's binaries. It is on the image's `PATH`.
const PROGRAMS_DIR: &str = "/usr/local/bin";

/// A node's default data directory.
const DATA_DIR: &str = "/var/lib/flin";

/// The bundle of public CA certificates, which backups use to verify an object store.
const CA_BUNDLE: &str = "/etc/ssl/certs/ca-certificates.crt";

/// A binary, and the command that its image runs it with.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Program {
    pub(crate) name: &'static str,
    command: &'static [&'static str],
    /// Additional binaries that the image contains for use with `kubectl exec`.
    beside: &'static [&'static str],
    /// The directories whose contents outlive a container.
    volumes: &'static [&'static str],
    ports: &'static [&'static str],
}

/// The Flin node.
pub(crate) const NODE: Program = Program {
    name: "flin-node",
    command: &["standalone"],
    beside: &["flin"],
    volumes: &[DATA_DIR],
    ports: &["6380/tcp", "6381/tcp", "6382/tcp", "6384/tcp"],
};
/// The operator.
pub(crate) const OPERATOR: Program =
    Program { name: "flin-operator", command: &[], beside: &[], volumes: &[], ports: &[] };
/// The binary that end-to-end tests and benchmarks run inside the cluster.
pub(crate) const E2E: Program = Program { name: "flin-e2e", ..OPERATOR };

impl Program {
    /// Returns the image name, tagged with the workspace version.
    pub(crate) fn image(&self, workspace: &Workspace) -> String {
        self.image_for_version(&workspace.version)
    }

    /// Returns the image name, tagged with `version`.
    pub(crate) fn image_for_version(&self, version: &str) -> String {
        format!("{}:{version}", self.name)
    }

    /// Returns the image's runtime configuration.
    pub(crate) fn config(&self) -> Config {
        let cmd = self.command.iter().map(|&word| word.to_owned()).collect();
        let set =
            |names: &[&str]| names.iter().map(|&name| (name.to_owned(), Map::new())).collect();
        Config {
            user: USER.to_owned(),
            cmd,
            volumes: set(self.volumes),
            exposed_ports: set(self.ports),
            ..config_for_binary(self.name)
        }
    }

    /// Returns a copy whose image contains no additional binaries.
    pub(crate) fn alone(self) -> Self {
        Self { beside: &[], ..self }
    }

    /// Returns the names of all binaries in the image.
    pub(crate) fn programs(&self) -> impl Iterator<Item = &'static str> {
        std::iter::once(self.name).chain(self.beside.iter().copied())
    }
}

/// Builds the image for `program` from the binaries in `dir` and loads it into Docker, unless
/// Docker already has an identical image.
///
/// Returns the key of the image's inputs.
pub(crate) fn ensure(
    workspace: &Workspace,
    step: &Step,
    program: Program,
    dir: &Path,
    image: &str,
) -> Result<String> {
    let binaries: Vec<_> = program.programs().map(|name| dir.join(name)).collect();
    build(workspace, step, &binaries, image, program.config())
}

/// Builds an image from `binaries` and loads it into Docker. The key of its inputs is stored in an
/// image label, so that an unchanged image is not rebuilt.
pub(crate) fn build(
    workspace: &Workspace,
    step: &Step,
    binaries: &[PathBuf],
    name: &str,
    config: Config,
) -> Result<String> {
    let mut key = Key::default();
    for binary in binaries {
        let digest = run("sha256sum").arg(binary).output()?;
        key = key.add(digest.split_whitespace().next().context("sha256sum printed nothing")?);
    }
    let key = key
        .add(serde_json::to_vec(&config)?)
        .add(include_str!("images.rs"))
        .add(include_str!("archive.rs"))
        .short();

    let existing_key = docker()
        .args([
            "image",
            "inspect",
            "--format",
            &format!("{{{{index .Config.Labels \"{LABEL}\"}}}}"),
            name,
        ])
        .output();
    if existing_key.is_ok_and(|existing_key| existing_key == key) {
        step.note(format!("{name} is unchanged"));
        return Ok(key);
    }

    let work = workspace.cache.join("images").join(name.replace(':', "-"));
    std::fs::remove_dir_all(&work).ok();
    let layer = layer(&work, binaries, Architecture::HOST)?;
    let mut config = config;
    config.labels.insert(LABEL.to_owned(), key.clone());
    let parts = work.join("archive");
    archive::write(&parts, &[Image { names: vec![name.to_owned()], layer, config }])?;
    let file = work.join("image.tar");
    run("tar").arg("-C").arg(&parts).arg("-cf").arg(&file).arg(".").quiet()?;

    docker().args(["load", "--input"]).arg(&file).logged(step.log())?;
    remove_dangling();
    step.note(format!("{name} is new, {} MB", file.metadata()?.len() / 1_000_000));
    std::fs::remove_dir_all(&work)?;
    Ok(key)
}

/// Assembles an image's file system in the directory `work`, packs it, and returns the path of the
/// tar file.
pub(crate) fn layer(
    work: &Path,
    binaries: &[PathBuf],
    architecture: Architecture,
) -> Result<PathBuf> {
    let root = work.join("root");
    create_base_files(&root)?;
    for binary in binaries {
        copy_binary(&root, binary, architecture)?;
    }
    let layer = work.join("layer.tar");
    archive::layer(&root, &layer)?;
    Ok(layer)
}

/// Creates the files that every image contains: directories that any user may write, the trusted CA
/// certificates, and the files that the C library reads.
fn create_base_files(root: &Path) -> Result<()> {
    let etc = root.join("etc");
    for dir in [etc.join("ssl/certs"), path_under_root(root, PROGRAMS_DIR)] {
        std::fs::create_dir_all(dir)?;
    }
    for dir in ["/tmp", DATA_DIR].map(|dir| path_under_root(root, dir)) {
        std::fs::create_dir_all(&dir)?;
        std::fs::set_permissions(dir, std::fs::Permissions::from_mode(0o1777))?;
    }

    std::fs::write(etc.join("passwd"), "root:x:0:0::/:/none\nflin:x:65532:65532::/:/none\n")?;
    std::fs::write(etc.join("group"), "root:x:0:\nflin:x:65532:\n")?;
    std::fs::write(etc.join("nsswitch.conf"), "hosts: files dns\n")?;
    std::fs::copy(CA_BUNDLE, path_under_root(root, CA_BUNDLE))
        .with_context(|| format!("copy {CA_BUNDLE} of the package ca-certificates"))?;
    Ok(())
}

/// Copies a binary and the libraries that it links into the image.
fn copy_binary(root: &Path, binary: &Path, architecture: Architecture) -> Result<()> {
    let name = binary.file_name().context("the binary's path has no file name")?;
    let place = path_under_root(root, PROGRAMS_DIR).join(name);
    // Keep function names for backtraces, but strip the line tables, which would make up most of
    // the image.
    run(architecture.tool("strip"))
        .args(["--strip-debug", "-o"])
        .arg(&place)
        .arg(binary)
        .quiet()?;
    std::fs::set_permissions(&place, std::fs::Permissions::from_mode(0o755))?;

    let rocksdb = rocksdb::shared_library_of(binary, architecture)?;
    let relocated = rocksdb.as_ref().map(|file| rocksdb::relocate(&place, file)).transpose()?;

    for library in architecture.libraries(binary)? {
        let is_beside_rocksdb =
            rocksdb.as_ref().is_some_and(|rocksdb| rocksdb.parent() == library.file.parent());
        let copy = match (relocated, library.file.file_name()) {
            (Some(dir), Some(name)) if is_beside_rocksdb => path_under_root(root, dir).join(name),
            _ => path_under_root(root, &library.path),
        };
        std::fs::create_dir_all(copy.parent().context("the library has no parent directory")?)?;
        std::fs::copy(&library.file, &copy)
            .with_context(|| format!("copy {}", library.file.display()))?;
    }
    Ok(())
}

/// Maps an absolute path in the image to its location under `root`.
fn path_under_root(root: &Path, path: &str) -> PathBuf {
    root.join(path.trim_start_matches('/'))
}

/// Returns the runtime configuration for the image of a third-party binary.
pub(crate) fn peer_config(program: &str) -> Config {
    Config { user: USER.to_owned(), ..config_for_binary(program) }
}

fn config_for_binary(program: &str) -> Config {
    Config::running(&[&format!("{PROGRAMS_DIR}/{program}")])
}

/// Removes the named images from Docker.
pub(crate) fn remove(names: &[String]) {
    for name in names {
        docker().args(["image", "rm", "--force", name]).succeeds();
    }
}

/// Removes our dangling images, whose names have been taken over by newer builds.
pub(crate) fn remove_dangling() {
    let ours = format!("label={LABEL}");
    docker().args(["image", "prune", "--force", "--filter", &ours]).succeeds();
}

/// Returns all images in Docker that have the given name, with any tag.
pub(crate) fn all_tags(name: &str) -> Vec<String> {
    let output = docker()
        .args(["image", "ls", "--filter", &format!("reference={name}"), "--format"])
        .arg("{{.Repository}}:{{.Tag}}")
        .output();
    output.unwrap_or_default().lines().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::architecture::parse_ldd;

    #[test]
    fn binaries_of_an_image_are_on_its_search_path() {
        let path = config_for_binary("flin")
            .env
            .into_iter()
            .find_map(|variable| variable.strip_prefix("PATH=").map(str::to_owned));
        let path = path.unwrap();
        assert!(path.split(':').any(|dir| dir == PROGRAMS_DIR), "{path}");
    }

    #[test]
    fn every_binary_of_an_image_is_executable_and_finds_its_libraries() {
        let root = std::env::temp_dir().join(format!("flin-images-{}", std::process::id()));
        create_base_files(&root).unwrap();
        // Every host has `/bin/sh`, and it is linked the same way as our binaries.
        copy_binary(&root, Path::new("/bin/sh"), Architecture::HOST).unwrap();
        let mode = root.join("usr/local/bin/sh").metadata().unwrap().permissions().mode();
        let linked = parse_ldd(&run("ldd").arg("/bin/sh").output().unwrap_or_default());
        let missing: Vec<_> =
            linked.iter().filter(|library| !path_under_root(&root, library).is_file()).collect();
        std::fs::remove_dir_all(&root).unwrap();
        assert_eq!(mode & 0o777, 0o755);
        assert_eq!(missing, Vec::<&String>::new());
    }

    #[test]
    fn node_image_has_the_command_line_tool() {
        assert!(NODE.programs().any(|program| program == "flin"));
    }
}
