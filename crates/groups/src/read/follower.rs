//! Follower reads for clients that accept replies up to [`STALENESS_MAX`] out of date.
//!
//! Adding replicas spreads the read load only if followers can answer without the leader, and they
//! can do so if they know how stale they are. A follower finds out with a read index request: the
//! leader has a majority confirm its leadership and then responds with its commit index. Once the
//! follower has applied that index, its state contains every write that was acknowledged before it
//! *sent* the request ([`freshness`](crate::read::freshness)).
//!
//! One such check per group serves all readers, and no checks run while there are no reads. A
//! follower that has no leader, or lags too far behind it, becomes too stale after
//! [`STALENESS_MAX`]. Its reads then go to the leader (docs/internals/replication.md).
//!
//! [`STALENESS_MAX`]: crate::STALENESS_MAX

use flin_storage::ids::LogIndex;

use crate::executor::task::{Reads, Task};
use crate::raft::group::{FreshnessCheck, RaftGroup, ReadBatch, ReadIndexRequest};
use crate::raft::worker::Worker;
use crate::read::freshness::oldest_allowed_us;

/// The ways in which a follower can handle a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReadPath {
    /// Answer from the applied state.
    Local,
    /// Answer after the running freshness check completes.
    AwaitCheck { context: u64 },
    /// Start a new freshness check and answer after it completes.
    StartCheck,
    /// Do not answer. The client has to ask the leader.
    Leader,
}

/// Decides how to handle a read that must see everything committed by `oldest_allowed_us`.
/// `is_fresh` is true if the follower is known to have applied all of that.
fn read_path(is_fresh: bool, check: FreshnessCheck, oldest_allowed_us: u64) -> ReadPath {
    match check {
        _ if is_fresh => ReadPath::Local,
        FreshnessCheck::Idle => ReadPath::StartCheck,
        FreshnessCheck::Requested { context, from_us } if from_us >= oldest_allowed_us => {
            ReadPath::AwaitCheck { context }
        }
        // The host has been suspended since the check began.
        FreshnessCheck::Requested { .. } => ReadPath::Leader,
        // The executor is lagging by an unknown amount of time.
        FreshnessCheck::Confirmed { .. } => ReadPath::Leader,
    }
}

impl Worker {
    /// Answers reads from this node's replica of their partition if that replica is a follower. If
    /// it is the leader or is too stale, the reads are dropped and the caller asks the leader
    /// instead.
    pub(crate) fn read_replica(&mut self, reads: Reads) {
        let Some(group) = self.shared.partitions.group_of(reads.partition) else { return };
        let context = self.next_context();
        let tick = self.tick;
        let now_us = self.deps.clock.boot_us();
        let Some(hosted) = self.groups.get_mut(&group).filter(|hosted| !hosted.is_leader()) else {
            return;
        };

        let is_fresh = hosted.lease.freshness.is_fresh(now_us);
        let check = hosted.running_freshness_check();
        let context = match read_path(is_fresh, check, oldest_allowed_us(now_us)) {
            ReadPath::Local => {
                let index = LogIndex(0);
                let batches = vec![reads];
                let read = Task::Read { group, index, batches, led_in: None };
                return self.shared.executors.try_push(group, read);
            }
            ReadPath::AwaitCheck { context } => context,
            ReadPath::StartCheck => {
                hosted.start_freshness_check(context, tick, now_us);
                self.dirty.insert(group);
                context
            }
            ReadPath::Leader => return,
        };

        if let Some(request) = hosted.read_index_requests.get_mut(&context) {
            request.batches.push(ReadBatch { reads, since: tick });
        }
    }

    /// Starts a freshness check in every group whose local follower is serving reads and will soon
    /// be too stale.
    pub(crate) fn refresh_followers(&mut self) {
        let now_us = self.deps.clock.boot_us();
        // All groups can share one context, because each replica tracks its own requests.
        let context = self.next_context();
        for (group, hosted) in &mut self.groups {
            let is_idle =
                !hosted.is_leader() && hosted.running_freshness_check() == FreshnessCheck::Idle;
            if is_idle && hosted.lease.freshness.needs_refresh(now_us) {
                hosted.start_freshness_check(context, self.tick, now_us);
                self.dirty.insert(*group);
            }
        }
    }
}

impl RaftGroup {
    /// Returns the state of the freshness check, or `Idle` if its read index request has expired.
    fn running_freshness_check(&self) -> FreshnessCheck {
        match self.freshness_check {
            FreshnessCheck::Requested { context, .. }
                if !self.read_index_requests.contains_key(&context) =>
            {
                FreshnessCheck::Idle
            }
            check => check,
        }
    }

    /// Requests a read index from the leader, if a leader is known.
    fn start_freshness_check(&mut self, context: u64, tick: u64, now_us: u64) {
        if self.replica.read_index(context).is_ok() {
            self.freshness_check = FreshnessCheck::Requested { context, from_us: now_us };
            let request =
                ReadIndexRequest { batches: Vec::new(), since: tick, lease_from_us: None };
            self.read_index_requests.insert(context, request);
        }
    }

    /// Handles the leader's response to the read index request `context`. The response is ignored
    /// unless that request belongs to the freshness check.
    pub(crate) fn on_freshness_index(&mut self, context: u64, index: LogIndex) {
        if let FreshnessCheck::Requested { context: own, from_us } = self.freshness_check
            && own == context
        {
            self.freshness_check = FreshnessCheck::Confirmed { index, from_us };
            self.update_freshness();
        }
    }

    /// Completes the freshness check if its index has been applied, and publishes the result to
    /// readers on all threads.
    pub(crate) fn update_freshness(&mut self) {
        if let FreshnessCheck::Confirmed { index, from_us } = self.freshness_check
            && index <= self.applied
        {
            self.lease.freshness.confirm(from_us);
            self.freshness_check = FreshnessCheck::Idle;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_waits_for_at_most_one_freshness_check_and_never_for_a_late_executor() {
        let requested = |from_us| FreshnessCheck::Requested { context: 7, from_us };
        let confirmed = FreshnessCheck::Confirmed { index: LogIndex(9), from_us: 100 };
        for (is_fresh, check, expected) in [
            (true, FreshnessCheck::Idle, ReadPath::Local),
            (true, requested(100), ReadPath::Local),
            (true, confirmed, ReadPath::Local),
            (false, FreshnessCheck::Idle, ReadPath::StartCheck),
            (false, requested(100), ReadPath::AwaitCheck { context: 7 }),
            (false, requested(99), ReadPath::Leader),
            (false, confirmed, ReadPath::Leader),
        ] {
            assert_eq!(read_path(is_fresh, check, 100), expected, "{is_fresh} {check:?}");
        }
    }
}
