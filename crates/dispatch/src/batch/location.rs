//! Finds the slot, partition and Raft group of a request's keys.

use bytes::Bytes;
use flin_commands::Call;
use flin_data::partitioner::KeyLocation;
use flin_groups::routing::requests::Topology;
use flin_storage::ids::{GroupId, PartitionId};

use super::request::Content;

/// The location of a request's keys.
#[derive(Clone, Copy, Default)]
pub(crate) struct Location {
    /// The hash slot of the first key.
    pub(crate) slot: Option<u16>,
    /// The partition of the first key.
    pub(crate) partition: Option<PartitionId>,
    /// The Raft group that owns all the keys, or `None` if there is no such group.
    pub(crate) group: Option<GroupId>,
    pub(crate) spans_slots: bool,
    pub(crate) spans_partitions: bool,
    /// Whether port 6384 forwards the request too. It does so for a key in a key family, because a
    /// client that routes by hash slot cannot find that key's leader.
    pub(crate) is_always_forwarded: bool,
    pub(crate) keys: usize,
    /// The total size of the request's arguments.
    pub(crate) bytes: usize,
}

impl Location {
    pub(crate) fn of(content: &Content, topology: &Topology) -> Self {
        let bytes = match content {
            Content::Typed(typed) => typed.size_bytes(),
            _ => content.calls().map(Call::size_bytes).sum(),
        };
        Location { bytes, ..Location::of_keys(topology, |visit| content.each_key(visit)) }
    }

    /// Returns the location of the keys that `each_key` visits. Its size is zero.
    pub(crate) fn of_keys(
        topology: &Topology,
        each_key: impl FnOnce(&mut dyn FnMut(&Bytes)),
    ) -> Self {
        let mut location = Location::default();
        each_key(&mut |key| {
            let KeyLocation { slot, partition, has_family } = topology.partitioner.locate(key);
            let group = topology.group_of(partition);

            if location.keys == 0 {
                location.slot = Some(slot);
                location.partition = Some(partition);
                location.group = group;
            }

            location.keys += 1;
            location.is_always_forwarded |= has_family;
            location.spans_slots |= location.slot != Some(slot);
            location.spans_partitions |= location.partition != Some(partition);
            location.group.take_if(|first| Some(*first) != group);
        });
        location
    }
}
