//! The code that the loopback benchmarks (the `flin-bench` binary) share with the tests and
//! benchmarks in Kubernetes (`flin-e2e`): clients, load generators and the reporter.

pub mod bullmq;
pub mod client;
pub mod load;
pub mod report;

use std::process::Command;

use anyhow::{Context, Result, ensure};

/// Runs a command to completion and returns its standard output.
///
/// # Errors
/// Fails if the command cannot be started or exits with an error.
pub fn output(command: &mut Command) -> Result<String> {
    let program = command.get_program().display().to_string();
    let output = command.output().with_context(|| format!("start {program}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{program} failed with {}: {}", output.status, stderr.trim());
    Ok(String::from_utf8(output.stdout)?)
}
