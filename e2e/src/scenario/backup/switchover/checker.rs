//! Increments the same counters in two clusters, and checks that they behave like one cluster.
//!
//! An increment must return a value that no other increment has returned, and that is greater than
//! every value acknowledged before it was sent. If both clusters accept writes, their counters
//! diverge and return the same values. If a switchover loses a write, the new primary returns that
//! write's value again.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use flin_bench::client::{Reply as _, Value};
use tokio::time::sleep;

use crate::harness::{FlinCluster, Poll, await_condition};
use crate::scenario::backup::data::Session;

/// The number of counters, which is enough to have some in every partition.
const COUNTERS: usize = 64;
const WRITE_INTERVAL: Duration = Duration::from_millis(10);
const TIMEOUT: Duration = Duration::from_secs(60);
/// The errors with which a healthy cluster may fail a write.
const EXPECTED_ERRORS: [&str; 3] = ["TRYAGAIN", "CLUSTERDOWN", "UNKNOWNOUTCOME"];

/// The history of the acknowledged increments.
#[derive(Default)]
pub(super) struct Checker {
    /// The values that were acknowledged for each counter.
    values: RefCell<BTreeMap<usize, BTreeSet<i64>>>,
    /// The number of increments that each cluster has acknowledged.
    acknowledged: RefCell<BTreeMap<String, usize>>,
}

impl Checker {
    /// Writes to `cluster`, whatever its role is, until a reply violates the rules.
    pub(super) async fn write_to(&self, cluster: &FlinCluster) -> Result<Infallible> {
        let name = &cluster.name;
        let mut session = Session::open(cluster).await?;

        for counter in (0..COUNTERS).cycle() {
            sleep(WRITE_INTERVAL).await;
            let key = format!("counter{counter}");
            let highest = self.highest(counter);
            let reply = session.attempt(&[b"INCR".as_slice(), key.as_bytes()]).await;
            let reply = reply.with_context(|| format!("increment {key} in {name}"))?;

            let error = reply.error().unwrap_or_default();
            let is_expected = EXPECTED_ERRORS.iter().any(|code| error.starts_with(code));
            match reply {
                Value::Int(value) => self.record(name, counter, highest, value)?,
                _ if is_expected => {}
                _ => bail!("{name} answered the increment of {key} with {reply:?}"),
            }
        }
        unreachable!("the cycle never ends")
    }

    /// Waits until `cluster` has acknowledged as many further increments as there are counters.
    pub(super) async fn await_writes(&self, cluster: &FlinCluster) -> Result<()> {
        let name = &cluster.name;
        let count = || self.acknowledged.borrow().get(name).copied().unwrap_or_default();
        let before = count();

        await_condition(&format!("{name} accepts writes"), TIMEOUT, async || {
            let further = count() - before;
            Ok(Poll::when(further >= COUNTERS, format!("{further} writes")))
        })
        .await
    }

    /// Returns the number of increments that both clusters have acknowledged together.
    pub(super) fn total(&self) -> usize {
        self.acknowledged.borrow().values().sum()
    }

    fn highest(&self, counter: usize) -> i64 {
        let values = self.values.borrow();
        values.get(&counter).and_then(BTreeSet::last).copied().unwrap_or_default()
    }

    /// Records an acknowledged increment. `highest` is the counter's highest acknowledged value at
    /// the time when the increment was sent.
    fn record(&self, cluster: &str, counter: usize, highest: i64, value: i64) -> Result<()> {
        let is_new = self.values.borrow_mut().entry(counter).or_default().insert(value);
        ensure!(
            is_new && value > highest,
            "{cluster} incremented counter{counter} to {value}, but that value or a higher one was \
             already acknowledged: both clusters accept writes, or a write was lost"
        );

        *self.acknowledged.borrow_mut().entry(cluster.to_owned()).or_default() += 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_or_older_value_is_a_violation() {
        let checker = Checker::default();
        checker.record("east", 0, 0, 1).unwrap();
        // An increment with an unknown outcome leaves a gap.
        checker.record("east", 0, 1, 3).unwrap();

        assert!(checker.record("west", 0, 1, 3).is_err(), "both clusters accepted a write");
        assert!(checker.record("west", 0, 3, 2).is_err(), "a write was lost");
        checker.record("west", 0, 3, 4).unwrap();
    }
}
