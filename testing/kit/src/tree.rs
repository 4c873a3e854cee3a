//! Finds and kills the descendants of a process.

use std::collections::BTreeMap;

use rustix::process::{Pid, Signal, kill_process};

/// Kills a process and all its descendants with `SIGKILL`.
pub fn kill_tree(process: u32) {
    kill_all(&members(process, &parents()));
}

/// Kills the descendants of a process with `SIGKILL`, but not the process itself.
pub fn kill_descendants(process: u32) {
    kill_all(&members(process, &parents())[1..]);
}

/// Returns whether a process is suspended, is a zombie, or no longer exists.
pub(crate) fn is_halted(process: u32) -> bool {
    let Ok(stat) = std::fs::read_to_string(format!("/proc/{process}/stat")) else { return true };
    stat.contains(") T ") || stat.contains(") Z ")
}

fn kill_all(processes: &[u32]) {
    for process in processes.iter().filter_map(|id| Pid::from_raw(i32::try_from(*id).ok()?)) {
        // The process may have exited since it was listed.
        let _ = kill_process(process, Signal::KILL);
    }
}

/// Returns `process`, followed by all its descendants.
fn members(process: u32, parents: &BTreeMap<u32, u32>) -> Vec<u32> {
    let mut members = vec![process];
    let mut next = 0;
    while let Some(parent) = members.get(next).copied() {
        members.extend(
            parents.iter().filter(|(_, parent_id)| **parent_id == parent).map(|(child, _)| *child),
        );
        next += 1;
    }
    members
}

/// Maps the ID of every process on the host to its parent's ID.
fn parents() -> BTreeMap<u32, u32> {
    let Ok(processes) = std::fs::read_dir("/proc") else { return BTreeMap::new() };
    let parent = |entry: std::fs::DirEntry| {
        let process = entry.file_name().to_str()?.parse().ok()?;
        let stat = std::fs::read_to_string(entry.path().join("stat")).ok()?;
        Some((process, parse_parent_id(&stat)?))
    };
    processes.flatten().filter_map(parent).collect()
}

/// Parses the parent ID from `/proc/<pid>/stat`. It is the second field after the process name,
/// which is in parentheses and may contain any character.
fn parse_parent_id(stat: &str) -> Option<u32> {
    let (_, fields) = stat.rsplit_once(')')?;
    fields.split_whitespace().nth(1)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parent_pid_is_parsed_after_any_process_name() {
        assert_eq!(parse_parent_id("42 (a) b (c)) S 7 42 42 0"), Some(7));
        assert_eq!(parse_parent_id("42"), None);
    }

    #[test]
    fn tree_contains_all_descendants_and_no_other_processes() {
        let parents = BTreeMap::from([(2, 1), (3, 2), (4, 3), (5, 1), (1, 0)]);
        assert_eq!(members(2, &parents), [2, 3, 4]);
    }
}
