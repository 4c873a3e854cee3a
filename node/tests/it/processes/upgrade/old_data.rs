//! Tests clusters that are below the newest feature level, starting from their stored data.
//!
//! Only the last release is built for the tests, so the tests impersonate older nodes by sending
//! the reports that those nodes would send.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use flin_kit::{Process, node};
use flin_proto::admin::admin_client::AdminClient;
use flin_proto::admin::{
    Cluster as ClusterStatus, FinalizeUpgradeRequest, GetClusterRequest, GetNodeRequest,
    UpdateDrainingRequest, UpdateRebalanceRequest,
};
use flin_proto::peer::peer_client::PeerClient;
use flin_proto::peer::{JoinRequest, LeaderReport, RaftBatch};
use flin_storage::feature_level::FeatureLevel;
use flin_tls::{Connector, grpc_endpoint};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::MutexGuard;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::processes::cluster::{ANSWER_TIME, poll_exit};
use crate::processes::settled;
use crate::processes::stored_data::dev_cluster::{FIRST_PORT, PORTS};
use crate::processes::stored_data::{DIRECTORY, assert_content_is_complete, extract, format_of};
use crate::processes::version::{Release, Version};
use crate::resp::wire::Wire;
use crate::test_cluster::wait_until;

const NODES: usize = 3;
/// The exit code of a node that was started with invalid settings.
const EXIT_USAGE: i32 = 64;
/// Slightly longer than the period after startup during which a node exits if it finds a member
/// that is too old.
const VERSION_CHECK_TIME: Duration = Duration::from_secs(12);

/// The nodes of a stored cluster. Unlike with `flin-node dev`, each node is started and stopped
/// individually.
struct StoredNodes {
    data: PathBuf,
    processes: [Option<Process>; NODES],
    _ports: MutexGuard<'static, ()>,
}

impl StoredNodes {
    /// Waits until the ports that the stored data uses are free. Does not start any node.
    async fn new(directory: &Path) -> Self {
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

    fn launch(&mut self, node: usize, version: Version) {
        let log = self.log_path(node);
        File::create(&log).expect("an empty log file");

        let name = format!("node-{node}");
        let data = self.data.join(&name);
        let bootstrap_file = self.data.join("cluster.json");
        let mut command = Command::new(version.program());
        command
            .args(node::server_args(&name, &data, &bootstrap_file, &addresses(node)))
            .envs(node::TEST_ENVIRONMENT);
        self.processes[node] = Some(Process::start(&mut command, &log).expect("flin-node starts"));
    }

    fn kill(&mut self, node: usize) {
        if let Some(process) = &mut self.processes[node] {
            process.kill().expect("the process can be killed");
        }
    }

    /// Waits until a node exits on its own, and returns its exit code.
    async fn exit_code(&mut self, node: usize) -> Option<i32> {
        let process = self.processes[node].as_mut().expect("the node was started");
        poll_exit(|| process.try_wait()).await.code()
    }

    fn has_ended(&mut self, node: usize) -> bool {
        let process = self.processes[node].as_mut().expect("the node was started");
        process.try_wait().expect("the process can be waited for").is_some()
    }

    fn cluster_id(&self) -> String {
        let bootstrap = fs::read(self.data.join("cluster.json")).expect("a bootstrap file");
        let bootstrap: serde_json::Value = serde_json::from_slice(&bootstrap).expect("JSON");
        bootstrap["clusterId"].as_str().expect("a cluster id").to_owned()
    }

    /// Builds a peer request from the node with the ID `from` to the node with the ID `to`.
    fn peer_request<T>(&self, from: u64, to: u64, body: T) -> Request<T> {
        let mut request = Request::new(body);
        let metadata = request.metadata_mut();
        metadata.insert("flin-cluster-id", self.cluster_id().parse().expect("ASCII"));
        metadata.insert("flin-from-node", from.into());
        metadata.insert("flin-to-node", to.into());
        request
    }

    /// Reports to the first node that the last node runs the release that introduced `level`.
    async fn report_old_version(&self, level: FeatureLevel) {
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
    fn log(&self, node: usize) -> String {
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

fn address(node: usize, offset: usize) -> String {
    addresses(node)[offset].clone()
}

fn channel(node: usize, offset: usize) -> Channel {
    let endpoint = grpc_endpoint(&address(node, offset), ANSWER_TIME).expect("an address");
    Connector::plain().lazy_channel(&endpoint.timeout(ANSWER_TIME))
}

fn admin(node: usize) -> AdminClient<Channel> {
    AdminClient::new(channel(node, 1))
}

async fn is_ready(node: usize) -> bool {
    admin(node).get_node(GetNodeRequest {}).await.is_ok_and(|answer| answer.get_ref().ready)
}

async fn wait_until_all_are_ready() {
    for node in 0..NODES {
        wait_until(async || is_ready(node).await).await;
    }
}

/// Waits until the first node's view of the cluster satisfies `is_wanted`.
async fn wait_for_cluster(is_wanted: impl Fn(&ClusterStatus) -> bool) {
    let is_true = async || {
        let answer = admin(0).get_cluster(GetClusterRequest {}).await;
        answer.is_ok_and(|answer| is_wanted(answer.get_ref()))
    };
    wait_until(is_true).await;
}

/// Returns whether every Raft group has a leader.
fn all_groups_have_leaders(answer: &ClusterStatus) -> bool {
    answer.formed && answer.meta_led && answer.leaderless == 0
}

/// Sends a request to a node and returns the reply.
async fn query(node: usize, request: &str) -> String {
    Wire::connect(address(node, 0).parse().expect("an address")).await.query(request).await
}

/// Writes keys in all Raft groups through each node, and reads them back through the next node.
async fn assert_all_nodes_serve(phase: &str) {
    for node in 0..NODES {
        for number in 0..16 {
            let key = format!("{phase}:{node}:{number}");
            let set = format!("SET {key} 1");
            let get = format!("GET {key}");

            // Retry, because leadership may still change after a restart.
            wait_until(async || query(node, &set).await == "OK").await;
            wait_until(async || query((node + 1) % NODES, &get).await == r#""1""#).await;
        }
    }
}

/// Sends a write through the first node's console and returns the response.
async fn write_in_console() -> String {
    let body = r#"{"database":3,"words":["SET","k","v"]}"#;
    let head = "HTTP/1.1\r\nHost: node\r\nConnection: close\r\nContent-Type: application/json";
    let request =
        format!("POST /api/key/command {head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());

    let mut stream = TcpStream::connect(address(0, 2)).await.expect("a connection");
    stream.write_all(request.as_bytes()).await.expect("the node reads");
    let mut response = String::new();
    stream.read_to_string(&mut response).await.expect("a response");
    response
}

/// Makes the two cluster changes that require feature level 4.
async fn update_settings(cluster_id: &str) -> [Result<(), Status>; 2] {
    let draining = UpdateDrainingRequest {
        cluster_id: cluster_id.into(),
        drain_node_ids: Vec::new(),
        undo_node_ids: vec![1],
    };
    let rebalance = UpdateRebalanceRequest {
        cluster_id: cluster_id.into(),
        paused: Some(true),
        ..Default::default()
    };
    [
        admin(0).update_draining(draining).await.map(drop),
        admin(0).update_rebalance(rebalance).await.map(drop),
    ]
}

/// Finalizes the upgrade as soon as the first node has heard from all other nodes.
async fn finalize(cluster_id: &str) {
    let request = FinalizeUpgradeRequest { cluster_id: cluster_id.into() };
    wait_until(async || admin(0).finalize_upgrade(request.clone()).await.is_ok()).await;
    wait_for_cluster(|answer| answer.feature_level == FeatureLevel::NEWEST.0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn old_cluster_serves_once_its_lost_member_is_replaced() {
    for format in [1, 2] {
        let directory = extract(format, false);
        let mut nodes = StoredNodes::new(directory.path()).await;
        fs::remove_dir_all(nodes.data.join("node-2")).expect("the data directory");
        (0..2).for_each(|node| nodes.launch(node, Version::Current));

        wait_for_cluster(all_groups_have_leaders).await;
        let reply = query(0, "SET early 1").await;
        assert!(reply.starts_with("-LOADING"), "{reply}");
        assert!(!is_ready(0).await);
        assert_eq!(format_of(&nodes.data), format);

        // The node that lost its data joins with a new ID, and replaces its own former entry in the
        // member list.
        nodes.launch(2, Version::Current);
        let is_repaired = |answer: &ClusterStatus| {
            answer.feature_level == FeatureLevel::NEWEST.0
                && answer.members.iter().all(|member| member.node_id != 3)
                && settled(answer, NODES)
        };
        wait_for_cluster(is_repaired).await;
        wait_until_all_are_ready().await;

        drop(nodes);
        assert_content_is_complete(&directory, format).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn node_rejects_a_rolling_upgrade_that_skips_0_4_0_and_leaves_its_data_intact() {
    for (format, version, advice) in [
        (2, "0.2.0", "to 0.3.0, run `flin cluster finalize`, and then upgrade to 0.4.0"),
        (3, "0.3.0", "to 0.4.0 first"),
    ] {
        let directory = extract(format, false);
        let mut nodes = StoredNodes::new(directory.path()).await;
        nodes.launch(0, Version::Current);

        let has_ended = async || {
            nodes.report_old_version(FeatureLevel(format)).await;
            nodes.has_ended(0)
        };
        wait_until(has_ended).await;

        assert_eq!(nodes.exit_code(0).await, Some(EXIT_USAGE));
        let reason = format!(
            "node-2 runs Flin {version}, and a rolling upgrade to this version begins at 0.4.0. \
             Start the earlier version here again, and upgrade all nodes {advice}. Or stop all \
             nodes, and start them all with this version"
        );
        assert!(nodes.log(0).contains(&reason));
        assert_eq!(format_of(&nodes.data), format, "the earlier version can start again");

        // The other remedy is to stop all nodes and start them all with this version.
        drop(nodes);
        assert_content_is_complete(&directory, format).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn old_member_that_starts_later_does_not_stop_the_nodes_that_serve() {
    let directory = extract(3, false);
    let mut nodes = StoredNodes::new(directory.path()).await;
    (0..2).for_each(|node| nodes.launch(node, Version::Current));
    wait_for_cluster(all_groups_have_leaders).await;
    // A node does not signal when this period is over, so there is no condition to wait for.
    tokio::time::sleep(VERSION_CHECK_TIME).await;

    let has_warned = async || {
        nodes.report_old_version(FeatureLevel::THIRD).await;
        nodes.log(0).contains("node-2 runs Flin 0.3.0, which is too old for this version")
    };
    wait_until(has_warned).await;

    wait_until(async || query(0, "SET late 1").await == "OK").await;
    assert!(!nodes.has_ended(0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn node_of_0_3_0_does_not_become_a_member_at_level_3() {
    let directory = extract(3, false);
    let mut nodes = StoredNodes::new(directory.path()).await;
    (0..2).for_each(|node| nodes.launch(node, Version::Current));
    wait_for_cluster(all_groups_have_leaders).await;

    let join = JoinRequest {
        nonce: "new".into(),
        name: "node-2".into(),
        peer_address: address(2, 3),
        client_address: address(2, 4),
        feature_level: FeatureLevel::THIRD.0,
        ..Default::default()
    };
    let joined = PeerClient::new(channel(0, 3)).join(nodes.peer_request(0, 0, join)).await;
    let rejection = joined.expect_err("the node is too old");
    assert!(rejection.message().contains("start it with 0.4.0 or later"), "{rejection}");

    let answer = admin(0).get_cluster(GetClusterRequest {}).await.expect("an answer").into_inner();
    let members: Vec<u64> = answer.members.iter().map(|member| member.node_id).collect();
    assert_eq!(members, [1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn cluster_at_level_3_serves_and_accepts_settings_updates_once_finalized() {
    let directory = extract(3, false);
    let mut nodes = StoredNodes::new(directory.path()).await;
    let cluster_id = nodes.cluster_id();
    (0..NODES).for_each(|node| nodes.launch(node, Version::Current));
    wait_until_all_are_ready().await;

    wait_until(async || write_in_console().await.starts_with("HTTP/1.1 200")).await;
    for outcome in update_settings(&cluster_id).await {
        let rejection = outcome.expect_err("the cluster has level 3");
        assert_eq!(rejection.code(), Code::FailedPrecondition, "{rejection}");
        assert!(rejection.message().contains("finalize the upgrade"), "{rejection}");
    }

    finalize(&cluster_id).await;
    let [_, rebalance] = update_settings(&cluster_id).await;
    rebalance.expect("the cluster agrees");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release"]
async fn release_that_was_never_finalized_is_upgraded_node_by_node() {
    let directory = extract(3, false);
    let released = Version::Released(Release::last());
    let mut nodes = StoredNodes::new(directory.path()).await;
    (0..NODES).for_each(|node| nodes.launch(node, released));
    wait_until_all_are_ready().await;

    // The first node is rolled back once along the way.
    let restarts =
        [(0, Version::Current), (1, Version::Current), (0, released), (2, Version::Current)];
    for (step, (node, version)) in restarts.into_iter().enumerate() {
        nodes.kill(node);
        nodes.launch(node, version);
        wait_until_all_are_ready().await;
        assert_all_nodes_serve(&format!("step-{step}")).await;
    }
    assert_eq!(format_of(&nodes.data), 3);

    let request = FinalizeUpgradeRequest { cluster_id: nodes.cluster_id() };
    for node in 0..NODES {
        let result = admin(node).finalize_upgrade(request.clone()).await;
        assert_eq!(result.expect_err("a node is old").code(), Code::FailedPrecondition);
    }

    // The cluster skips level 4.
    nodes.kill(0);
    nodes.launch(0, Version::Current);
    wait_until_all_are_ready().await;
    finalize(&nodes.cluster_id()).await;
    assert_eq!(format_of(&nodes.data), FeatureLevel::NEWEST.0);
    assert_all_nodes_serve("finalized").await;
    wait_until(async || query(0, "GET step-0:0:0").await == r#""1""#).await;
}
