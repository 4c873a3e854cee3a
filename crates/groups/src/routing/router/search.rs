//! Backoff and timeouts for a request that is looking for a leader to accept it.

use std::sync::Arc;
use std::time::Duration;

use flin_storage::ids::PartitionId;

use super::{Destination, Router};
use crate::clock::with_timeout;
use crate::routing::requests::{RequestError, Topology};

/// The maximum time that a request spends looking for a leader.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a request that may not be forwarded waits while no leader is known. It waits so that
/// its client can be redirected to the next leader, since a leadership transfer takes only
/// milliseconds. The timer restarts whenever this node is found to be the leader, as happens during
/// a split or merge.
const LEADER_TRANSFER_TIMEOUT: Duration = Duration::from_millis(500);
/// The initial pause before looking for a leader again. It doubles each time, up to the maximum.
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// The backoff state between the attempts of one request.
pub struct LeaderSearch<'a> {
    router: &'a Router,
    is_forwarded: bool,
    begun_us: u64,
    pause: Duration,
    /// The time, measured from the start of the search, at which the request gives up if it may not
    /// be forwarded.
    deadline: Duration,
}

impl<'a> LeaderSearch<'a> {
    /// Starts the search for one request. If `is_forwarded` is true, the request is forwarded to
    /// other nodes. Otherwise, its client is redirected.
    pub fn new(router: &'a Router, is_forwarded: bool) -> Self {
        let begun_us = router.clock.monotonic_us();
        LeaderSearch {
            router,
            is_forwarded,
            begun_us,
            pause: PAUSE_MIN,
            deadline: LEADER_TRANSFER_TIMEOUT,
        }
    }

    /// Waits until the next attempt is due. The previous attempt used the topology `seen` and
    /// failed for `reason`.
    ///
    /// # Errors
    /// Returns the error for the request once it has run out of time.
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
            self.deadline = (searched + LEADER_TRANSFER_TIMEOUT).min(SEARCH_TIMEOUT);
        }

        if !self.is_forwarded && searched + self.pause > self.deadline {
            return Err(RequestError::NotLeader { leader: None });
        }
        if searched + self.pause > SEARCH_TIMEOUT {
            let seconds = SEARCH_TIMEOUT.as_secs();
            let message = format!("{to} could not be reached within {seconds} s: {reason}");
            return Err(RequestError::TryLater(message));
        }

        // Retry as soon as the topology changes. The pause only grows if it elapses without a
        // change.
        let changed = cluster_view.topology_changed();
        if Arc::ptr_eq(seen, &cluster_view.topology())
            && with_timeout(&**clock, self.pause, changed).await.is_none()
        {
            self.pause = (self.pause * 2).min(PAUSE_MAX);
        }
        Ok(())
    }
}
