//! The faults that the nemesis can inject, and the roles of their targets.

use std::collections::BTreeSet;
use std::fmt;

use crate::ids::MachineId;
use crate::network::LinkFault;
use crate::prng::Prng;

/// A fault that the nemesis can inject.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// Kills the process.
    Kill,
    /// Cuts a machine's power. An arbitrary part of the unsynced writes is lost or torn.
    PowerLoss,
    /// Cuts the power after this many more disk operations, so that it fails in the middle of a
    /// Raft round.
    PowerLossAfterWrites(u8),
    /// Cuts the power to all machines simultaneously.
    ClusterPowerLoss,
    /// Kills a majority of the processes simultaneously.
    KillMajority,
    /// Makes a sync fail. The data that it should have saved never reaches the disk.
    SyncError,
    /// Makes a write fail.
    WriteError,
    /// Makes the engine fail.
    EngineError,
    /// Fills the disk for this many milliseconds.
    FullDisk(u16),
    /// Makes all log reads fail for this many milliseconds.
    ReadErrors(u16),
    /// Slows the disk down for two seconds, during which every sync takes this many milliseconds.
    SlowDisk(u16),
    /// Pauses the process for this many milliseconds (SIGSTOP).
    Pause(u16),
    /// Suspends the machine for this many milliseconds, during which its monotonic clock does not
    /// advance. In a plan that [hides pauses](crate::plan::Plan::hides_pauses), no clock does.
    Suspend(u16),
    /// Makes the wall clock jump so that it is off by this many milliseconds.
    ClockJump(i32),
    /// Makes the wall clock jump far ahead and later return. All such faults in a run hit the same
    /// machine.
    FarClockJump {
        /// How far the clock jumps, in seconds.
        ahead_s: u32,
        /// How long the clock stays ahead, in milliseconds.
        for_ms: u16,
    },
    /// Makes both clocks drift by this many parts per million.
    ClockDrift(i32),
    /// Isolates a machine for this many milliseconds.
    Isolate(u16),
    /// Drops everything that is sent to a machine.
    BlockInbound(u16),
    /// Drops everything that a machine sends.
    BlockOutbound(u16),
    /// Splits the machines into two halves, leaving one machine that can reach both.
    Bridge(u16),
    /// Lets every machine reach only its two neighbours.
    Ring(u16),
    /// Drops Raft messages.
    PacketLoss(u16),
    /// Duplicates and reorders Raft messages.
    Reorder(u16),
    /// Delays all packets.
    Delay(u16),
    /// Breaks connections, so that forwarded requests are lost or late, or lose their responses.
    BreakConnections(u16),
    /// Delays each request that a machine forwards by a different time.
    SlowRequests(u16),
    /// Interrupts and corrupts snapshot transfers.
    SnapshotFaults(u16),
    /// Repeatedly transfers all of a node's leaderships away and back again.
    LeaderTransfers(u16),
    /// Replaces a disk with an empty one, and its node with a new one.
    DiskLoss,
    /// Corrupts the log while the node is down. If the node detects the corruption, it repairs
    /// itself.
    BitRot,
    /// Starts copies of a running node, and takes a snapshot of its disk.
    Clone,
    /// Adds a member.
    Join,
    /// Drains a member and removes it.
    Leave,
}

/// A disaster at the end of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disaster {
    /// One machine's disk is rolled back to its state at the time of a [`Fault::Clone`].
    Rollback,
    /// Two machines lose their disks, and an administrator forces a recovery.
    QuorumLoss,
}

/// An action that ends one of a fault's effects.
#[derive(Clone, Debug)]
pub(crate) enum FaultEnd {
    /// Unblocks links.
    Unblock(BTreeSet<(MachineId, MachineId)>),
    /// Removes a fault from all links.
    RestoreLinks(LinkFault),
    /// Resumes a machine.
    Resume(MachineId),
    /// Lets log reads succeed again.
    RestoreReads(MachineId),
    /// Reverts a wall clock's far jump.
    RestoreClock(MachineId),
    /// Frees space on a full disk.
    FreeDisk(MachineId),
    /// Ends a machine's oldest slow-disk fault. All of these faults last equally long.
    RestoreSync(MachineId),
    /// Lets snapshot transfers succeed again.
    RestoreSnapshots,
    /// Transfers a node's leaderships `away` or back, and then schedules `steps` more transfers.
    NextTransfer { machine_id: MachineId, steps: u64, away: bool },
    /// Replaces a corrupted disk, unless it has already been replaced.
    ReplaceDisk { machine_id: MachineId, disk_id: u64 },
}

/// The role of a node that a fault is injected into.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// The node leads a partition.
    Leader,
    /// The node is a follower for a partition.
    Follower,
    /// The node hosts a learner replica.
    Learner,
    /// The node leads the meta group.
    MetaLeader,
}

impl Role {
    /// All roles.
    pub const ALL: [Role; 4] = [Role::Leader, Role::Follower, Role::Learner, Role::MetaLeader];

    /// Returns a random role.
    pub fn random(prng: &mut Prng) -> Role {
        *prng.pick(&Role::ALL).unwrap_or(&Role::Leader)
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Role::Leader => "leader",
            Role::Follower => "follower",
            Role::Learner => "learner",
            Role::MetaLeader => "meta leader",
        })
    }
}

impl Fault {
    /// The number of fault kinds that [`Fault::random`] chooses from.
    pub const KINDS: usize = 28;

    /// Returns a random fault. The fault skews wall clocks by at most `clock_error_ms` in either
    /// direction, where 0 means that there is no limit.
    pub fn random(prng: &mut Prng, clock_error_ms: u64) -> Fault {
        let ms = |prng: &mut Prng| u16::try_from(prng.range(50, 4_000)).unwrap_or(50);
        match prng.below(Fault::KINDS as u64) {
            0 => Fault::Kill,
            1 => Fault::PowerLoss,
            2 => Fault::PowerLossAfterWrites(u8::try_from(prng.below(12)).unwrap_or(0)),
            3 => Fault::ClusterPowerLoss,
            4 => Fault::KillMajority,
            5 => Fault::SyncError,
            6 => Fault::WriteError,
            7 => Fault::EngineError,
            8 => Fault::FullDisk(ms(prng)),
            9 => Fault::SlowDisk(u16::try_from(prng.range(10, 400)).unwrap_or(10)),
            10 => Fault::Pause(ms(prng)),
            11 => Fault::Suspend(ms(prng)),
            12 => Fault::ClockJump(jump_ms(prng, clock_error_ms)),
            13 => Fault::ClockDrift(drift_ppm(prng, clock_error_ms)),
            14 => Fault::Isolate(ms(prng)),
            15 => Fault::BlockInbound(ms(prng)),
            16 => Fault::BlockOutbound(ms(prng)),
            17 => Fault::Bridge(ms(prng)),
            18 => Fault::Ring(ms(prng)),
            19 => Fault::PacketLoss(ms(prng)),
            20 => Fault::Reorder(ms(prng)),
            21 => Fault::Delay(ms(prng)),
            22 => Fault::SnapshotFaults(ms(prng)),
            23 => Fault::LeaderTransfers(ms(prng)),
            24 => Fault::DiskLoss,
            25 => Fault::BitRot,
            26 => Fault::Join,
            _ => Fault::Leave,
        }
    }

    /// Returns a clock jump of between 10 seconds and one day. Some jumps end before the node
    /// transfers its leaderships away, and some end afterwards.
    pub fn far_jump(prng: &mut Prng) -> Fault {
        let ahead_s_max = *prng.pick(&[60, 3_600, 86_400]).unwrap_or(&60);
        Fault::FarClockJump {
            ahead_s: u32::try_from(prng.range(10, ahead_s_max)).unwrap_or(10),
            for_ms: u16::try_from(prng.range(200, 5_000)).unwrap_or(200),
        }
    }

    /// Returns whether this is a [`Fault::FarClockJump`].
    pub fn is_far_jump(&self) -> bool {
        matches!(self, Fault::FarClockJump { .. })
    }

    /// Returns whether the fault makes its target stop responding immediately.
    pub(crate) fn silences_its_target(&self) -> bool {
        matches!(
            self,
            Fault::Kill
                | Fault::PowerLoss
                | Fault::Pause(_)
                | Fault::Suspend(_)
                | Fault::Isolate(_)
        )
    }

    /// Returns whether the fault affects the whole cluster instead of a single node.
    pub fn is_global(&self) -> bool {
        matches!(
            self,
            Fault::ClusterPowerLoss
                | Fault::KillMajority
                | Fault::Bridge(_)
                | Fault::Ring(_)
                | Fault::PacketLoss(_)
                | Fault::Reorder(_)
                | Fault::Delay(_)
                | Fault::BreakConnections(_)
                | Fault::SnapshotFaults(_)
                | Fault::Join
                | Fault::Leave
        )
    }

    /// Returns the name of the fault's kind.
    pub fn kind(&self) -> &'static str {
        match self {
            Fault::Kill => "kill",
            Fault::PowerLoss => "power loss",
            Fault::PowerLossAfterWrites(_) => "power loss in a raft round",
            Fault::ClusterPowerLoss => "power loss of all",
            Fault::KillMajority => "majority kill",
            Fault::SyncError => "sync error",
            Fault::WriteError => "write error",
            Fault::EngineError => "engine error",
            Fault::FullDisk(_) => "full disk",
            Fault::ReadErrors(_) => "read errors",
            Fault::SlowDisk(_) => "slow disk",
            Fault::Pause(_) => "pause",
            Fault::Suspend(_) => "suspend",
            Fault::ClockJump(_) => "clock jump",
            Fault::FarClockJump { .. } => "far clock jump",
            Fault::ClockDrift(_) => "clock drift",
            Fault::Isolate(_) => "isolate",
            Fault::BlockInbound(_) => "inbound partition",
            Fault::BlockOutbound(_) => "outbound partition",
            Fault::Bridge(_) => "bridge partition",
            Fault::Ring(_) => "ring partition",
            Fault::PacketLoss(_) => "packet loss",
            Fault::Reorder(_) => "packet reordering",
            Fault::Delay(_) => "packet delay",
            Fault::BreakConnections(_) => "broken connections",
            Fault::SlowRequests(_) => "slow requests",
            Fault::SnapshotFaults(_) => "snapshot faults",
            Fault::LeaderTransfers(_) => "leader transfers",
            Fault::DiskLoss => "disk loss",
            Fault::BitRot => "bit rot",
            Fault::Clone => "clone",
            Fault::Join => "join",
            Fault::Leave => "leave",
        }
    }
}

fn jump_ms(prng: &mut Prng, clock_error_ms: u64) -> i32 {
    let max = if clock_error_ms == 0 { 3_600_000 } else { clock_error_ms };
    let by = i32::try_from(prng.below(max)).unwrap_or(0);
    if prng.percent(50) { by } else { -by }
}

fn drift_ppm(prng: &mut Prng, clock_error_ms: u64) -> i32 {
    // A run lasts a few minutes at most, so the accumulated drift stays within the allowed clock
    // error.
    let max = if clock_error_ms == 0 { 100_000 } else { clock_error_ms / 2 };
    let ppm = i32::try_from(prng.below(max + 1)).unwrap_or(0);
    if prng.percent(50) { ppm } else { -ppm }
}
