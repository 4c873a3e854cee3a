//! How long a request looks for a leader that takes it.

use std::sync::Arc;
use std::time::Duration;

use flin_storage::ids::PartitionId;

use super::{Destination, Router};
use crate::clock::within;
use crate::routing::requests::{RequestError, Topology};

/// How long a request looks for a leader.
const SEARCH_TIME: Duration = Duration::from_secs(5);
/// How long a request that is not forwarded waits while no leader is known, so that its client can
/// be redirected to the next leader. A transfer of the leadership takes milliseconds. The time
/// starts again whenever this node is found to lead, as in a split or merge.
const TRANSFER_TIME: Duration = Duration::from_millis(500);
/// The pause before a leader is looked for again, doubled each time up to the maximum.
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// The pauses between the attempts of one request.
pub struct LeaderSearch<'a> {
    router: &'a Router,
    is_forwarded: bool,
    begun_us: u64,
    pause: Duration,
    /// When a request that is not forwarded gives up.
    deadline: Duration,
}

impl<'a> LeaderSearch<'a> {
    /// Begins the search of a request, which `is_forwarded` to other nodes or else redirected.
    pub fn new(router: &'a Router, is_forwarded: bool) -> Self {
        let begun_us = router.clock.monotonic_us();
        LeaderSearch { router, is_forwarded, begun_us, pause: PAUSE_MIN, deadline: TRANSFER_TIME }
    }

    /// Returns when the next attempt is due. The last one went by the topology `seen`, and has
    /// failed for `reason`.
    ///
    /// # Errors
    /// The error of the request, once its time is over.
    pub async fn pause(
        &mut self,
        partition: PartitionId,
        seen: &Arc<Topology>,
        reason: &str,
    ) -> Result<(), RequestError> {
        let has_leader = seen.leader_of(partition).is_some();
        self.pause_for(Destination::Partition(partition), seen, has_leader, reason).await
    }

    pub(super) async fn pause_for(
        &mut self,
        to: Destination,
        seen: &Arc<Topology>,
        has_leader: bool,
        reason: &str,
    ) -> Result<(), RequestError> {
        let Router { clock, cluster_view, .. } = self.router;
        let searched = Duration::from_micros(clock.monotonic_us().saturating_sub(self.begun_us));
        if has_leader {
            self.deadline = (searched + TRANSFER_TIME).min(SEARCH_TIME);
        }
        if !self.is_forwarded && searched + self.pause > self.deadline {
            return Err(RequestError::NotLeader { leader: None });
        }
        if searched + self.pause > SEARCH_TIME {
            let seconds = SEARCH_TIME.as_secs();
            let words = format!("{to} could not be reached within {seconds} s: {reason}");
            return Err(RequestError::TryLater(words));
        }

        let changed = cluster_view.topology_changed();
        if Arc::ptr_eq(seen, &cluster_view.topology())
            && within(&**clock, self.pause, changed).await.is_none()
        {
            self.pause = (self.pause * 2).min(PAUSE_MAX);
        }
        Ok(())
    }
}
