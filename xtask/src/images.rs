//! The container images of Flin, made from the programs built here: no base image is pulled.
//!
//! An image is a program, the shared libraries it links and the few files the C library reads; that
//! of a node also has `flin`, for people who look inside. It has no shell and no other user than an
//! unprivileged one. `images/` holds Dockerfiles that do the same for someone with a registry.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::architecture::Architecture;
use crate::archive::{self, Config, Image};
use crate::docker::docker;
use crate::progress::Step;
use crate::rocksdb;
use crate::shell::run;
use crate::workspace::{Key, Workspace};

/// The user that every image runs as.
const USER: &str = "65532:65532";

/// The label that says what an image was made from.
const LABEL: &str = "flin.io/made-from";

/// Where programs are in an image: on its search path.
const PROGRAMS_DIR: &str = "/usr/local/bin";

/// The public CAs, by which backups verify an object store.
const CA_BUNDLE: &str = "/etc/ssl/certs/ca-certificates.crt";

/// A program and how its image runs it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Program {
    pub(crate) name: &'static str,
    command: &'static [&'static str],
    /// Other programs that the image has for `kubectl exec`.
    beside: &'static [&'static str],
}

/// A node of Flin.
pub(crate) const NODE: Program =
    Program { name: "flin-node", command: &["server"], beside: &["flin"] };
/// The operator.
pub(crate) const OPERATOR: Program = Program { name: "flin-operator", command: &[], beside: &[] };
/// What end-to-end tests and benchmarks run inside the cluster.
pub(crate) const E2E: Program = Program { name: "flin-e2e", command: &[], beside: &[] };

impl Program {
    /// The name of its image, with the tag.
    pub(crate) fn image(&self, workspace: &Workspace) -> String {
        self.image_of(&workspace.version)
    }

    /// The name of its image in another version.
    pub(crate) fn image_of(&self, version: &str) -> String {
        format!("{}:{version}", self.name)
    }

    /// How its image runs it.
    pub(crate) fn config(&self) -> Config {
        let cmd = self.command.iter().map(|&word| word.to_owned()).collect();
        Config { user: USER.to_owned(), cmd, ..running(self.name) }
    }

    /// The same with no other program in its image.
    pub(crate) fn alone(self) -> Self {
        Self { beside: &[], ..self }
    }

    /// The names of all programs in its image.
    pub(crate) fn programs(&self) -> impl Iterator<Item = &'static str> {
        std::iter::once(self.name).chain(self.beside.iter().copied())
    }
}

/// Makes the image of a program in `folder` and gives it to Docker, unless Docker has just that.
///
/// Returns the key of what the image is made from.
pub(crate) fn ensure(
    workspace: &Workspace,
    step: &Step,
    program: Program,
    folder: &Path,
    image: &str,
) -> Result<String> {
    let binaries: Vec<_> = program.programs().map(|name| folder.join(name)).collect();
    build(workspace, step, &binaries, image, program.config())
}

/// Makes an image of programs; a label in Docker remembers what it was made from.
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
        key = key.add(digest.split_whitespace().next().context("sha256sum said nothing")?);
    }
    let key = key
        .add(serde_json::to_vec(&config)?)
        .add(include_str!("images.rs"))
        .add(include_str!("archive.rs"))
        .short();
    let known = docker()
        .args([
            "image",
            "inspect",
            "--format",
            &format!("{{{{index .Config.Labels \"{LABEL}\"}}}}"),
            name,
        ])
        .output();
    if known.is_ok_and(|known| known == key) {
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
    remove_nameless();
    step.note(format!("{name} is new, {} MB", file.metadata()?.len() / 1_000_000));
    std::fs::remove_dir_all(&work)?;
    Ok(key)
}

/// Packs the file system of an image in the folder `work`, and returns the tar file.
pub(crate) fn layer(
    work: &Path,
    binaries: &[PathBuf],
    architecture: Architecture,
) -> Result<PathBuf> {
    let root = work.join("root");
    furnish(&root)?;
    for binary in binaries {
        put(&root, binary, architecture)?;
    }
    let layer = work.join("layer.tar");
    archive::layer(&root, &layer)?;
    Ok(layer)
}

/// What every program finds: a place for temporary files, trusted CAs and what the C library reads.
fn furnish(root: &Path) -> Result<()> {
    let etc = root.join("etc");
    let tmp = root.join("tmp");
    for folder in [&etc.join("ssl/certs"), &tmp, &inside(root, PROGRAMS_DIR)] {
        std::fs::create_dir_all(folder)?;
    }
    std::fs::set_permissions(tmp, std::fs::Permissions::from_mode(0o1777))?;
    std::fs::write(etc.join("passwd"), "root:x:0:0::/:/none\nflin:x:65532:65532::/:/none\n")?;
    std::fs::write(etc.join("group"), "root:x:0:\nflin:x:65532:\n")?;
    std::fs::write(etc.join("nsswitch.conf"), "hosts: files dns\n")?;
    std::fs::copy(CA_BUNDLE, inside(root, CA_BUNDLE))
        .with_context(|| format!("copy {CA_BUNDLE} of the package ca-certificates"))?;
    Ok(())
}

/// A program with the libraries that it links.
fn put(root: &Path, binary: &Path, architecture: Architecture) -> Result<()> {
    let name = binary.file_name().context("a program has a name")?;
    let place = inside(root, PROGRAMS_DIR).join(name);
    // Names of functions stay for backtraces; line tables would be most of the image.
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
            (Some(folder), Some(name)) if is_beside_rocksdb => inside(root, folder).join(name),
            _ => inside(root, &library.path),
        };
        std::fs::create_dir_all(copy.parent().context("a library has a folder")?)?;
        std::fs::copy(&library.file, &copy)
            .with_context(|| format!("copy {}", library.file.display()))?;
    }
    Ok(())
}

/// Where an absolute path of the image is made.
fn inside(root: &Path, path: &str) -> PathBuf {
    root.join(path.trim_start_matches('/'))
}

/// How the image of another project's program runs it.
pub(crate) fn peer_config(program: &str) -> Config {
    Config { user: USER.to_owned(), ..running(program) }
}

fn running(program: &str) -> Config {
    Config::running(&[&format!("{PROGRAMS_DIR}/{program}")])
}

/// Removes the images made here from Docker.
pub(crate) fn remove(names: &[String]) {
    for name in names {
        docker().args(["image", "rm", "--force", name]).succeeds();
    }
}

/// Removes images made here that lost their name to a newer one.
pub(crate) fn remove_nameless() {
    let ours = format!("label={LABEL}");
    docker().args(["image", "prune", "--force", "--filter", &ours]).succeeds();
}

/// All images in Docker with the given name, whatever their tag.
pub(crate) fn all_tags(name: &str) -> Vec<String> {
    let said = docker()
        .args(["image", "ls", "--filter", &format!("reference={name}"), "--format"])
        .arg("{{.Repository}}:{{.Tag}}")
        .output();
    said.unwrap_or_default().lines().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::architecture::parse_ldd;

    #[test]
    fn programs_of_an_image_are_on_its_search_path() {
        let path = running("flin")
            .env
            .into_iter()
            .find_map(|variable| variable.strip_prefix("PATH=").map(str::to_owned));
        let path = path.unwrap();
        assert!(path.split(':').any(|folder| folder == PROGRAMS_DIR), "{path}");
    }

    #[test]
    fn every_program_of_an_image_is_executable_and_finds_its_libraries() {
        let root = std::env::temp_dir().join(format!("flin-images-{}", std::process::id()));
        furnish(&root).unwrap();
        // Linked like ours: of a program that every machine with a shell has.
        put(&root, Path::new("/bin/sh"), Architecture::HOST).unwrap();
        let mode = root.join("usr/local/bin/sh").metadata().unwrap().permissions().mode();
        let linked = parse_ldd(&run("ldd").arg("/bin/sh").output().unwrap_or_default());
        let missing: Vec<_> =
            linked.iter().filter(|library| !inside(&root, library).is_file()).collect();
        std::fs::remove_dir_all(&root).unwrap();
        assert_eq!(mode & 0o777, 0o755);
        assert_eq!(missing, Vec::<&String>::new());
    }

    #[test]
    fn node_image_has_the_command_line_tool() {
        assert!(NODE.programs().any(|program| program == "flin"));
    }
}
