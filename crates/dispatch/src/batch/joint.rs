//! Reports joint work, which is a request that uses keys in several partitions atomically
//! (docs/internals/placement.md).

use flin_groups::routing::requests::{Requests, Topology};
use flin_groups::routing::router::Router;
use flin_resp::Value;
use flin_storage::ids::PartitionId;

/// The partitions that one run of a request used together. The list is either empty or has at least
/// two partitions.
#[derive(Default)]
pub(super) struct JointWork {
    partitions: Vec<PartitionId>,
    /// Whether the request ran as a bulk script, which needs all its keys in one Raft group.
    is_bulk: bool,
}

impl JointWork {
    /// Creates the joint work of a request that used `partitions`. The list may contain duplicates.
    pub(super) fn new(mut partitions: Vec<PartitionId>, is_bulk: bool) -> Self {
        partitions.sort_unstable();
        partitions.dedup();

        if partitions.len() > 1 { JointWork { partitions, is_bulk } } else { JointWork::default() }
    }

    /// Returns whether the partitions belong to more than one Raft group.
    pub(super) fn spans_groups(&self, topology: &Topology) -> bool {
        let groups =
            |pair: &[PartitionId]| [pair[0], pair[1]].map(|partition| topology.group_of(partition));
        self.partitions.windows(2).map(groups).any(|[previous, next]| previous != next)
    }

    /// Reports the joint work of a committed request to the balancer.
    pub(super) fn report(&self, router: &Router) {
        router.count_joint_work(&self.partitions, 1);
        if self.is_bulk {
            router.require_tie(&self.partitions);
        }
    }

    /// Reports the joint work of a script that timed out after fetching `keys` keys, and returns
    /// its `error`. If the script's keys span Raft groups, which may have caused the timeout, the
    /// error is extended with that explanation and a remedy.
    pub(super) fn report_timeout(&self, router: &Router, keys: usize, error: Value) -> Value {
        let topology = router.topology();
        let (Value::Error(text), true) = (&error, self.spans_groups(&topology)) else {
            return error;
        };

        // The balancer compares joint work with the total number of operations. That total includes
        // these fetches, so count them here too.
        router.count_joint_work(&self.partitions, (keys / self.partitions.len()) as u64);
        router.require_tie(&self.partitions);

        let is_automatic =
            topology.cluster.as_ref().is_some_and(|state| state.raft_groups.is_none());
        let remedy = match is_automatic {
            true => "Flin will gather them in one if it can: try again in a minute",
            false => "give them one hash tag, or use fewer Raft groups",
        };
        Value::error(format!(
            "{text}. Its keys are in several Raft groups, which is slower; {remedy}"
        ))
    }
}
