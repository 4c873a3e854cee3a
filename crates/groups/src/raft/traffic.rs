//! How many operations a partition's leader serves, for the reports to other nodes.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

use flin_data::operation::Read;

/// The operations of one partition. It has a cache line of its own, because every read changes it.
#[derive(Default)]
#[repr(align(64))]
pub(crate) struct Traffic {
    reads: Meter,
    writes: Meter,
    /// When the counts began, by the monotonic clock.
    since_ms: AtomicU64,
}

#[derive(Default)]
struct Meter {
    count: AtomicU64,
    per_second: AtomicU32,
}

impl Traffic {
    /// Counts the reads of keys. Scans are left out, so that an open console does not make a partition look busy.
    pub(crate) fn count_reads(&self, reads: &[Read]) {
        let count = reads.iter().filter(|read| !read.keys().is_empty()).count();
        self.add_reads(count as u64);
    }

    pub(crate) fn add_reads(&self, count: u64) {
        self.reads.count.fetch_add(count, Relaxed);
    }

    pub(crate) fn add_writes(&self, count: u64) {
        self.writes.count.fetch_add(count, Relaxed);
    }

    /// Turns what was counted since the last call into rates.
    pub(crate) fn measure(&self, now_ms: u64) {
        let elapsed_ms = now_ms.saturating_sub(self.since_ms.swap(now_ms, Relaxed)).max(1);
        for meter in [&self.reads, &self.writes] {
            let per_second = (meter.count.swap(0, Relaxed) * 1_000 + elapsed_ms / 2) / elapsed_ms;
            meter.per_second.store(u32::try_from(per_second).unwrap_or(u32::MAX), Relaxed);
        }
    }

    /// The reads and the writes per second, as measured last.
    pub(crate) fn rates(&self) -> (u32, u32) {
        (self.reads.per_second.load(Relaxed), self.writes.per_second.load(Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_those_of_the_last_period_and_leave_scans_out() {
        let traffic = Traffic::default();
        traffic.measure(1_000);
        traffic.count_reads(&[Read::Get { key: "a".into() }, Read::Count]);
        (0..5).for_each(|_| traffic.add_writes(1));
        traffic.measure(1_500);
        assert_eq!(traffic.rates(), (2, 10));
        traffic.measure(2_500);
        assert_eq!(traffic.rates(), (0, 0));
    }
}
