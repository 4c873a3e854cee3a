//! Reads the memory usage of this process and the host's total memory, as reported by Linux.

use std::fs;

/// Returns this process's memory statistic `name`, such as `VmRSS:`, in bytes. Returns `None` if
/// `/proc` is unavailable.
pub(crate) fn process_bytes(name: &str) -> Option<u64> {
    parse_bytes_field(&fs::read_to_string("/proc/self/status").ok()?, name)
}

/// Returns the host's total memory in bytes, or `None` if `/proc` is unavailable.
pub(crate) fn host_memory_bytes() -> Option<u64> {
    parse_bytes_field(&fs::read_to_string("/proc/meminfo").ok()?, "MemTotal:")
}

/// Returns the size, in bytes, from the line that starts with `name`. The text gives sizes in KiB,
/// regardless of the page size.
pub(crate) fn parse_bytes_field(text: &str, name: &str) -> Option<u64> {
    let size = text.lines().find_map(|line| line.strip_prefix(name))?;
    size.trim().strip_suffix(" kB")?.parse::<u64>().ok()?.checked_mul(1_024)
}
