//! Starts a store's servers on free loopback ports with an empty data directory, and stops them.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use flin_bench::client::{Topology, metric_value};
use flin_kit::node::READY;
use flin_kit::{Process, Signal, log, poll};
use flin_load::ValuePool;
use rand::SeedableRng as _;
use rand::rngs::SmallRng;

use super::disk;
use super::postgres::Postgres;
use super::process::{Usage, await_idle, child_with_argument, memory_kib};
use super::program::Programs;
use super::sibling_binary;
use super::system::{Ports, System};
use super::workload::Workload;

/// How long servers may take to become ready or to exit.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The number of connections that fill a store. Each writes `FILL_BATCH` keys per request.
const FILL_CONNECTIONS: usize = 4;
const FILL_BATCH: u32 = 256;

/// A running store. Dropping it kills its servers.
pub(super) struct Store {
    pub(super) system: System,
    ports: Ports,
    folder: PathBuf,
    /// The processes that were spawned.
    children: Vec<Process>,
    /// The server processes, in node order. These are either the spawned processes or their
    /// children.
    processes: Vec<u32>,
    /// The installation that provides the client tools, if the store is PostgreSQL.
    pub(super) postgres: Option<Postgres>,
}

impl Store {
    /// Starts an empty store in its own directory under `data`, and returns once the store is
    /// serving.
    ///
    /// # Errors
    /// Fails if the store does not become ready. The error includes the end of the store's log.
    pub(super) fn start(system: System, data: &Path, programs: &Programs) -> Result<Store> {
        let ports = Ports::find(system.nodes())?;
        let folder = data.join(format!("{system:?}"));
        // Remove any leftovers of an earlier run.
        std::fs::remove_dir_all(&folder).ok();
        std::fs::create_dir_all(&folder)
            .with_context(|| format!("create the directory {}", folder.display()))?;

        let commands = programs.commands(system, ports, &folder)?;
        let postgres = (system == System::Postgres).then(|| programs.postgres()).transpose()?;
        let mut store =
            Store { system, ports, folder, children: Vec::new(), processes: Vec::new(), postgres };

        for mut command in commands {
            command.envs(programs.preload.iter().map(|library| ("LD_PRELOAD", library)));
            let child = Process::start(&mut command, &store.folder.join("log"))
                .with_context(|| format!("start {}", system.title()))?;
            store.children.push(child);
        }

        store.await_ready()?;
        for child in &store.children {
            if system.is_flin() {
                for node in 0..system.nodes() {
                    let name = format!("--node-name=node-{node}");
                    store.processes.push(child_with_argument(child.id(), &name)?);
                }
            } else {
                store.processes.push(child.id());
            }
        }
        Ok(store)
    }

    /// Returns the client port of the first node.
    fn port(&self) -> u16 {
        self.ports.client(0)
    }

    /// Returns the leader's client port.
    ///
    /// # Errors
    /// Fails if there is no leader.
    pub(super) fn leader_port(&self) -> Result<u16> {
        Ok(self.ports.client(self.leader()?))
    }

    /// Returns the gRPC port of a Flin cluster's leader.
    ///
    /// # Errors
    /// Fails if there is no leader.
    pub(super) fn leader_grpc_port(&self) -> Result<u16> {
        Ok(self.ports.grpc(self.leader()?))
    }

    /// Returns the leader's process id.
    ///
    /// # Errors
    /// Fails if there is no leader.
    pub(super) fn leader_process(&self) -> Result<u32> {
        Ok(self.processes[usize::from(self.leader()?)])
    }

    /// Returns the node that receives the load. A three-node Flin cluster has a single Raft group,
    /// so the leader of the first slot leads all slots.
    fn leader(&self) -> Result<u16> {
        if self.system != System::FlinThree {
            return Ok(0);
        }

        let slots =
            redis::cmd("CLUSTER").arg("SLOTS").query(&mut connect(self.ports.cluster(0))?)?;
        let topology = Topology::default();
        topology.learn(&slots).map_err(anyhow::Error::msg)?;
        let leader = topology.owner(0).context("no node leads the first slot")?;

        let leads = |node: &u16| leader.ends_with(&format!(":{}", self.ports.cluster(*node)));
        let node = (0..self.system.nodes()).find(leads);
        node.with_context(|| format!("the leader {leader} is not one of the nodes"))
    }

    /// Opens a connection to the leader.
    ///
    /// # Errors
    /// Fails if the connection is refused.
    pub(super) fn connect(&self) -> Result<redis::Connection> {
        connect(self.leader_port()?)
    }

    /// Writes random values to the keys that `flin bench` and `redis-benchmark` use, which consist
    /// of `prefix` and twelve digits.
    ///
    /// # Errors
    /// Fails if a write is rejected.
    pub(super) fn fill(&self, prefix: &str, keys: u32, value_bytes: usize) -> Result<()> {
        let pool = ValuePool::new(value_bytes);
        let write = |share: usize| {
            let mut connection = self.connect()?;
            let mut random = SmallRng::from_os_rng();
            let batches = (0..keys).step_by(FILL_BATCH as usize);
            for first in batches.skip(share).step_by(FILL_CONNECTIONS) {
                let mut request = redis::cmd("MSET");
                for number in first..keys.min(first + FILL_BATCH) {
                    request.arg(format!("{prefix}{number:012}")).arg(pool.value(&mut random));
                }
                request.exec(&mut connection)?;
            }
            anyhow::Ok(())
        };

        let written = std::thread::scope(|scope| {
            let writers = (0..FILL_CONNECTIONS).map(|share| scope.spawn(move || write(share)));
            writers
                .into_iter()
                .collect::<Vec<_>>()
                .into_iter()
                .try_for_each(|writer| writer.join().expect("no panic"))
        });
        written.with_context(|| format!("fill {}", self.system.title()))
    }

    /// Waits up to a minute for the store's compactions to finish.
    ///
    /// # Errors
    /// Fails if a server process has exited.
    pub(super) fn await_idle(&self) -> Result<()> {
        await_idle(&self.processes)
            .with_context(|| format!("a server process has exited; its log: {}", self.log_text()))
    }

    /// Returns the memory statistic `name` (see [`memory_kib`]) in MiB, summed over the store's
    /// processes.
    ///
    /// # Errors
    /// Fails if a server process has exited.
    pub(super) fn memory_mib(&self, name: &str) -> Result<u64> {
        let sizes = self.processes.iter().map(|process| memory_kib(*process, name));
        Ok(sizes.sum::<Result<u64>>()?.div_ceil(1_024))
    }

    /// Returns the store's data directory.
    pub(super) fn folder(&self) -> &Path {
        &self.folder
    }

    /// Returns the load generator command for the store, including the nodes' addresses. In a Flin
    /// cluster, the generator sends requests to the leaders. Queue and topic workloads use the same
    /// generator for Flin and NATS.
    ///
    /// # Errors
    /// Fails if the generator has not been built.
    pub(super) fn generator(&self, workload: &Workload) -> Result<Command> {
        let address = |node| format!("127.0.0.1:{}", self.ports.client(node));
        let store = match self.system {
            System::EtcdThree => "etcd",
            System::NatsThree => "nats",
            System::FlinThree if workload.has_messages() => "flin",
            System::Postgres => {
                bail!("no load generator is configured for this store")
            }
            System::FlinOne
            | System::FlinThree
            | System::RedisAlways
            | System::RedisEverySecond
            | System::FloorOne
            | System::FloorThree
            | System::Kvrocks => {
                let mut command = Command::new(sibling_binary("flin")?);
                command.args(["bench", "-o", "json", &address(0)]);
                if self.system == System::FlinThree {
                    command.arg("--cluster");
                }
                return Ok(command);
            }
        };

        let mut command = Command::new(sibling_binary("flin-bench")?);
        command.args(["load", workload.verb(), "--store", store]);
        command.args((0..self.system.nodes()).map(address));
        Ok(command)
    }

    /// Returns the total resource usage of the store's processes so far.
    ///
    /// # Errors
    /// Fails if a server process has exited.
    pub(super) fn usage(&self) -> Result<Usage> {
        let mut all = Usage::default();
        for process in &self.processes {
            let usage = Usage::of(*process);
            all = all.plus(usage.with_context(|| {
                format!("a server process has exited; its log: {}", self.log_text())
            })?);
        }

        all.written_bytes = disk::written_bytes(&self.folder);
        if self.system.is_flin() {
            let mut syncs = 0;
            for node in 0..self.system.nodes() {
                let metrics = get(self.ports.http(node), "/metrics", "# EOF")?;
                let count = metric_value(&metrics, "flin_log_syncs_total");
                syncs += count.context("the node's metrics lack flin_log_syncs_total")?;
            }
            all.syncs = Some(syncs);
        }
        Ok(all)
    }

    /// Shuts the store down gracefully and removes its data.
    ///
    /// # Errors
    /// Fails if the store does not exit in time.
    pub(super) fn stop(mut self) -> Result<()> {
        for child in &self.children {
            child.signal(Signal::TERM)?;
        }
        for child in &mut self.children {
            child.wait(TIMEOUT).with_context(|| format!("stop {}", self.system.title()))?;
        }
        Ok(())
    }

    fn await_ready(&mut self) -> Result<()> {
        let outcome = poll(TIMEOUT, || {
            let running = self.children.iter_mut().try_for_each(Process::check_running);
            if self.is_ready() { Some(Ok(())) } else { running.err().map(Err) }
        });

        // The servers share one log, so any of them can supply the last lines for the error.
        let timed_out = || Err(self.children[0].failure("the store was not ready in time"));
        outcome.unwrap_or_else(timed_out).with_context(|| format!("start {}", self.system.title()))
    }

    fn is_ready(&self) -> bool {
        let mut nodes = 0..self.system.nodes();
        match self.system {
            // This is printed once all nodes have caught up.
            System::FlinOne | System::FlinThree => self.log_text().contains(READY),
            System::RedisAlways | System::RedisEverySecond | System::Kvrocks => {
                send_and_expect(self.port(), "PING\r\n", "+PONG").is_ok()
            }
            System::FloorOne | System::FloorThree => {
                send_and_expect(self.port(), "*1\r\n$4\r\nPING\r\n", "+OK").is_ok()
            }
            System::Postgres => self
                .postgres
                .as_ref()
                .is_some_and(|postgres| postgres.has_synchronous_standby(self.port())),
            // etcd and NATS servers report themselves healthy once they follow a leader.
            System::EtcdThree => nodes
                .all(|node| get(self.ports.client(node), "/health", "\"health\":\"true\"").is_ok()),
            System::NatsThree => nodes
                .all(|node| get(self.ports.http(node), "/healthz", "\"status\":\"ok\"").is_ok()),
        }
    }

    fn log_text(&self) -> String {
        log::read(&self.folder.join("log"))
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        // Kill the servers before their data is removed.
        self.children.clear();
        std::fs::remove_dir_all(&self.folder).ok();
    }
}

fn connect(port: u16) -> Result<redis::Connection> {
    let connection = redis::Client::open(("127.0.0.1", port))?.get_connection()?;
    connection.set_read_timeout(Some(TIMEOUT))?;
    Ok(connection)
}

/// Fetches an HTTP page, reading until `end` appears.
fn get(port: u16, path: &str, end: &str) -> Result<String> {
    let request = format!("GET {path} HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n");
    send_and_expect(port, &request, end).with_context(|| format!("read {path} on port {port}"))
}

/// Sends a request to a loopback port and returns the response, reading until `end` appears.
fn send_and_expect(port: u16, request: &str, end: &str) -> Result<String> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(request.as_bytes())?;

    let mut response = Vec::new();
    let mut chunk = [0; 4_096];
    loop {
        let count = stream.read(&mut chunk)?;
        response.extend_from_slice(&chunk[..count]);
        let text = String::from_utf8_lossy(&response);
        if text.contains(end) {
            return Ok(text.into_owned());
        }
        if count == 0 {
            bail!("unexpected response from port {port}: {text:?}");
        }
    }
}
