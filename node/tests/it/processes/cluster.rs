//! A test cluster of real `flin-node` processes, which listen on loopback by default.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};
use std::{fs, io};

use flin_kit::node::{TEST_ENVIRONMENT, server_args};
use flin_kit::{Pid, Process, Signal, log};
use flin_proto::admin::ConfirmFormedRequest;
use flin_tls::{Connector, grpc_endpoint};
use redis::aio::MultiplexedConnection;
use serde_json::json;
use tempfile::TempDir;
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};

use super::place::{Place, free_ports};
use super::version::Version;

pub const CLUSTER_ID: &str = "5f1c0000-0000-4000-8000-00000000f11e";
/// The timeout for any step of a test. It allows for a host that is busy with other tests.
pub const TIMEOUT: Duration = Duration::from_secs(60);
/// How long the harness waits for a node to answer a single request before it retries.
pub const ANSWER_TIME: Duration = Duration::from_secs(10);

/// The nodes of one cluster, with a temporary directory that is deleted when the cluster is
/// dropped. The initial nodes are the cluster's founding members and have the IDs `1..=n`.
pub struct Cluster {
    pub id: &'static str,
    directory: TempDir,
    partitions: u16,
    founders: usize,
    settings: Vec<(&'static str, &'static str)>,
    nodes: Vec<Node>,
}

struct Node {
    /// The node's name, if it is not derived from its index.
    name: Option<String>,
    place: Place,
    ports: [u16; 5],
    /// Settings for this node only, in addition to the settings that all nodes share.
    settings: Vec<(&'static str, String)>,
    variables: Vec<(&'static str, PathBuf)>,
    version: Version,
    process: Option<Process>,
}

impl Node {
    fn new(place: Place, version: Version) -> Self {
        let (settings, variables) = Default::default();
        Node { name: None, place, ports: free_ports(), settings, variables, version, process: None }
    }

    /// Returns the node's listen addresses: for Redis clients, gRPC, HTTP, other nodes, and Redis
    /// Cluster clients.
    fn addresses(&self) -> [String; 5] {
        self.ports.map(|port| format!("{}:{port}", self.place.address))
    }
}

impl Cluster {
    /// Starts `count` nodes with extra `settings` and waits until they are ready.
    pub async fn start(
        count: usize,
        partitions: u16,
        settings: &[(&'static str, &'static str)],
    ) -> Self {
        let places = (0..count).map(|_| Place::default()).collect();
        Cluster::start_at(places, partitions, settings).await
    }

    /// Starts a node at each of `places` and waits until the nodes are ready.
    pub async fn start_at(
        places: Vec<Place>,
        partitions: u16,
        settings: &[(&'static str, &'static str)],
    ) -> Self {
        Cluster::start_version(Version::Current, places, partitions, settings).await
    }

    /// Starts a node of `version` at each of `places` and waits until the nodes are ready.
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

    /// Creates a cluster without starting its nodes.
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

    /// Starts the founding nodes and waits until they are ready.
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

    /// Confirms that the cluster is formed, as the operator or an administrator would. The request
    /// only succeeds at a moment when every partition has a leader, so it is retried.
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

    /// Starts an additional node that joins the cluster, and returns its index.
    pub fn add(&mut self) -> usize {
        let node = self.reserve();
        self.launch(node);
        node
    }

    /// Sets up an additional node without starting it, and returns its index.
    pub fn reserve(&mut self) -> usize {
        self.nodes.push(Node::new(Place::default(), Version::Current));
        self.nodes.len() - 1
    }

    /// Starts the process of a node that is not running.
    pub fn launch(&mut self, node: usize) {
        let process = Process::start(&mut self.server_command(node), &self.log_path(node));
        self.nodes[node].process = Some(process.expect("flin-node starts"));
    }

    /// Builds the command that runs a node and writes to its log, for a test that expects the node
    /// to exit during startup.
    pub fn command(&self, node: usize) -> Command {
        let mut command = self.server_command(node);
        log::redirect(&mut command, &self.log_path(node)).expect("a log file");
        command
    }

    fn server_command(&self, node: usize) -> Command {
        let program = self.nodes[node].version.program();
        let mut command = match &self.nodes[node].place.namespace {
            None => Command::new(program),
            // `nsenter` execs the binary, so the spawned process is the node itself.
            Some(name) => {
                let mut enter = Command::new("nsenter");
                enter.arg(format!("--net=/run/netns/{name}")).arg(program);
                enter
            }
        };

        let addresses = self.addresses(node);
        let bootstrap_file = self.path("cluster.json");
        let name = self.nodes[node].name.clone().unwrap_or_else(|| format!("n{node}"));
        command
            .args(server_args(&name, &self.data(node), &bootstrap_file, &addresses))
            .envs(TEST_ENVIRONMENT)
            .envs(self.nodes[node].variables.clone());

        // Alternate between one and eight event loops, so that every cluster covers both cases.
        if matches!(self.nodes[node].version, Version::Current) {
            command.env("FLIN_EVENT_LOOPS", if node.is_multiple_of(2) { "1" } else { "8" });
        }
        if node >= self.founders {
            let [.., peer, cluster] = &addresses;
            command.env("FLIN_ADVERTISED_PEER_ADDRESS", peer);
            command.env("FLIN_ADVERTISED_CLIENT_ADDRESS", cluster);
        }

        let mut settings: BTreeMap<&str, &str> = self.settings.iter().copied().collect();
        settings.extend(self.nodes[node].settings.iter().map(|(name, value)| (*name, &**value)));
        for (name, value) in settings {
            command.arg(format!("--{name}={value}"));
        }
        command
    }

    /// Sets or replaces a setting of one node. It takes effect when the node next starts.
    pub fn set(&mut self, node: usize, name: &'static str, value: String) {
        self.nodes[node].settings.push((name, value));
    }

    /// Sets an environment variable for one node. It takes effect when the node next starts.
    pub fn set_variable(&mut self, node: usize, name: &'static str, value: PathBuf) {
        self.nodes[node].variables.push((name, value));
    }

    /// Gives a stopped node new ports, as if it had moved to another host with its disk.
    pub fn change_ports(&mut self, node: usize) {
        self.nodes[node].ports = free_ports();
    }

    /// Gives a node the name of another node. It takes effect when the node next starts.
    pub fn set_name(&mut self, node: usize, name: &str) {
        self.nodes[node].name = Some(name.to_owned());
    }

    /// Sets the version that a node will run when it next starts.
    pub fn set_version(&mut self, node: usize, version: Version) {
        self.nodes[node].version = version;
    }

    /// Returns a node's version.
    pub fn version(&self, node: usize) -> Version {
        self.nodes[node].version
    }

    /// Returns all of a node's addresses, in the order of their default ports.
    pub fn addresses(&self, node: usize) -> [String; 5] {
        self.nodes[node].addresses()
    }

    /// Returns the address on which a node listens for other nodes.
    pub fn peer_address(&self, node: usize) -> String {
        self.nodes[node].addresses()[3].clone()
    }

    /// Returns the address on which a node serves Redis clients, regardless of which node leads
    /// their keys.
    pub fn resp_address(&self, node: usize) -> String {
        self.nodes[node].addresses()[0].clone()
    }

    /// Returns the address on which a node serves Redis Cluster clients.
    pub fn cluster_resp_address(&self, node: usize) -> String {
        self.nodes[node].addresses()[4].clone()
    }

    /// Returns a node's data directory.
    pub fn data(&self, node: usize) -> PathBuf {
        let place = &self.nodes[node].place;
        place.data.clone().unwrap_or_else(|| self.path(&format!("data-{node}")))
    }

    /// Kills a node to simulate a crash.
    pub fn kill(&mut self, node: usize) {
        let mut process = self.nodes[node].process.take().expect("the node runs");
        process.kill().expect("the process can be killed");
    }

    /// Sends `SIGTERM` to a node and waits until it exits.
    pub async fn terminate(&mut self, node: usize) -> ExitStatus {
        self.signal(node, Signal::TERM);
        self.ended(node).await
    }

    /// Sends `SIGTERM` to all running nodes and waits until they exit.
    pub async fn terminate_all(&mut self) {
        let running = |node: &usize| self.nodes[*node].process.is_some();
        let running: Vec<usize> = (0..self.nodes.len()).filter(running).collect();
        running.iter().for_each(|node| self.signal(*node, Signal::TERM));
        for node in running {
            let status = self.ended(node).await;
            assert!(status.success(), "node {node} exited with {status}\n{}", self.log(node));
        }
    }

    /// Suspends a node's process until it is resumed.
    pub fn suspend(&self, node: usize) {
        self.process(node).suspend(TIMEOUT).expect("the node is suspended");
    }

    /// Resumes a suspended node.
    pub fn resume(&self, node: usize) {
        self.signal(node, Signal::CONT);
    }

    fn signal(&self, node: usize, signal: Signal) {
        self.process(node).signal(signal).expect("a signal");
    }

    /// Returns the process ID of a running node.
    pub fn pid(&self, node: usize) -> Pid {
        self.process(node).pid()
    }

    fn process(&self, node: usize) -> &Process {
        self.nodes[node].process.as_ref().expect("the node runs")
    }

    /// Returns a node's exit status if the node has exited on its own.
    pub fn try_ended(&mut self, node: usize) -> Option<ExitStatus> {
        let process = self.nodes[node].process.as_mut()?;
        let status = process.try_wait().expect("the process can be waited for")?;
        self.nodes[node].process = None;
        Some(status)
    }

    /// Waits until a node exits on its own.
    pub async fn ended(&mut self, node: usize) -> ExitStatus {
        let mut process = self.nodes[node].process.take().expect("the node runs");
        poll_exit(|| process.try_wait()).await
    }

    /// Opens a Redis connection to a node. The connection uses a long response timeout, because an
    /// election on a busy host can easily exceed the library's default of half a second.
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

    /// Waits until every running node reports that it is ready.
    pub async fn ready(&self) {
        self.ready_within(TIMEOUT).await;
    }

    /// Waits like [`Self::ready`], but allows each node up to `time`.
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

    /// Returns a node's log output.
    pub fn log(&self, node: usize) -> String {
        log::read(&self.log_path(node))
    }

    fn log_path(&self, node: usize) -> PathBuf {
        self.path(&format!("n{node}.log"))
    }

    /// Waits until a node's log contains `words`.
    pub async fn wait_for_log(&self, node: usize, words: &str) {
        let deadline = Instant::now() + TIMEOUT;
        while !self.log(node).contains(words) {
            assert!(Instant::now() < deadline, "`{words}` is not in {}", self.log(node));
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Returns the endpoint of a node's gRPC port.
    pub fn grpc_endpoint(&self, node: usize) -> Endpoint {
        grpc_endpoint(&self.nodes[node].addresses()[1], TIMEOUT).expect("an address")
    }

    /// Creates a gRPC channel to a node, without TLS. The channel connects on its first call.
    pub fn channel(&self, node: usize) -> Channel {
        Connector::plain().lazy_channel(&self.grpc_endpoint(node))
    }

    /// Sends a `GET` request for `path` to a node's HTTP port and returns the response.
    pub async fn http(&self, node: usize, path: &str) -> String {
        self.send_http(
            node,
            format!("GET {path} HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n"),
        )
        .await
    }

    /// Sends a raw HTTP request to a node and returns the response.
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

    /// Writes the bootstrap file, which lists only the founding nodes, for nodes that start after
    /// this call.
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
        // Kill the nodes before their directory is deleted. If the test is failing, dropping a
        // process prints the end of its log.
        for node in 0..self.nodes.len() {
            match self.nodes[node].process.take() {
                Some(process) => drop(process),
                None => log::print_if_panicking(&self.log_path(node)),
            }
        }
    }
}

/// Waits for a process that was spawned from [`Cluster::command`] to exit on its own.
pub async fn wait_for_exit(process: &mut Child) -> ExitStatus {
    poll_exit(|| process.try_wait()).await
}

/// Calls `try_wait` until it returns an exit status, without blocking the test's other tasks.
pub async fn poll_exit(mut try_wait: impl FnMut() -> io::Result<Option<ExitStatus>>) -> ExitStatus {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(status) = try_wait().expect("the process can be waited for") {
            return status;
        }
        assert!(Instant::now() < deadline, "the process does not exit");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
