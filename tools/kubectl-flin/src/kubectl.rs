//! A wrapper for running `kubectl`.

use std::io::Write;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::json::items;

/// The options that are passed to every `kubectl` call.
#[derive(clap::Args)]
pub(crate) struct Kubectl {
    /// The cluster's namespace [default: the context's namespace]
    #[arg(short, long, global = true)]
    namespace: Option<String>,
    /// The kubeconfig context to use
    #[arg(long, global = true)]
    context: Option<String>,
    /// The kubeconfig file
    #[arg(long, global = true)]
    kubeconfig: Option<String>,
}

impl Kubectl {
    pub(crate) fn output(&self, arguments: &[&str]) -> Result<String> {
        run(self.command().args(arguments), "")
    }

    /// Runs `kubectl` with this process's output, until it exits or `should_stop` is set. Returns
    /// whether it has succeeded.
    pub(crate) fn show(&self, arguments: &[&str], should_stop: &AtomicBool) -> Result<bool> {
        let mut child = self.command().args(arguments).spawn().context("run kubectl")?;
        loop {
            if let Some(status) = child.try_wait()? {
                return Ok(status.success());
            }
            if should_stop.load(Relaxed) {
                child.kill()?;
            }
            sleep(Duration::from_millis(50));
        }
    }

    /// Runs `kubectl get` with these arguments, and returns the listed objects.
    pub(crate) fn list(&self, arguments: &[&str]) -> Result<Vec<Value>> {
        let list = self.output(&[&["get"], arguments, &["--output=json"]].concat())?;
        let list = serde_json::from_str(&list).context("read the output of kubectl")?;
        Ok(items(&list, "/items").to_vec())
    }

    /// Creates an object and returns its `kind/name`.
    pub(crate) fn create(&self, object: &Value) -> Result<String> {
        let arguments = ["create", "--filename=-", "--output=name"];
        run(self.command().args(arguments).stdin(Stdio::piped()), &object.to_string())
    }

    fn command(&self) -> Command {
        let mut command = Command::new("kubectl");
        let Self { namespace, context, kubeconfig } = self;
        for (flag, value) in
            [("namespace", namespace), ("context", context), ("kubeconfig", kubeconfig)]
        {
            command.args(value.iter().map(|value| format!("--{flag}={value}")));
        }
        command
    }
}

fn run(command: &mut Command, input: &str) -> Result<String> {
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let mut child = child.context("run kubectl, which must be on the PATH")?;
    let sent = child.stdin.take().map_or(Ok(()), |mut stdin| stdin.write_all(input.as_bytes()));
    let output = child.wait_with_output().context("wait for kubectl")?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}", error.trim().trim_start_matches("error: "));
    sent.context("write to kubectl")?;
    Ok(String::from_utf8_lossy(&output.stdout).trim_end().to_owned())
}
