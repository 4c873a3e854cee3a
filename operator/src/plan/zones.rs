//! Checks whether every partition can have its replicas in different zones. If not, the Rebalancing
//! condition reports it, but nothing is rejected (see docs/internals/placement.md), because
//! Kubernetes decides where pods run and spreads them across zones only when it can.
//!
//! The check covers the nodes that the spec asks for, before any replica has moved.
//! `flin cluster status` shows where the replicas currently are.

use std::collections::BTreeMap;
use std::fmt;

use flin_proto::admin::Member;

/// A description of nodes that are in too few zones, so that some partitions have several replicas
/// in one zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SharedZones {
    /// The number of nodes.
    pub nodes: usize,
    /// The number of zones.
    pub zones: usize,
    /// The number of nodes in the zone with the most nodes.
    pub fullest: usize,
    /// The number of replicas of each partition.
    pub replication_factor: u32,
}

impl fmt::Display for SharedZones {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { nodes, zones, fullest, replication_factor } = self;
        let ending = if *zones == 1 { "" } else { "s" };
        write!(
            out,
            "{nodes} nodes are in {zones} zone{ending}, {fullest} of them in one, and each \
             partition has {replication_factor} replicas: if a zone is lost, some partitions lose \
             several replicas"
        )
    }
}

/// Checks the zones of `remaining_members`. Returns `None` if every partition can have its replicas
/// in different zones, or if a node does not know its zone.
pub(super) fn shared(
    remaining_members: &[&Member],
    replication_factor: u32,
) -> Option<SharedZones> {
    let mut count = BTreeMap::<&str, usize>::new();
    for member in remaining_members {
        *count.entry(member.zone.as_str()).or_default() += 1;
    }
    let fullest = count.values().copied().max()?;
    if replication_factor < 2 || count.contains_key("") {
        return None;
    }

    let nodes = remaining_members.len();
    let zones = count.len();
    let too_few = (zones as u64) < u64::from(replication_factor);
    too_few.then_some(SharedZones { nodes, zones, fullest, replication_factor })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the message for a cluster that has one node for each entry in `zones`.
    fn shared_zones_message(zones: &[&str], replication_factor: u32) -> Option<String> {
        let member = |zone: &&str| Member { zone: (*zone).to_owned(), ..Member::default() };
        let members: Vec<_> = zones.iter().map(member).collect();
        let remaining_members: Vec<_> = members.iter().collect();
        shared(&remaining_members, replication_factor).map(|shared| shared.to_string())
    }

    #[test]
    fn one_zone_per_replica_is_sufficient() {
        assert_eq!(shared_zones_message(&["a", "b", "c"], 3), None);
        assert_eq!(shared_zones_message(&["a", "b", "c", "a"], 3), None);
        assert_eq!(shared_zones_message(&["a"], 1), None, "a single replica cannot share a zone");
    }

    #[test]
    fn fewer_zones_than_replicas_are_reported_with_numbers() {
        let message =
            shared_zones_message(&["a", "a", "b"], 3).expect("two of three replicas share a zone");
        assert!(message.starts_with("3 nodes are in 2 zones, 2 of them in one"), "{message}");
        assert!(message.contains("each partition has 3 replicas"), "{message}");
        let message = shared_zones_message(&["a", "a", "a"], 3).expect("all share one");
        assert!(message.starts_with("3 nodes are in 1 zone, 3 of them in one"), "{message}");
    }

    #[test]
    fn unknown_zones_are_not_reported() {
        assert_eq!(shared_zones_message(&["", "", ""], 3), None);
        assert_eq!(shared_zones_message(&["a", "a", ""], 3), None);
        assert_eq!(shared_zones_message(&[], 3), None);
    }
}
