//! Follows a framework's running test program. `e2e/frameworks/README.md` describes its output.

use std::time::Instant;

use anyhow::{Result, ensure};
use flin_kit::Process;

/// Waits until the program has started its steady workload.
pub(super) fn wait_until_working(process: &mut Process, deadline: Instant) -> Result<()> {
    let timeout = deadline.saturating_duration_since(Instant::now());
    let is_working = |log: &str| log.lines().any(|line| line == "working");
    Ok(process.wait_until("begin its work", timeout, is_working)?)
}

/// Waits for the program to exit successfully, and returns a summary of what it did.
pub(super) fn finish(mut process: Process, deadline: Instant) -> Result<String> {
    let status = process.wait(deadline.saturating_duration_since(Instant::now()))?;
    ensure!(status.success(), process.failure(&format!("exited with {status}")));
    Ok(summary(&process.log()))
}

fn summary(output: &str) -> String {
    let checks = output.lines().filter(|line| line.starts_with("ok ")).count();
    format!("{checks} checks")
}
