//! Builds kind, helm and a NATS server from their Go modules, and caches the binaries. Helm is
//! installed from conda-forge instead if possible.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::conda;
use crate::progress::Step;
use crate::shell::{Run, find, run};
use crate::versions::Versions;
use crate::workspace::Workspace;

/// The flags for every Go build. They print each package's name as it is compiled, and omit debug
/// information.
pub(crate) const GO_FLAGS: [&str; 3] = ["-v", "-trimpath", "-gcflags=all=-dwarf=false"];

/// The flags for `go install`, which also strip the symbol tables.
const INSTALL_FLAGS: [&str; 4] = [GO_FLAGS[0], GO_FLAGS[1], GO_FLAGS[2], "-ldflags=-s -w"];

/// Prepares a `go` command that uses our build cache and disables cgo.
pub(crate) fn go(workspace: &Workspace) -> Run {
    run(find("go").unwrap_or_else(|| "go".into()))
        .env("GOCACHE", go_cache(workspace))
        .env("CGO_ENABLED", "0")
}

fn go_cache(workspace: &Workspace) -> PathBuf {
    workspace.cache.join("go-build")
}

/// Builds the Go module in the directory `source`. If `output` is a directory, it receives one
/// binary for each program. Otherwise, `output` is the binary of the module's only package.
pub(crate) fn build(
    workspace: &Workspace,
    source: &Path,
    output: &Path,
    step: &Step,
) -> Result<()> {
    let build = go(workspace).dir(source).arg("build").args(GO_FLAGS).arg("-o").arg(output);
    build.arg("./...").logged(step.log())
}

/// Ensures that the pinned version of kind is installed.
pub(crate) fn ensure_kind(workspace: &Workspace, step: &Step) -> Result<()> {
    let version = Versions::read(workspace)?.kind;
    install(workspace, step, "kind", &format!("sigs.k8s.io/kind@v{version}"))
}

/// Installs helm from conda-forge, and falls back to compiling it.
pub(crate) fn ensure_helm(workspace: &Workspace, step: &Step) -> Result<()> {
    if try_helm_without_compiling(workspace, step)? {
        return Ok(());
    }
    install(workspace, step, "helm", &helm_module(workspace)?)
}

/// Makes helm available if it has already been compiled or can be installed from conda-forge.
/// Returns whether helm is available.
pub(crate) fn try_helm_without_compiling(workspace: &Workspace, step: &Step) -> Result<bool> {
    if is_installed(workspace, "helm", &helm_module(workspace)?) {
        step.note("cached");
        return Ok(true);
    }

    let version = Versions::read(workspace)?.prebuilt.helm;
    let prefix = conda::prebuilt_dir(workspace, "helm", &version);
    let install = || conda::install(&prefix, &[format!("kubernetes-helm={version}")], step);
    if !conda::try_prebuilt("Helm", &prefix, step, install) {
        return Ok(false);
    }

    workspace.link_tool("helm", &prefix.join("bin/helm"))?;
    Ok(true)
}

fn helm_module(workspace: &Workspace) -> Result<String> {
    Ok(format!("helm.sh/helm/v4/cmd/helm@v{}", Versions::read(workspace)?.helm))
}

/// Installs a placeholder script that builds helm on first use. The build takes minutes, and many
/// users never need helm.
pub(crate) fn install_helm_stub(workspace: &Workspace) -> Result<()> {
    // Remove any old file first, because it may be a dangling link to a deleted installation.
    let program = workspace.tool("helm");
    std::fs::remove_file(&program).ok();

    let go = find("go").unwrap_or_else(|| "go".into());
    std::fs::write(&program, helm_script(workspace, &go)?)
        .with_context(|| format!("write {}", program.display()))?;
    Ok(std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755))?)
}

fn helm_script(workspace: &Workspace, go: &Path) -> Result<String> {
    Ok(format!(
        "#!/bin/sh\n\
         # Written by `cargo xtask up`. Becomes helm when it is first called.\n\
         set -e\n\
         echo 'Building helm from its Go module, once. This takes a few minutes.' >&2\n\
         folder=$(mktemp -d)\n\
         GOBIN=\"$folder\" GOCACHE='{cache}' CGO_ENABLED=0 '{go}' install {flags} {module} \
         >'{log}' 2>&1 || {{ tail -n 20 '{log}' >&2; exit 1; }}\n\
         mv \"$folder/helm\" '{program}'\n\
         rmdir \"$folder\"\n\
         printf %s '{module}' > '{version}'\n\
         exec '{program}' \"$@\"\n",
        cache = go_cache(workspace).display(),
        go = go.display(),
        log = workspace.log("helm").display(),
        flags = INSTALL_FLAGS.map(|flag| format!("'{flag}'")).join(" "),
        module = helm_module(workspace)?,
        program = workspace.tool("helm").display(),
        version = version_file(workspace, "helm").display(),
    ))
}

/// Ensures that the pinned version of the NATS server is installed, and returns its path.
pub(crate) fn ensure_nats(workspace: &Workspace, step: &Step) -> Result<PathBuf> {
    let version = Versions::read(workspace)?.nats;
    let module = format!("github.com/nats-io/nats-server/v2@v{version}");
    install(workspace, step, "nats-server", &module)?;
    Ok(workspace.tool("nats-server"))
}

/// Installs a binary from a Go module, unless that version is already installed.
fn install(workspace: &Workspace, step: &Step, name: &str, module: &str) -> Result<()> {
    if is_installed(workspace, name, module) {
        step.note("cached");
        return Ok(());
    }
    // Remove the old file first, because Go only overwrites files that it built itself.
    std::fs::remove_file(workspace.tool(name)).ok();
    go(workspace)
        .env("GOBIN", workspace.cache.join("bin"))
        .arg("install")
        .args(INSTALL_FLAGS)
        .arg(module)
        .logged(step.log())?;
    let version = version_file(workspace, name);
    std::fs::write(&version, module).with_context(|| format!("write {}", version.display()))
}

fn is_installed(workspace: &Workspace, name: &str, module: &str) -> bool {
    let installed = std::fs::read_to_string(version_file(workspace, name));
    workspace.tool(name).is_file() && installed.is_ok_and(|installed| installed == module)
}

/// Returns the path of the file, next to a binary, that records which module and version the binary
/// was built from.
fn version_file(workspace: &Workspace, name: &str) -> PathBuf {
    workspace.tool(&format!(".{name}.version"))
}

/// Returns the path of `kubectl`. Prefers the copy taken from the cluster if there is one, and
/// falls back to the user's own.
pub(crate) fn kubectl_program(workspace: &Workspace) -> PathBuf {
    let own = workspace.tool("kubectl");
    if own.is_file() { own } else { find("kubectl").unwrap_or(own) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn helm_stub_builds_helm_once_and_is_replaced_by_it() {
        let cache = std::env::temp_dir().join(format!("xtask-helm-{}", std::process::id()));
        let workspace = Workspace { cache: cache.clone(), ..Workspace::open().unwrap() };
        std::fs::create_dir_all(cache.join("bin")).unwrap();
        std::fs::create_dir_all(cache.join("log")).unwrap();
        let has_helm = || is_installed(&workspace, "helm", &helm_module(&workspace).unwrap());

        let write = |path: &Path, script: &str| {
            std::fs::write(path, script).unwrap();
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
        };
        let go = cache.join("go");
        write(
            &go,
            "#!/bin/sh\nprintf '#!/bin/sh\\necho helm \"$@\"\\n' >$GOBIN/helm\nchmod +x \
             $GOBIN/helm\n",
        );
        write(&workspace.tool("helm"), &helm_script(&workspace, &go).unwrap());
        assert!(!has_helm());

        let call = || run(workspace.tool("helm")).args(["install", "a b"]).output().unwrap();
        let outputs = [call(), call()];
        let is_built = has_helm();
        std::fs::remove_dir_all(&cache).unwrap();

        assert_eq!(outputs, ["helm install a b", "helm install a b"]);
        assert!(is_built);
    }
}
