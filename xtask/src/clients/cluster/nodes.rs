//! Runs a Flin cluster or a Redis Cluster, and kills, restarts and adds nodes.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use flin_kit::node::PORTS_PER_NODE;
use flin_kit::{Process, poll};

use crate::packages;
use crate::server::{Kind, NodeProcess, Server, ServerOptions, leads_partitions, query};
use crate::shell::run;
use crate::workspace::Workspace;

const TIMEOUT: Duration = Duration::from_secs(90);

/// How long the slots must remain unchanged before the cluster counts as stable.
const STABLE_PERIOD: Duration = Duration::from_secs(4);

/// The distance from a Flin node's first port to its port for cluster clients.
const CLUSTER_PORT_OFFSET: u16 = 4;

/// The number of Redis servers before the scale-up, which doubles it. Each of the three primaries
/// has two replicas, so that replica reads survive a failure as they do in Flin.
const REDIS_SERVERS: u16 = 9;

/// The nodes of a cluster, each of which is identified by its port for cluster clients.
pub(super) struct Nodes {
    servers: Servers,
    ports: Vec<u16>,
    dead: Option<u16>,
}

enum Servers {
    Flin { server: Server, program: PathBuf, killed: Option<NodeProcess> },
    Redis(RedisServers),
}

struct RedisServers {
    data: PathBuf,
    processes: Vec<(u16, Process)>,
}

impl Nodes {
    pub(super) fn start(
        workspace: &Workspace,
        kind: Kind,
        options: &ServerOptions,
        data: &Path,
    ) -> Result<Self> {
        let (servers, ports) = match kind {
            Kind::Flin => {
                let server = Server::start(workspace, kind, options, data)?;
                let ports = server.node_ports().map(|port| port + CLUSTER_PORT_OFFSET).to_vec();
                (Servers::Flin { server, program: options.node(workspace), killed: None }, ports)
            }
            Kind::Redis => {
                // Reserve the ports of the scale-up, and a cluster bus port for every server.
                let first = options.free_ports(4 * REDIS_SERVERS)?;
                let ports: Vec<_> = (first..first + REDIS_SERVERS).collect();
                (Servers::Redis(RedisServers::create(data, &ports)?), ports)
            }
        };

        let nodes = Self { servers, ports, dead: None };
        nodes.wait_until_stable()?;
        for port in &nodes.ports {
            query(*port, &["config", "set", "notify-keyspace-events", "E$"])?;
        }
        Ok(nodes)
    }

    /// Returns the addresses that clients start from, which may include the dead node.
    pub(super) fn seeds(&self) -> String {
        self.seeds_at(0)
    }

    /// Returns the same nodes as [`Self::seeds`], with the port where Flin acts as one server.
    pub(super) fn single_server_seeds(&self) -> String {
        self.seeds_at(CLUSTER_PORT_OFFSET)
    }

    fn seeds_at(&self, offset: u16) -> String {
        let seeds: Vec<_> = self.ports[..3].iter().map(|port| address(port - offset)).collect();
        seeds.join(",")
    }

    /// Returns the number of keys that the nodes without slots have read for their clients.
    pub(super) fn follower_reads(&self) -> Result<usize> {
        let mut reads = 0;
        for port in self.alive().filter(|port| !leads(*port)) {
            let info = query(port, &["info", "stats"])?;
            let hits = info.lines().find_map(|line| line.strip_prefix("keyspace_hits:"));
            reads += hits.context("INFO lacks `keyspace_hits`")?.parse::<usize>()?;
        }
        Ok(reads)
    }

    pub(super) fn kill_follower(&mut self) -> Result<()> {
        let port = self.alive().find(|port| !leads(*port)).context("every node leads slots")?;
        self.kill(port)
    }

    /// Kills a node that leads slots, and returns its port.
    pub(super) fn kill_leader(&mut self) -> Result<u16> {
        let port = self.alive().find(|port| leads(*port)).context("no node leads slots")?;
        self.kill(port)?;
        Ok(port)
    }

    fn kill(&mut self, port: u16) -> Result<()> {
        match &mut self.servers {
            Servers::Flin { killed, .. } => {
                killed.insert(NodeProcess::at(port - CLUSTER_PORT_OFFSET)?).kill();
            }
            Servers::Redis(redis) => redis.processes.retain(|(running, _)| *running != port),
        }
        self.dead = Some(port);

        // Give the other nodes time to notice. If they never do, the checks show the consequences.
        let has_noticed =
            |port| query(port, &["cluster", "nodes"]).is_ok_and(|nodes| nodes.contains(",fail "));
        poll(Duration::from_secs(15), || self.alive().all(has_noticed).then_some(()));
        self.wait_until_stable()
    }

    /// Starts the dead node again.
    pub(super) fn restart(&mut self) -> Result<()> {
        let port = self.dead.take().context("no node is dead")?;
        match &mut self.servers {
            Servers::Flin { server, killed, .. } => {
                server.restart(&killed.take().context("no node was killed")?)?;
            }
            Servers::Redis(redis) => redis.start(port)?,
        }
        self.wait_until_stable()
    }

    /// Waits until a restarted leader leads again. Flin moves the slots back by itself.
    pub(super) fn fail_back(&self, port: u16) -> Result<()> {
        if matches!(self.servers, Servers::Redis(_)) {
            query(port, &["cluster", "failover"])?;
        }
        poll(TIMEOUT, || leads(port).then_some(())).context("the old leader leads no slots")?;
        self.wait_until_stable()
    }

    /// Doubles the number of nodes, and waits until the slots have moved.
    pub(super) fn scale_up(&mut self) -> Result<()> {
        let distance = match self.servers {
            Servers::Flin { .. } => 3 * PORTS_PER_NODE,
            Servers::Redis(_) => REDIS_SERVERS,
        };
        let added: Vec<_> = self.ports.iter().map(|port| port + distance).collect();
        match &mut self.servers {
            Servers::Flin { server, program, .. } => server.scale_up(program)?,
            Servers::Redis(redis) => redis.add(&added, self.ports[0])?,
        }
        self.ports.extend(added);
        self.wait_until_stable()
    }

    fn alive(&self) -> impl Iterator<Item = u16> {
        self.ports.iter().copied().filter(|port| self.dead != Some(*port))
    }

    fn wait_until_stable(&self) -> Result<()> {
        let mut seen = Vec::new();
        let mut changed_at = Instant::now();
        let stable = poll(TIMEOUT, || {
            std::thread::sleep(Duration::from_millis(250));
            let slots = self.alive().map(|port| query(port, &["cluster", "slots"]).ok()).collect();
            if seen != slots || !self.alive().all(is_serving) {
                seen = slots;
                changed_at = Instant::now();
            }
            (changed_at.elapsed() >= STABLE_PERIOD).then_some(())
        });
        stable.context("the cluster did not become stable")
    }
}

impl RedisServers {
    fn create(data: &Path, ports: &[u16]) -> Result<Self> {
        // Debian's binary only runs as a server when it is invoked by this name.
        let installed = packages::redis_server().context("the Redis server has disappeared")?;
        symlink(installed, data.join("redis-server")).context("link the Redis server")?;

        let mut servers = Self { data: data.to_owned(), processes: Vec::new() };
        ports.iter().try_for_each(|port| servers.start(*port))?;
        run("redis-cli")
            .args(["--cluster", "create"])
            .args(ports.iter().copied().map(address))
            .args(["--cluster-replicas", "2", "--cluster-yes"])
            .quiet()?;
        Ok(servers)
    }

    fn start(&mut self, port: u16) -> Result<()> {
        let dir = self.data.join(port.to_string());
        fs::create_dir_all(&dir).with_context(|| format!("make {}", dir.display()))?;

        let process = run(self.data.join("redis-server"))
            .dir(&dir)
            .args(["--bind", "127.0.0.1", "--port", &port.to_string(), "--save", ""])
            .args(["--cluster-enabled", "yes", "--cluster-node-timeout", "3000"])
            .args(["--cluster-port", &bus_port(port), "--cluster-allow-replica-migration", "no"])
            .args(["--repl-diskless-sync-delay", "0", "--repl-ping-replica-period", "1"])
            .args(["--notify-keyspace-events", "E$"])
            .background(&dir.join("log"))?;
        self.processes.push((port, process));
        wait_for(port, &["ping"], "PONG")
    }

    /// Adds three primaries with their replicas to the cluster of `member`, and gives them slots.
    fn add(&mut self, ports: &[u16], member: u16) -> Result<()> {
        for port in ports {
            self.start(*port)?;
            query(
                *port,
                &["cluster", "meet", "127.0.0.1", &member.to_string(), &bus_port(member)],
            )?;
        }

        let (primaries, replicas) = ports.split_at(3);
        for (replica, primary) in replicas.iter().zip(primaries.iter().cycle()) {
            let id = query(*primary, &["cluster", "myid"])?;
            wait_for(*replica, &["cluster", "replicate", &id], "OK")?;
        }

        // The rebalance mistakes a replica for an empty primary until the news has spread.
        let has_all_replicas = |(port, _): &(u16, Process)| {
            let nodes = query(*port, &["cluster", "nodes"]).unwrap_or_default();
            nodes.matches("slave").count() == 2 * replicas.len() && is_serving(*port)
        };
        poll(TIMEOUT, || self.processes.iter().all(has_all_replicas).then_some(()))
            .context("the new Redis servers did not join")?;

        // Move only about a tenth of the slots, because redis-cli moves them one at a time.
        let mut weights = Vec::new();
        for primary in primaries {
            weights.push(format!("{}=0.1", query(*primary, &["cluster", "myid"])?));
        }
        run("redis-cli")
            .args(["--cluster", "rebalance", &address(member), "--cluster-use-empty-masters"])
            .arg("--cluster-weight")
            .args(weights)
            .quiet()
    }
}

fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

fn bus_port(port: u16) -> String {
    (port + 2 * REDIS_SERVERS).to_string()
}

fn leads(port: u16) -> bool {
    query(port, &["cluster", "nodes"]).is_ok_and(|nodes| leads_partitions(&nodes))
}

fn is_serving(port: u16) -> bool {
    query(port, &["cluster", "info"]).is_ok_and(|info| info.contains("cluster_state:ok"))
}

fn wait_for(port: u16, command: &[&str], expected: &str) -> Result<()> {
    let reply = poll(TIMEOUT, || query(port, command).ok().filter(|reply| reply == expected));
    reply.map(drop).with_context(|| format!("port {port} did not accept {command:?}"))
}
