//! The processes of a loopback cluster. Unlike with `flin-node dev`, each node can be started and
//! killed individually.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use flin_bench::output;
use flin_kit::Process;
use flin_kit::node::{READY, addresses, dev_args, server_args};

use crate::loopback::elections;
use crate::loopback::process::memory_kib;
use crate::loopback::system::Ports;

/// A node's memory budget. This is the default outside a cgroup.
const MEMORY_MIB: u64 = 1_024;
const NODES_MAX: u16 = 9;
/// How long a cluster may take to form, or a process to exit.
const TIMEOUT: Duration = Duration::from_secs(300);
/// How long file sizes must stay unchanged for compactions to count as finished. A compaction that
/// waits for the disk uses little CPU time, but its output file grows within this period.
const QUIET: Duration = Duration::from_secs(3);
const COMPACTIONS_TIME_MAX: Duration = Duration::from_secs(900);

/// A set of nodes that run until this value is dropped. Dropping it removes their data but keeps
/// their logs.
pub(super) struct Nodes {
    program: PathBuf,
    ports: Ports,
    data: PathBuf,
    logs: PathBuf,
    running: BTreeMap<u16, Process>,
    /// The number of unplanned elections that have already been reported for each node.
    elections_seen: BTreeMap<u16, usize>,
}

/// Returns a node's name in the cluster.
pub(super) fn name(node: u16) -> String {
    format!("node-{node}")
}

/// Returns the version of a `flin-node` binary.
pub(super) fn version(program: &Path) -> Result<String> {
    let stdout = output(Command::new(program).arg("--version"))?;
    Ok(stdout.split_whitespace().last().context("the node did not print a version")?.to_owned())
}

impl Nodes {
    /// Forms a cluster and starts its three nodes. Both directories are emptied first.
    ///
    /// # Errors
    /// Fails if the cluster does not form.
    pub(super) fn form(program: &Path, data: &Path, logs: &Path) -> Result<Self> {
        let empty = |folder: &Path| {
            fs::remove_dir_all(folder).ok();
            fs::create_dir_all(folder)
                .with_context(|| format!("create the directory {}", folder.display()))?;
            anyhow::Ok(folder.canonicalize()?)
        };
        let mut nodes = Self {
            program: program.to_owned(),
            ports: Ports::find(NODES_MAX)?,
            data: empty(data)?,
            logs: empty(logs)?,
            running: BTreeMap::new(),
            elections_seen: BTreeMap::new(),
        };
        nodes.run_dev()?;
        (0..3).try_for_each(|node| nodes.start(node))?;
        Ok(nodes)
    }

    /// Runs `flin-node dev` until it has formed the cluster.
    fn run_dev(&self) -> Result<()> {
        let mut command = Command::new(&self.program);
        command.args(dev_args(self.ports.client(0), &self.data));

        let mut dev = spawn(&mut command, &self.logs.join("dev.log"))?;
        dev.wait_for_log(READY, TIMEOUT).context("form the cluster")?;
        dev.stop(TIMEOUT)?;
        Ok(())
    }

    /// Starts a node, which joins the cluster if it has no data.
    pub(super) fn start(&mut self, node: u16) -> Result<()> {
        let name = name(node);
        let bootstrap_file = self.data.join("cluster.json");
        let addresses = addresses(self.ports.client(0), node);
        let [.., peer, cluster_resp] = &addresses;

        let mut command = Command::new(&self.program);
        command.args(server_args(&name, &self.data.join(&name), &bootstrap_file, &addresses));
        command.args(["--end-with-parent", "--log-level", elections::LOG_LEVEL]);
        command.arg(format!("--memory-bytes={MEMORY_MIB}MiB"));
        command.arg(format!("--advertised-peer-address={peer}"));
        command.arg(format!("--advertised-client-address={cluster_resp}"));

        let log = self.logs.join(name + ".log");
        self.running.insert(node, spawn(&mut command, &log)?);
        Ok(())
    }

    /// Stops a node and restarts it with `program`. Nodes that start later use `program` too.
    pub(super) fn restart(&mut self, node: u16, program: &Path) -> Result<()> {
        self.running.remove(&node).context("the node is not running")?.stop(TIMEOUT)?;
        program.clone_into(&mut self.program);
        self.start(node)
    }

    /// Kills a node and moves its data aside. The data is only deleted by
    /// [`Nodes::delete_lost_data`], because a real lost volume would not keep the other nodes'
    /// disks busy.
    pub(super) fn lose(&mut self, node: u16) -> Result<()> {
        self.running.remove(&node).context("the node is not running")?.kill()?;
        Ok(fs::rename(self.data.join(name(node)), self.data.join("lost"))?)
    }

    pub(super) fn delete_lost_data(&self) -> Result<()> {
        fs::remove_dir_all(self.data.join("lost")).context("delete the lost data")?;
        Ok(File::open(&self.data)?.sync_all()?)
    }

    pub(super) fn resp_address(&self, node: u16) -> String {
        self.address(node, 0)
    }

    pub(super) fn resp_port(&self, node: u16) -> u16 {
        self.ports.client(node)
    }

    pub(super) fn cluster_address(&self, node: u16) -> String {
        self.address(node, 4)
    }

    pub(super) fn processes(&self) -> Vec<u32> {
        self.running.values().map(Process::id).collect()
    }

    pub(super) fn grpc_address(&self, node: u16) -> String {
        self.address(node, 1)
    }

    /// Returns the running nodes.
    pub(super) fn all(&self) -> impl Iterator<Item = u16> {
        self.running.keys().copied()
    }

    /// Checks that all nodes are still running.
    ///
    /// # Errors
    /// Fails if a node has exited on its own. The error includes the end of the node's log.
    pub(super) fn check_running(&mut self) -> Result<()> {
        for (node, process) in &mut self.running {
            process.check_running().with_context(|| name(*node))?;
        }
        Ok(())
    }

    /// Waits until the size of every node's files has stayed unchanged for [`QUIET`].
    pub(super) fn await_compactions(&self) -> Result<()> {
        let sizes = || self.all().map(|node| self.state_bytes(node) >> 20).collect::<Vec<_>>();
        let began = Instant::now();
        let mut before = Vec::new();
        while std::mem::replace(&mut before, sizes()) != before {
            ensure!(began.elapsed() < COMPACTIONS_TIME_MAX, "compactions did not finish in time");
            sleep(QUIET);
        }
        println!("    {:.0?}: compactions have finished; MiB on disk {before:?}", began.elapsed());
        Ok(())
    }

    /// Returns the peak resident memory of any node since the last call.
    pub(super) fn take_peak_mib(&self) -> Result<u64> {
        let mut peak_kib = 0;
        for process in self.running.values().map(Process::id) {
            peak_kib = peak_kib.max(memory_kib(process, "VmHWM")?);
            // See `man 5 proc_pid_clear_refs`.
            fs::write(format!("/proc/{process}/clear_refs"), "5")
                .context("reset the peak memory")?;
        }
        Ok(peak_kib.div_ceil(1_024))
    }

    /// Returns the log lines of the unplanned elections since the last call.
    ///
    /// # Errors
    /// Fails if the logs contain no role changes, and so could not show an election.
    pub(super) fn take_elections(&mut self) -> Result<Vec<String>> {
        let logs: Vec<_> =
            self.running.iter().map(|(node, process)| (*node, process.log())).collect();
        let shows_roles = logs.iter().any(|(_, log)| elections::shows_roles(log));
        ensure!(shows_roles, "no node logged a role change at log level {}", elections::LOG_LEVEL);
        let mut new = Vec::new();
        for (node, log) in logs {
            let all = elections::unplanned(&log);
            let seen = self.elections_seen.insert(node, all.len()).unwrap_or(0);
            new.extend(all.iter().skip(seen).map(|line| format!("{}: {line}", name(node))));
        }
        Ok(new)
    }

    /// Returns a node's disk usage, excluding its Raft log. Deleted files count as long as the node
    /// has them open.
    pub(super) fn state_bytes(&self, node: u16) -> u64 {
        let state = self.data.join(name(node)).join("state");
        let deleted = |descriptor: PathBuf| {
            let file = fs::metadata(&descriptor).ok().filter(|file| file.nlink() == 0)?;
            fs::read_link(&descriptor).ok()?.starts_with(&state).then_some(file.len())
        };
        let descriptors = self.running.get(&node).map(|child| format!("/proc/{}/fd", child.id()));
        let descriptors = descriptors.iter().flat_map(|folder| entries(Path::new(folder)));
        folder_bytes(&state) + descriptors.filter_map(deleted).sum::<u64>()
    }

    fn address(&self, node: u16, offset: u16) -> String {
        format!("127.0.0.1:{}", self.ports.client(node) + offset)
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        // Kill the nodes before their data is removed.
        self.running.clear();
        fs::remove_dir_all(&self.data).ok();
    }
}

/// Starts a process with an empty environment, because our variables could change its settings.
fn spawn(command: &mut Command, log: &Path) -> Result<Process> {
    let process = Process::start(command.env_clear(), log);
    process.with_context(|| format!("start {}", command.get_program().display()))
}

/// Returns the total size of the files under `folder`, tolerating files that disappear meanwhile.
fn folder_bytes(folder: &Path) -> u64 {
    let bytes = |path: PathBuf| match fs::metadata(&path) {
        Ok(entry) if entry.is_dir() => folder_bytes(&path),
        entry => entry.map_or(0, |file| file.len()),
    };
    entries(folder).map(bytes).sum()
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}
