//! Opens a standby for clients.
//!
//! It completes the last round, closes the first partition to further ones, and ends the
//! transactions of the source by the rule of a restore. Only then do the partitions open. Each step
//! may be repeated: a transaction that is finished in some partitions gets the same outcome in the
//! others.

use flin_data::keys::PartitionState;
use flin_data::standby::{Role, StandbyPhase, StandbyStatus, StandbyWrite};
use flin_data::transaction::Phase;

use super::cursor::Cursor;
use super::partitions::{FIRST, Partitions, overtaken, source_of};
use super::{Follower, Found, Moment, OnGap, Round};
use crate::error::{Error, Result};
use crate::restore::cut;

/// The source may have given out ids and versions after the moment of the standby. A promotion
/// skips those of so many entries in each partition, which is an hour of writes without a pause.
const SKIPPED_INDEXES: u64 = 1 << 24;

impl Follower<'_> {
    /// Whether the standby is being promoted, or was.
    ///
    /// # Errors
    /// [`Error::Refused`] if no follower has made the cluster a standby, and those of the cluster.
    pub fn has_begun_promotion(&mut self) -> Result<bool> {
        match self.inquire()? {
            Found::NoStandby => Err(Error::Refused("the cluster is no standby".into())),
            found => Ok(matches!(found, Found::Promoting(..) | Found::Promoted(_))),
        }
    }

    /// Whether the source was demoted at the moment of the standby, which then has all its writes.
    /// A moment before `since_ms` does not count, because that demotion may have been undone.
    ///
    /// # Errors
    /// Those of the cluster.
    pub fn has_demotion(&self, since_ms: u64) -> Result<bool> {
        let recent = self.current.as_ref().filter(|(_, cursor)| cursor.time_ms >= since_ms);
        let Some((partitions, _)) = recent else { return Ok(false) };
        let sources = sources(&partitions.inquire()?)?;
        Ok(sources.iter().all(|source| matches!(source.role, Role::Demoted { .. })))
    }

    /// Takes what the archive has up to `time_ms`. It never discards the data of the standby.
    ///
    /// # Errors
    /// As [`Follower::round`].
    pub fn catch_up(&mut self, time_ms: u64) -> Result<()> {
        self.recover()?;
        while self.current.is_some()
            && self.next_round(OnGap::Stop)? == Round::Advanced
            && self.moment.as_ref().is_some_and(|moment| moment.time_ms < time_ms)
        {}
        Ok(())
    }

    /// Promotes the standby with what it has, and returns that moment. It needs no store, and may
    /// be repeated.
    ///
    /// # Errors
    /// [`Error::Refused`] if the cluster has no complete moment of a source, and those of the
    /// cluster.
    pub fn promote(&mut self) -> Result<Moment> {
        let (partitions, cursor) = loop {
            match self.inquire()? {
                Found::Following(partitions, cursor) => {
                    self.reach(&partitions, &cursor)?;
                    // If a follower has decided another round, that is completed next.
                    partitions.step(FIRST, StandbyWrite::Close { round: cursor.round })?;
                }
                Found::Promoting(partitions, cursor) => break (partitions, cursor),
                Found::Promoted(cursor) => return Ok(cursor.moment()),
                Found::NoStandby | Found::Loading => {
                    return Err(Error::Refused(
                        "the cluster is no standby, or has not loaded a whole backup yet".into(),
                    ));
                }
            }
        };
        self.current = None;
        resolve(&partitions, &cursor)?;
        open(&partitions, cursor.index_max + SKIPPED_INDEXES)?;
        Ok(cursor.moment())
    }
}

/// The records of the source. A partition that is open has no transaction of it left.
fn sources(statuses: &[StandbyStatus]) -> Result<Vec<PartitionState>> {
    let source = |status: &StandbyStatus| match &status.role {
        Role::Standby(standby) => source_of(standby),
        _ => Ok(PartitionState::blank()),
    };
    statuses.iter().map(source).collect()
}

fn resolve(partitions: &Partitions<'_>, cursor: &Cursor) -> Result<()> {
    let statuses = partitions.inquire()?;
    let committed: Vec<_> =
        cut::committed(&sources(&statuses)?, &cursor.forgotten_ids()).into_iter().collect();
    partitions.map(|partition| {
        let mut role = statuses[usize::from(partition.0)].role.clone();
        while matches!(role, Role::Standby(_)) {
            let standby = partitions.standby(partition, role)?;
            let entries = source_of(&standby)?.transactions.entries;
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
            Role::Standby(_) => Err(overtaken()),
            _ => Ok(()),
        };
    partitions.map(|partition| if partition == FIRST { Ok(()) } else { open(partition) })?;
    open(FIRST)
}
