//! Checks the events of a failover test.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::program::Event;

/// The name of the worker that is killed.
pub(super) const KILLED: &str = "killed";

/// The number of FIFO groups, and of keys. A number's last digit selects its group and its key.
const GROUPS: usize = 10;

/// The longest time for which a FIFO group may stand still on an idle host.
const STALL_MAX: Duration = Duration::from_secs(10);

/// What a correct history contained.
#[derive(Debug, Default)]
pub(super) struct Summary {
    count: usize,
    repeated_jobs: usize,
    repeated_entries: usize,
    /// The longest time between two completed jobs of one FIFO group.
    pub(super) longest_stall: Duration,
}

impl Summary {
    pub(super) fn check_stall(&self) -> Result<()> {
        let stall = self.longest_stall;
        ensure!(stall <= STALL_MAX, "a FIFO group stood still for {stall:?}");
        Ok(())
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { count, repeated_jobs, repeated_entries, longest_stall } = self;
        write!(
            formatter,
            "{count} jobs and entries, {repeated_jobs} jobs and {repeated_entries} entries \
             repeated after a fault, longest stall {longest_stall:?}"
        )
    }
}

/// Returns the number of jobs, and of entries, that the producer has sent.
pub(super) fn produced(events: &[Event]) -> Result<usize> {
    let count = events.iter().find_map(|event| event.text.strip_prefix("produced "));
    Ok(count.context("the producer has not finished")?.parse()?)
}

/// Returns whether `count` different jobs and entries have been handled.
pub(super) fn is_complete(events: &[Event], count: usize) -> bool {
    ["done", "entry"].into_iter().all(|kind| {
        let matching = events.iter().filter(|event| event.starts_with(kind));
        matching.map(|event| &event.text).collect::<BTreeSet<_>>().len() >= count
    })
}

/// Verifies that each number below `count` became exactly one job and was handled as an entry, in
/// the order of its group and its key.
///
/// A job or entry may only be handled again if the previous attempt was meant to fail, ran in the
/// killed worker, or started within `repeatable_ms`.
pub(super) fn verify(
    events: &[Event],
    count: usize,
    repeatable_ms: &Range<u64>,
) -> Result<Summary> {
    let mut summary = Summary { count, ..Summary::default() };
    let mut starts = BTreeMap::<usize, Vec<&Event>>::new();
    let mut entries = BTreeMap::<usize, &Event>::new();
    let mut ids = BTreeMap::new();
    let mut done = BTreeSet::new();
    let mut last_done_ms = BTreeMap::new();
    let is_repeatable =
        |event: &Event| event.process == KILLED || repeatable_ms.contains(&event.time_ms);

    for event in events {
        let words: Vec<_> = event.text.split(' ').collect();
        match words[..] {
            ["start", number, id] => {
                let number: usize = number.parse()?;
                ensure!(*ids.entry(number).or_insert(id) == id, "job {number} was added twice");
                let is_next = number < GROUPS || done.contains(&(number - GROUPS));
                let is_overtaken = starts.contains_key(&(number + GROUPS));
                ensure!(is_next && !is_overtaken, "job {number} started out of order");

                let earlier = starts.entry(number).or_default();
                let has_failed = number % 97 == 7 && earlier.len() == 1;
                if let Some(previous) = earlier.last().filter(|_| !has_failed) {
                    ensure!(is_repeatable(previous), "job {number} was repeated without a fault");
                    summary.repeated_jobs += 1;
                }
                earlier.push(event);
            }
            ["done", number, _] => {
                let number: usize = number.parse()?;
                done.insert(number);
                if let Some(before_ms) = last_done_ms.insert(number % GROUPS, event.time_ms) {
                    let stall = Duration::from_millis(event.time_ms.saturating_sub(before_ms));
                    summary.longest_stall = summary.longest_stall.max(stall);
                }
            }
            ["entry", key, number] => {
                let number: usize = number.parse()?;
                ensure!(key == (number % GROUPS).to_string(), "entry {number} has the key {key}");
                let is_next = number < GROUPS || entries.contains_key(&(number - GROUPS));
                ensure!(is_next, "entry {number} arrived out of order");

                if let Some(previous) = entries.insert(number, event) {
                    ensure!(is_repeatable(previous), "entry {number} was repeated without a fault");
                    summary.repeated_entries += 1;
                }
            }
            ["produced", _] => {}
            _ => bail!("unexpected event: {}", event.text),
        }
    }

    for number in 0..count {
        ensure!(done.contains(&number), "job {number} was lost");
        ensure!(entries.contains_key(&number), "entry {number} was lost");
    }
    Ok(summary)
}

#[cfg(test)]
mod tests {
    use super::*;

    const COUNT: usize = 30;
    const START: &str = "5 worker start 5 5\n";
    const ENTRY: &str = "5 consumer entry 5 5\n";

    /// Verifies a correct history after replacing `from` with `to`.
    fn verify_with(from: &str, to: &str) -> Result<Summary> {
        let lines = |n| {
            let job = format!("{n} worker start {n} {n}\n{n} worker done {n} {n}\n");
            format!("{job}{n} consumer entry {} {n}\n", n % GROUPS)
        };
        let history = (0..COUNT).map(lines).collect::<String>().replacen(from, to, 1);
        let events: Vec<Event> = history.lines().map(str::parse).collect::<Result<_>>()?;
        verify(&events, COUNT, &(100..200))
    }

    fn problem(from: &str, to: &str) -> String {
        verify_with(from, to).unwrap_err().to_string()
    }

    #[test]
    fn work_may_only_be_repeated_after_a_fault() {
        for first in ["5 killed start 5 5\n", "150 worker start 5 5\n"] {
            assert_eq!(verify_with(START, &format!("{first}{START}")).unwrap().repeated_jobs, 1);
        }
        assert_eq!(problem(START, &START.repeat(2)), "job 5 was repeated without a fault");
        assert_eq!(problem(ENTRY, &ENTRY.repeat(2)), "entry 5 was repeated without a fault");
    }

    #[test]
    fn lost_duplicated_and_reordered_work_is_found() {
        assert_eq!(problem("25 worker done 25 25\n", ""), "job 25 was lost");
        assert_eq!(problem("25 consumer entry 5 25\n", ""), "entry 25 was lost");
        assert_eq!(
            problem(START, &format!("{START}5 worker start 5 6\n")),
            "job 5 was added twice"
        );
        assert_eq!(problem("5 worker done 5 5\n", ""), "job 15 started out of order");
        assert_eq!(problem(ENTRY, ""), "entry 15 arrived out of order");
    }

    #[test]
    fn stall_is_the_longest_gap_within_a_group() {
        let summary = verify_with("25 worker done", "10016 worker done").unwrap();
        assert_eq!(summary.longest_stall, Duration::from_millis(10_001));
        assert!(summary.check_stall().is_err());
    }
}
