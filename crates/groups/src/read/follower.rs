//! Reads from followers, for clients that accept a reply of at most [`STALENESS_MAX`] ago.
//!
//! Adding replicas spreads reads only if followers answer them without the leader. They may, if
//! they know how stale they are. A follower finds that out with a read index request: the leader
//! answers, after a majority has confirmed it, with the index that is committed. Once the follower
//! has applied that index, its state has every write that was acknowledged before it *asked*
//! ([`freshness`](crate::read::freshness)).
//!
//! One such check per group serves all readers, and there are none while nobody reads. A follower
//! without a leader, or too far behind it, becomes too stale after [`STALENESS_MAX`]; then its
//! readers go to the leader (ADR-0019).
//!
//! [`STALENESS_MAX`]: crate::STALENESS_MAX

use flin_storage::ids::LogIndex;

use crate::executor::task::{Reads, Task};
use crate::raft::group::{FreshnessCheck, Group, ReadBatch, ReadIndexRequest};
use crate::raft::worker::Worker;
use crate::read::freshness::oldest_allowed_us;

/// How a follower answers a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReadPath {
    /// From what it has applied.
    Local,
    /// After the freshness check that is running.
    AwaitCheck { context: u64 },
    /// After a new freshness check.
    StartCheck,
    /// Not at all: the client asks the leader.
    Leader,
}

/// How a read is answered that needs everything that was committed by `oldest_allowed_us`.
/// `is_fresh` tells whether the follower is known to have that.
fn read_path(is_fresh: bool, check: FreshnessCheck, oldest_allowed_us: u64) -> ReadPath {
    match check {
        _ if is_fresh => ReadPath::Local,
        FreshnessCheck::Idle => ReadPath::StartCheck,
        FreshnessCheck::Requested { context, from_us } if from_us >= oldest_allowed_us => {
            ReadPath::AwaitCheck { context }
        }
        // The machine was suspended since the check began.
        FreshnessCheck::Requested { .. } => ReadPath::Leader,
        // The executor is behind, by an unknown time.
        FreshnessCheck::Confirmed { .. } => ReadPath::Leader,
    }
}

impl Worker {
    /// Answers reads from this node's replica of their partition if it follows. They are dropped if
    /// it leads or is too stale; the caller then asks the leader.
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
                let read = Task::Read { group, index, batches, is_leader: false };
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

    /// Starts a freshness check in every group that is read here, is led elsewhere, and will soon
    /// be too stale.
    pub(crate) fn refresh_followers(&mut self) {
        let now_us = self.deps.clock.boot_us();
        // One context is enough for all groups: each replica has its own requests.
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

impl Group {
    /// The freshness check, unless its read index request has expired.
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

    /// Asks the leader, if one is known, for a read index.
    fn start_freshness_check(&mut self, context: u64, tick: u64, now_us: u64) {
        if self.replica.read_index(context).is_ok() {
            self.freshness_check = FreshnessCheck::Requested { context, from_us: now_us };
            let request =
                ReadIndexRequest { batches: Vec::new(), since: tick, lease_from_us: None };
            self.read_index_requests.insert(context, request);
        }
    }

    /// The leader has answered the request `context`; ignored unless that is the one of the
    /// freshness check.
    pub(crate) fn on_freshness_index(&mut self, context: u64, index: LogIndex) {
        if let FreshnessCheck::Requested { context: own, from_us } = self.freshness_check
            && own == context
        {
            self.freshness_check = FreshnessCheck::Confirmed { index, from_us };
            self.update_freshness();
        }
    }

    /// Ends the freshness check if its index is applied, and publishes the result to readers on all
    /// threads.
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
    fn read_waits_for_one_freshness_check_at_most_and_never_for_a_late_executor() {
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
