//! A local copy of another node's subscriber counts. A transaction needs the reply to PUBLISH
//! before the message is sent, and it cannot wait for other nodes.

use std::collections::HashMap;

use flin_data::read::matches;
use flin_proto::peer::{BrokerBatch, Publication};

/// The memory budget for the subscription names of all other nodes. Each node gets an equal share,
/// and names that exceed the share are not counted.
const BYTES_MAX: usize = 64 << 20;
/// The approximate memory usage of an entry, excluding its name.
const ENTRY_BYTES: usize = 64;

/// The subscriber counts that one node has reported.
#[derive(Default)]
pub(super) struct PeerSubscribers {
    /// The subscriber count by name, for each kind of subscription.
    counts: [HashMap<Box<[u8]>, u64>; 3],
    bytes: usize,
    /// The sender id and sequence number of the next expected batch.
    expected: Option<(u64, u64)>,
}

impl PeerSubscribers {
    /// Applies the changes in `batch`. `peers` is the number of nodes that share the memory budget.
    /// Returns false if earlier changes were missed.
    pub(super) fn update(&mut self, batch: &BrokerBatch, peers: usize) -> bool {
        if batch.resets_subscribers {
            *self = PeerSubscribers::default();
        } else if self.expected != Some((batch.sender, batch.sequence)) {
            return false;
        }
        self.expected = Some((batch.sender, batch.sequence.wrapping_add(1)));

        for change in &batch.subscribers {
            let counts = &mut self.counts[change.kind() as usize];
            let name = &change.name[..];
            let bytes = ENTRY_BYTES + name.len();
            if counts.remove(name).is_some() {
                self.bytes -= bytes;
            }
            if change.count > 0 && self.bytes + bytes <= BYTES_MAX / peers.max(1) {
                counts.insert(name.into(), change.count);
                self.bytes += bytes;
            }
        }
        true
    }

    /// Returns the number of subscribers that would receive a message.
    pub(super) fn count(&self, publication: &Publication) -> u64 {
        let [channels, patterns, shard_channels] = &self.counts;
        let channel = &publication.channel[..];
        if publication.is_sharded {
            return shard_channels.get(channel).copied().unwrap_or(0);
        }
        let matching = patterns.iter().filter(|(pattern, _)| matches(pattern, channel));
        matching.map(|(_, count)| count).chain(channels.get(channel)).sum()
    }
}

#[cfg(test)]
mod tests {
    use flin_proto::peer::SubscriberCount;

    use super::*;

    #[test]
    fn peers_share_one_budget() {
        let name = bytes::Bytes::from(vec![b'x'; 1 << 20]);
        let subscribers =
            vec![SubscriberCount { name: name.clone(), count: 1, ..SubscriberCount::default() }];
        let batch = BrokerBatch { resets_subscribers: true, subscribers, ..BrokerBatch::default() };
        for (peers, count) in [(2, 1), (99, 0)] {
            let mut peer = PeerSubscribers::default();
            peer.update(&batch, peers);
            assert_eq!(
                peer.count(&Publication { channel: name.clone(), ..Publication::default() }),
                count
            );
        }
    }

    #[test]
    fn missed_batch_is_reported_until_a_full_resync() {
        let mut peer = PeerSubscribers::default();
        let mut update = |sequence, resets_subscribers, count| {
            let subscribers = vec![SubscriberCount { count, ..SubscriberCount::default() }];
            let batch =
                BrokerBatch { sequence, resets_subscribers, subscribers, ..BrokerBatch::default() };
            (peer.update(&batch, 2), peer.count(&Publication::default()))
        };
        assert_eq!(update(1, false, 1), (false, 0));
        assert_eq!(update(2, true, 1), (true, 1));
        assert_eq!(update(3, false, 2), (true, 2));
        assert_eq!(update(5, false, 3), (false, 2));
        assert_eq!(update(6, false, 3), (false, 2));
        assert_eq!(update(7, true, 0), (true, 0));
    }
}
