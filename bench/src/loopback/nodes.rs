//! The processes of a loopback cluster. Unlike with `flin-node dev`, each node can be started and
//! killed individually.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use flin_bench::output;
use rustix::process::{Pid, Signal, kill_process};

use crate::loopback::elections;
use crate::loopback::process::memory_kib;
use crate::loopback::store::free_ports;
use crate::loopback::system::Ports;

/// A node's memory budget. This is the default outside a cgroup.
const MEMORY_MIB: u64 = 1_024;
const NODES_MAX: u16 = 9;
const PAUSE: Duration = Duration::from_millis(50);
/// How long file sizes must stay unchanged for compactions to count as finished. A compaction that
/// waits for the disk uses little CPU time, but its output file grows within this period.
const QUIET: Duration = Duration::from_secs(3);
const COMPACTIONS_TIME_MAX: Duration = Duration::from_secs(900);
/// A node's addresses, each with its offset from the node's first port.
const ADDRESSES: [(&str, u16); 7] = [
    ("resp", 0),
    ("grpc", 1),
    ("http", 2),
    ("peer", 3),
    ("cluster-resp", 4),
    ("advertised-peer", 3),
    ("advertised-client", 4),
];

/// A set of nodes that run until this value is dropped. Dropping it removes their data but keeps
/// their logs.
pub(super) struct Nodes {
    program: PathBuf,
    ports: Ports,
    data: PathBuf,
    logs: PathBuf,
    running: BTreeMap<u16, Child>,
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
    Ok(stdout.split_whitespace().last().context("the node names no version")?.to_owned())
}

impl Nodes {
    /// Forms a cluster and starts its three nodes. Both directories are emptied first.
    ///
    /// # Errors
    /// Fails if the cluster does not form.
    pub(super) fn form(program: &Path, data: &Path, logs: &Path) -> Result<Self> {
        let empty = |folder: &Path| {
            fs::remove_dir_all(folder).ok();
            fs::create_dir_all(folder).with_context(|| format!("make {}", folder.display()))?;
            anyhow::Ok(folder.canonicalize()?)
        };
        let mut nodes = Self {
            program: program.to_owned(),
            ports: free_ports(NODES_MAX)?,
            data: empty(data)?,
            logs: empty(logs)?,
            running: BTreeMap::new(),
            elections_seen: BTreeMap::new(),
        };
        nodes.run_dev()?;
        (0..3).try_for_each(|node| nodes.start(node))?;
        Ok(nodes)
    }

    /// Runs `flin-node dev` until it has formed the cluster. `flin-node dev` gives up on its own
    /// after a minute.
    fn run_dev(&self) -> Result<()> {
        let log = self.logs.join("dev.log");
        let mut command = Command::new(&self.program);
        command.args(["dev", "--base-port", &self.ports.client(0).to_string(), "--data"]);
        let mut dev = spawn(command.arg(&self.data), &log)?;
        while !read(&log).contains("Ready: ") {
            ensure!(dev.try_wait()?.is_none(), "no cluster was formed: {}", read(&log));
            sleep(PAUSE);
        }
        kill_process(Pid::from_child(&dev), Signal::TERM)?;
        dev.wait()?;
        Ok(())
    }

    /// Starts a node, which joins the cluster if it has no data.
    pub(super) fn start(&mut self, node: u16) -> Result<()> {
        let mut command = Command::new(&self.program);
        command.args(["server", "--end-with-parent", "--allow-no-auth=true"]);
        command.args(["--node-name", &name(node), "--log-level", elections::LOG_LEVEL]);
        command.arg(format!("--memory-bytes={MEMORY_MIB}MiB"));
        command.arg("--data-dir").arg(self.data.join(name(node)));
        command.arg("--bootstrap-file").arg(self.data.join("cluster.json"));
        for (name, offset) in ADDRESSES {
            command.arg(format!("--{name}-address={}", self.address(node, offset)));
        }
        self.running.insert(node, spawn(&mut command, &self.log(node))?);
        Ok(())
    }

    /// Stops a node and restarts it with `program`. Nodes that start later use `program` too.
    pub(super) fn restart(&mut self, node: u16, program: &Path) -> Result<()> {
        let mut child = self.running.remove(&node).context("the node does not run")?;
        kill_process(Pid::from_child(&child), Signal::TERM)?;
        child.wait()?;

        program.clone_into(&mut self.program);
        self.start(node)
    }

    /// Kills a node and moves its data aside. The data is only deleted by
    /// [`Nodes::delete_lost_data`], because a real lost volume would not keep the other nodes'
    /// disks busy.
    pub(super) fn lose(&mut self, node: u16) -> Result<()> {
        let mut child = self.running.remove(&node).context("the node does not run")?;
        child.kill()?;
        child.wait()?;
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
        self.running.values().map(Child::id).collect()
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
        for node in self.all().collect::<Vec<_>>() {
            if let Some(Some(status)) =
                self.running.get_mut(&node).map(Child::try_wait).transpose()?
            {
                let log = read(&self.log(node));
                let lines: Vec<_> = log.lines().collect();
                let end = lines[lines.len().saturating_sub(10)..].join("\n");
                bail!("{} ended with {status}:\n{end}", name(node));
            }
        }
        Ok(())
    }

    /// Waits until the size of every node's files has stayed unchanged for [`QUIET`].
    pub(super) fn await_compactions(&self) -> Result<()> {
        let sizes = || self.all().map(|node| self.state_bytes(node) >> 20).collect::<Vec<_>>();
        let began = Instant::now();
        let mut before = Vec::new();
        while std::mem::replace(&mut before, sizes()) != before {
            ensure!(began.elapsed() < COMPACTIONS_TIME_MAX, "the compactions do not end");
            sleep(QUIET);
        }
        println!("    {:.0?}: no compaction runs; MiB on disk {before:?}", began.elapsed());
        Ok(())
    }

    /// Returns the peak resident memory of any node since the last call.
    pub(super) fn take_peak_mib(&self) -> Result<u64> {
        let mut peak_kib = 0;
        for process in self.running.values().map(Child::id) {
            peak_kib = peak_kib.max(memory_kib(process, "VmHWM")?);
            // See `man 5 proc_pid_clear_refs`.
            fs::write(format!("/proc/{process}/clear_refs"), "5").context("reset the peak")?;
        }
        Ok(peak_kib.div_ceil(1_024))
    }

    /// Returns the log lines of the unplanned elections since the last call.
    ///
    /// # Errors
    /// Fails if the logs contain no role changes, and so could not show an election.
    pub(super) fn take_elections(&mut self) -> Result<Vec<String>> {
        let logs: Vec<_> = self.all().map(|node| (node, read(&self.log(node)))).collect();
        let shows_roles = logs.iter().any(|(_, log)| elections::shows_roles(log));
        ensure!(shows_roles, "no node logs its roles at the level {}", elections::LOG_LEVEL);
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

    fn log(&self, node: u16) -> PathBuf {
        self.logs.join(name(node) + ".log")
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for child in self.running.values_mut() {
            let _ = child.kill();
            let _ = child.wait();
        }
        fs::remove_dir_all(&self.data).ok();
    }
}

/// Starts a process with an empty environment, because our variables could change its settings.
fn spawn(command: &mut Command, log: &Path) -> Result<Child> {
    let log = File::options().create(true).append(true).open(log)?;
    command.env_clear().stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    command.spawn().with_context(|| format!("start {}", command.get_program().display()))
}

fn read(log: &Path) -> String {
    String::from_utf8_lossy(&fs::read(log).unwrap_or_default()).into_owned()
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
