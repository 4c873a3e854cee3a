//! Assembles the node image from the base system, the binaries and our own files, and preloads the
//! cluster's container images.

use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use flin_kit::{Process, poll};
use serde_json::Value;

use super::inputs;
use super::kubernetes::{IN_CONTAINERS, ON_THE_NODE};
use super::mounts::WorkDir;
use crate::architecture::{Architecture, parse_ldd};
use crate::archive::{self, Config, Image};
use crate::progress::Step;
use crate::shell::{Run, run};
use crate::workspace::{Workspace, files_below};

/// The names under which the packet filter's binary can be invoked.
const PACKET_FILTER_NAMES: [&str; 6] = [
    "iptables",
    "iptables-save",
    "iptables-restore",
    "ip6tables",
    "ip6tables-save",
    "ip6tables-restore",
];
/// The image that the DaemonSet in `default-cni.yaml` refers to.
const NODE_AGENT: &str = "kind.local/node-agent:v1";
/// The directory where containerd stores image blobs.
const BLOBS: &str = "var/lib/containerd/io.containerd.content.v1.content/blobs/sha256";
/// The maximum size of the blobs to keep. Blobs up to this size are configurations and manifests,
/// which a node needs to read. Larger blobs are layers.
const BLOB_BYTES_KEPT: u64 = 64 * 1024;
/// How long to wait for containerd to start responding.
const CONTAINERD_TIMEOUT: Duration = Duration::from_secs(30);

/// The components that the image is assembled from.
pub(super) struct Parts {
    /// The tar file with the base system.
    pub(super) base: PathBuf,
    /// The directory with etcd, CoreDNS and our own binaries.
    pub(super) programs: PathBuf,
    /// The directory with the Kubernetes binaries.
    pub(super) kubernetes: PathBuf,
    /// The Kubernetes version, including the `v` prefix.
    pub(super) version: String,
}

/// Builds the image, names it `tag`, and writes it to the archive `file`.
pub(super) fn assemble(
    workspace: &Workspace,
    step: &Step,
    parts: &Parts,
    tag: &str,
    file: &Path,
) -> Result<()> {
    let mut work = WorkDir::make(&workspace.cache.join("nodeimage"), "node")?;
    let root = work.path().join("root");
    std::fs::create_dir_all(&root)?;
    run("tar").arg("-C").arg(&root).arg("-xpf").arg(&parts.base).logged(step.log())?;

    let names = ImageNames::from_kubeadm(parts)?;
    install_files(workspace, &root, parts, &names)?;
    configure_systemd_units(&root)?;

    for dir in ["proc", "dev"] {
        work.bind(&format!("/{dir}"), &root.join(dir))?;
    }
    for name in ["iptables", "ip6tables"] {
        let nft = format!("/usr/sbin/{name}-nft");
        chroot(&root, "update-alternatives").args(["--set", name, &nft]).logged(step.log())?;
    }
    write_container_defaults(&root)?;

    let archive = cluster_images(work.path(), &root, parts, &names)?;
    preload(step, work.path(), &root, &archive)?;
    work.unmount_all()?;

    let layer = work.path().join("node.tar");
    archive::layer_with_owners(&root, &layer)?;
    let config = Config {
        env: vec!["container=docker".to_owned()],
        stop_signal: "SIGRTMIN+3".to_owned(),
        ..Config::running(&["/usr/local/bin/entrypoint", "/sbin/init"])
    };
    let unpacked = work.path().join("archive");
    archive::write(&unpacked, &[Image { names: vec![tag.to_owned()], layer, config }])?;

    let unfinished = work.path().join("node.tar.zst");
    let pipe = format!(
        "tar -C '{}' -cf - . | zstd -1 -T0 -q -f -o '{}'",
        unpacked.display(),
        unfinished.display()
    );
    run("bash").args(["-o", "pipefail", "-c", &pipe]).logged(step.log())?;
    std::fs::rename(&unfinished, file).with_context(|| format!("write {}", file.display()))
}

/// The names and tags of the images that kubeadm's manifests will refer to.
struct ImageNames(Vec<String>);

impl ImageNames {
    fn from_kubeadm(parts: &Parts) -> Result<Self> {
        let output = run(parts.kubernetes.join("kubeadm"))
            .args(["config", "images", "list", "--kubernetes-version", &parts.version])
            .output()?;
        Ok(Self(output.lines().map(|line| line.trim().to_owned()).collect()))
    }

    fn of(&self, program: &str) -> Result<String> {
        let part = format!("/{program}:");
        let name = self.0.iter().find(|name| name.contains(&part));
        name.cloned().with_context(|| format!("kubeadm lists no image for {program}"))
    }
}

fn install_files(
    workspace: &Workspace,
    root: &Path,
    parts: &Parts,
    names: &ImageNames,
) -> Result<()> {
    let files = inputs(workspace).join("node/files");
    for file in files_below(&files)? {
        let destination = root.join(file.strip_prefix(&files)?);
        let dir = destination.parent().context("the file has no parent directory")?;
        std::fs::create_dir_all(dir)?;
        // Set the mode explicitly, because a Git checkout only preserves the executable bit.
        install(&file, &destination, if dir.ends_with("bin") { 0o755 } else { 0o644 })?;
    }

    let settings = root.join("etc/containerd/config.toml");
    let text = std::fs::read_to_string(&settings)?.replace("@SANDBOX@", &names.of("pause")?);
    std::fs::write(&settings, text)?;

    install(&parts.programs.join("crictl"), &root.join("usr/local/bin/crictl"), 0o755)?;
    install_programs(&parts.kubernetes, &ON_THE_NODE, &root.join("usr/bin"))?;
    std::fs::write(root.join("kind/version"), &parts.version)?;
    replace_symlink("/usr/lib/systemd/systemd", &root.join("sbin/init"))
}

/// Configures systemd to start only the journal, containerd and the kubelet.
fn configure_systemd_units(root: &Path) -> Result<()> {
    let system = root.join("lib/systemd/system");
    let own = root.join("etc/systemd/system");
    for target in ["multi-user", "local-fs", "basic"] {
        remove_entries(&system.join(format!("{target}.target.wants")), |_| true)?;
    }
    for target in ["sysinit", "sockets"] {
        let is_host_only = |name: &str| name.contains("udev") || name.contains("initctl");
        remove_entries(&system.join(format!("{target}.target.wants")), is_host_only)?;
    }
    for entry in std::fs::read_dir(&own)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "wants") {
            remove_entries(&path, |_| true)?;
        }
    }

    replace_symlink(
        "../systemd-journald.service",
        &system.join("sysinit.target.wants/systemd-journald.service"),
    )?;
    replace_symlink("/lib/systemd/system/multi-user.target", &own.join("default.target"))?;
    let wants = own.join("multi-user.target.wants");
    std::fs::create_dir_all(&wants)?;
    replace_symlink("/lib/systemd/system/containerd.service", &wants.join("containerd.service"))?;
    for unit in ["kubelet.service", "node-unhide.service"] {
        replace_symlink(&format!("/etc/systemd/system/{unit}"), &wants.join(unit))?;
    }
    Ok(())
}

/// Writes the default spec for all containers. It is containerd's own default, minus the resource
/// limits, which the host may not permit.
fn write_container_defaults(root: &Path) -> Result<()> {
    let output = chroot(root, "ctr").args(["oci", "spec"]).output()?;
    let mut spec: Value =
        serde_json::from_str(&output).context("read containerd's default configuration")?;
    if let Some(process) = spec.get_mut("process").and_then(Value::as_object_mut) {
        process.remove("rlimits");
    }
    std::fs::write(root.join("etc/containerd/cri-base.json"), serde_json::to_vec_pretty(&spec)?)?;
    Ok(())
}

/// Packs the images that run in the cluster into one archive. Each contains static binaries, and
/// kube-proxy's image also contains the packet filter tools.
fn cluster_images(work: &Path, root: &Path, parts: &Parts, names: &ImageNames) -> Result<PathBuf> {
    let single = [
        ("etcd", names.of("etcd")?, "usr/local/bin/etcd"),
        ("coredns", names.of("coredns")?, "coredns"),
        ("pause", names.of("pause")?, "pause"),
        ("node-agent", NODE_AGENT.to_owned(), "node-agent"),
    ];
    let mut images = Vec::new();
    for (program, name, place) in single {
        let dir = work.join("layers").join(program);
        let place_in_layer = dir.join(place);
        std::fs::create_dir_all(
            place_in_layer.parent().context("the file has no parent directory")?,
        )?;
        std::fs::create_dir_all(dir.join("etc"))?;
        make_tmp(&dir)?;
        install(&parts.programs.join(program), &place_in_layer, 0o755)?;
        std::fs::copy(root.join("etc/nsswitch.conf"), dir.join("etc/nsswitch.conf")).ok();
        images.push(pack(&dir, vec![name], &format!("/{place}"))?);
    }

    let dir = work.join("layers/kube");
    std::fs::create_dir_all(dir.join("usr/local/bin"))?;
    std::fs::create_dir_all(dir.join("run"))?;
    make_tmp(&dir)?;
    copy_packet_filter(root, &dir)?;
    install_programs(&parts.kubernetes, &IN_CONTAINERS, &dir.join("usr/local/bin"))?;

    // A single image can serve under all four names, because kubeadm's manifests specify which
    // binary to run.
    let image_names = IN_CONTAINERS.iter().map(|program| names.of(program));
    images.push(pack(&dir, image_names.collect::<Result<_>>()?, "/usr/local/bin/kube-proxy")?);

    let unpacked = work.join("cluster-images");
    archive::write(&unpacked, &images)?;
    let archive = work.join("images.tar");
    run("tar").arg("-C").arg(&unpacked).arg("-cf").arg(&archive).arg(".").quiet()?;
    std::fs::remove_dir_all(&unpacked)?;
    Ok(archive)
}

fn pack(dir: &Path, names: Vec<String>, entrypoint: &str) -> Result<Image> {
    let layer = dir.with_extension("tar");
    archive::layer(dir, &layer)?;
    std::fs::remove_dir_all(dir)?;
    Ok(Image { names, layer, config: Config::running(&[entrypoint]) })
}

fn copy_packet_filter(root: &Path, dir: &Path) -> Result<()> {
    // The libraries in `xtables` are loaded dynamically by name, so `ldd` must be run on them
    // directly to find their dependencies.
    let xtables = format!("usr/lib/{}/xtables", Architecture::HOST.multiarch());
    let filters = ["usr/sbin/nft", "usr/sbin/xtables-nft-multi", &xtables].map(str::to_owned);
    let ldd_command = format!("ldd /{} /{} /{}/*.so", filters[0], filters[1], filters[2]);
    let libraries = chroot(root, "sh").args(["-c", &ldd_command]).output()?;
    let mut files: Vec<String> = filters.to_vec();
    files.extend(parse_ldd(&libraries).iter().map(|path| path[1..].to_owned()));

    let archive = dir.with_extension("packet-filter.tar");
    run("tar").arg("-C").arg(root).arg("-chf").arg(&archive).args(files).quiet()?;
    run("tar").arg("-C").arg(dir).arg("-xf").arg(&archive).quiet()?;
    std::fs::remove_file(&archive)?;
    for name in PACKET_FILTER_NAMES {
        symlink("xtables-nft-multi", dir.join("usr/sbin").join(name))?;
    }
    Ok(())
}

/// Imports and unpacks the images using the node's own containerd, and then deletes their layer
/// blobs.
fn preload(step: &Step, work: &Path, root: &Path, archive: &Path) -> Result<()> {
    std::fs::rename(archive, root.join("images.tar"))?;
    let settings = root.join("build.toml");
    std::fs::write(&settings, "version = 2\ndisabled_plugins = [\"io.containerd.grpc.v1.cri\"]\n")?;

    let state = "/run/flin-build";
    let socket = format!("{state}.sock");
    let log = work.join("containerd.log");
    let daemon = chroot(root, "containerd")
        .args(["--root", "/var/lib/containerd", "--state", state])
        .args(["--address", &socket, "--config", "/build.toml"])
        .background(&log)?;
    let mut daemon = Daemon(daemon);

    let ctr = || chroot(root, "ctr").args(["-a", &socket, "-n", "k8s.io"]);
    poll(CONTAINERD_TIMEOUT, || ctr().arg("version").succeeds().then_some(()))
        .ok_or_else(|| daemon.0.failure("containerd is not responding"))?;

    ctr()
        .args(["images", "import", "--snapshotter", "overlayfs", "/images.tar"])
        .logged(step.log())?;
    for name in ctr().args(["images", "ls", "-q"]).output()?.lines() {
        ctr().args(["images", "label", name, "io.cri-containerd.pinned=pinned"]).quiet()?;
    }

    // A node never reads the layer blobs again, because it uses the unpacked snapshots.
    let layers: Vec<PathBuf> = files_below(&root.join(BLOBS))?
        .into_iter()
        .filter(|blob| blob.metadata().is_ok_and(|meta| meta.len() > BLOB_BYTES_KEPT))
        .collect();
    let digests = layers.iter().filter_map(|blob| blob.file_name());
    let digests = digests.map(|name| format!("sha256:{}", name.to_string_lossy()));
    ctr().args(["content", "rm"]).args(digests).logged(step.log())?;
    daemon.0.stop(CONTAINERD_TIMEOUT)?;

    // containerd only garbage-collects removed content after a delay, and it has already stopped,
    // so delete the files directly.
    for layer in layers {
        std::fs::remove_file(layer).ok();
    }
    std::fs::remove_file(settings)?;
    std::fs::remove_file(root.join("images.tar"))?;
    remove_entries(&root.join("run"), |_| true)
}

/// A daemon that is shut down gracefully on drop, so that it can remove its mounts.
struct Daemon(Process);

impl Drop for Daemon {
    fn drop(&mut self) {
        self.0.stop(CONTAINERD_TIMEOUT).ok();
    }
}

fn chroot(root: &Path, program: &str) -> Run {
    run("chroot")
        .env("PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin")
        .arg(root)
        .arg(program)
}

/// Copies binaries from one directory to another. Symbolic links are preserved, so that their
/// target is only stored once.
fn install_programs(from: &Path, names: &[&str], to: &Path) -> Result<()> {
    for name in names {
        let Ok(target) = std::fs::read_link(from.join(name)) else {
            install(&from.join(name), &to.join(name), 0o755)?;
            continue;
        };

        if !to.join(&target).exists() {
            install(&from.join(&target), &to.join(&target), 0o755)?;
        }
        symlink(target, to.join(name))?;
    }
    Ok(())
}

fn install(from: &Path, to: &Path, mode: u32) -> Result<()> {
    std::fs::copy(from, to)
        .with_context(|| format!("copy {} to {}", from.display(), to.display()))?;
    Ok(std::fs::set_permissions(to, std::fs::Permissions::from_mode(mode))?)
}

fn make_tmp(root: &Path) -> Result<()> {
    let dir = root.join("tmp");
    std::fs::create_dir_all(&dir)?;
    Ok(std::fs::set_permissions(dir, std::fs::Permissions::from_mode(0o1777))?)
}

fn replace_symlink(target: &str, link: &Path) -> Result<()> {
    std::fs::remove_file(link).ok();
    symlink(target, link).with_context(|| format!("link {}", link.display()))
}

fn remove_entries(dir: &Path, unwanted: impl Fn(&str) -> bool) -> Result<()> {
    let Ok(entries) = std::fs::read_dir(dir) else { return Ok(()) };
    for entry in entries {
        let entry = entry?;
        if !unwanted(&entry.file_name().to_string_lossy()) {
            continue;
        }
        if entry.file_type()?.is_dir() {
            std::fs::remove_dir_all(entry.path())?;
        } else {
            std::fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}
