//! The configuration of a local cluster's nodes: their ports, directories, bootstrap file and
//! flags.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use flin_engine::disk::write_durably;
use flin_meta::{Genesis, GenesisMember};
use flin_storage::ids::{ClusterId, NodeId};
use flin_tls::{Authority, CA_FILE, Connector, Mode, valid_for};
use tokio::net::TcpSocket;

use super::{DevError, DevOptions, PORTS_PER_NODE};
use crate::api::listener::PortKind;
use crate::bootstrap::{self, PARTITIONS_DEFAULT, Phase};
use crate::procfs::host_memory_bytes;

/// The name of the bootstrap file, which is stored next to the nodes' directories.
const BOOTSTRAP_FILE: &str = "cluster.json";

/// The ports from which `--base-port 0` chooses. They are below the ports that Linux gives to
/// outgoing connections.
const FREE_PORTS: RangeInclusive<u16> = 10_000..=32_000;

/// The bounds on each node's memory. Within these bounds, the nodes share 25% of the host's memory
/// equally.
const MEMORY_BYTES: RangeInclusive<u64> = 512 << 20..=4 << 30;

/// The nodes' shutdown grace period. It is short because all nodes stop together, so the last ones
/// have no node to transfer their leaderships to.
const SHUTDOWN_GRACE_MS: u64 = 500;

const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(365 * 86_400);

/// The configuration of a cluster on this host.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) data: PathBuf,
    pub(super) genesis: Genesis,
    pub(super) phase: Phase,
    pub(super) nodes: Vec<NodePlan>,
    /// The connector used to reach the nodes.
    pub(super) connector: Connector,
    tls_dir: Option<PathBuf>,
    server_flags: Vec<String>,
    /// A lock on the data directory, held for as long as the plan exists. Two clusters in one
    /// directory would overwrite each other's logs.
    _lock: File,
}

/// The configuration of one node in the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NodePlan {
    pub(super) name: String,
    pub(super) first_port: u16,
}

impl NodePlan {
    fn at(index: u16, base_port: u16) -> Self {
        let first_port = base_port + index * PORTS_PER_NODE;
        NodePlan { name: format!("node-{index}"), first_port }
    }

    pub(super) fn address(&self, port: PortKind) -> String {
        format!("127.0.0.1:{}", self.first_port + port as u16)
    }

    fn member(&self, node_id: u64) -> GenesisMember {
        GenesisMember {
            name: self.name.clone(),
            node_id: NodeId(node_id),
            peer_address: self.address(PortKind::Peer),
            client_address: self.address(PortKind::ClusterResp),
            zone: String::new(),
        }
    }
}

/// Returns the nodes that `options` specify.
fn nodes(options: &DevOptions) -> Result<Vec<NodePlan>, DevError> {
    let DevOptions { nodes, base_port, .. } = *options;
    let last = u32::from(base_port) + u32::from(nodes * PORTS_PER_NODE) - 6;
    if last > u32::from(u16::MAX) {
        return Err(DevError::Ports { nodes, base_port, last });
    }
    Ok((0..nodes).map(|index| NodePlan::at(index, base_port)).collect())
}

/// Returns the base port of the cluster in the data directory or, for a new cluster, a random one
/// whose ports are all free.
pub(super) fn choose_base_port(options: &DevOptions) -> Result<u16, DevError> {
    let path = options.data.join(BOOTSTRAP_FILE);
    if path.exists() {
        let (genesis, _) = bootstrap::read_genesis(&path)?;
        let peer = genesis.members[0].peer_address.parse::<SocketAddr>().ok();
        let base_port = peer.and_then(|peer| peer.port().checked_sub(PortKind::Peer as u16));
        return base_port
            .ok_or(DevError::OtherCluster { path, found: describe_with_ports(&genesis) });
    }

    let mut candidate = options.clone();
    for _ in 0..100 {
        candidate.base_port = rand::random_range(FREE_PORTS) / PORTS_PER_NODE * PORTS_PER_NODE;
        if check_ports(&candidate).is_ok() {
            break;
        }
    }
    Ok(candidate.base_port)
}

/// Checks that no process is listening on a port that a node needs.
///
/// # Errors
/// Returns [`DevError::PortsInUse`] if a port is taken, and [`DevError::Ports`] if the ports are
/// out of range.
pub(super) fn check_ports(options: &DevOptions) -> Result<(), DevError> {
    let ports = nodes(options)?.into_iter().flat_map(|node| node.first_port..=node.first_port + 4);
    let is_in_use =
        |port: &u16| try_bind(*port).is_err_and(|error| error.kind() == ErrorKind::AddrInUse);
    match ports.filter(is_in_use).collect::<Vec<_>>() {
        ports if ports.is_empty() => Ok(()),
        ports => Err(DevError::PortsInUse { ports }),
    }
}

/// Binds `port` without listening, because a client that waits for the node would get connected.
fn try_bind(port: u16) -> io::Result<()> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, port).into())
}

impl Plan {
    /// Plans the cluster that `options` specify. Reuses the cluster in the data directory if there
    /// is one. Otherwise, creates a new cluster and writes its bootstrap file.
    pub(super) fn make(options: &DevOptions) -> Result<Plan, DevError> {
        let nodes = nodes(options)?;
        let act = || format!("create {}", options.data.display());
        fs::create_dir_all(&options.data).map_err(DevError::io(act()))?;
        let data = options.data.canonicalize().map_err(DevError::io(act()))?;
        let lock = lock(&data)?;

        let path = data.join(BOOTSTRAP_FILE);
        let (genesis, phase) = if path.exists() {
            let (found, phase) = bootstrap::read_genesis(&path)?;
            let partitions = options.partitions.unwrap_or(found.partitions);
            if found != genesis(found.cluster_id, partitions, &nodes) {
                return Err(DevError::OtherCluster { path, found: describe_with_ports(&found) });
            }
            (found, phase)
        } else {
            let partitions = options.partitions.unwrap_or(PARTITIONS_DEFAULT);
            (genesis(bootstrap::new_cluster_id(), partitions, &nodes), Phase::Forming)
        };

        let server_flags = options.server_flags.clone();
        let tls_dir = options.tls.then(|| data.join("tls"));
        let connector = tls_dir.as_deref().map(issue_certificates).transpose()?.unwrap_or_default();
        let plan =
            Plan { data, genesis, phase, nodes, connector, tls_dir, server_flags, _lock: lock };
        plan.write_bootstrap(phase)?;
        Ok(plan)
    }

    /// Returns the memory that each node may use. The nodes share the host with each other and with
    /// other applications.
    pub(super) fn memory_bytes(&self) -> u64 {
        let part = host_memory_bytes().unwrap_or_default() / 4 / self.nodes.len() as u64;
        part.clamp(*MEMORY_BYTES.start(), *MEMORY_BYTES.end())
    }

    /// Replaces the bootstrap file atomically and durably.
    pub(super) fn write_bootstrap(&self, phase: Phase) -> Result<(), DevError> {
        let path = self.data.join(BOOTSTRAP_FILE);
        let json = bootstrap::to_json(&self.genesis, phase);
        let written = write_durably(&self.data, BOOTSTRAP_FILE, json.as_bytes());
        written.map_err(DevError::io(format!("write {}", path.display())))
    }

    /// Returns the command-line arguments that start `node`.
    pub(super) fn arguments(&self, node: &NodePlan) -> Vec<String> {
        let data_dir = self.data.join(&node.name);
        let own = [
            ("node-name", node.name.clone()),
            ("data-dir", data_dir.display().to_string()),
            ("bootstrap-file", self.data.join(BOOTSTRAP_FILE).display().to_string()),
            ("config-file", String::new()),
            ("client-password-file", String::new()),
            ("peer-secret-file", String::new()),
            ("allow-no-auth", "true".to_owned()),
            ("shutdown-grace-ms", SHUTDOWN_GRACE_MS.to_string()),
            ("resp-address", node.address(PortKind::Resp)),
            ("grpc-address", node.address(PortKind::Grpc)),
            ("http-address", node.address(PortKind::Http)),
            ("peer-address", node.address(PortKind::Peer)),
            ("cluster-resp-address", node.address(PortKind::ClusterResp)),
        ];

        // The user's flags override these defaults, for example to set a peer secret.
        let is_given = |flag: &str| {
            let mut given = self.server_flags.iter().filter_map(|word| word.strip_prefix("--"));
            given.any(|word| word.split('=').next() == Some(flag))
        };
        let own = own.into_iter().filter(|(flag, _)| !is_given(flag));
        let own = own.map(|(flag, value)| format!("--{flag}={value}"));

        ["server", "--end-with-parent", "--listen-when-ready"]
            .map(str::to_owned)
            .into_iter()
            .chain(own)
            .chain(self.tls_dir.iter().map(|path| format!("--tls-dir={}", path.display())))
            .chain(self.server_flags.iter().cloned())
            .collect()
    }

    /// Returns the path of the log file for `node`.
    pub(super) fn log(&self, node: &NodePlan) -> PathBuf {
        self.data.join(format!("{}.log", node.name))
    }

    /// Returns the ports and example commands that are printed once the cluster is ready.
    pub(super) fn instructions(&self) -> String {
        let mut text =
            format!("Ready: {} in {}.\n\n", describe(&self.genesis), self.data.display());
        for node in &self.nodes {
            let ports = [PortKind::Resp, PortKind::Grpc, PortKind::Http];
            let [resp, grpc, http] = ports.map(|port| node.address(port));
            let name = &node.name;
            let log = self.log(node);
            text += &format!(
                "  {name}  RESP {resp}  gRPC {grpc}  HTTP {http}  log {}\n",
                log.display()
            );
        }

        let port = self.nodes[0].first_port;
        let ca_file = self.tls_dir.as_ref().map(|directory| directory.join(CA_FILE));
        let tls =
            ca_file.map_or(String::new(), |path| format!(" --tls --cacert {}", path.display()));
        text += &format!("\nTry:  redis-cli{tls} -p {port} SET greeting hello\n");
        text += &format!(
            "      redis-cli{tls} -c -p {} GET greeting   (as a client of Redis Cluster)\n",
            port + 4
        );

        let scheme = if self.tls_dir.is_some() { "https" } else { "http" };
        let console = self.nodes[0].address(PortKind::Http);
        text += &format!("      {scheme}://{console}   (the console)\n");
        text += "Ctrl-C stops the nodes and keeps the data.";
        text
    }
}

/// Writes the TLS directory that all nodes share, and returns a connector that trusts its CA. The
/// CA's private key is discarded.
fn issue_certificates(directory: &Path) -> Result<Connector, flin_tls::Error> {
    let authority = Authority::generate("flin-node dev", valid_for(CERTIFICATE_LIFETIME))?;
    let pem = authority.issue(&["localhost", "127.0.0.1"], valid_for(CERTIFICATE_LIFETIME))?;
    pem.write(directory, Mode::Required)?;
    Connector::from_ca_pem(&pem.ca)
}

fn lock(data: &Path) -> Result<File, DevError> {
    let path = data.join("dev.lock");
    let file = File::create(&path).map_err(DevError::io(format!("create {}", path.display())))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(DevError::InUse { path: data.to_owned() }),
        Err(error) => Err(DevError::io(format!("lock {}", path.display()))(error.into())),
    }
}

fn genesis(cluster_id: ClusterId, partitions: u16, nodes: &[NodePlan]) -> Genesis {
    let members = nodes.iter().zip(1..).map(|(node, id)| node.member(id)).collect();
    let replication_factor = if nodes.len() < 3 { 1 } else { 3 };
    Genesis { cluster_id, partitions, replication_factor, members }
}

fn describe(genesis: &Genesis) -> String {
    let Genesis { partitions, replication_factor, members, .. } = genesis;
    let nodes = super::plural(members.len(), "node");
    format!("{nodes}, {partitions} partitions, replication factor {replication_factor}")
}

/// Extends [`describe`] with the ports, which cannot be changed either.
fn describe_with_ports(genesis: &Genesis) -> String {
    let first = genesis.members.first().map_or("nobody", |member| &member.client_address);
    format!("{}, the first one serving clients at {first}", describe(genesis))
}
