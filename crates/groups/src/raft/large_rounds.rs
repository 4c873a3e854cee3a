//! Keeps large writes from causing elections.
//!
//! A value can have 16 MiB. The Raft thread copies, sends and syncs it in one round, and heartbeats
//! then wait behind it on the link. With a slow network or a busy CPU, that takes longer than an
//! election timeout, and the next leader would fare no better.
//!
//! A node therefore marks itself as *slow* in its report before it starts such a round. Reports
//! depend neither on the Raft thread's progress nor on its links. While a group's leader is on a
//! slow node, its replicas [tolerate more silence](flin_replica::Replica::tick). The
//! tolerance is limited, because the node may fail in the meantime. If its connection breaks, the
//! tolerance ends immediately.

use crate::raft::worker::Worker;

/// The number of bytes from which a round is large.
const LARGE_ROUND_BYTES: usize = 8 << 20;

/// The number of additional election timeouts that replicas grant a slow node.
const EXTRA_TIMEOUTS: u32 = 3;

/// The number of election timeouts for which a node remains slow after a large round. They cover
/// the longest extended timeout.
const SLOW_TIMEOUTS: u32 = EXTRA_TIMEOUTS + 2;

impl Worker {
    /// Returns the size of the entries that the next round will propose.
    pub(crate) fn proposed_bytes(&self) -> usize {
        let mut bytes = 0;
        for hosted in self.dirty.iter().filter_map(|group| self.groups.get(group)) {
            if hosted.has_proposals() {
                bytes += hosted.proposals.iter().map(|entry| entry.data.len()).sum::<usize>();
            }
        }
        bytes
    }

    /// Tells the peers that this node is slow, if it is about to write or send that many `bytes`.
    pub(crate) fn announce_if_large(&mut self, bytes: usize) {
        if bytes < LARGE_ROUND_BYTES {
            return;
        }

        let ticks = SLOW_TIMEOUTS * self.deps.timing.election_ticks;
        self.slow_until_tick = self.tick + u64::from(ticks);

        // The view has this node's last report, so it shows what the peers have been told.
        let view = &self.deps.cluster_view;
        if !view.slow_nodes().contains(&view.node()) {
            self.report();
        }
    }

    /// Returns whether this node has recently started a large round.
    pub(crate) fn is_slow(&self) -> bool {
        self.tick < self.slow_until_tick
    }

    /// Returns the number of ticks by which timeouts are extended for a slow node.
    pub(crate) fn extra_ticks(&self) -> u32 {
        EXTRA_TIMEOUTS * self.deps.timing.election_ticks
    }

    /// Advances every replica by one tick.
    pub(crate) fn tick_replicas(&mut self) {
        let slow_nodes = self.deps.cluster_view.slow_nodes();
        let extra_ticks = self.extra_ticks();

        for hosted in self.groups.values_mut() {
            let nodes = &hosted.configuration.nodes;
            let leader = hosted.replica.leader().and_then(|leader| nodes.get(&leader));

            // A leader also waits for followers that are slow with the entries of other groups.
            let is_patient = match hosted.is_leader() {
                true => nodes.values().any(|node| slow_nodes.contains(node)),
                false => leader.is_some_and(|node| slow_nodes.contains(node)),
            };
            hosted.replica.tick(if is_patient { extra_ticks } else { 0 });
        }
    }
}
