//! Captures a pod's traffic by running the host's `tcpdump` in the network namespace of the pod's
//! Kubernetes node.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use k8s_openapi::api::core::v1::Pod;
use rustix::process::{Pid, Signal, geteuid, kill_process};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::machine::docker_output;

/// How long `tcpdump` may take to start.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// A running capture.
pub(crate) struct Capture {
    tcpdump: Child,
}

impl Capture {
    /// Starts capturing the TCP packets to and from `pod` that have `port` at either end.
    ///
    /// # Errors
    /// Fails if `tcpdump` does not start.
    pub(crate) async fn start(pod: &Pod, port: u16) -> Result<Self> {
        ensure!(geteuid().is_root(), "capturing packets needs root");

        let machine = pod.spec.as_ref().and_then(|spec| spec.node_name.as_ref());
        let machine = machine.context("the pod is not scheduled on any machine")?;
        let ip = pod.status.as_ref().and_then(|status| status.pod_ip.as_ref());
        let ip = ip.context("the pod has no address")?;
        let machine_pid = docker_output(&["inspect", "--format={{.State.Pid}}", machine]).await?;

        let mut tcpdump = Command::new("nsenter")
            .args(["--target", &machine_pid, "--net", "tcpdump", "--interface=any"])
            .args(["--immediate-mode", "--buffer-size=65536", "-w", "-"])
            .arg(format!("host {ip} and tcp port {port}"))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .context("start nsenter")?;

        let mut log = BufReader::new(tcpdump.stderr.as_mut().context("stderr is missing")?);
        let mut text = String::new();
        while !text.contains("listening on") {
            if timeout(START_TIMEOUT, log.read_line(&mut text)).await?? == 0 {
                bail!("tcpdump did not start: {text}");
            }
        }
        Ok(Self { tcpdump })
    }

    /// Returns the packets that are captured while `work` runs, in the pcap format.
    ///
    /// # Errors
    /// Fails if `work` fails or the capture cannot be read.
    pub(crate) async fn during(
        mut self,
        work: impl Future<Output = Result<()>>,
    ) -> Result<Vec<u8>> {
        let mut output = self.tcpdump.stdout.take().context("stdout is missing")?;
        let pid = self.tcpdump.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
        let pid = pid.context("tcpdump has exited")?;

        let mut packets = Vec::new();
        let read = async { output.read_to_end(&mut packets).await.context("read the capture") };
        let work = async {
            work.await?;
            kill_process(pid, Signal::TERM).context("stop tcpdump")
        };
        futures::try_join!(read, work)?;
        Ok(packets)
    }
}
