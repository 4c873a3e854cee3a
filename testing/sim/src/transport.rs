//! Delivers packets to processes and exchanges state between them, as Flin's real transport does.

use flin_dispatch::batch::serve_batch;
use flin_fakes::Crash;
use flin_groups::Input;
use flin_groups::clock::Clock;
use flin_groups::routing::forward::{self, Lost};
use flin_meta::{ClusterState, MemberState, RemovalReason};
use flin_proto::peer::forward_request::Request;
use flin_proto::peer::{ForwardRequest, LeaderReport};
use flin_storage::ids::NodeId;

use crate::endpoints::Endpoint;
use crate::event::Event;
use crate::ids::{MachineId, ProcessId};
use crate::network::{Packet, Payload};
use crate::outgoing::ONE_THREAD;
use crate::runtime::Owner;
use crate::simulator::Simulator;

/// The range of times that a node takes to notice that a connection was reset.
const RESET_DELAY_US: (u64, u64) = (1_000, 30_000);
/// The maximum times by which a late request follows the reset. With the short time, the request
/// races with the sender's next requests. With the long time, it may also find a new leader.
const LATENESS_US: [u64; 2] = [12_000, 3_000_000];

impl Simulator {
    /// Delivers a packet to a machine.
    pub(crate) fn deliver(&mut self, sender: ProcessId, machine_id: MachineId, packet: Packet) {
        let Packet { from, to, payload } = packet;
        let sender_clock = self.machines[&sender.machine].clock.clone();
        let spawner = self.spawner();
        let Some(machine) = self.machines.get_mut(&machine_id) else { return };
        let clock_ms = machine.clock.monotonic_ms();
        let Some(process) = machine.process.as_mut().filter(|process| process.node == to) else {
            // The node is not running any more.
            if let (Payload::Request(_), Some(sender)) = (&payload, self.machine_of(from))
                && let Some(sender) = self.process_on(sender)
            {
                self.schedule_disconnect(sender, to);
            }
            return;
        };

        // In the real transport, every connection starts with a report, so a node knows a peer's
        // clock before it receives that peer's vote.
        if process.connected.insert(sender) {
            process.clock.observe(from, sender_clock.now().0);
        }

        match payload {
            Payload::Raft(messages) => drop(process.groups.send(Input::Messages(messages))),
            Payload::Report(report) => {
                process.clock.observe(from, report.clock_ms);
                process.cluster_view.apply_report(&report, clock_ms);
                let leaving = report.leaving;
                process.groups.send(Input::Leaving { node: from, leaving });
            }
            Payload::Request(request) => {
                let id = request.id;
                self.invariants.counts.forwarded +=
                    u64::from(matches!(request.request, Some(Request::Part(_))));
                let groups = process.groups.clone();
                let outgoing = process.outgoing.clone();
                let Endpoint { services, .. } =
                    self.endpoints.get(machine_id).expect("its process runs");
                spawner.spawn(Owner::Process(machine_id), async move {
                    let run_batch = |message, proof| serve_batch(&services, message, proof);
                    let outcome = forward::serve(&groups, request, run_batch).await;
                    let payload = Payload::Response { id, outcome };
                    let packet = Packet { from: to, to: from, payload };
                    outgoing.lock().expect(ONE_THREAD).packets.push((packet, false));
                });
            }
            Payload::Response { id, outcome } => {
                let waiting = process.outgoing.lock().expect(ONE_THREAD).waiting.remove(&id);
                if let Some((_, reply)) = waiting {
                    let _ = reply.send(Ok(outcome));
                }
            }
            Payload::State(state) => drop(process.cluster_view.set_cluster(state)),
            Payload::Frame { transfer, group, frame } => {
                return self.receive_frame(machine_id, from, transfer, group, frame);
            }
            Payload::FrameAck { transfer } => return self.schedule_frame(machine_id, transfer),
            Payload::SnapshotResult { transfer, delivered } => {
                return self.finish_transfer(machine_id, transfer, delivered);
            }
        }

        self.after_step(machine_id);
    }

    /// Breaks the connection that carries a forwarded request or its response. A response is lost,
    /// and a request is either lost or arrives after its sender has given up.
    pub(crate) fn break_connection(&mut self, sender: ProcessId, to: MachineId, packet: Packet) {
        let is_late = matches!(packet.payload, Payload::Request(_)) && self.prng.percent(75);
        let to = match self.process_on(to) {
            Some(process) if is_late => process,
            _ => return self.drop_packet(sender, packet),
        };

        let reset_us = self.prng.range(RESET_DELAY_US.0, RESET_DELAY_US.1);
        self.schedule(reset_us, Event::Disconnect(sender, packet.to));

        let lateness_us = *self.prng.pick(&LATENESS_US).expect("the list is not empty");
        let after_us = reset_us + self.prng.below(lateness_us);
        self.schedule(after_us, Event::DeliverLate { to, packet, sender });
    }

    /// Delivers a request whose connection has broken. The request is lost if its receiver has
    /// stopped, or if the faults have ended, because the final checks expect no more writes.
    pub(crate) fn deliver_late(&mut self, sender: ProcessId, to: ProcessId, packet: Packet) {
        if !self.healed && self.process(to).is_some() {
            self.invariants.counts.late_requests += 1;
            self.deliver(sender, to.machine, packet);
        }
    }

    /// Drops a packet. The processes that depend on the packet notice a broken connection.
    pub(crate) fn drop_packet(&mut self, sender: ProcessId, packet: Packet) {
        match packet.payload {
            Payload::Raft(_) if self.prng.percent(10) => {
                self.schedule_disconnect(sender, packet.to);
            }
            Payload::Raft(_) | Payload::Report(_) | Payload::State(_) => {}
            Payload::Request(ForwardRequest { id, .. }) => {
                // The request was not delivered, but the sender may not be able to tell.
                let knows = self.prng.percent(50);
                if knows && let Some(process) = self.process(sender) {
                    let waiting = process.outgoing.lock().expect(ONE_THREAD).waiting.remove(&id);
                    if let Some((_, reply)) = waiting {
                        let _ = reply.send(Err(Lost::NotSent));
                    }
                }
                self.schedule_disconnect(sender, packet.to);
            }
            Payload::Response { .. } => {
                if let Some(receiver) = self.machine_of(packet.to)
                    && let Some(receiver) = self.process_on(receiver)
                {
                    self.schedule_disconnect(receiver, packet.from);
                }
            }
            Payload::Frame { .. } | Payload::FrameAck { .. } | Payload::SnapshotResult { .. } => {}
        }
    }

    /// Publishes a process's changes. A new meta state goes to the process's Raft worker and to the
    /// other nodes, and a new report goes to the other nodes.
    pub(crate) fn publish_changes(&mut self, machine_id: MachineId) {
        let Some(machine) = self.machines.get_mut(&machine_id) else { return };
        let Some(process) = &mut machine.process else { return };
        let node = process.node;
        let id = process.id;

        let has_changed = process.states.has_changed().unwrap_or(false);
        let state = process.states.borrow_and_update().clone().filter(|_| has_changed);
        if let Some(state) = state {
            machine.cached_state = Some(state.clone());
            if let Some(removal_reason) = state.removal_reason(node) {
                return self.retire(machine_id, node, removal_reason);
            }
            process.groups.send(Input::Cluster(state.clone()));
            if state.meta.iter().any(|placement| placement.node == node) {
                let now_us = self.time.now_us();
                for to in peers(&state, node) {
                    let payload = Payload::State(state.clone());
                    self.send(id, Packet { from: node, to, payload }, now_us);
                }
            }
        }

        self.publish_report(machine_id);
    }

    fn publish_report(&mut self, machine_id: MachineId) {
        let genesis = self.genesis.clone();
        let now_us = self.time.now_us();
        let Some(process) = self.running_process(machine_id) else { return };
        if !process.reports.has_changed().unwrap_or(false) {
            return;
        }

        let node = process.node;
        let id = process.id;
        let report: LeaderReport = process.reports.borrow_and_update().clone();
        let receivers: Vec<NodeId> = match &process.cluster_view.topology().cluster {
            Some(state) => peers(state, node).collect(),
            None => {
                let members = genesis.members.iter().map(|member| member.node_id);
                members.filter(|member| *member != node).collect()
            }
        };

        for to in receivers {
            let payload = Payload::Report(Box::new(report.clone()));
            self.send(id, Packet { from: node, to, payload }, now_us);
        }
    }

    /// Makes a random other node send its meta state to the node on a machine.
    pub(crate) fn request_state(&mut self, machine_id: MachineId) {
        let others = self.running_processes().filter(|other| other.machine != machine_id);
        let others: Vec<ProcessId> = others.collect();
        let Some(other) = self.prng.pick(&others).copied() else { return };
        let Some(to) = self.running_process(machine_id).map(|process| process.node) else { return };
        if self.network.is_blocked(machine_id, other.machine) {
            return;
        }

        let Some(process) = self.process(other) else { return };
        let from = process.node;
        let state = process.cluster_view.topology().cluster.clone();
        if let Some(state) = state {
            let packet = Packet { from, to, payload: Payload::State(state) };
            self.send(other, packet, self.time.now_us());
        }
    }

    /// Stops a node that is no longer a member. If the node was removed gracefully, its disk is
    /// wiped.
    fn retire(&mut self, machine_id: MachineId, node: NodeId, removal_reason: RemovalReason) {
        self.log(format!(
            "machine {}: node {node} is no longer a member ({removal_reason:?})",
            machine_id.0
        ));
        self.crash(machine_id, Crash::Kill);
        if removal_reason == RemovalReason::Removed {
            self.replace_disk(machine_id);
        }
    }
}

/// Returns the other members that `node` is connected to.
fn peers(state: &ClusterState, node: NodeId) -> impl Iterator<Item = NodeId> {
    let members = state.members.iter();
    let connected = members.filter(|(_, member)| member.state != MemberState::Replaced);
    connected.map(|(id, _)| *id).filter(move |id| *id != node)
}
