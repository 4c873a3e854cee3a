//! Clusters below the oldest feature level that this version serves, from their stored data.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use flin_proto::admin::admin_client::AdminClient;
use flin_proto::admin::{Cluster as Answer, GetClusterRequest, GetNodeRequest};
use flin_storage::feature_level::FeatureLevel;
use flin_tls::{Connector, grpc_endpoint};
use tokio::sync::MutexGuard;
use tonic::transport::Channel;

use crate::processes::cluster::{ANSWER_TIME, wait_for_exit};
use crate::processes::settled;
use crate::processes::stored_data::dev_cluster::PORTS;
use crate::processes::stored_data::{FOLDER, assert_all_there, extract, format_of};
use crate::processes::version::{Release, Version};
use crate::resp::wire::Wire;
use crate::test_cluster::wait_until;

const NODES: usize = 3;
/// The settings for the addresses of a node, in the order of their ports.
const ADDRESSES: [&str; 5] = ["resp", "grpc", "http", "peer", "cluster-resp"];
/// The exit code of a node that was told something impossible.
const USAGE: i32 = 64;

/// The nodes of a stored cluster. Unlike those of `flin-node dev`, each starts and ends by itself.
struct StoredNodes {
    data: PathBuf,
    processes: [Option<Child>; NODES],
    _ports: MutexGuard<'static, ()>,
}

impl StoredNodes {
    /// Waits until the ports that the data name are free. No node runs yet.
    async fn new(directory: &Path) -> Self {
        let ports = PORTS.lock().await;
        // The same test in another checkout may have them.
        let is_free = |node| TcpListener::bind(address(node, 0)).is_ok();
        wait_until(async || (0..NODES).all(is_free)).await;
        StoredNodes { data: directory.join(FOLDER), processes: Default::default(), _ports: ports }
    }

    fn launch(&mut self, node: usize, version: Version) {
        let log = File::create(self.log_path(node)).expect("a log file");
        let mut command = Command::new(version.program());
        command
            .arg("server")
            .args(["--node-name", &format!("node-{node}"), "--allow-no-auth"])
            .args(["--config-file", ""])
            .arg("--data-dir")
            .arg(self.data.join(format!("node-{node}")))
            .arg("--bootstrap-file")
            .arg(self.data.join("cluster.json"))
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a second handle"))
            .stderr(log)
            .env("FLIN_MEMORY_BYTES", "1GiB")
            .envs([("FLIN_CLIENT_PASSWORD_FILE", ""), ("FLIN_PEER_SECRET_FILE", "")]);
        for (offset, name) in ADDRESSES.into_iter().enumerate() {
            command.arg(format!("--{name}-address={}", address(node, offset)));
        }
        self.processes[node] = Some(command.spawn().expect("flin-node starts"));
    }

    fn kill(&mut self, node: usize) {
        if let Some(mut process) = self.processes[node].take() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    /// Waits until a node has ended by itself, and returns its exit code.
    async fn exit_code(&mut self, node: usize) -> Option<i32> {
        wait_for_exit(self.processes[node].as_mut().expect("the node was started")).await.code()
    }

    /// What a node has logged since its last start.
    fn log(&self, node: usize) -> String {
        fs::read_to_string(self.log_path(node)).unwrap_or_default()
    }

    fn log_path(&self, node: usize) -> PathBuf {
        self.data.join(format!("node-{node}.log"))
    }
}

impl Drop for StoredNodes {
    fn drop(&mut self) {
        for node in 0..NODES {
            self.kill(node);
            if std::thread::panicking() {
                eprintln!("--- what node {node} logged\n{}", self.log(node));
            }
        }
    }
}

/// The address that `flin-node dev` has given to one of the [`ADDRESSES`] of a node.
fn address(node: usize, offset: usize) -> String {
    format!("127.0.0.1:{}", 7380 + 10 * node + offset)
}

fn admin(node: usize) -> AdminClient<Channel> {
    let endpoint = grpc_endpoint(&address(node, 1), ANSWER_TIME).expect("an address");
    AdminClient::new(Connector::plain().lazy_channel(&endpoint.timeout(ANSWER_TIME)))
}

async fn is_ready(node: usize) -> bool {
    admin(node).get_node(GetNodeRequest {}).await.is_ok_and(|answer| answer.get_ref().ready)
}

async fn wait_until_all_are_ready() {
    for node in 0..NODES {
        wait_until(async || is_ready(node).await).await;
    }
}

/// Waits until the cluster is as wanted, as the first node knows it.
async fn wait_for_cluster(is_wanted: impl Fn(&Answer) -> bool) {
    let is_true = async || {
        let answer = admin(0).get_cluster(GetClusterRequest {}).await;
        answer.is_ok_and(|answer| is_wanted(answer.get_ref()))
    };
    wait_until(is_true).await;
}

/// Whether every group has a leader.
fn is_led(answer: &Answer) -> bool {
    answer.formed && answer.meta_led && answer.leaderless == 0
}

/// The reply of the first node.
async fn ask(request: &str) -> String {
    Wire::connect(address(0, 0).parse().expect("an address")).await.ask(request).await
}

#[tokio::test(flavor = "multi_thread")]
async fn old_cluster_serves_once_its_lost_member_is_replaced() {
    for format in [1, 2] {
        let directory = extract(format, false);
        let mut nodes = StoredNodes::new(directory.path()).await;
        fs::remove_dir_all(nodes.data.join("node-2")).expect("the data directory");
        (0..2).for_each(|node| nodes.launch(node, Version::Current));

        wait_for_cluster(is_led).await;
        let reply = ask("SET early 1").await;
        assert!(reply.starts_with("-LOADING"), "{reply}");
        assert!(!is_ready(0).await);
        assert_eq!(format_of(&nodes.data), format);

        // The node joins with a new id, and takes the place of the member that it was.
        nodes.launch(2, Version::Current);
        let is_repaired = |answer: &Answer| {
            answer.feature_level == FeatureLevel::NEWEST.0
                && answer.members.iter().all(|member| member.node_id != 3)
                && settled(answer, NODES)
        };
        wait_for_cluster(is_repaired).await;
        wait_until_all_are_ready().await;

        drop(nodes);
        assert_all_there(&directory, format).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_refuses_a_rolling_upgrade_below_level_3_and_the_release_comes_back() {
    let (directory, released) = (extract(2, false), Version::Released(Release::last()));
    let mut nodes = StoredNodes::new(directory.path()).await;
    (0..NODES).for_each(|node| nodes.launch(node, released));
    wait_until_all_are_ready().await;

    nodes.kill(0);
    nodes.launch(0, Version::Current);
    assert_eq!(nodes.exit_code(0).await, Some(USAGE));
    let reason = "runs Flin 0.3.0, and the cluster has feature level 2. A rolling upgrade to this \
                  version begins at a finalized 0.3.0: start the earlier version here again";
    assert!(nodes.log(0).contains(reason));
    assert_eq!(format_of(&nodes.data), 2);

    nodes.launch(0, released);
    wait_until_all_are_ready().await;
    let is_whole = |answer: &Answer| answer.feature_level == 2 && settled(answer, NODES);
    wait_for_cluster(is_whole).await;

    // The other remedy: all nodes stop, and start with this version.
    drop(nodes);
    assert_all_there(&directory, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_node_does_not_become_a_member_beside_a_release_below_level_3() {
    let (directory, released) = (extract(2, false), Version::Released(Release::last()));
    let mut nodes = StoredNodes::new(directory.path()).await;
    fs::remove_dir_all(nodes.data.join("node-2")).expect("the data directory");
    (0..2).for_each(|node| nodes.launch(node, released));
    wait_for_cluster(is_led).await;

    nodes.launch(2, Version::Current);
    let reason = "it runs a version before 0.4.0, and the cluster has feature level 2. Start this \
                  node with the version of the others";
    wait_until(async || nodes.log(2).contains(reason)).await;

    let answer = admin(0).get_cluster(GetClusterRequest {}).await.expect("an answer").into_inner();
    let members: Vec<u64> = answer.members.iter().map(|member| member.node_id).collect();
    assert_eq!(members, [1, 2, 3]);
}
