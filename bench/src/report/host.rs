//! The hardware and kernel that benchmark results depend on.

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

/// The host that a benchmark ran on.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Host {
    /// The date of the run, in UTC.
    pub date: String,
    /// The number of CPUs available to the benchmark.
    pub cores: usize,
    /// The model name of the CPU.
    pub cpu: String,
    /// The total memory.
    pub memory_gib: u64,
    /// The Linux release.
    pub kernel: String,
}

impl Host {
    /// Reads the host's properties from the kernel.
    ///
    /// # Errors
    /// Fails if a file cannot be read.
    pub fn read() -> Result<Host> {
        Ok(Host {
            date: jiff::Timestamp::now().strftime("%Y-%m-%d").to_string(),
            cores: std::thread::available_parallelism().map_or(1, usize::from),
            cpu: field(&file("/proc/cpuinfo")?, "model name"),
            memory_gib: memory_gib(&file("/proc/meminfo")?),
            kernel: file("/proc/sys/kernel/osrelease")?.trim().to_owned(),
        })
    }

    /// Returns the sentence that says when, where and with which `versions` a benchmark ran.
    pub fn describe(&self, versions: &str) -> String {
        let Host { date, cores, cpu, memory_gib, kernel } = self;
        format!(
            "Measured on {date} with {versions}. Host: {cores} cores of {cpu}, {memory_gib} GiB of \
             memory, Linux {kernel}."
        )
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
mod tests {
    use super::*;

    #[test]
    fn memory_and_processor_are_read_from_proc() {
        assert_eq!(memory_gib("MemTotal:       24616112 kB\nMemFree: 1 kB\n"), 23);
        assert_eq!(
            field("processor\t: 0\nmodel name\t: A CPU @ 2 GHz\n", "model name"),
            "A CPU @ 2 GHz"
        );
        assert_eq!(field("", "model name"), "an unnamed processor");
    }
}
