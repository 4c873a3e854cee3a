//! `flin-node dev`, which runs a whole cluster on one host for development.
//!
//! As in production, every node is a separate process with its own data directory. This module
//! writes the bootstrap file ([`plan`]), starts and monitors the processes ([`children`]), and
//! forms the cluster ([`forming`]), which is the operator's job in Kubernetes. The cluster has no
//! password and no peer secret, and the command warns about that.

mod children;
mod forming;
mod plan;

use std::io;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use crate::bootstrap::BootstrapError;
use children::Children;
use plan::Plan;

/// The maximum number of nodes that can be started on one host.
pub const NODES_MAX: u16 = 9;
/// The offset between the port ranges of consecutive nodes.
pub const PORTS_PER_NODE: u16 = 10;

/// How long the nodes may take to form a cluster, or to become ready after a restart.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// The options of `flin-node dev`.
#[derive(Clone, Debug, clap::Args)]
pub struct DevOptions {
    /// The number of nodes. With three or more nodes every key has three replicas, otherwise one
    #[arg(
        long,
        default_value_t = 3,
        value_parser = clap::value_parser!(u16).range(1..=i64::from(NODES_MAX))
    )]
    pub nodes: u16,
    /// The directory for the data and logs of all nodes
    #[arg(long, value_name = "PATH", default_value = "./flin-data")]
    pub data: PathBuf,
    /// The RESP port of the first node. That node also uses the next four ports, and each further
    /// node's ports start ten higher. With 0, a new cluster chooses free ports and prints them
    #[arg(long, value_name = "PORT", default_value_t = 6380)]
    pub base_port: u16,
    /// The number of partitions for a new cluster
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub partitions: Option<u16>,
    /// Require TLS, using a new CA and certificate in the `tls` subdirectory of the data directory
    #[arg(long)]
    pub tls: bool,
    /// Flags to pass to `flin-node server` on every node, given after `--`
    #[arg(last = true, value_name = "FLAG")]
    pub server_flags: Vec<String>,
}

/// The reason that the local cluster stopped without being asked to.
#[derive(Debug, thiserror::Error)]
pub enum DevError {
    /// The nodes would need ports above 65535.
    #[error(
        "{nodes} nodes starting at port {base_port} need ports up to {last}, but the highest port \
         is 65535; choose a lower --base-port"
    )]
    Ports { nodes: u16, base_port: u16, last: u32 },
    /// Another process is listening on ports that the nodes need.
    #[error(
        "{} in use; stop the process that is listening there, such as another `flin-node dev`, or \
         choose another --base-port",
        format_ports(.ports)
    )]
    PortsInUse { ports: Vec<u16> },
    /// The directory holds a cluster that was created with different options. `path` is its
    /// bootstrap file.
    #[error(
        "{path} describes another cluster ({found}); start it with the same --nodes, --base-port \
         and --partitions, or choose another --data"
    )]
    OtherCluster { path: PathBuf, found: String },
    /// The directory is in use.
    #[error("another `flin-node dev` is running in {path}; stop it, or choose another --data")]
    InUse { path: PathBuf },
    /// The existing bootstrap file cannot be used.
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    /// The certificates could not be generated.
    #[error(transparent)]
    Tls(#[from] flin_tls::Error),
    /// An I/O operation failed. `act` describes what was attempted.
    #[error("{act}")]
    Io { act: String, source: io::Error },
    /// A node exited unexpectedly.
    #[error("{name} exited unexpectedly ({status}); {log} ends with:\n{tail}")]
    NodeEnded { name: String, status: ExitStatus, log: PathBuf, tail: String },
    /// The nodes are running but did not become ready in time.
    #[error(
        "not ready within {} s: {waiting_for}; the logs are in {logs}",
        START_TIMEOUT.as_secs()
    )]
    NotInTime { waiting_for: String, logs: PathBuf },
}

impl DevError {
    fn io(act: impl Into<String>) -> impl FnOnce(io::Error) -> DevError {
        let act = act.into();
        move |source| DevError::Io { act, source }
    }
}

/// Runs the cluster until Ctrl-C or SIGTERM, then stops every node.
///
/// # Errors
/// Returns a [`DevError`] on failure. No node is left running.
pub async fn run(mut options: DevOptions) -> Result<(), DevError> {
    if options.base_port == 0 {
        options.base_port = plan::choose_base_port(&options)?;
    }
    plan::check_ports(&options)?;
    let program = std::env::current_exe().map_err(DevError::io("find this program"))?;

    let (stop, stopped) = mpsc::channel(2);
    let mut terminate = signal(SignalKind::terminate()).map_err(DevError::io("await SIGTERM"))?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(DevError::io("await SIGINT"))?;
    let signals = async move {
        loop {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
            let _ = stop.send(()).await;
        }
    };

    tokio::select! {
        result = supervise(program, &options, stopped) => result,
        () = signals => Ok(()),
    }
}

/// Implements [`run`], taking the node binary and the stop signals as parameters. A second signal
/// kills the nodes.
async fn supervise(
    program: PathBuf,
    options: &DevOptions,
    mut stop: mpsc::Receiver<()>,
) -> Result<(), DevError> {
    let plan = Plan::make(options)?;
    println!(
        "Starting {} on this machine, WITHOUT a password or secret: anyone who can reach the ports \
         on 127.0.0.1 has full access.",
        plural(plan.nodes.len(), "node")
    );

    let mut children = Children::start(&program, &plan)?;
    let outcome = tokio::select! {
        outcome = watch(&plan, &mut children) => outcome,
        _ = stop.recv() => Ok(()),
    };

    if let Err(DevError::NodeEnded { name, status, .. }) = &outcome
        && children.running() > 0
    {
        println!("{name} exited unexpectedly ({status}): stopping the other nodes.");
    }
    children.stop(&mut stop).await;
    outcome
}

/// Forms the cluster, then monitors it until every node has exited.
async fn watch(plan: &Plan, children: &mut Children) -> Result<(), DevError> {
    let ready = tokio::select! {
        ready = tokio::time::timeout(START_TIMEOUT, forming::form_cluster(plan)) => ready,
        ended = children.ended() => return Err(ended),
    };
    match ready {
        Ok(formed) => formed?,
        Err(_) => {
            let waiting_for = forming::not_ready_reasons(plan).await;
            return Err(DevError::NotInTime { waiting_for, logs: plan.data.clone() });
        }
    }

    println!("{}", plan.instructions());
    loop {
        let ended = children.ended().await;
        if children.running() == 0 {
            return Err(ended);
        }
        println!("{ended}\n{} left; nothing is restarted.", plural(children.running(), "node"));
    }
}

/// Formats ports as the subject of a sentence, such as `port 6380 is` or
/// `ports 6380, 6381 and 13 more are`.
fn format_ports(ports: &[u16]) -> String {
    const NAMED_MAX: usize = 5;
    if let [port] = ports {
        return format!("port {port} is");
    }
    let named: Vec<_> = ports.iter().take(NAMED_MAX).map(u16::to_string).collect();
    match ports.len() - named.len() {
        0 => format!("ports {} are", named.join(", ")),
        more => format!("ports {} and {more} more are", named.join(", ")),
    }
}

fn plural(count: usize, what: &str) -> String {
    if count == 1 { format!("{count} {what}") } else { format!("{count} {what}s") }
}

#[cfg(test)]
mod tests;
