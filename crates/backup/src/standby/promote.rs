//! Promotes a standby, which opens it to clients.
//!
//! A promotion completes the last round, closes the first partition to further rounds, and finishes
//! the source's transactions by the same rule as a restore. The partitions are only opened after
//! that. Every step can be retried, because a transaction that has been finished in some partitions
//! gets the same outcome in the remaining partitions.

use flin_data::keys::PartitionState;
use flin_data::standby::{Role, StandbyPhase, StandbyStatus, StandbyWrite};
use flin_data::transaction::Phase;

use super::cursor::Cursor;
use super::partitions::{FIRST_PARTITION, Partitions, source_state, standby_changed_error};
use super::{ClusterState, Follower, Moment, OnGap, Round};
use crate::error::{Error, Result};
use crate::restore::cut;

/// The number of log indexes that a promotion skips in each partition, because the source may have
/// issued more ids and versions after the point in time that the standby has reached. This
/// corresponds to an hour of continuous writes.
const SKIPPED_INDEXES: u64 = 1 << 24;

impl Follower<'_> {
    /// Returns whether the standby is being promoted or has been promoted.
    ///
    /// # Errors
    /// Returns [`Error::Refused`] if no follower has made the cluster a standby, or any error from
    /// the cluster.
    pub fn has_begun_promotion(&mut self) -> Result<bool> {
        match self.inquire()? {
            ClusterState::NoStandby(_) => {
                Err(Error::Refused("the cluster is not a standby".into()))
            }
            found => Ok(matches!(found, ClusterState::Promoting(..) | ClusterState::Promoted(_))),
        }
    }

    /// Returns whether the cluster was promoted with all the data of a demoted source.
    ///
    /// # Errors
    /// Returns any error from the cluster.
    pub fn has_succeeded_demotion(&self) -> Result<bool> {
        let statuses = Partitions::of(self.target)?.inquire()?;
        Ok(statuses.iter().all(|status| matches!(status.role, Role::Promoted { token: 1.. })))
    }

    /// Runs one round towards `time_ms`, and returns whether the standby has now applied the
    /// archive up to that time or to its end. This never discards the standby's data.
    ///
    /// # Errors
    /// Returns the same errors as [`Follower::round`].
    pub fn catch_up_once(&mut self, time_ms: u64) -> Result<bool> {
        let round = self.next_round(OnGap::Stop)?;
        let has_reached = self.moment.as_ref().is_none_or(|moment| moment.time_ms >= time_ms);
        Ok(round != Round::Advanced || has_reached)
    }

    /// Promotes the standby with the data that it currently has, and returns the moment of that
    /// data. This does not access the store, and can safely be retried. Call
    /// [`Follower::finish_promotion`] afterwards.
    ///
    /// # Errors
    /// Returns [`Error::Refused`] if the cluster has not yet caught up to any consistent point in a
    /// source's history, or any error from the cluster.
    pub fn promote(&mut self) -> Result<Moment> {
        let (partitions, cursor) = loop {
            match self.inquire()? {
                ClusterState::Following(partitions, cursor, _) => {
                    self.reach(&partitions, &cursor)?;
                    // If a follower has decided another round in the meantime, the next iteration
                    // completes it.
                    partitions
                        .step(FIRST_PARTITION, StandbyWrite::Close { round: cursor.round })?;
                }
                ClusterState::Promoting(partitions, cursor) => break (partitions, cursor),
                ClusterState::Promoted(cursor) => {
                    self.users.recover_default(cursor.users.as_ref(), self.target)?;
                    return Ok(cursor.moment());
                }
                ClusterState::NoStandby(_) | ClusterState::Loading(_) => {
                    return Err(Error::Refused(
                        "the cluster is not a standby, or has not loaded a complete backup yet"
                            .into(),
                    ));
                }
            }
        };

        self.current = None;
        resolve_transactions(&partitions, &cursor)?;
        self.users.copy_default(cursor.users.as_ref(), self.target)?;
        open(&partitions, cursor.index_max + SKIPPED_INDEXES)?;
        Ok(cursor.moment())
    }

    /// Gives `default` the permissions that it has in the source, if [`Follower::promote`] could
    /// not do so without locking itself out. This must be the last request to the cluster.
    ///
    /// # Errors
    /// Returns any error from the cluster.
    pub fn finish_promotion(&mut self) -> Result<()> {
        self.users.copy_pending_default(self.target)
    }
}

/// Returns the source's record for each partition. A partition that has already been opened to
/// clients gets a blank record, because it has no unfinished transactions from the source.
fn sources(statuses: &[StandbyStatus]) -> Result<Vec<PartitionState>> {
    let source = |status: &StandbyStatus| match &status.role {
        Role::Standby(standby) => source_state(standby),
        _ => Ok(PartitionState::blank()),
    };
    statuses.iter().map(source).collect()
}

fn resolve_transactions(partitions: &Partitions<'_>, cursor: &Cursor) -> Result<()> {
    let statuses = partitions.inquire()?;
    let committed: Vec<_> =
        cut::committed(&sources(&statuses)?, &cursor.forgotten_ids()).into_iter().collect();

    partitions.map(|partition| {
        let mut role = statuses[usize::from(partition.0)].role.clone();
        while matches!(role, Role::Standby(_)) {
            let standby = partitions.standby(partition, role)?;
            let entries = source_state(&standby)?.transactions.entries;
            if standby.phase == StandbyPhase::Promoting
                && entries.values().all(|entry| entry.phase == Phase::Committed)
            {
                break;
            }
            let committed =
                committed.iter().filter(|id| entries.contains_key(id)).copied().collect();
            role = partitions.send(partition, StandbyWrite::Resolve { committed })?.role;
        }
        Ok(())
    })?;
    Ok(())
}

fn open(partitions: &Partitions<'_>, index_offset: u64) -> Result<()> {
    let open =
        |partition| match partitions.send(partition, StandbyWrite::Open { index_offset })?.role {
            Role::Standby(_) => Err(standby_changed_error()),
            _ => Ok(()),
        };
    partitions
        .map(|partition| if partition == FIRST_PARTITION { Ok(()) } else { open(partition) })?;
    open(FIRST_PARTITION)
}
