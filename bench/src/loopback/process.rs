//! Reads the resource usage of processes from the kernel.

use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::time::ClockId;
use nix::unistd::Pid;

/// The unit in which the kernel reports CPU time to user space. It is 10 ms on every architecture.
const TICK_US: u64 = 10_000;
/// Servers count as idle once they have used less than 20% of a CPU for this long.
const IDLE: Duration = Duration::from_millis(200);
/// How long to wait for servers to become idle.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The resources that a store's servers have used so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Usage {
    pub(super) cpu_us: u64,
    /// The number of bytes written to the disk, if the disk reports it.
    pub(super) written_bytes: Option<u64>,
    /// The number of log syncs, if the servers report it.
    pub(super) syncs: Option<u64>,
}

impl Usage {
    /// Returns the usage of a process and its children, whether they are running or have exited.
    /// PostgreSQL starts a child for each connection.
    ///
    /// # Errors
    /// Fails if the process no longer exists.
    pub(super) fn of(process: u32) -> Result<Usage> {
        loop {
            let running = children(process)?;
            let own_us = cpu_time_us(process)?;

            // If a child exits meanwhile, its time moves to the parent, so read everything again.
            if let Ok(children_us) = running.into_iter().map(cpu_time_us).sum::<Result<u64>>() {
                return Ok(Usage { cpu_us: own_us + children_us, ..Usage::default() });
            }
        }
    }

    pub(super) fn plus(self, other: Usage) -> Usage {
        Usage {
            cpu_us: self.cpu_us + other.cpu_us,
            written_bytes: self.written_bytes.or(other.written_bytes),
            syncs: self.syncs.or(other.syncs),
        }
    }

    pub(super) fn since(self, before: &Usage) -> Usage {
        Usage {
            cpu_us: self.cpu_us - before.cpu_us,
            written_bytes: difference(self.written_bytes, before.written_bytes),
            syncs: difference(self.syncs, before.syncs),
        }
    }
}

/// Returns the CPU time of a process and of the children that it has waited for.
fn cpu_time_us(process: u32) -> Result<u64> {
    let path = format!("/proc/{process}/stat");
    let stat = std::fs::read_to_string(&path).with_context(|| format!("read {path}"))?;
    Ok(ticks(&stat).with_context(|| format!("{path} has no CPU times"))? * TICK_US)
}

/// Returns the CPU time of all threads of a process, without its children. Unlike [`Usage`], it is
/// not rounded to ticks, so it suits measurements that last only milliseconds.
///
/// # Errors
/// Fails if the process no longer exists.
pub(super) fn precise_cpu_time(process: u32) -> Result<Duration> {
    let clock = ClockId::pid_cpu_clock_id(Pid::from_raw(process.try_into()?));
    let time = clock.and_then(ClockId::now);
    Ok(time.with_context(|| format!("read the CPU clock of process {process}"))?.into())
}

fn difference(now: Option<u64>, before: Option<u64>) -> Option<u64> {
    Some(now?.saturating_sub(before?))
}

/// Waits until the processes are idle, for at most [`IDLE_TIMEOUT`].
///
/// # Errors
/// Fails if a process no longer exists.
pub(super) fn await_idle(processes: &[u32]) -> Result<()> {
    let cpu_us =
        || processes.iter().map(|process| Ok(Usage::of(*process)?.cpu_us)).sum::<Result<u64>>();
    let deadline = Instant::now() + IDLE_TIMEOUT;
    loop {
        let before = cpu_us()?;
        sleep(IDLE);
        if Duration::from_micros(cpu_us()? - before) < IDLE / 5 || Instant::now() > deadline {
            return Ok(());
        }
    }
}

/// Reads a size such as `VmHWM` from a process's status (`man 5 proc_pid_status`).
///
/// # Errors
/// Fails if the process no longer exists.
pub(super) fn memory_kib(process: u32, name: &str) -> Result<u64> {
    let path = format!("/proc/{process}/status");
    let status = std::fs::read_to_string(&path).with_context(|| format!("read {path}"))?;
    let line = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    let kib = line.with_context(|| format!("{path} has no {name}"))?.trim_end_matches("kB");
    Ok(kib.trim().parse()?)
}

/// Returns the running child of `parent` that was started with `argument`.
///
/// # Errors
/// Fails if there is no such child.
pub(super) fn child_with_argument(parent: u32, argument: &str) -> Result<u32> {
    let has_argument = |child: &u32| {
        let arguments = std::fs::read_to_string(format!("/proc/{child}/cmdline"));
        arguments.unwrap_or_default().split('\0').any(|own| own == argument)
    };
    let child = children(parent)?.into_iter().find(has_argument);
    child.with_context(|| format!("process {parent} has no child with the argument {argument}"))
}

/// Returns the running children of `parent`.
///
/// # Errors
/// Fails if the processes cannot be listed.
fn children(parent: u32) -> Result<Vec<u32>> {
    let mut children = Vec::new();
    for entry in std::fs::read_dir("/proc").context("list the processes")? {
        let path = entry?.path();
        // A process may exit during the scan.
        if let Some(process) = number(&path)
            && let Ok(stat) = std::fs::read_to_string(path.join("stat"))
            && fields(&stat).nth(1) == Some(parent.into())
        {
            children.push(process);
        }
    }
    Ok(children)
}

fn number(path: &Path) -> Option<u32> {
    path.file_name()?.to_str()?.parse().ok()
}

/// Returns the fields that follow a process's name, as numbers. The state is at index 0 and the
/// parent's id at index 1 (`man 5 proc_pid_stat`).
fn fields(stat: &str) -> impl Iterator<Item = u64> {
    // The name may itself contain spaces and parentheses.
    let rest = stat.rsplit_once(')').map_or("", |(_, rest)| rest);
    rest.split_whitespace().map(|field| field.parse().unwrap_or(0))
}

/// Returns the user and kernel time of the process and of the children that it has waited for.
fn ticks(stat: &str) -> Option<u64> {
    let ticks: Vec<u64> = fields(stat).skip(11).take(4).collect();
    (ticks.len() == 4).then(|| ticks.iter().sum())
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn kernel_process_statistics_are_parsed() {
        let stat = "77 (a (b) c) S 5 77 77 0 -1 4194560 1 2 3 4 100 20 3 1 20 0 9 0 55 1 2";
        assert_eq!(fields(stat).nth(1), Some(5));
        assert_eq!(ticks(stat), Some(124));
    }

    #[test]
    fn running_child_is_found_and_its_time_counts() {
        // The inner shell burns some CPU time, prints a line, and then runs until its input is
        // closed.
        let inner = "i=0; while [ $i -lt 100000 ]; do i=$((i+1)); done; echo; read line";
        let mut shell = Command::new("sh");
        shell.args(["-c", "sh -c \"$0\" inner; true", inner]);
        let mut parent = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        parent.stdout.take().unwrap().read_exact(&mut [0]).unwrap();

        let child = child_with_argument(parent.id(), "inner").unwrap();
        let child_us = cpu_time_us(child).unwrap();
        let usage = Usage::of(parent.id()).unwrap();
        parent.wait().unwrap();
        assert!(child_us > 0 && usage.cpu_us >= child_us, "{child_us} µs of {usage:?}");
    }

    #[test]
    fn this_process_is_listed_as_a_child_of_its_parent() {
        let this = std::process::id();
        assert!(children(std::os::unix::process::parent_id()).expect("a list").contains(&this));
        assert!(Usage::of(this).is_ok() && memory_kib(this, "VmHWM").is_ok());
    }
}
