//! Signals a pod's processes, with `SIGKILL` to kill them without warning or `SIGTERM` to stop the
//! tests' own traffic.
//!
//! Deleting a pod, even by force, makes the kubelet send `SIGTERM` first. In contrast, a test pod
//! that shares the Kubernetes node's PID namespace and runs with the same user id can send
//! `SIGKILL` without any privileges.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};
use rustix::process;

use super::note::{self, Note};

/// The options of `traffic signal`.
#[derive(Debug, Clone, Args)]
pub(crate) struct Options {
    /// The pod's Kubernetes uid.
    #[arg(long)]
    pod_uid: String,
    /// The signal to send.
    #[arg(long, value_enum, default_value = "kill")]
    signal: Signal,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Signal {
    Kill,
    Term,
}

/// Signals every process whose cgroup name contains the pod's uid, except the sandbox.
///
/// # Errors
/// Fails if no process could be signalled.
pub(super) fn run(options: &Options) -> Result<()> {
    // The systemd cgroup driver writes the uid with underscores, while the cgroupfs driver leaves
    // it unchanged.
    let names = [options.pod_uid.clone(), options.pod_uid.replace('-', "_")];
    let mut reached = 0;
    for entry in std::fs::read_dir("/proc").context("list the processes")? {
        let path = entry.context("list the processes")?.path();
        let pid = path.file_name().and_then(|name| name.to_str()).and_then(|n| n.parse().ok());
        let Some(pid) = pid else { continue };
        let groups = std::fs::read_to_string(path.join("cgroup")).unwrap_or_default();
        let program = program(&path);
        if names.iter().any(|name| groups.contains(name.as_str())) && program != "pause" {
            // Ignore failures. If the sandbox process has an unexpected name, it is not skipped,
            // but it runs as another user and cannot be signalled.
            if send(options.signal, pid).is_ok() {
                note::print(&Note::Signalled { pid, program });
                reached += 1;
            }
        }
    }

    ensure!(reached > 0, "found no process of pod {} that can be signalled", options.pod_uid);
    Ok(())
}

fn program(process: &Path) -> String {
    let name = std::fs::read_to_string(process.join("comm")).unwrap_or_default();
    name.trim().to_owned()
}

fn send(signal: Signal, pid: i32) -> Result<()> {
    let pid = process::Pid::from_raw(pid).context("the process id is zero")?;
    let signal = match signal {
        Signal::Kill => process::Signal::KILL,
        Signal::Term => process::Signal::TERM,
    };
    Ok(process::kill_process(pid, signal)?)
}
