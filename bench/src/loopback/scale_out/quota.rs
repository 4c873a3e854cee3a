//! Limits a process's CPU time with a cgroup. This requires root.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// The percentage of a core that each node gets in the benchmark runs that have a CPU quota.
pub(super) const QUOTA_PERCENT: u32 = 13;

/// The cgroup's scheduling period. A short period keeps a throttled node's pauses far below any
/// timeout.
const PERIOD_US: u32 = 20_000;

/// A cgroup that contains one process. It must only be dropped after that process has exited.
pub(super) struct Quota(PathBuf);

impl Quota {
    /// Limits `process` to [`QUOTA_PERCENT`] of one core.
    pub(super) fn new(process: u32) -> Result<Self> {
        let quota_us = PERIOD_US * QUOTA_PERCENT / 100;
        let version_1 = Path::new("/sys/fs/cgroup/cpu");
        let (root, mut files) = if version_1.is_dir() {
            let period = ("cpu.cfs_period_us", PERIOD_US.to_string());
            (version_1, vec![period, ("cpu.cfs_quota_us", quota_us.to_string())])
        } else {
            (Path::new("/sys/fs/cgroup"), vec![("cpu.max", format!("{quota_us} {PERIOD_US}"))])
        };
        files.push(("cgroup.procs", process.to_string()));

        let quota = Quota(root.join(format!("flin-bench-{process}")));
        let context = || format!("limit a node with {}, which needs root", quota.0.display());
        fs::create_dir(&quota.0).with_context(context)?;
        for (name, content) in files {
            fs::write(quota.0.join(name), content).with_context(context)?;
        }
        Ok(quota)
    }
}

impl Drop for Quota {
    fn drop(&mut self) {
        fs::remove_dir(&self.0).ok();
    }
}
