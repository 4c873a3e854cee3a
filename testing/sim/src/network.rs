//! The network between machines: packets, link faults and partitions.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use flin_meta::ClusterState;
use flin_proto::peer::forward_result::Result as Outcome;
use flin_proto::peer::{ForwardRequest, LeaderReport, SnapshotFrame};
use flin_replica::Message;
use flin_storage::ids::{GroupId, NodeId};

use crate::ids::MachineId;
use crate::prng::Prng;

/// The content of a packet.
#[expect(missing_docs, reason = "the names of the fields are sufficient")]
#[derive(Clone, Debug)]
pub enum Payload {
    /// Raft messages of one round, in order.
    Raft(Vec<Message>),
    /// The Raft groups that the sender leads.
    Report(Box<LeaderReport>),
    /// Operations for a Raft group that the receiver leads.
    Request(ForwardRequest),
    /// The outcome of a request.
    Response { id: u64, outcome: Outcome },
    /// The newest meta state that the sender knows.
    State(Arc<ClusterState>),
    /// A frame of a snapshot.
    Frame { transfer: u64, group: GroupId, frame: SnapshotFrame },
    /// A request for the next frame.
    FrameAck { transfer: u64 },
    /// The receiver's report that it has installed or rejected a snapshot.
    SnapshotResult { transfer: u64, delivered: bool },
}

/// A message between two processes.
#[derive(Clone, Debug)]
pub struct Packet {
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The content.
    pub payload: Payload,
}

/// The minimum and maximum latency of a packet when there are no faults.
pub(crate) const LATENCY_US: (u64, u64) = (100, 1_500);
/// The maximum extra latency of a packet while a delay fault is active.
pub(crate) const DELAY_US: u64 = 300_000;
/// The maximum extra latency of a packet that may be reordered.
const REORDER_US: u64 = 20_000;
/// The maximum extra latency of a slow forwarded request. Several commits fit into this time.
const SLOW_REQUEST_US: u64 = 60_000;

/// The links between machines.
#[derive(Clone, Debug, Default)]
pub struct Network {
    blocked: BlockedLinks,
    /// The active faults, which affect all links.
    faults: Vec<LinkFault>,
    /// The arrival time of the last packet on each link, which keeps packets in order unless a
    /// fault reorders them.
    last_arrival_us: BTreeMap<(MachineId, MachineId), u64>,
}

/// The blocked links, by direction, each with the number of faults that block it. Clones share the
/// same state.
#[derive(Clone, Debug, Default)]
pub(crate) struct BlockedLinks(Rc<RefCell<BTreeMap<(MachineId, MachineId), u32>>>);

impl BlockedLinks {
    /// Returns whether the link is blocked in this direction.
    pub(crate) fn contains(&self, from: MachineId, to: MachineId) -> bool {
        self.0.borrow().contains_key(&(from, to))
    }
}

/// A fault that affects all links.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkFault {
    /// The percentage of Raft messages that are dropped.
    pub loss_percent: u64,
    /// The percentage of Raft messages that are duplicated.
    pub duplicate_percent: u64,
    /// Whether Raft messages are reordered.
    pub reorder: bool,
    /// The maximum extra latency, which applies to all packets.
    pub delay_us: u64,
    /// The percentage of forwarded requests and responses whose connection breaks.
    pub break_percent: u64,
    /// The machine whose forwarded requests are each delayed by a different time.
    pub slow_sender: Option<MachineId>,
}

impl Network {
    /// Blocks `links` until [`Network::unblock`] is called.
    pub fn block(&mut self, links: &BTreeSet<(MachineId, MachineId)>) {
        for link in links {
            *self.blocked.0.borrow_mut().entry(*link).or_default() += 1;
        }
    }

    /// Reverts one [`Network::block`] of `links`.
    pub fn unblock(&mut self, links: &BTreeSet<(MachineId, MachineId)>) {
        let mut blocked = self.blocked.0.borrow_mut();
        for link in links {
            if let Some(count) = blocked.get_mut(link) {
                *count -= 1;
                if *count == 0 {
                    blocked.remove(link);
                }
            }
        }
    }

    /// Returns whether the link is blocked in this direction.
    pub fn is_blocked(&self, from: MachineId, to: MachineId) -> bool {
        self.blocked.contains(from, to)
    }

    /// Returns a shared handle to the blocked links, which reflects later changes.
    pub(crate) fn blocked_links(&self) -> BlockedLinks {
        self.blocked.clone()
    }

    /// Adds a fault to all links.
    pub fn add_fault(&mut self, fault: LinkFault) {
        self.faults.push(fault);
    }

    /// Removes a fault.
    pub fn remove_fault(&mut self, fault: LinkFault) {
        if let Some(at) = self.faults.iter().position(|known| *known == fault) {
            self.faults.remove(at);
        }
    }

    /// Returns whether Raft messages are being lost or delayed on all links.
    pub(crate) fn is_degraded(&self) -> bool {
        self.faults.iter().any(|fault| fault.loss_percent > 0 || fault.delay_us > 0)
    }

    /// Returns the `machines` whose links are all blocked in both directions, or `None` if any
    /// other link is blocked too.
    pub(crate) fn isolated(&self, machines: &BTreeSet<MachineId>) -> Option<BTreeSet<MachineId>> {
        let mut isolated = BTreeSet::new();
        for &machine in machines {
            let mut others = machines.iter().filter(|other| **other != machine);
            if others.all(|&to| self.is_blocked(machine, to) && self.is_blocked(to, machine)) {
                isolated.insert(machine);
            }
        }

        let blocked = self.blocked.0.borrow();
        let is_explained =
            blocked.keys().all(|(from, to)| isolated.contains(from) || isolated.contains(to));
        is_explained.then_some(isolated)
    }

    /// Decides whether the connection breaks while it carries `payload`.
    pub(crate) fn breaks_connection(
        &self,
        (from, to): (MachineId, MachineId),
        payload: &Payload,
        prng: &mut Prng,
    ) -> bool {
        let percent = self.faults.iter().map(|fault| fault.break_percent).max().unwrap_or(0);
        let is_forwarded = matches!(payload, Payload::Request(_) | Payload::Response { .. });
        percent > 0 && is_forwarded && !self.is_blocked(from, to) && prng.percent(percent)
    }

    /// Returns the arrival times of a packet that is sent at `sent_us`. The list is empty if the
    /// packet is dropped, and has two entries if it is duplicated.
    ///
    /// Only Raft messages are individually dropped or duplicated, because all other packets travel
    /// over streams. Slow requests can overtake each other, since a node serves them concurrently.
    pub fn arrivals(
        &mut self,
        (from, to): (MachineId, MachineId),
        payload: &Payload,
        sent_us: u64,
        prng: &mut Prng,
    ) -> Vec<u64> {
        if self.is_blocked(from, to) {
            return Vec::new();
        }

        let is_raft = matches!(payload, Payload::Raft(_));
        let worst = |of: fn(&LinkFault) -> u64| self.faults.iter().map(of).max().unwrap_or(0);
        let loss_percent = worst(|fault| fault.loss_percent);
        let duplicate_percent = worst(|fault| fault.duplicate_percent);
        let delay_us = worst(|fault| fault.delay_us);
        let reorder = is_raft && self.faults.iter().any(|fault| fault.reorder);
        let is_slow = matches!(payload, Payload::Request(_))
            && self.faults.iter().any(|fault| fault.slow_sender == Some(from));

        if is_raft && prng.percent(loss_percent) {
            return Vec::new();
        }

        let copies = if is_raft && prng.percent(duplicate_percent) { 2 } else { 1 };
        let mut arrivals = Vec::with_capacity(copies);
        for _ in 0..copies {
            let latency_us = prng.range(LATENCY_US.0, LATENCY_US.1) + prng.below(delay_us + 1);
            let mut arrival_us = sent_us + latency_us;
            if reorder {
                arrival_us += prng.below(REORDER_US);
            } else if is_slow {
                arrival_us += prng.below(SLOW_REQUEST_US);
            } else {
                let last = self.last_arrival_us.entry((from, to)).or_default();
                arrival_us = arrival_us.max(*last + 1);
                *last = arrival_us;
            }
            arrivals.push(arrival_us);
        }
        arrivals
    }

    /// Ends every fault.
    pub fn heal(&mut self) {
        self.blocked.0.borrow_mut().clear();
        self.faults.clear();
    }
}
