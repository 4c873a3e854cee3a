//! Divides a node's memory into caches and buffers.

use std::fs;
use std::path::Path;

use super::Settings;

/// The memory size that is assumed if neither `memory_bytes` nor a cgroup limit is set.
const DEFAULT_MEMORY_BYTES: u64 = 1 << 30;

/// The maximum outbox size. A larger outbox would only make messages wait longer before they are
/// sent.
const OUTBOX_BYTES_MAX: u64 = 64 << 20;

/// The maximum log cache size. Followers that are further behind are served from the log files.
const LOG_CACHE_BYTES_MAX: u64 = 32 << 20;

/// The minimum size of the last-use table. The table must also fit the thousands of keys that a
/// single log entry may expire or delete.
const LAST_USES_BYTES_MIN: u64 = 4 << 20;

/// The sizes of caches and buffers. About a third of the memory is left for the working memory of
/// slow requests, copies during encoding, freed memory and the binary itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Memory {
    /// The memory for client requests and replies.
    pub client_bytes: u64,
    /// The cache of blocks read from disk.
    pub block_cache_bytes: u64,
    /// The cache of records for frequently read or written keys. The block cache borrows from this
    /// memory for its indexes and filters.
    pub hot_record_bytes: u64,
    /// The table that records when each key was last used, for cache eviction.
    pub last_uses_bytes: u64,
    /// The size of one write buffer (memtable). There may be up to four.
    pub write_buffer_bytes: u64,
    /// The cache of recent log entries.
    pub log_cache_bytes: u64,
    /// The index of the log entries that are kept beyond the log's budget while a follower catches
    /// up.
    pub log_index_bytes: u64,
    /// The memory for large writes that have been proposed but not yet applied. It is a small share
    /// because Raft, the log, the messages to other nodes and the engine each hold a copy.
    pub writing_bytes: u64,
    /// The queue of outgoing messages for one other node.
    pub outbox_bytes: u64,
}

impl Settings {
    /// Returns the configured sizes, and derives the remaining sizes from the node's memory.
    pub fn memory(&self) -> Memory {
        let allowed =
            || cgroup_memory_limit(Path::new("/proc/self/cgroup"), Path::new("/sys/fs/cgroup"));
        let total = self.memory_bytes.or_else(allowed).unwrap_or(DEFAULT_MEMORY_BYTES);

        // Size the table for three times as many 100-byte keys as the cache holds, because lookups
        // of keys that are not in the cache are recorded too.
        let is_lru = ["lru", "lfu"].iter().any(|order| self.eviction_policy.ends_with(order));
        let limit = self.evict_above_bytes.filter(|_| is_lru);
        let last_uses_bytes =
            limit.map_or(0, |limit| (limit / 4).max(LAST_USES_BYTES_MIN).min(total / 16));

        Memory {
            client_bytes: total / 4,
            block_cache_bytes: self.block_cache_bytes.unwrap_or(total / 16),
            hot_record_bytes: total / 8 - last_uses_bytes,
            last_uses_bytes,
            write_buffer_bytes: self.write_buffer_bytes.unwrap_or(total / 32),
            log_cache_bytes: (total / 32).min(LOG_CACHE_BYTES_MAX),
            log_index_bytes: total / 16,
            writing_bytes: total / 32,
            outbox_bytes: (total / 16).min(OUTBOX_BYTES_MAX),
        }
    }
}

/// Returns the lowest memory limit among this process's cgroups, if any has a limit. `membership`
/// is the file that lists the cgroups, and `root` is the directory where they are mounted. In a
/// container, the listed paths and the mount may have different roots, so the root's limit is
/// considered too.
fn cgroup_memory_limit(membership: &Path, root: &Path) -> Option<u64> {
    let membership = fs::read_to_string(membership).ok()?;
    let groups = membership.lines().filter_map(|line| {
        // The format is `hierarchy:controllers:path`. In cgroup v2, the controller list is empty.
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let path = path.trim_start_matches('/');
        if controllers.is_empty() {
            return Some((root.to_owned(), path, "memory.max"));
        }
        let is_memory = controllers.split(',').any(|controller| controller == "memory");
        is_memory.then(|| (root.join("memory"), path, "memory.limit_in_bytes"))
    });

    let limits = groups.flat_map(|(mount, path, file)| {
        let limit = move |group: &Path| {
            fs::read_to_string(mount.join(group).join(file)).ok()?.trim().parse::<u64>().ok()
        };
        Path::new(path).ancestors().filter_map(limit).collect::<Vec<_>>()
    });

    // Cgroup v1 represents "no limit" as a huge number.
    limits.min().filter(|limit| *limit < 1 << 50)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Given;

    /// Returns the limit for a process with the given cgroup membership and cgroup limits.
    fn limit(membership: &str, limits: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        for (file, limit) in limits {
            let file = root.path().join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, limit).unwrap();
        }
        let membership_file = root.path().join("cgroup");
        fs::write(&membership_file, membership).unwrap();
        cgroup_memory_limit(&membership_file, root.path())
    }

    #[test]
    fn lowest_limit_of_all_ancestors_counts() {
        let limits =
            [("a/b/memory.max", "max\n"), ("a/memory.max", "700\n"), ("memory.max", "900\n")];
        assert_eq!(limit("0::/a/b\n", &limits), Some(700));
        assert_eq!(limit("0::/elsewhere\n", &limits), Some(900));
        assert_eq!(limit("0::/\n", &[]), None);
    }

    #[test]
    fn cgroup_v1_is_supported() {
        let membership = "5:cpu,cpuacct:/pod\n4:memory:/pod\n0::/\n";
        let none = ("memory/memory.limit_in_bytes", "9223372036854771712\n");
        let some = ("memory/pod/memory.limit_in_bytes", "1073741824\n");
        assert_eq!(limit(membership, &[none, some]), Some(1 << 30));
        assert_eq!(limit(membership, &[none]), None);
    }

    #[test]
    fn sizes_are_derived_from_the_memory_unless_they_are_set() {
        let memory = |more: &[(&str, &str)]| {
            let mut given = Given::default();
            given.flag("node_name", "demo-0");
            given.flag("allow_no_auth", "true");
            given.flag("memory_bytes", "1GiB");
            more.iter().for_each(|(key, value)| given.flag(key, value));
            Settings::load(&given).unwrap().memory()
        };

        let derived = Memory {
            client_bytes: 256 << 20,
            block_cache_bytes: 64 << 20,
            hot_record_bytes: 128 << 20,
            last_uses_bytes: 0,
            write_buffer_bytes: 32 << 20,
            log_cache_bytes: 32 << 20,
            log_index_bytes: 64 << 20,
            writing_bytes: 32 << 20,
            outbox_bytes: 64 << 20,
        };

        assert_eq!(memory(&[]), derived);
        let set = Memory { block_cache_bytes: 7 << 20, ..derived };
        assert_eq!(memory(&[("block_cache_bytes", "7MiB")]), set);

        let last_uses_mib = ["2MiB", "100MiB", "10GiB"].map(|limit| {
            let cache = [("eviction_policy", "allkeys-lru"), ("evict_above_bytes", limit)];
            memory(&cache).last_uses_bytes >> 20
        });
        assert_eq!(last_uses_mib, [4, 25, 64]);
    }
}
