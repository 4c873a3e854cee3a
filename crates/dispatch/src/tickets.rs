//! Issues the [tickets](flin_data::receipt) for the writes that this node forwards.
//!
//! Each forwarded batch occupies a *slot*, which is the key of a receipt, until its outcome is
//! known. The slot is then reused. The number of receipts therefore depends on the number of
//! concurrent batches, and not on the number of requests or connections.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::partitioner::Partitioner;
use flin_data::receipt::Ticket;
use flin_data::slot::PARTITIONS_MAX;
use flin_storage::ids::{PartitionId, Timestamp};
use flin_storage::mutex::lock;

/// The slots of this process.
pub(crate) struct Tickets {
    /// A random number that distinguishes this process from all others.
    pub(crate) incarnation: u64,
    next_slot: AtomicU32,
    next_sequence: AtomicU64,
    partitions: Vec<Mutex<PartitionSlots>>,
}

#[derive(Default)]
struct PartitionSlots {
    /// A hash tag that maps to the partition, or an empty string until one is needed.
    tag: String,
    /// The keys of the unused slots. The last one is used first, so that the others can expire.
    free: Vec<Bytes>,
}

/// A ticket whose slot is freed when it is dropped.
pub(crate) struct IssuedTicket<'a> {
    pub(crate) ticket: Ticket,
    pub(crate) partition: PartitionId,
    /// The slots to return the key to, or `None` if it must not be used again.
    slots: Option<&'a Mutex<PartitionSlots>>,
}

impl Tickets {
    pub(crate) fn new(incarnation: u64) -> Self {
        Tickets {
            incarnation,
            next_slot: AtomicU32::new(0),
            next_sequence: AtomicU64::new(1),
            partitions: (0..PARTITIONS_MAX).map(|_| Mutex::default()).collect(),
        }
    }

    /// Issues a ticket at the time `issued`, whose receipt is in `partition`.
    pub(crate) fn issue(
        &self,
        partitioner: &Partitioner,
        partition: PartitionId,
        issued: Timestamp,
    ) -> IssuedTicket<'_> {
        let slots = &self.partitions[usize::from(partition.0)];
        let key = lock(slots).free.pop();
        let key = key.unwrap_or_else(|| self.new_key(partitioner, partition));

        let sequence = self.next_sequence.fetch_add(1, Relaxed);
        IssuedTicket { ticket: Ticket { key, sequence, issued }, partition, slots: Some(slots) }
    }

    fn new_key(&self, partitioner: &Partitioner, partition: PartitionId) -> Bytes {
        let tag = &mut lock(&self.partitions[usize::from(partition.0)]).tag;
        let mut number = 0_u32;
        while tag.is_empty() || partitioner.partition_of(tag.as_bytes()) != partition {
            *tag = format!("{{{number:x}}}");
            number += 1;
        }

        let slot = self.next_slot.fetch_add(1, Relaxed).to_be_bytes();
        Database::receipt_key(&[tag.as_bytes(), &self.incarnation.to_be_bytes(), &slot].concat())
    }
}

impl IssuedTicket<'_> {
    /// Makes this ticket the last one of its slot, as [repeated messages](crate::repeats) require.
    pub(crate) fn retire_slot(&mut self) {
        self.slots = None;
    }
}

impl Drop for IssuedTicket<'_> {
    fn drop(&mut self) {
        if let Some(slots) = self.slots {
            lock(slots).free.push(std::mem::take(&mut self.ticket.key));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use flin_data::partitioner::KeyFamilies;

    use super::*;

    #[test]
    fn receipt_is_in_the_requested_partition() {
        let partitioner =
            Partitioner::new(PARTITIONS_MAX).with_families(KeyFamilies::new(&["1*a"]).unwrap());
        // The incarnation contains braces, which must not form the hash tag.
        let tickets = Tickets::new(u64::from_be_bytes(*b"{a}{b}{}"));

        for partition in (0..PARTITIONS_MAX).step_by(37).map(PartitionId) {
            let issued = tickets.issue(&partitioner, partition, Timestamp(0));
            assert_eq!(partitioner.partition_of(&issued.ticket.key), partition);
            assert!(Database::is_receipt_key(&issued.ticket.key));
        }
    }

    #[test]
    fn slots_are_bounded_by_the_concurrent_tickets() {
        let tickets = Tickets::new(7);
        let issue = || tickets.issue(&Partitioner::new(4), PartitionId(2), Timestamp(0));

        let mut keys = BTreeSet::new();
        let mut last_sequence = 0;
        for _ in 0..1_000 {
            let first = issue();
            let second = issue();
            assert_ne!(first.ticket.key, second.ticket.key);
            assert!(last_sequence < first.ticket.sequence);
            last_sequence = second.ticket.sequence;
            keys.extend([first.ticket.key.clone(), second.ticket.key.clone()]);
        }
        assert_eq!(keys.len(), 2);
    }

    #[test]
    fn retired_slot_is_not_used_again() {
        let tickets = Tickets::new(7);
        let issue = || tickets.issue(&Partitioner::new(4), PartitionId(2), Timestamp(0));

        let mut settled = issue();
        let key = settled.ticket.key.clone();
        settled.retire_slot();
        drop(settled);
        assert_ne!(issue().ticket.key, key);
    }
}
