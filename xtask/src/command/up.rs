//! `cargo xtask up`: creates or updates a kind cluster that runs Flin.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;

use crate::cargo::{self, Profile};
use crate::chart;
use crate::cluster;
use crate::docker;
use crate::flincluster;
use crate::gotools;
use crate::images::{self, E2E, NODE, OPERATOR, Program};
use crate::ip_family::IpFamily;
use crate::loaded_images;
use crate::packages::{self, Purpose};
use crate::parallel;
use crate::progress::{Progress, Step, format_duration};
use crate::rocksdb;
use crate::shell::{find, run};
use crate::workspace::Workspace;

/// The binaries that run in the cluster.
pub(super) const PRODUCT: [Program; 2] = [NODE, OPERATOR];

/// The memory needed to compile RocksDB and Kubernetes concurrently, in bytes.
const PARALLEL_MEMORY_BYTES: u64 = 10 << 30;

/// The ports where clients outside the cluster can reach the example. They match the NodePorts in
/// `kind-config.yaml`.
const RESP_PORT: u16 = 6380;
const GRPC_PORT: u16 = 6381;

/// How long to wait for these ports to open. kube-proxy takes a while to notice a new Service.
const PORTS_TIMEOUT: Duration = Duration::from_secs(30);

/// Options of `up`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Only create the kind cluster, without installing Flin
    #[arg(long)]
    cluster_only: bool,
}

/// Brings the cluster up and prints what to do next.
pub(crate) fn up(workspace: &Workspace, options: Options) -> Result<()> {
    let progress = Progress::start(workspace);
    println!("cargo xtask up (logs are in {})", workspace.cache.join("log").display());
    if options.cluster_only {
        prepare(workspace, &progress)?;
        return cluster::start(workspace, &progress, &cluster::prepare(workspace, &progress)?);
    }
    bring_up(workspace, &progress, Profile::Tested)?;
    println!("{:>8}  up\n", format_duration(progress.elapsed()));
    print_next_steps(workspace)
}

/// Ensures that an up-to-date cluster is running and serving requests.
pub(crate) fn bring_up(workspace: &Workspace, progress: &Progress, profile: Profile) -> Result<()> {
    prepare(workspace, progress)?;
    let (node_image, compiled) = join_if_memory_allows(
        || cluster::prepare(workspace, progress),
        || compile(workspace, progress, profile),
    )?;
    let node_image = node_image?;
    compiled?;

    // Even an idle cluster takes CPU time from the compiler, so it starts last.
    cluster::start(workspace, progress, &node_image)?;
    deploy(workspace, progress, profile)
}

/// Runs two functions concurrently if there is enough memory, and sequentially otherwise.
///
/// Running them concurrently is faster even on two cores, because each spends time waiting for
/// downloads, for single-threaded work such as linking, and for processes to start.
pub(super) fn join_if_memory_allows<A: Send, B>(
    one: impl FnOnce() -> A + Send,
    other: impl FnOnce() -> B,
) -> Result<(A, B)> {
    if available_memory_bytes()? < PARALLEL_MEMORY_BYTES {
        return Ok((one(), other()));
    }
    Ok(parallel::join(one, other))
}

/// Brings the cluster up like [`bring_up`], and also loads the image that end-to-end tests and
/// benchmarks run inside the cluster.
pub(crate) fn bring_up_for_tests(
    workspace: &Workspace,
    progress: &Progress,
    profile: Profile,
) -> Result<()> {
    bring_up(workspace, progress, profile)?;
    progress.step("compile end-to-end tests", |step| cargo::build_all(workspace, step))?;
    let images = make_images(workspace, progress, &[E2E], Profile::Tested)?;
    progress.step("load test image", |step| cluster::load_images(workspace, step, &images))
}

pub(super) fn prepare(workspace: &Workspace, progress: &Progress) -> Result<()> {
    progress.step("packages", |step| packages::ensure(step, Purpose::Cluster))?;
    progress.step("docker daemon", |step| docker::ensure(workspace, step))
}

/// Compiles the binaries that run in the cluster.
pub(super) fn compile(workspace: &Workspace, progress: &Progress, profile: Profile) -> Result<()> {
    let programs: Vec<&str> = PRODUCT.iter().flat_map(Program::programs).collect();
    progress.step("RocksDB library", |step| rocksdb::ensure(workspace, step))?;
    progress.step("compile Flin", |step| profile.build(workspace, step, &programs))
}

/// Builds the images of the given binaries. Returns each image's name and the key of its inputs.
pub(super) fn make_images(
    workspace: &Workspace,
    progress: &Progress,
    programs: &[Program],
    profile: Profile,
) -> Result<Vec<(String, String)>> {
    let dir = profile.dir(workspace);
    let image = |program: &Program| {
        let key = progress.step(&format!("image {}", program.name), |step| {
            images::ensure(workspace, step, *program, &dir, &program.image(workspace))
        })?;
        Ok((program.image(workspace), key))
    };
    programs.iter().map(image).collect()
}

fn available_memory_bytes() -> Result<u64> {
    let memory = std::fs::read_to_string("/proc/meminfo")?;
    let available = memory.lines().find_map(|line| line.strip_prefix("MemAvailable:"));
    let kibibytes = available.and_then(|rest| rest.split_whitespace().next());
    let kibibytes: u64 = kibibytes.context("/proc/meminfo has no MemAvailable")?.parse()?;
    Ok(kibibytes << 10)
}

/// Deploys the images, the operator and the example to the cluster, and restarts any pods that run
/// an older image.
fn deploy(workspace: &Workspace, progress: &Progress, profile: Profile) -> Result<()> {
    let images = make_images(workspace, progress, &PRODUCT, profile)?;
    progress.step("load images", |step| cluster::load_images(workspace, step, &images))?;

    let node = NODE.image(workspace);
    let operator = OPERATOR.image(workspace);
    progress.step("operator", |step| {
        chart::install(workspace, step)?;
        if loaded_images::is_outdated(workspace, &operator) {
            flincluster::restart_operator(workspace, step)?;
            step.note("restarted: its image changed");
        }
        loaded_images::mark_current(workspace, &operator)
    })?;

    progress.step("flincluster", |step| flincluster::apply(workspace, step))?;
    progress.step("available", |step| flincluster::wait_available(workspace, step))?;
    if loaded_images::is_outdated(workspace, &node) {
        progress.step("restart nodes", |step| flincluster::restart_nodes(workspace, step))?;
        progress.step("available again", |step| flincluster::wait_available(workspace, step))?;
        loaded_images::mark_current(workspace, &node)?;
    }

    progress.step("write and read a key", |step| write_and_read(workspace, step, profile))
}

/// Writes a key with a Redis client, and reads it back over gRPC with `flin`.
fn write_and_read(workspace: &Workspace, step: &Step, profile: Profile) -> Result<()> {
    let key = "cargo-xtask-up";
    let value = "works";
    let password = flincluster::client_password(workspace)?;
    let ca = ca_file(workspace);
    std::fs::write(&ca, flincluster::ca_certificates(workspace)?)?;
    let host = IpFamily::chosen()?.loopback();
    let grpc = SocketAddr::new(host, GRPC_PORT).to_string();

    let redis = |words: &[&str]| {
        let client = run("redis-cli").env("REDISCLI_AUTH", &password).args([
            "-h",
            &host.to_string(),
            "-p",
            &RESP_PORT.to_string(),
        ]);
        client.args(["--tls", "--cacert"]).arg(&ca).args(words).output()
    };
    let flin = |words: &[&str]| {
        let client = run(profile.dir(workspace).join("flin")).env("FLIN_PASSWORD", &password);
        client.args(["--address", &grpc, "--ca-file"]).arg(&ca).args(words).output()
    };

    let attempt = || {
        let reply = redis(&["set", key, value, "ex", "60"])?;
        ensure!(reply == "OK", "redis-cli on port {RESP_PORT} printed: {reply}");
        let found = flin(&["kv", "get", key])?;
        ensure!(found == value, "flin on {grpc} read: {found}");
        Ok(())
    };

    let deadline = Instant::now() + PORTS_TIMEOUT;
    while let Err(error) = attempt() {
        if Instant::now() > deadline {
            return Err(error);
        }
        std::thread::sleep(Duration::from_millis(500));
    }

    step.note("RESP and gRPC");
    Ok(())
}

/// Returns the path where the cluster's CA certificate is saved for clients on this host.
fn ca_file(workspace: &Workspace) -> std::path::PathBuf {
    workspace.cache.join("demo-ca.crt")
}

fn print_next_steps(workspace: &Workspace) -> Result<()> {
    let host = IpFamily::chosen()?.loopback();
    let [resp, grpc] = [RESP_PORT, GRPC_PORT].map(|port| SocketAddr::new(host, port));
    let redis = format!(
        "redis-cli -h {host} -p {RESP_PORT} --tls --cacert {}",
        ca_file(workspace).display()
    );

    let kubectl = gotools::kubectl_program(workspace);
    let kubectl = if find("kubectl").is_some() {
        "kubectl".to_owned()
    } else {
        kubectl.display().to_string()
    };
    let secret = format!(
        "{kubectl} get secret demo-auth -n {0} -o \
         go-template='{{{{index .data \"client-password\" | base64decode}}}}'",
        flincluster::NAMESPACE
    );

    println!(
        "Flin serves Redis clients on {resp} and gRPC clients on {grpc}, with TLS.\n\
         \n\
         Try next:\n\
         \x20 export REDISCLI_AUTH=$({secret})\n\
         \x20 {redis} set greeting hello\n\
         \x20 {redis} get greeting\n\
         \x20 {kubectl} get flin -n {0}\n\
         \x20 {kubectl} describe flin {1} -n {0}\n\
         \x20 {kubectl} get pods -n {0} -o wide\n\
         \x20 {kubectl} exec -n {0} {1}-0 -- flin cluster status\n\
         \n\
         The context {2} is in your kubeconfig. `cargo xtask down` removes all of it.",
        flincluster::NAMESPACE,
        flincluster::NAME,
        cluster::CONTEXT,
    );
    Ok(())
}
