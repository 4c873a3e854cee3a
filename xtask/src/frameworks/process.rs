//! Manages a framework's running test program. `e2e/frameworks/README.md` describes its output.

use std::path::PathBuf;
use std::process::Child;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};

use crate::shell::{Run, kill_tree, tail_of_file};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A running test program, which is killed on drop if it has not exited.
#[derive(Debug)]
pub(super) struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    pub(super) fn start(command: Run, log: PathBuf) -> Result<Self> {
        Ok(Self { child: command.background(&log)?, log })
    }

    /// Waits until the program has started its steady workload.
    pub(super) fn wait_until_working(&mut self, deadline: Instant) -> Result<()> {
        while !self.output().lines().any(|line| line == "working") {
            ensure!(self.child.try_wait()?.is_none(), self.failure("exited early"));
            ensure!(Instant::now() < deadline, self.failure("did not start working in time"));
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Waits for the program to exit successfully, and returns a summary of what it did.
    pub(super) fn finish(mut self, deadline: Instant) -> Result<String> {
        loop {
            match self.child.try_wait()? {
                Some(status) if status.success() => return Ok(summary(&self.output())),
                Some(status) => bail!(self.failure(&format!("exited with {status}"))),
                None => ensure!(Instant::now() < deadline, self.failure("did not exit in time")),
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn output(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(&self.log).unwrap_or_default()).into_owned()
    }

    fn failure(&self, reason: &str) -> String {
        format!("{reason}; the end of {}:\n{}", self.log.display(), tail_of_file(&self.log))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            kill_tree(self.child.id());
            self.child.wait().ok();
        }
    }
}

fn summary(output: &str) -> String {
    let count = |prefix| output.lines().filter(|line| line.starts_with(prefix)).count();
    match (count("ok "), count("repeating: ")) {
        (checks, 0) => format!("{checks} checks"),
        (checks, repeated) => format!("{checks} checks, {repeated} repeated after the failover"),
    }
}
