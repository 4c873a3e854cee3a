//! Transfers snapshots between machines, frame by frame.

use flin_groups::snapshot::{
    Incoming, SnapshotContent, StageError, Transfer, TransferIdentity, TransferProgress,
    pair_bytes, read_frames, read_handshake,
};
use flin_groups::{Fatal, Input};
use flin_proto::peer::SnapshotFrame;
use flin_proto::peer::snapshot_frame::Frame;
use flin_replica::Message;
use flin_storage::ids::{GroupId, NodeId};
use tokio::sync::oneshot;

use crate::event::Event;
use crate::ids::{MachineId, ProcessId};
use crate::machine::{IncomingSnapshot, OutgoingSnapshot};
use crate::network::{Packet, Payload};
use crate::outgoing::ONE_THREAD;
use crate::runtime::Owner;
use crate::simulator::Simulator;

/// How long a transfer may take, on top of the time for its frames and its installation.
const TIMEOUT_US: u64 = 5_000_000;

impl Simulator {
    /// Starts sending a snapshot.
    pub(crate) fn start_snapshot(&mut self, id: ProcessId, transfer: Transfer) {
        self.transfers += 1;
        let number = self.transfers;
        let Some(process) = self.process(id).filter(|_| !transfer.cancel.is_cancelled()) else {
            return;
        };

        let Message { group, to, .. } = transfer.message;
        let is_rival = |OutgoingSnapshot { transfer: other, .. }: &OutgoingSnapshot| {
            (other.message.group, other.message.to) == (group, to) && !other.cancel.is_cancelled()
        };
        let has_rival = process.outgoing_snapshots.values().any(is_rival);

        let mut frames = Vec::new();
        let read = read_frames(&*process.engine, &transfer, &mut |frame| {
            frames.push(frame);
            true
        });
        frames.reverse();
        let steps = frames.len() as u64 + 1;
        process.outgoing_snapshots.insert(number, OutgoingSnapshot { transfer, frames });

        if has_rival {
            self.invariants.report_violation(format!(
                "machine {} sends two snapshots to replica {to} of group {group} at a time",
                id.machine.0
            ));
        }
        if read.is_err() {
            return self.abort_transfer(id, number);
        }

        let timeout_us = TIMEOUT_US + steps * self.snapshot_step_us;
        self.schedule(timeout_us, Event::SnapshotTimeout(id, number));
        self.send_frame(id, number);
    }

    /// Schedules the next frame of a transfer after a random delay.
    pub(crate) fn schedule_frame(&mut self, machine_id: MachineId, transfer: u64) {
        let after_us = self.prng.below(self.snapshot_step_us);
        let Some(id) = self.process_on(machine_id) else { return };
        self.schedule(after_us, Event::SendFrame(id, transfer));
    }

    /// Sends the next frame of a transfer.
    pub(crate) fn send_frame(&mut self, id: ProcessId, transfer: u64) {
        let interrupted = self.snapshot_faults > 0 && self.prng.percent(30);
        let corrupted = self.snapshot_faults > 0 && self.prng.percent(20);
        let now_us = self.time.now_us();
        let Some(process) = self.process(id) else { return };
        let node = process.node;
        let Some(snapshot) = process.outgoing_snapshots.get_mut(&transfer) else { return };
        let to = snapshot.transfer.node;
        let group = snapshot.transfer.message.group;
        let Some(mut frame) = snapshot.frames.pop() else { return };
        snapshot.transfer.meter.add_acknowledged(pair_bytes(&frame), snapshot.frames.is_empty());

        if snapshot.transfer.cancel.is_cancelled() {
            self.invariants.counts.snapshots_cancelled += 1;
            return self.abort_transfer(id, transfer);
        }
        if interrupted {
            self.invariants.counts.snapshots_interrupted += 1;
            return self.abort_transfer(id, transfer);
        }

        if corrupted && let Some(Frame::Pairs(pairs)) = &mut frame.frame {
            corrupt(&mut pairs.values, transfer);
        }
        let payload = Payload::Frame { transfer, group, frame };
        self.send(id, Packet { from: node, to, payload }, now_us);
    }

    /// Receives a frame and responds to it.
    pub(crate) fn receive_frame(
        &mut self,
        machine_id: MachineId,
        from: NodeId,
        transfer: u64,
        group: GroupId,
        frame: SnapshotFrame,
    ) {
        let staged = self.stage_frame(machine_id, from, transfer, group, frame);
        let Some(process) = self.running_process(machine_id) else { return };
        let node = process.node;
        let id = process.id;
        let payload = match staged {
            Ok(Some((identity, content))) => {
                return self.install_snapshot(machine_id, transfer, identity, content);
            }
            Ok(None) => Payload::FrameAck { transfer },
            Err(error) => {
                process.incoming_snapshots.retain(|_, incoming| incoming.transfer != transfer);
                if let StageError::Engine(error) = error {
                    return self.fail(machine_id, &Fatal::Engine(error));
                }
                self.invariants.counts.snapshots_refused += 1;
                Payload::SnapshotResult { transfer, delivered: false }
            }
        };
        self.send(id, Packet { from: node, to: from, payload }, self.time.now_us());
        self.after_step(machine_id);
    }

    /// Stages a frame. Returns the snapshot's content once it is complete.
    fn stage_frame(
        &mut self,
        machine_id: MachineId,
        from: NodeId,
        transfer: u64,
        group: GroupId,
        frame: SnapshotFrame,
    ) -> Result<Option<(TransferIdentity, SnapshotContent)>, StageError> {
        let has_no_space = self.prng.percent(self.no_space_percent);
        let machine = self.machines.get_mut(&machine_id).expect("the machine received a frame");
        let process = machine.process.as_mut().expect("the process received a frame");

        if matches!(frame.frame, Some(Frame::Head(_))) {
            // Each Raft group has at most one incoming transfer. A new transfer replaces an
            // incomplete one, whose sender may be gone. It is rejected while Raft is still deciding
            // whether to install a complete one.
            let current = process.incoming_snapshots.get(&group);
            if current.is_some_and(|incoming| incoming.staging.is_none()) {
                return Err(StageError::Malformed);
            }

            let identity = read_handshake(from, Some(frame))?.identity;
            if has_no_space {
                let message = identity.message.clone();
                let done = oneshot::channel().0;
                process.groups.send(Input::DiscardForSnapshot { message, done });
            }
            let staging = Some(Incoming::begin(&*process.engine, identity)?);
            process.incoming_snapshots.insert(group, IncomingSnapshot { transfer, staging });
            return Ok(None);
        }

        let incoming = process.incoming_snapshots.get_mut(&group);
        let incoming = incoming.filter(|incoming| incoming.transfer == transfer);
        let incoming = incoming.ok_or(StageError::NoHead)?;
        let staging = incoming.staging.take().ok_or(StageError::Malformed)?;
        match staging.take(frame)? {
            TransferProgress::More(more) => {
                incoming.staging = Some(more);
                Ok(None)
            }
            TransferProgress::Complete(identity, content) => Ok(Some((identity, content))),
        }
    }

    /// Passes a complete snapshot's message to Raft, and notifies the sender once Raft has decided
    /// whether to install it.
    fn install_snapshot(
        &mut self,
        machine_id: MachineId,
        transfer: u64,
        identity: TransferIdentity,
        content: SnapshotContent,
    ) {
        let spawner = self.spawner();
        let Some(process) = self.running_process(machine_id) else { return };
        let node = process.node;
        let TransferIdentity { sender, message, .. } = identity;
        let (done, decided) = oneshot::channel();
        process.groups.send(Input::Staged { message, content, done });

        let outgoing = process.outgoing.clone();
        spawner.spawn(Owner::Process(machine_id), async move {
            let delivered = decided.await.is_ok();
            let payload = Payload::SnapshotResult { transfer, delivered };
            let packet = Packet { from: node, to: sender, payload };
            let mut outgoing = outgoing.lock().expect(ONE_THREAD);
            outgoing.packets.push((packet, false));
            outgoing.decided.push(transfer);
        });
        self.after_step(machine_id);
    }

    /// Finishes a transfer on the sender's side, and reports the result to Raft.
    pub(crate) fn finish_transfer(
        &mut self,
        machine_id: MachineId,
        transfer: u64,
        delivered: bool,
    ) {
        let Some(process) = self.running_process(machine_id) else { return };
        let Some(snapshot) = process.outgoing_snapshots.remove(&transfer) else { return };
        let Transfer { id, node: to, message, .. } = snapshot.transfer;
        let result = if delivered { Ok(()) } else { Err("it was refused or broke off".to_owned()) };
        process.groups.send(Input::SnapshotSent { group: message.group, transfer: id, result });
        if delivered {
            self.invariants.counts.snapshots += 1;
        }

        if let Some(receiver) = self.machine_of(to)
            && let Some(process) = self.running_process(receiver)
        {
            // Keep a complete snapshot, because Raft is still deciding whether to install it.
            process
                .incoming_snapshots
                .retain(|_, incoming| incoming.transfer != transfer || incoming.staging.is_none());
        }
        self.after_step(machine_id);
    }

    /// Aborts a transfer on the sender's side, which closes the connection.
    pub(crate) fn abort_transfer(&mut self, id: ProcessId, transfer: u64) {
        if self.process(id).is_some() {
            self.finish_transfer(id.machine, transfer, false);
        }
    }

    /// Aborts the transfers from a node that has stopped.
    pub(crate) fn abort_transfers_from(&mut self, node: NodeId) {
        for machine in self.machines.values_mut() {
            let Some(process) = &mut machine.process else { continue };
            // Keep a complete snapshot, because Raft is still deciding whether to install it.
            process.incoming_snapshots.retain(|_, incoming| {
                incoming.staging.as_ref().is_none_or(|staging| staging.identity().sender != node)
            });
        }
    }
}

/// Flips a bit in one of the values. For most values, only the checksum can detect this.
fn corrupt(values: &mut [bytes::Bytes], choice: u64) {
    let skipped = choice as usize % values.len().max(1);
    if let Some(value) = values.iter_mut().skip(skipped).find(|value| !value.is_empty()) {
        let mut corrupted = value.to_vec();
        corrupted[value.len() - 1] ^= 1;
        *value = corrupted.into();
    }
}
