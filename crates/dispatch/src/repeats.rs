//! Drops the second copy of a message that two nodes have published.
//!
//! A leader publishes the messages of a transaction after the commit. If the leader's reply is
//! lost, the client's node cannot tell which nodes have received the messages, so it publishes them
//! again from their [receipt](flin_data::receipt).
//!
//! Only the messages of a settled ticket are repeated, and a settled ticket is the last one of its
//! slot. It is therefore enough to remember the highest id in each slot.

use std::collections::HashMap;
use std::mem;

use bytes::Bytes;
use flin_proto::peer::Publication;

/// The number of recently used slots that are remembered. It exceeds the number of requests that
/// the nodes have in flight.
const SLOTS_MIN: usize = 1 << 16;

/// The messages that one node has delivered.
#[derive(Default)]
pub struct RepeatFilter {
    /// The highest sequence number and position in each slot.
    current: HashMap<Bytes, (u64, u64)>,
    /// The previous generation, which is dropped when `current` is full.
    previous: HashMap<Bytes, (u64, u64)>,
}

impl RepeatFilter {
    /// Records `publication`, and returns whether it has to be delivered.
    pub fn is_new(&mut self, publication: &Publication) -> bool {
        let Some(id) = &publication.id else { return true };
        let own = (id.sequence, id.position);
        let highest = self.current.get(&id.key).or_else(|| self.previous.get(&id.key)).copied();

        // A message of an earlier ticket has merely taken a slower route.
        if let Some(highest) = highest.filter(|highest| own <= *highest) {
            return id.sequence < highest.0;
        }

        if let Some(known) = self.current.get_mut(&id.key) {
            *known = own;
            return true;
        }

        if self.current.len() >= SLOTS_MIN {
            self.previous = mem::take(&mut self.current);
        }
        // Copy the key, because a slice would keep the whole message in memory.
        self.current.insert(Bytes::copy_from_slice(&id.key), own);
        true
    }
}

#[cfg(test)]
mod tests {
    use flin_proto::peer::PublicationId;

    use super::*;

    fn message(slot: usize, sequence: u64, position: u64) -> Publication {
        let id = PublicationId { key: slot.to_string().into(), sequence, position };
        Publication { id: Some(id), ..Publication::default() }
    }

    #[test]
    fn only_second_copies_are_dropped() {
        let mut filter = RepeatFilter::default();
        for (slot, sequence, position, expected) in [
            (1, 6, 0, true),
            (2, 6, 0, true),
            // A delayed message of an earlier ticket.
            (1, 5, 3, true),
            // The client's node repeats the ticket's messages, and the leader's rest follows.
            (1, 6, 0, false),
            (1, 6, 1, true),
            (1, 6, 1, false),
        ] {
            let is_new = filter.is_new(&message(slot, sequence, position));
            assert_eq!(is_new, expected, "{slot} {sequence} {position}");
        }

        assert!(filter.is_new(&Publication::default()));
        assert!(filter.is_new(&Publication::default()));
    }

    #[test]
    fn memory_is_bounded_and_recent_slots_are_remembered() {
        let mut filter = RepeatFilter::default();
        for slot in 0..3 * SLOTS_MIN + 1 {
            filter.is_new(&message(slot, 1, 0));
        }

        assert!(filter.current.len() + filter.previous.len() <= 2 * SLOTS_MIN);
        assert!(!filter.is_new(&message(2 * SLOTS_MIN + 1, 1, 0)));
    }
}
