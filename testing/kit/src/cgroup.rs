//! Limits a process's CPU time or memory with a cgroup of version 1 or 2. This requires root.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

const ROOT: &str = "/sys/fs/cgroup";

/// A cgroup that contains one process. It must only be dropped after that process has exited.
#[derive(Debug)]
pub struct Cgroup(PathBuf);

impl Cgroup {
    /// Lets `process` run for `quota` in each `period`.
    ///
    /// # Errors
    /// Fails if the cgroup cannot be created.
    pub fn limit_cpu(process: u32, quota: Duration, period: Duration) -> io::Result<Self> {
        let quota = quota.as_micros().to_string();
        let period = period.as_micros().to_string();

        let version_1 = Path::new(ROOT).join("cpu");
        if version_1.is_dir() {
            let limits = [("cpu.cfs_period_us", period), ("cpu.cfs_quota_us", quota)];
            return Self::create(&version_1, process, &limits);
        }
        Self::create(Path::new(ROOT), process, &[("cpu.max", format!("{quota} {period}"))])
    }

    /// Makes the kernel kill `process` if it needs more than `bytes` of memory.
    ///
    /// # Errors
    /// Fails if the cgroup cannot be created.
    pub fn limit_memory(process: u32, bytes: u64) -> io::Result<Self> {
        let bytes = bytes.to_string();

        let version_1 = Path::new(ROOT).join("memory");
        if version_1.is_dir() {
            return Self::create(&version_1, process, &[("memory.limit_in_bytes", bytes)]);
        }
        Self::create(Path::new(ROOT), process, &[("memory.max", bytes)])
    }

    fn create(parent: &Path, process: u32, limits: &[(&str, String)]) -> io::Result<Self> {
        let group = Cgroup(parent.join(format!("flin-{process}")));
        fs::create_dir(&group.0).map_err(|error| {
            let message = format!("create {}, which needs root: {error}", group.0.display());
            io::Error::new(error.kind(), message)
        })?;

        for (file, value) in limits {
            fs::write(group.0.join(file), value)?;
        }
        fs::write(group.0.join("cgroup.procs"), process.to_string())?;
        Ok(group)
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.0);
    }
}
