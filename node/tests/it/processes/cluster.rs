//! A cluster of real `flin-node` processes, on loopback unless told otherwise.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use flin_proto::admin::ConfirmFormedRequest;
use flin_tls::{Connector, grpc_endpoint};
use redis::aio::MultiplexedConnection;
use rustix::process::{Pid, Signal};
use serde_json::json;
use tempfile::TempDir;
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};

use super::place::{Place, free_ports};
use super::version::Version;

pub const CLUSTER_ID: &str = "5f1c0000-0000-4000-8000-00000000f11e";
/// How long anything may take on a machine that is busy with other tests.
pub const TIMEOUT: Duration = Duration::from_secs(60);
/// How long a node may take to answer one question of the harness before it is asked again.
pub const ANSWER_TIME: Duration = Duration::from_secs(10);

/// The nodes of one cluster, in a directory that goes with it. The first ones found it as nodes
/// 1..=n.
pub struct Cluster {
    pub id: &'static str,
    directory: TempDir,
    partitions: u16,
    founders: usize,
    settings: Vec<(&'static str, &'static str)>,
    nodes: Vec<Node>,
}

struct Node {
    place: Place,
    ports: [u16; 5],
    /// What only this node is told, beside what all are.
    settings: Vec<(&'static str, String)>,
    variables: Vec<(&'static str, PathBuf)>,
    version: Version,
    process: Option<Child>,
}

impl Node {
    fn new(place: Place, version: Version) -> Self {
        let (settings, variables) = Default::default();
        Node { place, ports: free_ports(), settings, variables, version, process: None }
    }

    /// Where it listens: for Redis clients, gRPC, HTTP, other nodes, and clients that know the
    /// cluster.
    fn addresses(&self) -> [String; 5] {
        self.ports.map(|port| format!("{}:{port}", self.place.address))
    }
}

impl Cluster {
    /// Starts `count` nodes with extra `settings`, and returns once they serve.
    pub async fn start(
        count: usize,
        partitions: u16,
        settings: &[(&'static str, &'static str)],
    ) -> Self {
        let places = (0..count).map(|_| Place::default()).collect();
        Cluster::start_at(places, partitions, settings).await
    }

    /// Starts a node at each of `places`, and returns once they serve.
    pub async fn start_at(
        places: Vec<Place>,
        partitions: u16,
        settings: &[(&'static str, &'static str)],
    ) -> Self {
        Cluster::start_version(Version::Current, places, partitions, settings).await
    }

    /// Starts a node of `version` at each of `places`, and returns once they serve.
    pub async fn start_version(
        version: Version,
        places: Vec<Place>,
        partitions: u16,
        settings: &[(&'static str, &'static str)],
    ) -> Self {
        let mut cluster = Cluster::new(version, places, partitions, settings);
        cluster.form().await;
        cluster
    }

    /// A cluster whose nodes are not started yet.
    pub fn new(
        version: Version,
        places: Vec<Place>,
        partitions: u16,
        settings: &[(&'static str, &'static str)],
    ) -> Self {
        let count = places.len();
        let nodes = places.into_iter().map(|place| Node::new(place, version)).collect();
        let directory = tempfile::tempdir().expect("a temporary directory");
        let settings = settings.to_vec();
        Cluster { id: CLUSTER_ID, directory, partitions, founders: count, settings, nodes }
    }

    /// Starts the first nodes, and returns once they serve.
    pub async fn form(&mut self) {
        self.write_bootstrap("Forming");
        for node in 0..self.founders {
            self.launch(node);
        }
        self.confirm_formed().await;
        self.write_bootstrap("Formed");
        for node in 0..self.founders {
            self.wait_for(node, |answer| answer.formed).await;
        }
        self.ready().await;
    }

    /// Declares the cluster formed, as whoever founds one does: again until every partition is led
    /// at that moment.
    async fn confirm_formed(&self) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let mut admin = self.wait_for(0, |answer| answer.leaderless == 0).await;
            let request = ConfirmFormedRequest { cluster_id: self.id.into() };
            match admin.confirm_formed(request).await {
                Ok(_) => return,
                Err(status) if status.code() == tonic::Code::Unavailable => {
                    assert!(Instant::now() < deadline, "not formed: {status}");
                }
                Err(status) => panic!("the cluster does not confirm that it is formed: {status}"),
            }
        }
    }

    /// Starts one more node, which joins; returns its place among the nodes.
    pub fn add(&mut self) -> usize {
        let node = self.reserve();
        self.launch(node);
        node
    }

    /// Has a place for one more node, which is not started.
    pub fn reserve(&mut self) -> usize {
        self.nodes.push(Node::new(Place::default(), Version::Current));
        self.nodes.len() - 1
    }

    /// Starts the process of a node that does not run.
    pub fn launch(&mut self, node: usize) {
        let process = self.command(node).spawn().expect("flin-node starts");
        self.nodes[node].process = Some(process);
    }

    /// The command that runs a node.
    pub fn command(&self, node: usize) -> Command {
        let [resp, grpc, http, peer, cluster] = self.nodes[node].addresses();
        let log = fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.path(&format!("n{node}.log")))
            .expect("a log file");
        let program = self.nodes[node].version.program();
        let mut command = match &self.nodes[node].place.namespace {
            None => Command::new(program),
            // It becomes the program, so that the node is the process that was started.
            Some(name) => {
                let mut enter = Command::new("nsenter");
                enter.arg(format!("--net=/run/netns/{name}")).arg(program);
                enter
            }
        };
        command
            .arg("server")
            .args(["--node-name", &format!("n{node}"), "--allow-no-auth"])
            .args(["--config-file", ""])
            .args(["--resp-address", &resp, "--grpc-address", &grpc, "--http-address", &http])
            .args(["--peer-address", &peer, "--cluster-resp-address", &cluster])
            .arg("--data-dir")
            .arg(self.data(node))
            .arg("--bootstrap-file")
            .arg(self.path("cluster.json"))
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a second handle"))
            .stderr(log)
            // The nodes share the machine; a setting of a test outranks this.
            .env("FLIN_MEMORY_BYTES", "1GiB")
            .envs(self.nodes[node].variables.clone())
            .envs([("FLIN_CLIENT_PASSWORD_FILE", ""), ("FLIN_PEER_SECRET_FILE", "")]);
        // Every cluster has nodes with one event loop, and with eight.
        if matches!(self.nodes[node].version, Version::Current) {
            command.env("FLIN_EVENT_LOOPS", if node.is_multiple_of(2) { "1" } else { "8" });
        }
        if node >= self.founders {
            command.env("FLIN_ADVERTISED_PEER_ADDRESS", &peer);
            command.env("FLIN_ADVERTISED_CLIENT_ADDRESS", &cluster);
        }

        let mut settings: BTreeMap<&str, &str> = self.settings.iter().copied().collect();
        settings.extend(self.nodes[node].settings.iter().map(|(name, value)| (*name, &**value)));
        for (name, value) in settings {
            command.arg(format!("--{name}={value}"));
        }
        command
    }

    /// Sets or replaces a setting of one node, from its next start on.
    pub fn set(&mut self, node: usize, name: &'static str, value: String) {
        self.nodes[node].settings.push((name, value));
    }

    /// Gives one node a variable of the environment, from its next start on.
    pub fn set_variable(&mut self, node: usize, name: &'static str, value: PathBuf) {
        self.nodes[node].variables.push((name, value));
    }

    /// The version that a node runs, from its next start on.
    pub fn set_version(&mut self, node: usize, version: Version) {
        self.nodes[node].version = version;
    }

    /// The version of a node.
    pub fn version(&self, node: usize) -> Version {
        self.nodes[node].version
    }

    /// All addresses of a node, in the order of the default ports.
    pub fn addresses(&self, node: usize) -> [String; 5] {
        self.nodes[node].addresses()
    }

    /// Where a node listens for others.
    pub fn peer_address(&self, node: usize) -> String {
        self.nodes[node].addresses()[3].clone()
    }

    /// Where a node serves Redis clients, whichever node leads their keys.
    pub fn resp_address(&self, node: usize) -> String {
        self.nodes[node].addresses()[0].clone()
    }

    /// Where a node serves clients that know the cluster.
    pub fn cluster_resp_address(&self, node: usize) -> String {
        self.nodes[node].addresses()[4].clone()
    }

    /// The data directory of a node.
    pub fn data(&self, node: usize) -> PathBuf {
        let place = &self.nodes[node].place;
        place.data.clone().unwrap_or_else(|| self.path(&format!("data-{node}")))
    }

    /// Ends a node as a crash does.
    pub fn kill(&mut self, node: usize) {
        let mut process = self.nodes[node].process.take().expect("the node runs");
        process.kill().expect("the process can be killed");
        process.wait().expect("the process ended");
    }

    /// Tells a node to stop, and waits until it has.
    pub async fn terminate(&mut self, node: usize) -> ExitStatus {
        self.signal(node, Signal::TERM);
        let mut process = self.nodes[node].process.take().expect("the node runs");
        wait_for_exit(&mut process).await
    }

    /// Tells all nodes that run to stop, and waits until they have.
    pub async fn terminate_all(&mut self) {
        let running = |node: &usize| self.nodes[*node].process.is_some();
        let running: Vec<usize> = (0..self.nodes.len()).filter(running).collect();
        running.iter().for_each(|node| self.signal(*node, Signal::TERM));
        for node in running {
            let status = self.ended(node).await;
            assert!(status.success(), "node {node} ended with {status}\n{}", self.log(node));
        }
    }

    /// Has a node stand still, until it is told to go on.
    pub fn suspend(&self, node: usize) {
        self.signal(node, Signal::STOP);
        // Its other threads go on until the main thread has taken the signal.
        let path = format!("/proc/{}/stat", self.pid(node).as_raw_nonzero());
        let stands = |stat: String| stat.contains(") T ") || stat.contains(") Z ");
        let deadline = Instant::now() + TIMEOUT;
        while !fs::read_to_string(&path).is_ok_and(stands) {
            assert!(Instant::now() < deadline, "node {node} does not stop");
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// Has a node go on that stands still.
    pub fn resume(&self, node: usize) {
        self.signal(node, Signal::CONT);
    }

    fn signal(&self, node: usize, signal: Signal) {
        rustix::process::kill_process(self.pid(node), signal).expect("a signal");
    }

    /// The process of a node that runs.
    pub fn pid(&self, node: usize) -> Pid {
        Pid::from_child(self.nodes[node].process.as_ref().expect("the node runs"))
    }

    /// How a node ended by itself, if it did.
    pub fn try_ended(&mut self, node: usize) -> Option<ExitStatus> {
        let process = self.nodes[node].process.as_mut()?;
        let status = process.try_wait().expect("the process can be waited for")?;
        self.nodes[node].process = None;
        Some(status)
    }

    /// Waits until a node has ended by itself.
    pub async fn ended(&mut self, node: usize) -> ExitStatus {
        let mut process = self.nodes[node].process.take().expect("the node runs");
        wait_for_exit(&mut process).await
    }

    /// A Redis connection to a node. The client itself waits: the library's own limit is half a
    /// second, which an election on a busy machine may well take.
    pub async fn redis(&self, node: usize) -> MultiplexedConnection {
        let address = self.resp_address(node);
        let client = redis::Client::open(format!("redis://{address}/")).expect("an address");
        let config = redis::AsyncConnectionConfig::new().set_response_timeout(Some(TIMEOUT));
        let deadline = Instant::now() + TIMEOUT;
        loop {
            match client.get_multiplexed_async_connection_with_config(&config).await {
                Ok(connection) => return connection,
                Err(error) if Instant::now() > deadline => panic!("node {node}: {error}"),
                Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
    }

    /// Waits until every node that runs says that it is ready.
    pub async fn ready(&self) {
        self.ready_within(TIMEOUT).await;
    }

    /// As [`Self::ready`], where a node may take this long.
    pub async fn ready_within(&self, time: Duration) {
        for node in 0..self.nodes.len() {
            if self.nodes[node].process.is_none() {
                continue;
            }
            let deadline = Instant::now() + time;
            loop {
                let answer = self.http(node, "/readyz").await;
                if answer.starts_with("HTTP/1.1 200") {
                    break;
                }
                assert!(Instant::now() < deadline, "node {node} is not ready: {answer}");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }

    /// What a node logged.
    pub fn log(&self, node: usize) -> String {
        fs::read_to_string(self.path(&format!("n{node}.log"))).unwrap_or_default()
    }

    /// Waits until a node has logged some words.
    pub async fn wait_for_log(&self, node: usize, words: &str) {
        let deadline = Instant::now() + TIMEOUT;
        while !self.log(node).contains(words) {
            assert!(Instant::now() < deadline, "`{words}` is not in {}", self.log(node));
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// A node's gRPC port.
    pub fn grpc_endpoint(&self, node: usize) -> Endpoint {
        grpc_endpoint(&self.nodes[node].addresses()[1], TIMEOUT).expect("an address")
    }

    /// A gRPC channel to a node, without TLS. It connects at its first call.
    pub fn channel(&self, node: usize) -> Channel {
        Connector::plain().lazy_channel(&self.grpc_endpoint(node))
    }

    /// What a node answers on its HTTP port.
    pub async fn http(&self, node: usize, path: &str) -> String {
        self.send_http(
            node,
            format!("GET {path} HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n"),
        )
        .await
    }

    /// The same for any request.
    pub async fn send_http(&self, node: usize, request: String) -> String {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let exchange = async {
            let [_, _, address, _, _] = self.nodes[node].addresses();
            let mut stream = tokio::net::TcpStream::connect(address).await?;
            stream.write_all(request.as_bytes()).await?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer).await?;
            Ok::<_, std::io::Error>(answer)
        };
        match timeout(ANSWER_TIME, exchange).await {
            Ok(answer) => answer.unwrap_or_else(|error| error.to_string()),
            Err(_) => "no answer in time".to_owned(),
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Writes the bootstrap file, which names the founders and nobody else, for the nodes that
    /// start from now on.
    pub fn write_bootstrap(&self, phase: &str) {
        let members: Vec<_> = (self.nodes.iter().take(self.founders).enumerate())
            .map(|(at, node)| {
                json!({
                    "name": format!("n{at}"),
                    "nodeId": at + 1,
                    "peerAddress": node.addresses()[3],
                    "clientAddress": node.addresses()[4],
                    "zone": "",
                })
            })
            .collect();
        let file = json!({
            "clusterId": self.id,
            "partitions": self.partitions,
            "replicationFactor": if self.founders < 3 { 1 } else { 3 },
            "phase": phase,
            "members": members,
        });
        fs::write(self.path("cluster.json"), file.to_string()).expect("the bootstrap file");
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for process in self.nodes.iter_mut().filter_map(|node| node.process.as_mut()) {
            let _ = process.kill();
            let _ = process.wait();
        }
        if std::thread::panicking() {
            for node in 0..self.nodes.len() {
                let log = self.log(node);
                let tail = &log[log.len().saturating_sub(3_000)..];
                eprintln!("--- the end of what node {node} logged\n{tail}");
            }
        }
    }
}

/// Waits for a process to end by itself.
pub async fn wait_for_exit(process: &mut Child) -> ExitStatus {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(status) = process.try_wait().expect("the process can be waited for") {
            return status;
        }
        assert!(Instant::now() < deadline, "the process does not end");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
