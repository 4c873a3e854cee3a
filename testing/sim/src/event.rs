//! The events of a simulation.

use flin_groups::snapshot::Transfer;
use flin_storage::ids::NodeId;

use crate::fault::FaultEnd;
use crate::ids::{MachineId, ProcessId};
use crate::network::Packet;

/// Something that happens at a certain time. An event for a process that has ended by then is
/// ignored.
pub(crate) enum Event {
    /// A packet arrives.
    Deliver { to: MachineId, packet: Packet, sender: ProcessId, sent_us: u64 },
    /// The raft worker of a process runs one round.
    RunWorker(ProcessId),
    /// The executor of a process runs.
    RunExecutor(ProcessId),
    /// The installer of a process does a job.
    RunInstaller(ProcessId),
    /// A node gets the meta state of another node.
    PullState(ProcessId),
    /// A node checks the size of its log.
    CompactLog(ProcessId),
    /// A node notices that its connection to a peer broke.
    Disconnect(ProcessId, NodeId),
    /// A node starts to send a snapshot.
    StartSnapshot(ProcessId, Transfer),
    /// A node sends the next frame of a transfer.
    SendFrame(ProcessId, u64),
    /// A snapshot transfer times out at its sender.
    SnapshotTimeout(ProcessId, u64),
    /// The node on a machine is started again.
    Restart(MachineId),
    /// The planned fault with this index is injected. The second number is how long it has waited
    /// for a target, in microseconds.
    InjectFault(usize, u64),
    /// A fault hits a machine that has just applied a step of a hand-over.
    DisturbHandover(MachineId),
    /// An effect of a fault ends.
    EndFault(FaultEnd),
}

impl Event {
    /// A number for the fingerprint of a run, different for different kinds and machines.
    pub(crate) fn number(&self) -> u64 {
        let (kind, machine) = match self {
            Event::Deliver { to, packet, .. } => (packet.to.0 << 8, *to),
            Event::RunWorker(process) => (1, process.machine),
            Event::RunExecutor(process) => (2, process.machine),
            Event::PullState(process) => (3, process.machine),
            Event::CompactLog(process) => (4, process.machine),
            Event::Disconnect(process, peer) => (5 + (peer.0 << 8), process.machine),
            Event::StartSnapshot(process, ..) => (6, process.machine),
            Event::SnapshotTimeout(process, _) => (7, process.machine),
            Event::Restart(machine) => (8, *machine),
            Event::InjectFault(index, _) => (9 + ((*index as u64) << 8), MachineId(0)),
            Event::EndFault(_) => (10, MachineId(0)),
            Event::DisturbHandover(machine) => (11, *machine),
            Event::RunInstaller(process) => (12, process.machine),
            Event::SendFrame(process, _) => (13, process.machine),
        };
        (kind << 8) | u64::from(machine.0)
    }

    /// The machine whose pause defers the event, if any does.
    pub(crate) fn runs_on(&self) -> Option<MachineId> {
        match self {
            Event::Deliver { to, .. } => Some(*to),
            Event::RunWorker(process)
            | Event::RunExecutor(process)
            | Event::RunInstaller(process)
            | Event::SendFrame(process, _)
            | Event::PullState(process)
            | Event::CompactLog(process)
            | Event::Disconnect(process, _)
            | Event::StartSnapshot(process, ..)
            | Event::SnapshotTimeout(process, _) => Some(process.machine),
            Event::Restart(_)
            | Event::InjectFault(..)
            | Event::DisturbHandover(_)
            | Event::EndFault(_) => None,
        }
    }
}
