//! Checks that each key behaves like a linearizable register that is initially absent.
//!
//! A write is *settled* once it is known to have taken effect: when it is acknowledged, or when the
//! first read that returns its value completes. A settled write is *superseded* if another settled
//! write was invoked after the first one had settled. A read may return:
//! - the value of a settled write that was invoked before the read completed, unless that write was
//!   superseded by a write that settled before the read was invoked,
//! - the value of a write with an unknown outcome that was invoked before the read completed, since
//!   such a write may take effect at any time,
//! - nothing, if no write settled before the read was invoked, or if a delete satisfies the rules
//!   above.
//!
//! These rules are exact for a single read (a test compares them with a search over all orders).
//! Multiple reads are checked independently and share only the set of settled writes. Every
//! reported anomaly is therefore real, but two reads that disagree about overlapping writes can go
//! undetected. [`linear`](crate::linear) catches those cases.

use std::collections::BTreeMap;

use crate::history::{History, HistoryError, Outcome, Read, Record, Write};
use crate::verdict::{Anomaly, AnomalyKind, Counts, Verdict};

/// Finds every anomaly in `history`, in O(n log n) for n records.
///
/// # Errors
/// [`HistoryError::Backwards`] or [`HistoryError::Ambiguous`] when the history cannot be checked.
pub fn check(history: &History) -> Result<Verdict, HistoryError> {
    let mut counts = Counts::default();
    let mut keys = BTreeMap::<&str, Key<'_>>::new();
    for record in &history.records {
        match record {
            Record::Write(write) => {
                check_times(&write.key, write.from, write.to)?;
                *match write.outcome {
                    Outcome::Acknowledged => &mut counts.acknowledged,
                    Outcome::Unknown => &mut counts.unknown,
                    Outcome::Failed => &mut counts.failed,
                } += 1;
                keys.entry(&write.key).or_default().writes.push(write);
            }
            Record::Read(read) => {
                check_times(&read.key, read.from, read.to)?;
                counts.reads += 1;
                keys.entry(&read.key).or_default().reads.push(read);
            }
        }
    }

    counts.keys = keys.len() as u64;
    let mut anomalies = Vec::new();
    for (name, key) in keys {
        if key.writes.iter().any(|w| w.outcome == Outcome::Acknowledged && w.value.is_some()) {
            counts.keys_acknowledged += 1;
        }
        anomalies.extend(key.anomalies(name)?);
    }
    Ok(Verdict { counts, anomalies })
}

fn check_times(key: &str, from: u64, to: u64) -> Result<(), HistoryError> {
    if from <= to {
        return Ok(());
    }
    Err(HistoryError::Backwards { key: key.to_owned(), from, to })
}

/// The operations on one key.
#[derive(Default)]
struct Key<'a> {
    writes: Vec<&'a Write>,
    reads: Vec<&'a Read>,
}

impl<'a> Key<'a> {
    fn anomalies(mut self, name: &str) -> Result<Vec<Anomaly>, HistoryError> {
        self.reads.sort_by_key(|read| (read.from, read.to));
        let register = Register::new(name, &self.writes, &self.reads)?;

        let mut anomalies: Vec<_> = self
            .reads
            .iter()
            .filter_map(|read| register.anomaly(read).map(|v| (read, v)))
            .map(|(read, kind)| Anomaly {
                key: name.to_owned(),
                kind,
                value: read.value.clone(),
                at: read.from,
                allowed: register.allowed(read),
            })
            .collect();

        if self.is_never_read() {
            anomalies.push(Anomaly {
                key: name.to_owned(),
                kind: AnomalyKind::NeverRead,
                value: None,
                at: 0,
                allowed: Vec::new(),
            });
        }
        Ok(anomalies)
    }

    fn is_never_read(&self) -> bool {
        let acknowledged = self.writes.iter().filter(|w| w.outcome == Outcome::Acknowledged);
        let last_read = self.reads.iter().map(|read| read.from).max();
        acknowledged.map(|w| w.to).max().is_some_and(|end| last_read.is_none_or(|at| at < end))
    }
}

/// The writes to one key that may have taken effect, along with the times at which they settled.
struct Register<'a> {
    puts: BTreeMap<&'a str, VisibleWrite>,
    deletes: Vec<VisibleWrite>,
    /// One pair for each settle time, in ascending order: the settle time, and the latest
    /// invocation time among the writes that had settled by then.
    settled: Vec<(u64, u64)>,
}

/// A write as seen by reads. `end` is when the write settled, or `None` if it never did.
#[derive(Clone, Copy)]
struct VisibleWrite {
    from: u64,
    end: Option<u64>,
    failed: bool,
}

impl<'a> Register<'a> {
    fn new(name: &str, writes: &[&'a Write], reads: &[&Read]) -> Result<Self, HistoryError> {
        let mut puts = BTreeMap::new();
        let mut deletes = Vec::new();
        for write in writes {
            let visible = VisibleWrite {
                from: write.from,
                end: (write.outcome == Outcome::Acknowledged).then_some(write.to),
                failed: write.outcome == Outcome::Failed,
            };
            match write.value.as_deref() {
                None => deletes.push(visible),
                Some(value) => {
                    if puts.insert(value, visible).is_some() {
                        let key = name.to_owned();
                        let value = value.to_owned();
                        return Err(HistoryError::Ambiguous { key, value });
                    }
                }
            }
        }

        // A read that returns a value proves that its write had taken effect by the end of the
        // read.
        for read in reads {
            let Some(put) = read.value.as_deref().and_then(|value| puts.get_mut(value)) else {
                continue;
            };
            if put.from <= read.to {
                put.end = Some(put.end.map_or(read.to, |end| end.min(read.to)));
            }
        }

        let settled = settled(puts.values().chain(&deletes));
        Ok(Self { puts, deletes, settled })
    }

    /// Returns the anomaly that `read` reveals, if any.
    fn anomaly(&self, read: &Read) -> Option<AnomalyKind> {
        let Some(value) = read.value.as_deref() else {
            return (!self.may_be_absent(read)).then_some(AnomalyKind::Lost);
        };
        match self.puts.get(value) {
            None if self.puts.is_empty() && self.deletes.is_empty() => {
                Some(AnomalyKind::Unexpected)
            }
            None => Some(AnomalyKind::Corrupted),
            Some(put) if put.failed || put.from > read.to => Some(AnomalyKind::Unexpected),
            Some(put) => (!self.may_be_read(put, read)).then_some(AnomalyKind::Stale),
        }
    }

    /// Returns every value that `read` could have returned.
    fn allowed(&self, read: &Read) -> Vec<Option<String>> {
        let puts = self.puts.iter().filter(|(_, put)| self.may_be_read(put, read));
        let absent = self.may_be_absent(read).then_some(None);
        absent.into_iter().chain(puts.map(|(value, _)| Some((*value).to_owned()))).collect()
    }

    fn may_be_absent(&self, read: &Read) -> bool {
        self.latest_invocation_before(read).is_none()
            || self.deletes.iter().any(|delete| self.may_be_read(delete, read))
    }

    fn may_be_read(&self, write: &VisibleWrite, read: &Read) -> bool {
        let begun = !write.failed && write.from <= read.to;
        let superseded = match (write.end, self.latest_invocation_before(read)) {
            (Some(end), Some(later)) => end < later,
            _ => false,
        };
        begun && !superseded
    }

    /// Returns the latest invocation time among the writes that settled before `read` was invoked.
    fn latest_invocation_before(&self, read: &Read) -> Option<u64> {
        let before = self.settled.partition_point(|(end, _)| *end < read.from);
        before.checked_sub(1).map(|last| self.settled[last].1)
    }
}

fn settled<'a>(writes: impl Iterator<Item = &'a VisibleWrite>) -> Vec<(u64, u64)> {
    let known = writes.filter(|write| !write.failed);
    let mut ends: Vec<_> = known.filter_map(|e| e.end.map(|end| (end, e.from))).collect();
    ends.sort_unstable();
    let mut latest = 0;
    for (_, from) in &mut ends {
        latest = latest.max(*from);
        *from = latest;
    }
    ends
}
