//! The memory of this process and of the machine, as Linux reports it.

use std::fs;

/// The size `name` of this process in bytes, such as `VmRSS:`; `None` without `/proc`.
pub(crate) fn process_bytes(name: &str) -> Option<u64> {
    bytes_in(&fs::read_to_string("/proc/self/status").ok()?, name)
}

/// The memory of the machine in bytes; `None` without `/proc`.
pub(crate) fn machine_bytes() -> Option<u64> {
    bytes_in(&fs::read_to_string("/proc/meminfo").ok()?, "MemTotal:")
}

/// The size on the line that begins with `name`. It is in KiB, whatever the size of a page.
pub(crate) fn bytes_in(text: &str, name: &str) -> Option<u64> {
    let size = text.lines().find_map(|line| line.strip_prefix(name))?;
    size.trim().strip_suffix(" kB")?.parse::<u64>().ok()?.checked_mul(1_024)
}
