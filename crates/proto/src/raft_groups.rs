//! What the operator, `flin` and the console derive from the Raft groups of a cluster.

use crate::admin::Cluster;

/// The feature level from which a Raft group can own several partitions.
pub const FEATURE_LEVEL: u32 = 3;

/// The feature level from which a cluster has key families and ties.
pub const WORKLOAD_FEATURE_LEVEL: u32 = 5;

impl Cluster {
    /// The number of Raft groups. Nodes of 0.2.0 list none, and have one for each partition.
    pub fn raft_group_count(&self) -> u32 {
        match self.raft_groups.len() {
            0 => self.partitions,
            count => u32::try_from(count).unwrap_or(u32::MAX),
        }
    }

    /// Advice about the layout, in lower case. The cluster is healthy all the same.
    pub fn hints(&self) -> Vec<String> {
        // A scale-up that could not help is described with that reason already.
        let uneven = Some(&self.uneven).filter(|uneven| !self.last_scale_up.contains(*uneven));
        uneven.into_iter().chain(&self.advice).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hints_do_not_repeat_the_description_of_the_last_scale_up() {
        let hints = |uneven: &str, last_scale_up: &str| {
            let cluster = Cluster {
                uneven: uneven.into(),
                last_scale_up: last_scale_up.into(),
                advice: vec!["reconnect".into()],
                ..Cluster::default()
            };
            cluster.hints()
        };
        assert_eq!(hints("", ""), ["reconnect"]);
        assert_eq!(hints("keys are tied", "it helped a little"), ["keys are tied", "reconnect"]);
        assert_eq!(hints("keys are tied", "it failed, because keys are tied"), ["reconnect"]);
    }

    #[test]
    fn older_nodes_have_a_group_for_each_partition() {
        assert_eq!(Cluster { partitions: 64, ..Cluster::default() }.raft_group_count(), 64);
    }
}
