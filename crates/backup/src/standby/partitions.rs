//! Sends protocol steps to a standby's partitions.

use flin_data::keys::PartitionState;
use flin_data::operation::{Refusal, Reply, Write};
use flin_data::restore::RestoreWrite;
use flin_data::standby::{Role, Standby, StandbyPhase, StandbyStatus, StandbyWrite};
use flin_storage::ids::{ClusterId, FeatureLevel, PartitionId};

use crate::cluster::{Layout, Positions, StandbyTarget, parse_cluster_id};
use crate::error::{Error, Result};
use crate::parallel;

/// The partition that decides each round. It is the first to start loading, and the last to open.
pub(super) const FIRST_PARTITION: PartitionId = PartitionId(0);

/// The partitions of a standby that was initialized from a particular backup, or of a source that
/// is handing over to its standby.
#[derive(Clone)]
pub(super) struct Partitions<'a> {
    target: &'a dyn StandbyTarget,
    /// The id of the standby cluster itself.
    pub cluster_id: ClusterId,
    pub count: usize,
    pub layout: Layout,
    /// See [`Standby::id`].
    pub id: u64,
}

impl<'a> Partitions<'a> {
    /// Returns the partitions of `target`. Until they are given an [id](Partitions::with_id), they
    /// can only be queried.
    pub fn of(target: &'a dyn StandbyTarget) -> Result<Self> {
        let Positions { cluster_id, ends, layout, .. } = target.positions()?;
        let cluster_id = parse_cluster_id(&cluster_id)?;
        Ok(Partitions { target, cluster_id, count: ends.len(), layout, id: 1 })
    }

    pub fn with_id(self, id: u64) -> Self {
        Partitions { id, ..self }
    }

    /// Checks that the nodes can store rows and apply log entries of `level`.
    pub fn check_level(&self, level: FeatureLevel) -> Result<()> {
        if level.data_level() <= self.target.positions()?.feature_level {
            return Ok(());
        }
        Err(Error::Refused(format!(
            "the archive has feature level {level}: upgrade the standby and finalize the upgrade"
        )))
    }

    /// Runs `work` for all partitions, and returns the results.
    pub fn map<T: Send>(&self, work: impl Fn(PartitionId) -> Result<T> + Sync) -> Result<Vec<T>> {
        let all: Vec<_> = (0..).map(PartitionId).take(self.count).collect();
        parallel::map(&all, |partition| work(*partition))
    }

    pub fn inquire(&self) -> Result<Vec<StandbyStatus>> {
        self.map(|partition| self.send(partition, StandbyWrite::Inquire))
    }

    pub fn send(&self, partition: PartitionId, step: StandbyWrite) -> Result<StandbyStatus> {
        let write = Write::Restore { id: self.id, write: RestoreWrite::Standby(step) };
        let reply = match self.target.restore_in(partition, write)? {
            Reply::Refused(Refusal::NeedsUpgrade | Refusal::NeedsLevel5) => {
                return Err(Error::Refused(Refusal::NeedsLevel5.to_string()));
            }
            Reply::Refused(refusal) => return Err(Error::Unavailable(refusal.to_string())),
            reply => reply,
        };

        let unknown = || Error::Unavailable(format!("partition {partition} has sent no status"));
        StandbyStatus::from_reply(reply).ok_or_else(unknown)
    }

    /// Sends a step to a partition, and checks that the partition belongs to this standby
    /// afterwards.
    pub fn step(&self, partition: PartitionId, step: StandbyWrite) -> Result<Standby> {
        self.standby(partition, self.send(partition, step)?.role)
    }

    pub fn standby(&self, partition: PartitionId, role: Role) -> Result<Standby> {
        match role {
            Role::Standby(standby) if standby.id != self.id => Err(standby_changed_error()),
            Role::Standby(standby) if standby.phase == StandbyPhase::Diverged => {
                Err(Error::StandbyDiverged(partition))
            }
            Role::Standby(standby) => Ok(*standby),
            _ => Err(standby_changed_error()),
        }
    }
}

/// Decodes the source's partition state. See [`Standby::source`].
pub(super) fn source_state(standby: &Standby) -> Result<PartitionState> {
    PartitionState::decode(standby.source.clone())
        .map_err(|error| Error::Refused(format!("use a newer version of this tool: {error}")))
}

/// Returns the role that the source's partition had at the point that a standby's partition has
/// reached. A partition that is not a standby counts as following a primary.
pub(super) fn source_role(status: &StandbyStatus) -> Result<Role> {
    match &status.role {
        Role::Standby(standby) => Ok(source_state(standby)?.role),
        _ => Ok(Role::Primary),
    }
}

pub(super) fn standby_changed_error() -> Error {
    Error::Unavailable("a client, another follower or a promotion has changed the standby".into())
}
