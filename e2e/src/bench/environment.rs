//! The host and the software versions that benchmark results depend on.

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use kube::api::ListParams;
use serde::{Deserialize, Serialize};

use crate::harness::Kubernetes;

/// The host that a benchmark ran on.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Host {
    /// The date of the run, in UTC.
    pub(crate) date: String,
    pub(crate) cores: usize,
    pub(crate) cpu: String,
    pub(crate) memory_gib: u64,
    pub(crate) kernel: String,
}

/// The environment of a benchmark in the kind cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Environment {
    #[serde(flatten)]
    pub(crate) host: Host,
    pub(crate) kubernetes: String,
    /// The number of Kubernetes nodes. All of them are containers on this host.
    pub(crate) machines: usize,
    pub(crate) flin: String,
    /// The peer's image, if a peer was measured.
    #[serde(alias = "etcd")]
    pub(crate) peer: Option<String>,
}

/// Reads the environment from the host and the Kubernetes API.
///
/// # Errors
/// Fails if either cannot be read.
pub(super) async fn read(kubernetes: &Kubernetes, peer: Option<String>) -> Result<Environment> {
    let machines: Api<Node> = Api::all(kubernetes.client.clone());
    let machines = machines.list(&ListParams::default()).await?.items.len();
    let version = kubernetes.client.apiserver_version().await?;
    Ok(Environment {
        host: Host::read()?,
        kubernetes: version.git_version,
        machines,
        flin: env!("CARGO_PKG_VERSION").to_owned(),
        peer,
    })
}

impl Environment {
    /// Summarizes the environment in one sentence.
    pub(super) fn summary(&self) -> String {
        let peer = self.peer.as_ref().map(|image| format!(", {image}")).unwrap_or_default();
        format!(
            "{}, Kubernetes {} on {} kind machines, Flin {}{peer}",
            self.host.summary(),
            self.kubernetes,
            self.machines,
            self.flin,
        )
    }
}

impl Host {
    /// Reads the host's properties from the kernel.
    ///
    /// # Errors
    /// Fails if a file cannot be read.
    pub(super) fn read() -> Result<Host> {
        Ok(Host {
            date: jiff::Timestamp::now().strftime("%Y-%m-%d").to_string(),
            cores: std::thread::available_parallelism().map_or(1, usize::from),
            cpu: field(&file("/proc/cpuinfo")?, "model name"),
            memory_gib: memory_gib(&file("/proc/meminfo")?),
            kernel: file("/proc/sys/kernel/osrelease")?.trim().to_owned(),
        })
    }

    /// Summarizes the host in a phrase that can start a sentence.
    pub(super) fn summary(&self) -> String {
        let Host { date, cores, cpu, memory_gib, kernel } = self;
        format!("{date}: {cores} cores of {cpu}, {memory_gib} GiB of memory, Linux {kernel}")
    }
}

fn file(path: &str) -> Result<String> {
    std::fs::read_to_string(path).with_context(|| format!("read {path}"))
}

fn field(text: &str, name: &str) -> String {
    let line = text.lines().find(|line| line.starts_with(name));
    let value = line.and_then(|line| line.split_once(':')).map(|(_, value)| value.trim());
    value.unwrap_or("an unnamed processor").to_owned()
}

fn memory_gib(meminfo: &str) -> u64 {
    let kib = field(meminfo, "MemTotal");
    let kib: u64 = kib.trim_end_matches(" kB").parse().unwrap_or(0);
    (kib + 512 * 1024) / (1024 * 1024)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Returns an arbitrary host.
    pub(in crate::bench) fn host() -> Host {
        Host {
            date: "2026-01-01".into(),
            cores: 2,
            cpu: "a CPU".into(),
            memory_gib: 8,
            kernel: "6.1".into(),
        }
    }

    #[test]
    fn memory_and_cpu_are_read_from_proc() {
        assert_eq!(memory_gib("MemTotal:       24616112 kB\nMemFree: 1 kB\n"), 23);
        assert_eq!(
            field("processor\t: 0\nmodel name\t: A CPU @ 2 GHz\n", "model name"),
            "A CPU @ 2 GHz"
        );
        assert_eq!(field("", "model name"), "an unnamed processor");
    }
}
