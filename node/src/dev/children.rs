//! Starts, monitors and stops the node processes.

use std::fs::{self, File};
use std::io::{Read as _, Seek as _, SeekFrom};
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use flin_engine::disk::make_private;
use futures::future::select_all;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::sync::mpsc;

use super::DevError;
use super::plan::{NodePlan, Plan};

/// How long nodes may take to shut down before they are killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(40);
/// How much of a node's log is shown when the node exits.
const TAIL_BYTES: u64 = 2_048;

/// The running node processes. Dropping this value kills them.
pub(super) struct Children {
    running: Vec<NodeProcess>,
}

struct NodeProcess {
    name: String,
    log: PathBuf,
    child: Child,
}

impl Children {
    /// Starts every node in `plan`.
    pub(super) fn start(program: &Path, plan: &Plan) -> Result<Self, DevError> {
        let start = |node| NodeProcess::start(program, plan, node);
        Ok(Children { running: plan.nodes.iter().map(start).collect::<Result<_, _>>()? })
    }

    /// Returns the number of running nodes.
    pub(super) fn running(&self) -> usize {
        self.running.len()
    }

    /// Waits until a node exits, and returns an error that says which node exited and how. Never
    /// returns if no node is running.
    pub(super) async fn ended(&mut self) -> DevError {
        if self.running.is_empty() {
            return std::future::pending().await;
        }
        let waits = self.running.iter_mut().map(|node| Box::pin(node.child.wait()));
        let (status, index, _) = select_all(waits).await;
        let NodeProcess { name, log, .. } = self.running.remove(index);
        match status {
            Ok(status) => DevError::NodeEnded { name, status, tail: tail(&log), log },
            Err(source) => DevError::Io { act: format!("wait for {name}"), source },
        }
    }

    /// Stops every node and waits for it to exit. Kills the nodes that take longer than
    /// [`STOP_TIMEOUT`] or are still running when `hurry` receives a message.
    pub(super) async fn stop(mut self, hurry: &mut mpsc::Receiver<()>) {
        if self.running.is_empty() {
            return;
        }

        println!(
            "Stopping {} (press Ctrl-C again to stop immediately)",
            super::plural(self.running.len(), "node")
        );
        for node in &self.running {
            node.terminate();
        }

        let in_time = tokio::select! {
            () = self.wait_for_all_exits() => true,
            () = tokio::time::sleep(STOP_TIMEOUT) => false,
            Some(()) = hurry.recv() => false,
        };
        if in_time {
            println!("Stopped.");
            return;
        }

        for node in &mut self.running {
            println!("Killing {}; this affects its data like a power loss", node.name);
            let _ = node.child.kill().await;
        }
    }

    async fn wait_for_all_exits(&mut self) {
        while !self.running.is_empty() {
            match self.ended().await {
                // A node that has only just started has no signal handler yet, so SIGTERM kills it.
                DevError::NodeEnded { status, .. }
                    if status.success() || status.signal() == Some(Signal::TERM.as_raw()) => {}
                DevError::NodeEnded { name, status, log, tail } => {
                    println!(
                        "{name} failed to stop ({status}); {} ends with:\n{tail}",
                        log.display()
                    );
                }
                error => println!("{error}"),
            }
        }
    }
}

impl NodeProcess {
    fn start(program: &Path, plan: &Plan, node: &NodePlan) -> Result<Self, DevError> {
        let log = plan.log(node);
        let open = || {
            // Keep only the previous run's log.
            if log.exists() {
                make_private(&log)?;
                fs::rename(&log, log.with_extension("log.1"))?;
            }
            let file = File::create(&log)?;
            Ok((file.try_clone()?, file))
        };
        let (out, err) = open().map_err(DevError::io(format!("write {}", log.display())))?;

        let mut command = Command::new(program);
        command
            .args(plan.arguments(node))
            .stdin(Stdio::null())
            .stdout(out)
            .stderr(err)
            // Ctrl-C is sent to the whole foreground process group. In their own group, the nodes
            // receive signals only from this process.
            .process_group(0)
            .kill_on_drop(true);

        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("FLIN_") {
                command.env_remove(name);
            }
        }
        // A command-line flag takes precedence over this variable.
        command.env("FLIN_MEMORY_BYTES", plan.memory_bytes().to_string());

        let act = format!("start {} as {}", program.display(), node.name);
        let child = command.spawn().map_err(DevError::io(act))?;
        Ok(NodeProcess { name: node.name.clone(), log, child })
    }

    fn terminate(&self) {
        let pid = self.child.id().and_then(|id| i32::try_from(id).ok()).and_then(Pid::from_raw);
        if let Some(pid) = pid {
            // Ignore errors. The process may have just exited, which the next wait will report.
            let _ = kill_process(pid, Signal::TERM);
        }
    }
}

/// Returns the last lines of a node's log.
fn tail(log: &Path) -> String {
    let read = || {
        let mut file = File::open(log)?;
        let length = file.metadata()?.len();
        file.seek(SeekFrom::Start(length.saturating_sub(TAIL_BYTES)))?;
        let mut bytes = Vec::new();
        file.take(TAIL_BYTES).read_to_end(&mut bytes)?;
        let text = String::from_utf8_lossy(&bytes);
        // Drop the first line, which may be partial, unless the read started at the beginning of
        // the file.
        let whole =
            if length > TAIL_BYTES { text.split_once('\n').map(|(_, rest)| rest) } else { None };
        Ok::<_, std::io::Error>(whole.unwrap_or(&text).trim_end().to_owned())
    };
    read().unwrap_or_else(|error| format!("(cannot be read: {error})"))
}
