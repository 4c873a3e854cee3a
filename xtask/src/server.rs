//! Runs the servers that client libraries and frameworks connect to on the loopback interface:
//! either a standalone Redis and a Redis Cluster, or Flin.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use flin_kit::log::tail_of_file;
use flin_kit::node::{self, PORTS_PER_NODE};
use flin_kit::{Process, free_ports_from, kill_tree, poll};

use crate::cargo;
use crate::packages;
use crate::progress::Step;
use crate::rocksdb;
use crate::shell::run;
use crate::workspace::Workspace;

/// How long to wait for a server to start responding.
const START_TIMEOUT: Duration = Duration::from_secs(90);

/// How long to wait for the nodes to rebalance their data.
const BALANCE_TIMEOUT: Duration = Duration::from_secs(180);

/// The start of the port range for servers. The range is below the ephemeral ports and avoids
/// well-known ports.
const FIRST_PORT: u16 = 21_000;
const LAST_PORT: u16 = 32_000;

/// The kind of server to run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Kind {
    Redis,
    Flin,
}

impl Kind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Redis => "redis",
            Self::Flin => "flin",
        }
    }
}

/// Options that select the Flin binary to test and the ports that servers listen on.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct ServerOptions {
    /// Test this flin-node binary instead of building one
    #[arg(long, value_name = "PATH", value_parser = |path: &str| std::path::absolute(path))]
    node: Option<PathBuf>,
    /// The lowest port to try when choosing free ports for the servers [default: 21000]
    #[arg(
        long,
        value_name = "PORT",
        value_parser = clap::value_parser!(u16).range(1..i64::from(LAST_PORT))
    )]
    first_port: Option<u16>,
}

impl ServerOptions {
    /// Builds the binaries for this kind of server, if it needs any.
    pub(crate) fn build(&self, workspace: &Workspace, step: &Step, kind: Kind) -> Result<()> {
        if kind == Kind::Redis || self.node.is_some() {
            return Ok(());
        }
        rocksdb::ensure(workspace, step)?;
        cargo::build(workspace, step, &["flin-node", "flin"])
    }

    /// Returns the first of `count` consecutive free ports.
    pub(crate) fn free_ports(&self, count: u16) -> Result<u16> {
        Ok(free_ports_from(self.first_port.unwrap_or(FIRST_PORT), count)?)
    }

    pub(crate) fn node(&self, workspace: &Workspace) -> PathBuf {
        self.node.clone().unwrap_or_else(|| workspace.binary("flin-node"))
    }
}

/// A set of running server processes, which are killed on drop.
#[derive(Debug)]
pub(crate) struct Server {
    processes: Vec<Process>,
    log: PathBuf,
    /// The port for clients that do not support Redis Cluster.
    pub(crate) port: u16,
    /// The equivalent of `port` on a second node, if there is one.
    pub(crate) other_port: u16,
    /// The port for Redis Cluster clients.
    cluster: u16,
    /// The ports that must receive `FLUSHALL` to remove every key.
    flush_ports: Vec<u16>,
}

/// The process of one Flin node in a [`Server`].
#[derive(Debug)]
pub(crate) struct NodeProcess {
    port: u16,
    id: u32,
    command_line: Vec<String>,
}

impl Server {
    /// Starts empty servers, and waits until they are all ready.
    pub(crate) fn start(
        workspace: &Workspace,
        kind: Kind,
        options: &ServerOptions,
        data: &Path,
    ) -> Result<Self> {
        fs::create_dir_all(data).with_context(|| format!("make {}", data.display()))?;
        match kind {
            Kind::Redis => redis(options, data),
            Kind::Flin => flin(&options.node(workspace), options, data),
        }
    }

    pub(crate) fn address(&self, mode: &str) -> String {
        format!("127.0.0.1:{}", if mode == "cluster" { self.cluster } else { self.port })
    }

    /// Points clients at the second and third Flin nodes, because the first node is the leader.
    pub(crate) fn use_followers(&mut self) {
        self.port += 10;
        self.other_port += 10;
    }

    /// Kills the first Flin node with `SIGKILL` while it leads partitions, and waits until every
    /// partition has a leader again.
    pub(crate) fn kill_leader(&self) -> Result<()> {
        let leader = self.cluster - 4;
        wait_until(self.cluster, &["cluster", "nodes"], leads_partitions, &self.log)?;

        NodeProcess::at(leader)?.kill();
        ensure!(query(leader, &["ping"]).is_err(), "the killed node still replies");

        // `DBSIZE` only succeeds once every partition has a leader.
        wait_for(self.port, &["--no-raw", "dbsize"], "(integer)", &self.log)
    }

    /// Returns the client ports of the first three Flin nodes.
    pub(crate) fn node_ports(&self) -> [u16; 3] {
        [0, 1, 2].map(|node| self.cluster - 4 + node * PORTS_PER_NODE)
    }

    /// Waits until one of the three Flin nodes leads partitions, and returns it. All three must be
    /// running.
    pub(crate) fn leader(&self) -> Result<NodeProcess> {
        let leads = |port: &u16| {
            query(port + 4, &["cluster", "nodes"]).is_ok_and(|nodes| leads_partitions(&nodes))
        };
        let port = poll(START_TIMEOUT, || self.node_ports().into_iter().find(leads));
        NodeProcess::at(port.context("no node leads any partition")?)
    }

    /// Starts a killed node again, and waits until it is ready.
    pub(crate) fn restart(&mut self, node: &NodeProcess) -> Result<()> {
        let log = self.log.with_file_name(format!("restarted-{}.log", node.port));
        let command = run(&node.command_line[0]).args(&node.command_line[1..]);
        let environment = node::TEST_ENVIRONMENT.into_iter();
        let command = environment.fold(command, |command, (name, value)| command.env(name, value));
        self.processes.push(command.background(&log)?);

        wait_for(node.port, &["--no-raw", "del", "ready"], "(integer)", &log)?;
        wait_for(node.port + 4, &["cluster", "info"], "cluster_state:ok", &log)
    }

    /// Adds three nodes running `program` to the Flin cluster, and waits until all replica moves
    /// have finished.
    pub(crate) fn scale_up(&mut self, program: &Path) -> Result<()> {
        let data = self.log.with_file_name("nodes");
        let bootstrap_file = data.join("cluster.json");
        let first = self.cluster - 4;

        for node in 3..6 {
            let name = format!("node-{node}");
            let addresses = node::addresses(first, node);
            let [.., peer, cluster] = &addresses;
            let process = run(program)
                .args(node::server_args(&name, &data.join(&name), &bootstrap_file, &addresses))
                .args(["--advertised-peer-address", peer, "--advertised-client-address", cluster])
                .background(&data.join(format!("{name}.log")))?;
            self.processes.push(process);
        }

        for node in 3..6 {
            wait_for(first + 10 * node, &["--no-raw", "del", "ready"], "(integer)", &self.log)?;
        }
        self.wait_until_balanced(&program.with_file_name("flin"))
    }

    fn wait_until_balanced(&self, cli: &Path) -> Result<()> {
        let address = format!("127.0.0.1:{}", self.cluster - 3);
        let status = run(cli).args(["--address", &address, "cluster", "status", "-o", "json"]);
        let deadline = Instant::now() + BALANCE_TIMEOUT;

        loop {
            let printed = status.clone().output().unwrap_or_else(|error| error.to_string());
            let state: serde_json::Value = serde_json::from_str(&printed).unwrap_or_default();
            if state["membersAlive"] == 6 && state["rebalance"]["balanced"] == true {
                return Ok(());
            }

            ensure!(Instant::now() < deadline, "the six nodes did not balance in time: {printed}");
            std::thread::sleep(Duration::from_millis(500));
        }
    }

    /// Removes every key.
    pub(crate) fn flush_all(&self) -> Result<()> {
        self.flush_ports.iter().try_for_each(|port| match query(*port, &["flushall"])?.as_str() {
            "OK" => Ok(()),
            reply => bail!("remove all keys: {reply}"),
        })
    }
}

impl NodeProcess {
    /// Looks up the node whose client port is `port`.
    pub(crate) fn at(port: u16) -> Result<Self> {
        let info = query(port, &["info", "server"])?;
        let id = info.lines().find_map(|line| line.strip_prefix("process_id:")?.parse().ok());
        let id = id.context("INFO lacks `process_id`")?;

        let command_line = fs::read_to_string(format!("/proc/{id}/cmdline"))?;
        let command_line = command_line.split_terminator('\0').map(str::to_owned).collect();
        Ok(Self { port, id, command_line })
    }

    pub(crate) fn kill(&self) {
        kill_tree(self.id);
    }

    /// Sends the signal with the given name, such as `STOP`.
    pub(crate) fn signal(&self, name: &str) -> Result<()> {
        run("sh").args(["-c", &format!("kill -{name} {}", self.id)]).quiet()
    }
}

fn redis(options: &ServerOptions, data: &Path) -> Result<Server> {
    // Debian's binary only runs as a server when it is invoked by this name.
    let program = data.join("redis-server");
    let installed = packages::redis_server().context("the Redis server has disappeared")?;
    symlink(&installed, &program).with_context(|| format!("link {}", installed.display()))?;

    // Reserve a client port for each server, and a cluster bus port for each cluster member.
    let first = options.free_ports(14)?;
    let cluster = [first + 1, first + 2, first + 3];
    let mut server = Server {
        processes: Vec::new(),
        log: data.join(first.to_string()).join("log"),
        port: first,
        other_port: first,
        cluster: cluster[0],
        flush_ports: Vec::new(),
    };

    for port in [first, cluster[0], cluster[1], cluster[2]] {
        let dir = data.join(port.to_string());
        fs::create_dir_all(&dir).with_context(|| format!("make {}", dir.display()))?;
        let mut member = run(&program).dir(&dir).args([
            "--bind",
            "127.0.0.1",
            "--save",
            "",
            "--port",
            &port.to_string(),
        ]);
        if cluster.contains(&port) {
            let bus = (port + 10).to_string();
            member = member.args(["--cluster-enabled", "yes", "--cluster-port", &bus]);
        }
        server.processes.push(member.background(&dir.join("log"))?);
        server.flush_ports.push(port);
    }

    for port in &server.flush_ports {
        wait_for(*port, &["ping"], "PONG", &data.join(port.to_string()).join("log"))?;
    }

    let members = cluster.map(|port| format!("127.0.0.1:{port}"));
    run("redis-cli").args(["--cluster", "create"]).args(members).arg("--cluster-yes").quiet()?;
    for port in cluster {
        wait_for(
            port,
            &["cluster", "info"],
            "cluster_state:ok",
            &data.join(port.to_string()).join("log"),
        )?;
    }
    Ok(server)
}

fn flin(program: &Path, options: &ServerOptions, data: &Path) -> Result<Server> {
    // Include the ports of the three nodes that `Server::scale_up` adds.
    let first = options.free_ports(6 * PORTS_PER_NODE)?;

    let log = data.join("log");
    let process = run(program)
        .args(node::dev_args(first, &data.join("nodes")))
        .args(["--nodes", "3", "--"])
        // A test suite can pass extra node flags through its environment.
        .args(std::env::var("NODE_FLAGS").unwrap_or_default().split_whitespace())
        .background(&log)?;
    let server = Server {
        processes: vec![process],
        log: log.clone(),
        port: first,
        other_port: first + 10,
        cluster: first + 4,
        flush_ports: vec![first],
    };

    for node in [first, first + 10, first + 20] {
        wait_for(node, &["--no-raw", "del", "ready"], "(integer)", &log)?;
        wait_for(node + 4, &["cluster", "info"], "cluster_state:ok", &log)?;
    }
    Ok(server)
}

/// Runs `command` with `redis-cli` and returns the output.
pub(crate) fn query(port: u16, command: &[&str]) -> Result<String> {
    run("redis-cli").args(["-p", &port.to_string()]).args(command).output()
}

fn wait_for(port: u16, command: &[&str], answer: &str, log: &Path) -> Result<()> {
    wait_until(port, command, |reply| reply.contains(answer), log)
}

/// Returns whether the node's own line in `CLUSTER NODES` lists any slots. The slots follow eight
/// other fields.
pub(crate) fn leads_partitions(nodes: &str) -> bool {
    nodes.lines().any(|line| line.contains("myself") && line.split_whitespace().count() > 8)
}

fn wait_until(
    port: u16,
    command: &[&str],
    is_ready: impl Fn(&str) -> bool,
    log: &Path,
) -> Result<()> {
    let mut reply = String::new();
    let ready = poll(START_TIMEOUT, || {
        let result = query(port, command);
        let ready = result.as_deref().is_ok_and(&is_ready);
        reply = result.unwrap_or_else(|error| error.to_string());
        ready.then_some(())
    });
    ready.with_context(|| {
        format!("the server on port {port} is not ready: {reply}\n{}", tail_of_file(log))
    })
}
