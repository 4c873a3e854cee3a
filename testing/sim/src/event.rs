//! The events of a simulation.

use flin_groups::snapshot::Transfer;
use flin_storage::ids::NodeId;

use crate::fault::FaultEnd;
use crate::ids::{MachineId, ProcessId};
use crate::network::Packet;
use crate::upgrade::UpgradeStep;

/// An event that is scheduled for a specific time. An event for a process that has stopped by then
/// is ignored.
pub(crate) enum Event {
    /// A packet arrives.
    Deliver { to: MachineId, packet: Packet, sender: ProcessId, sent_us: u64 },
    /// A forwarded request arrives after its sender has noticed that the connection broke.
    DeliverLate { to: ProcessId, packet: Packet, sender: ProcessId },
    /// A process's Raft worker runs one round.
    RunWorker(ProcessId),
    /// A process's executor runs.
    RunExecutor(ProcessId),
    /// A process's installer runs one job.
    RunInstaller(ProcessId),
    /// A node fetches the meta state from another node.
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
    /// The node on a machine is restarted.
    Restart(MachineId),
    /// The planned fault with this index is injected. The second field is how long the fault has
    /// been waiting for a target, in microseconds.
    InjectFault(usize, u64),
    /// A fault hits a machine that has just applied a handover step or marked its disk.
    InjectExtraFault(MachineId),
    /// An administrator takes the next step of an upgrade.
    Upgrade(UpgradeStep),
    /// One of a fault's effects ends.
    EndFault(FaultEnd),
}

impl Event {
    /// Returns the event's contribution to the run's fingerprint. The number differs between event
    /// kinds and between machines.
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
            Event::InjectExtraFault(machine) => (11, *machine),
            Event::RunInstaller(process) => (12, process.machine),
            Event::SendFrame(process, _) => (13, process.machine),
            Event::Upgrade(_) => (14, MachineId(0)),
            Event::DeliverLate { to, .. } => (15, to.machine),
        };
        (kind << 8) | u64::from(machine.0)
    }

    /// Returns the machine that the event runs on, if any. The event is deferred while that machine
    /// is paused.
    pub(crate) fn runs_on(&self) -> Option<MachineId> {
        match self {
            Event::Deliver { to, .. } => Some(*to),
            Event::DeliverLate { to, .. } => Some(to.machine),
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
            | Event::InjectExtraFault(_)
            | Event::Upgrade(_)
            | Event::EndFault(_) => None,
        }
    }
}
