//! Runs the nodes of a stored cluster, each with a version of its own.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use flin_kit::{Process, node};
use flin_proto::admin::admin_client::AdminClient;
use flin_proto::admin::{Cluster as ClusterStatus, GetClusterRequest, GetNodeRequest};
use flin_proto::peer::peer_client::PeerClient;
use flin_proto::peer::{LeaderReport, RaftBatch};
use flin_storage::feature_level::FeatureLevel;
use flin_tls::{Connector, grpc_endpoint};
use tokio::sync::MutexGuard;
use tonic::Request;
use tonic::transport::Channel;

use crate::processes::cluster::{ANSWER_TIME, TIMEOUT, poll_exit};
use crate::processes::stored_data::DIRECTORY;
use crate::processes::stored_data::dev_cluster::{FIRST_PORT, PORTS};
use crate::processes::version::Version;
use crate::resp::wire::Wire;
use crate::test_cluster::wait_until;

pub const NODES: usize = 3;

/// The nodes of a stored cluster. Unlike with `flin-node dev`, each node is started and stopped
/// individually.
pub struct StoredNodes {
    pub data: PathBuf,
    processes: [Option<Process>; NODES + 1],
    _ports: MutexGuard<'static, ()>,
}

impl StoredNodes {
    /// Waits until the ports that the stored data uses are free. Does not start any node.
    pub async fn new(directory: &Path) -> Self {
        let ports = PORTS.lock().await;
        // The same test may be using the ports in another checkout.
        let is_free = |node| TcpListener::bind(address(node, 0)).is_ok();
        wait_until(async || (0..NODES).all(is_free)).await;
        StoredNodes {
            data: directory.join(DIRECTORY),
            processes: Default::default(),
            _ports: ports,
        }
    }

    pub fn launch(&mut self, node: usize, version: Version) {
        let log = self.log_path(node);
        File::create(&log).expect("an empty log file");

        let name = format!("node-{node}");
        let data = self.data.join(&name);
        let bootstrap_file = self.data.join("cluster.json");
        let mut command = Command::new(version.program());
        command
            .args(node::server_args(&name, &data, &bootstrap_file, &addresses(node)))
            .envs(node::TEST_ENVIRONMENT);
        if node == NODES {
            command.env("FLIN_ADVERTISED_PEER_ADDRESS", address(node, 3));
            command.env("FLIN_ADVERTISED_CLIENT_ADDRESS", address(node, 4));
        }
        self.processes[node] = Some(Process::start(&mut command, &log).expect("flin-node starts"));
    }

    /// Starts a node that is not in the stored cluster, so that it joins.
    pub fn add_member(&mut self) {
        self.launch(NODES, Version::Current);
    }

    /// Shuts a node down cleanly.
    pub async fn stop(&mut self, node: usize) {
        let mut process = self.processes[node].take().expect("the node was started");
        let stopped = tokio::task::spawn_blocking(move || process.stop(TIMEOUT)).await;
        let status = stopped.expect("the task does not panic").expect("the node stops in time");
        assert!(status.success(), "node {node} exited with {status}");
    }

    /// Waits until a node exits on its own, and returns its exit code.
    pub async fn exit_code(&mut self, node: usize) -> Option<i32> {
        let process = self.processes[node].as_mut().expect("the node was started");
        poll_exit(|| process.try_wait()).await.code()
    }

    pub fn has_ended(&mut self, node: usize) -> bool {
        let process = self.processes[node].as_mut().expect("the node was started");
        process.try_wait().expect("the process can be waited for").is_some()
    }

    pub fn cluster_id(&self) -> String {
        let bootstrap = fs::read(self.data.join("cluster.json")).expect("a bootstrap file");
        let bootstrap: serde_json::Value = serde_json::from_slice(&bootstrap).expect("JSON");
        bootstrap["clusterId"].as_str().expect("a cluster id").to_owned()
    }

    /// Builds a peer request from the node with the ID `from` to the node with the ID `to`.
    pub fn peer_request<T>(&self, from: u64, to: u64, body: T) -> Request<T> {
        let mut request = Request::new(body);
        let metadata = request.metadata_mut();
        metadata.insert("flin-cluster-id", self.cluster_id().parse().expect("ASCII"));
        metadata.insert("flin-from-node", from.into());
        metadata.insert("flin-to-node", to.into());
        request
    }

    /// Reports to the first node that the last node runs the release that introduced `level`.
    pub async fn report_old_version(&self, level: FeatureLevel) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a time after 1970");
        let report = LeaderReport {
            node_id: 3,
            clock_ms: now.as_millis() as u64,
            version: level.version().expect("a known level").to_owned(),
            feature_level: level.0,
            ..Default::default()
        };
        let batch = RaftBatch { report: Some(report), ..Default::default() };

        // Ignore errors, because the node may not be listening yet or may have exited.
        let request = self.peer_request(3, 1, tokio_stream::once(batch));
        let _ = PeerClient::new(channel(0, 3)).raft(request).await;
    }

    /// Returns a node's log output since its last start.
    pub fn log(&self, node: usize) -> String {
        flin_kit::log::read(&self.log_path(node))
    }

    fn log_path(&self, node: usize) -> PathBuf {
        self.data.join(format!("node-{node}.log"))
    }
}

/// Returns the addresses that `flin-node dev` assigned to a node, in port order.
fn addresses(node: usize) -> [String; 5] {
    node::addresses(FIRST_PORT, node as u16)
}

pub fn address(node: usize, offset: usize) -> String {
    addresses(node)[offset].clone()
}

pub fn channel(node: usize, offset: usize) -> Channel {
    let endpoint = grpc_endpoint(&address(node, offset), ANSWER_TIME).expect("an address");
    Connector::plain().lazy_channel(&endpoint.timeout(ANSWER_TIME))
}

pub fn admin(node: usize) -> AdminClient<Channel> {
    AdminClient::new(channel(node, 1))
}

pub async fn is_ready(node: usize) -> bool {
    admin(node).get_node(GetNodeRequest {}).await.is_ok_and(|answer| answer.get_ref().ready)
}

pub async fn wait_until_all_are_ready() {
    for node in 0..NODES {
        wait_until(async || is_ready(node).await).await;
    }
}

/// Waits until the first node's view of the cluster satisfies `is_wanted`.
pub async fn wait_for_cluster(is_wanted: impl Fn(&ClusterStatus) -> bool) {
    let is_true = async || {
        let answer = admin(0).get_cluster(GetClusterRequest {}).await;
        answer.is_ok_and(|answer| is_wanted(answer.get_ref()))
    };
    wait_until(is_true).await;
}

/// Returns whether every Raft group has a leader.
pub fn all_groups_have_leaders(answer: &ClusterStatus) -> bool {
    answer.formed && answer.meta_led && answer.leaderless == 0
}

/// Sends a request to a node and returns the reply.
pub async fn query(node: usize, request: &str) -> String {
    Wire::connect(address(node, 0).parse().expect("an address")).await.query(request).await
}
