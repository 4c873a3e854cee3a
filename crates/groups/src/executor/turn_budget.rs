//! Limits how much each group applies in one executor turn.
//!
//! A replica that is catching up can have seconds' worth of committed entries, and the other groups
//! on its executor would have to wait for all of them. A turn therefore takes only a limited number
//! of entries from each group, and leaves that group's later tasks in the queue. Tasks stay in
//! order within a group. There is no ordering between groups, which may run on different executors
//! anyway.

use std::collections::{BTreeMap, VecDeque};

use flin_storage::ids::GroupId;
use flin_storage::log::Entry;

use crate::executor::task::Task;

/// The number of bytes after which a turn takes no more entries from a group.
const GROUP_BYTES: usize = 1 << 20;
/// The minimum size that an entry is charged, because small writes take far longer per byte.
const ENTRY_BYTES_MIN: usize = 8 << 10;

/// Removes the tasks for one turn from `queue`, taking at most `tasks_max`.
pub(super) fn take_turn(queue: &mut VecDeque<Task>, tasks_max: usize) -> Vec<Task> {
    let mut used_bytes = BTreeMap::<GroupId, usize>::new();
    let mut taken = Vec::new();
    let mut left = Vec::new();

    while taken.len() < tasks_max
        && let Some(mut task) = queue.pop_front()
    {
        if task.group().and_then(|group| used_bytes.get(&group)) >= Some(&GROUP_BYTES) {
            left.push(task);
            continue;
        }

        // Split a commit that exceeds the group's budget, and leave the rest for a later turn.
        if let Task::Commit { group, entries, waiters } = &mut task {
            let count = count_within_budget(used_bytes.entry(*group).or_default(), entries);
            if let Some(first_left) = entries.get(count).map(|entry| entry.index) {
                let waiters =
                    waiters.split_off(waiters.partition_point(|(index, _)| *index < first_left));
                let entries = entries.split_off(count);
                left.push(Task::Commit { group: *group, entries, waiters });
            }
        }
        taken.push(task);
    }

    left.into_iter().rev().for_each(|task| queue.push_front(task));
    taken
}

/// Adds the entries' sizes to `used_bytes` until the budget is spent. Returns the number of entries
/// that fit.
fn count_within_budget(used_bytes: &mut usize, entries: &[Entry]) -> usize {
    let fits = |entry: &&Entry| {
        let has_room = *used_bytes < GROUP_BYTES;
        *used_bytes += entry.data.len().max(ENTRY_BYTES_MIN);
        has_room
    };
    entries.iter().take_while(fits).count()
}

#[cfg(test)]
mod tests {
    use std::ops::RangeInclusive;

    use flin_storage::ids::{LogIndex, Term};
    use flin_storage::log::EntryKind;

    use super::*;

    fn commit(group: u16, indexes: RangeInclusive<u64>, bytes: usize) -> Task {
        let term = Term(1);
        let kind = EntryKind::Command;
        let entry =
            |index| Entry { index: LogIndex(index), term, kind, data: vec![0; bytes].into() };
        let waiters = vec![(LogIndex(*indexes.end()), Vec::new())];
        Task::Commit { group: GroupId(group), entries: indexes.map(entry).collect(), waiters }
    }

    /// Describes the tasks of each turn. A commit is shown as `group:last_index/waiters`, and any
    /// other task as just its group.
    fn turns(tasks: impl IntoIterator<Item = Task>) -> Vec<String> {
        let describe = |task: Task| match task {
            Task::Commit { group, entries, waiters } => {
                format!("{group}:{}/{}", entries[entries.len() - 1].index, waiters.len())
            }
            other => format!("{}", other.group().expect("these tests queue no sweeps")),
        };
        let mut queue: VecDeque<_> = tasks.into_iter().collect();
        let turn = || (!queue.is_empty()).then(|| take_turn(&mut queue, 256));
        let line = |tasks: Vec<Task>| tasks.into_iter().map(describe).collect::<Vec<_>>().join(" ");
        std::iter::from_fn(turn).map(line).collect()
    }

    #[test]
    fn group_with_many_entries_delays_only_its_own_tasks() {
        let resume = Task::Resume { group: GroupId(1) };
        let tasks =
            [commit(1, 1..=300, 50), resume, commit(2, 1..=2, 50), commit(1, 301..=301, 50)];
        assert_eq!(turns(tasks), ["1:128/0 2:2/1", "1:256/0", "1:300/1 1 1:301/1"]);
    }

    #[test]
    fn entry_larger_than_the_budget_has_a_turn_of_its_own() {
        assert_eq!(turns([commit(1, 1..=2, 2 << 20)]), ["1:1/0", "1:2/1"]);
    }
}
