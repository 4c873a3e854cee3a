//! The operations of a pipeline as batches.
//!
//! The writes for a Raft group that this node leads are one batch, whatever their partitions. All other operations form batches of
//! one partition: writes that follow each other, or reads. Those of a partition are executed one after the other, so that a read sees
//! the writes before it and none after it.
//!
//! The invariant: **all operations of a partition are in the batch of its group, or none.** So no batch waits for that of a group.

use std::collections::BTreeMap;

use flin_data::operation::Write;
use flin_groups::routing::requests::{GroupWrites, Operations, Route, Topology};
use flin_storage::ids::{GroupId, PartitionId};

use crate::operation::Operation;

/// A batch of writes becomes one log entry; it takes no more writes once it has this many bytes.
pub(super) const BATCH_BYTES_MAX: usize = 1 << 20;

/// The batches of each partition in their order.
pub(super) type PartitionBatches = BTreeMap<PartitionId, Vec<PartitionBatch>>;

/// The operations of a pipeline, numbered in their order.
#[derive(Default)]
pub(super) struct Batches {
    pub(super) groups: Vec<GroupBatch>,
    pub(super) partitions: PartitionBatches,
    /// The number of operations.
    pub(super) count: usize,
    /// The [bits](bit_of) of the partitions that have operations.
    used: u128,
}

/// The writes of some partitions of a group.
pub(super) struct GroupBatch {
    group: GroupId,
    route: Route,
    pub(super) writes: GroupWrites,
    pub(super) numbers: Vec<usize>,
    /// The size of all writes that it has had.
    bytes: usize,
}

/// Operations of one kind that follow each other in one partition.
pub(super) struct PartitionBatch {
    pub(super) route: Route,
    pub(super) operations: Operations,
    pub(super) numbers: Vec<usize>,
    /// The size of its writes.
    bytes: usize,
    /// Whether its writes need space, if that is short. What frees space must not be refused with those.
    grows: bool,
}

impl Batches {
    /// Whether `partition` may have an operation.
    pub(super) fn may_use(&self, partition: PartitionId) -> bool {
        self.used & bit_of(partition) != 0
    }

    /// All writes, each with its partition.
    pub(super) fn writes(&self) -> impl Iterator<Item = (PartitionId, &Write)> {
        let of_groups = self.groups.iter().flat_map(|batch| &batch.writes.writes);
        let of_partitions = self.partitions.iter().flat_map(|(partition, batches)| {
            let writes = batches.iter().flat_map(|batch| match &batch.operations {
                Operations::Writes(writes) => &writes[..],
                Operations::Reads(_) => &[],
            });
            writes.map(|write| (*partition, write))
        });
        of_groups.map(|(partition, write)| (*partition, write)).chain(of_partitions)
    }

    /// Appends an operation, and returns its number.
    pub(super) fn push(
        &mut self,
        topology: &Topology,
        partition: PartitionId,
        route: Route,
        operation: Operation,
    ) -> usize {
        let (number, may_have_earlier) = (self.count, self.may_use(partition));
        self.count += 1;
        self.used |= bit_of(partition);
        let is_in_group = topology.leads(partition)
            && !topology.space_is_short
            && !self.partitions.contains_key(&partition);
        let group = topology.group_of(partition).filter(|_| is_in_group);
        let operation = match (group, operation) {
            (Some(group), Operation::Write(write)) => {
                let batch = self.group_batch(group, route);
                batch.bytes += write.size_bytes();
                if batch.bytes <= BATCH_BYTES_MAX && batch.route == route {
                    batch.writes.writes.push((partition, write));
                    batch.numbers.push(number);
                    return number;
                }
                Operation::Write(write)
            }
            (_, operation) => operation,
        };
        if let Some(batch) = self.groups.iter_mut().find(|batch| Some(batch.group) == group)
            && may_have_earlier
        {
            batch.move_out(&mut self.partitions, |other| other == partition);
        }
        let grows =
            matches!(&operation, Operation::Write(it) if topology.space_is_short && it.grows());
        append(self.partitions.entry(partition).or_default(), route, number, operation, grows);
        number
    }

    fn group_batch(&mut self, group: GroupId, route: Route) -> &mut GroupBatch {
        let position = self.groups.iter().position(|batch| batch.group == group);
        let position = position.unwrap_or_else(|| {
            let (writes, numbers) = Default::default();
            self.groups.push(GroupBatch { group, route, writes, numbers, bytes: 0 });
            self.groups.len() - 1
        });
        &mut self.groups[position]
    }
}

impl GroupBatch {
    /// Moves the writes of the `chosen` partitions into batches of their own.
    pub(super) fn move_out(
        &mut self,
        partitions: &mut PartitionBatches,
        chosen: impl Fn(PartitionId) -> bool,
    ) {
        let mut is_chosen = self.writes.writes.iter().map(|(partition, _)| chosen(*partition));
        let numbers = self.numbers.extract_if(.., |_| is_chosen.next() == Some(true));
        let numbers = Vec::from_iter(numbers);
        let writes = self.writes.writes.extract_if(.., |(partition, _)| chosen(*partition));
        for ((partition, write), number) in writes.zip(numbers) {
            let batches = partitions.entry(partition).or_default();
            append(batches, self.route, number, Operation::Write(write), false);
        }
    }
}

/// Appends an operation to the `batches` of its partition.
fn append(
    batches: &mut Vec<PartitionBatch>,
    route: Route,
    number: usize,
    operation: Operation,
    grows: bool,
) {
    let bytes = if let Operation::Write(write) = &operation { write.size_bytes() } else { 0 };
    let last = batches.last_mut().filter(|last| {
        (last.route, last.grows) == (route, grows) && last.bytes + bytes <= BATCH_BYTES_MAX
    });
    let operations = match (last, operation) {
        (Some(last), operation) => match (&mut last.operations, operation) {
            (Operations::Writes(writes), Operation::Write(write)) => {
                writes.push(write);
                last.bytes += bytes;
                return last.numbers.push(number);
            }
            (Operations::Reads(reads), Operation::Read(read)) => {
                reads.push(read);
                return last.numbers.push(number);
            }
            (_, operation) => operation.into(),
        },
        (None, operation) => operation.into(),
    };
    batches.push(PartitionBatch { route, operations, numbers: vec![number], bytes, grows });
}

/// Partitions share bits only where there are more than 128.
fn bit_of(partition: PartitionId) -> u128 {
    1 << (partition.0 % 128)
}

#[cfg(test)]
mod tests {
    use flin_data::operation::Read;
    use flin_storage::ids::NodeId;

    use super::*;

    /// Pushes writes of so many bytes, and reads. This node leads the group of partitions 0 to 2, and another one partition 3.
    fn batches_of(operations: &[(u16, Option<usize>)]) -> (Vec<usize>, Vec<(u16, Vec<usize>)>) {
        let topology = Topology {
            node: NodeId(1),
            cluster: None,
            groups: [1, 1, 1, 2].map(GroupId).into(),
            leaders: [1, 1, 1, 2].map(|node| Some(NodeId(node))).into(),
            serving: Ok(()),
            space_is_short: false,
        };
        let mut batches = Batches::default();
        for (partition, bytes) in operations {
            let write = bytes.map(|bytes| Operation::Write(Write::set("key", vec![0; bytes])));
            let operation = write.unwrap_or(Operation::Read(Read::Get { key: "key".into() }));
            batches.push(&topology, PartitionId(*partition), Route::LEADER, operation);
        }
        let of_partitions = batches.partitions.into_iter().flat_map(|(partition, batches)| {
            batches.into_iter().map(move |batch| (partition.0, batch.numbers))
        });
        (batches.groups.remove(0).numbers, of_partitions.collect())
    }

    #[test]
    fn writes_of_a_group_that_is_led_here_are_one_batch() {
        let batches = batches_of(&[2, 0, 3, 2, 3].map(|partition| (partition, Some(1))));
        assert_eq!(batches, (vec![0, 1, 3], vec![(3, vec![2, 4])]));
    }

    #[test]
    fn read_takes_the_writes_of_its_partition_out_of_the_batch_of_the_group() {
        let (write, read) = (Some(1), None);
        let batches =
            batches_of(&[(0, write), (1, write), (0, write), (0, read), (0, write), (1, write)]);
        assert_eq!(batches, (vec![1, 5], vec![(0, vec![0, 2]), (0, vec![3]), (0, vec![4])]));
    }

    #[test]
    fn write_that_does_not_fit_stays_behind_the_earlier_ones_of_its_partition() {
        let half = Some(BATCH_BYTES_MAX / 2);
        let batches = batches_of(&[(0, half), (1, Some(1)), (0, half), (2, Some(1))]);
        assert_eq!(batches, (vec![1], vec![(0, vec![0]), (0, vec![2]), (2, vec![3])]));
    }
}
