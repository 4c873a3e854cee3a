//! Divides the memory of a node into caches and buffers.

use std::fs;
use std::path::Path;

use super::Settings;

/// The memory of a node without `memory_bytes` and without a limit of its control group.
const UNLIMITED_BYTES: u64 = 1 << 30;

/// The largest outbox: more messages would only be older when they are sent.
const OUTBOX_BYTES_MAX: u64 = 64 << 20;

/// The largest cache of the log: followers that are further behind get their entries from its
/// files.
const LOG_CACHE_BYTES_MAX: u64 = 32 << 20;

/// The smallest table of last uses: it also holds the thousands of keys that one entry may expire
/// or delete.
const LAST_USES_BYTES_MIN: u64 = 4 << 20;

/// The sizes of caches and buffers. About a third of the memory is left for everything else: copies
/// during encoding, freed memory, the program itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Memory {
    /// Requests and replies of clients.
    pub client_bytes: u64,
    /// Blocks read from disk.
    pub block_cache_bytes: u64,
    /// Records of keys that are read or written often. The block cache borrows from them for its
    /// indexes and filters.
    pub hot_record_bytes: u64,
    /// When the keys of a cache were last used.
    pub last_uses_bytes: u64,
    /// A write buffer (memtable); there may be four.
    pub write_buffer_bytes: u64,
    /// Recent entries of the log.
    pub log_cache_bytes: u64,
    /// The positions of the entries that the log keeps beyond its budget, while a follower catches
    /// up.
    pub log_index_bytes: u64,
    /// Large writes that are proposed and not applied yet. Raft, the log, the messages to other
    /// nodes and the engine each have a copy, so it is a small part.
    pub writing_bytes: u64,
    /// Messages that wait to be sent to one other node.
    pub outbox_bytes: u64,
}

impl Settings {
    /// The sizes as they are set, or derived from the memory of the node.
    pub fn memory(&self) -> Memory {
        let allowed = || allowed(Path::new("/proc/self/cgroup"), Path::new("/sys/fs/cgroup"));
        let all = self.memory_bytes.or_else(allowed).unwrap_or(UNLIMITED_BYTES);
        // Enough for three times as many keys of a hundred bytes as the cache holds, because
        // lookups of other keys count too.
        let is_lru = ["lru", "lfu"].iter().any(|order| self.eviction_policy.ends_with(order));
        let limit = self.evict_above_bytes.filter(|_| is_lru);
        let last_uses_bytes =
            limit.map_or(0, |limit| (limit / 4).max(LAST_USES_BYTES_MIN).min(all / 16));
        Memory {
            client_bytes: all / 4,
            block_cache_bytes: self.block_cache_bytes.unwrap_or(all / 16),
            hot_record_bytes: all / 8 - last_uses_bytes,
            last_uses_bytes,
            write_buffer_bytes: self.write_buffer_bytes.unwrap_or(all / 32),
            log_cache_bytes: (all / 32).min(LOG_CACHE_BYTES_MAX),
            log_index_bytes: all / 16,
            writing_bytes: all / 32,
            outbox_bytes: (all / 16).min(OUTBOX_BYTES_MAX),
        }
    }
}

/// The lowest memory limit of the control groups of this process, if one has a limit. `membership`
/// is the file that lists them, and `root` the directory where they are mounted. In a container
/// their paths may have different roots, so the limit of the root counts, too.
fn allowed(membership: &Path, root: &Path) -> Option<u64> {
    let membership = fs::read_to_string(membership).ok()?;
    let groups = membership.lines().filter_map(|line| {
        // The format is hierarchy:controllers:path. Version 2 has no controllers.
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
    // Version 1 has a huge number instead of no limit.
    limits.min().filter(|limit| *limit < 1 << 50)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Given;

    /// The limit for a process with this membership, and these limits of control groups.
    fn limit(membership: &str, limits: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        for (file, limit) in limits {
            let file = root.path().join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, limit).unwrap();
        }
        let told = root.path().join("cgroup");
        fs::write(&told, membership).unwrap();
        allowed(&told, root.path())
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
    fn version_1_of_control_groups_is_supported() {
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
