//! Reports joint work: requests that use keys of several partitions atomically (ADR 70).

use flin_groups::routing::requests::{Requests, Topology};
use flin_groups::routing::router::Router;
use flin_resp::Value;
use flin_storage::ids::{FeatureLevel, PartitionId};

/// The partitions that one run of a request has used together. There are none, or at least two.
#[derive(Default)]
pub(super) struct JointWork {
    partitions: Vec<PartitionId>,
    /// Whether the request has run as a bulk script, which needs all its keys in one group.
    is_bulk: bool,
}

impl JointWork {
    /// The work of a request that has used `partitions`, which may be repeated.
    pub(super) fn new(mut partitions: Vec<PartitionId>, is_bulk: bool) -> Self {
        partitions.sort_unstable();
        partitions.dedup();

        if partitions.len() > 1 { JointWork { partitions, is_bulk } } else { JointWork::default() }
    }

    /// Whether the partitions are in several groups.
    pub(super) fn spans_groups(&self, topology: &Topology) -> bool {
        let groups = |pair: &[PartitionId]| [pair[0], pair[1]].map(|one| topology.group_of(one));
        self.partitions.windows(2).map(groups).any(|[one, next]| one != next)
    }

    /// Reports the work of a request that has committed.
    pub(super) fn report(&self, router: &Router) {
        router.count_joint_work(&self.partitions, 1);
        if self.is_bulk {
            router.require_tie(&self.partitions);
        }
    }

    /// Reports the work of a script that has timed out after fetching `keys` keys, and
    /// returns its `error` with the cause, if that may be the layout.
    pub(super) fn report_timeout(&self, router: &Router, keys: usize, error: Value) -> Value {
        let topology = router.topology();
        let (Value::Error(text), true) = (&error, self.spans_groups(&topology)) else {
            return error;
        };

        // The balancer compares joint work with all operations, which include these fetches.
        router.count_joint_work(&self.partitions, (keys / self.partitions.len()) as u64);
        router.require_tie(&self.partitions);

        let is_automatic = topology.allows(FeatureLevel::FIFTH)
            && topology.cluster.as_ref().is_some_and(|state| state.raft_groups.is_none());
        let remedy = match is_automatic {
            true => "Flin will gather them in one if it can: try again in a minute",
            false => "give them one hash tag, or use fewer Raft groups",
        };
        Value::error(format!(
            "{text}. Its keys are in several Raft groups, which is slower; {remedy}"
        ))
    }
}
