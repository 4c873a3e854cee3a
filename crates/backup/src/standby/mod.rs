//! Keeps a standby cluster up to date with the archive of another one, and promotes it (ADR 69).
//!
//! The partitions of the standby apply the entries themselves ([`flin_data::standby`]), and also
//! keep all state of the protocol. So a follower may be killed at any moment, and two may run at
//! once. A round takes the standby from one cut of the log to a later one:
//!
//! ```text
//! download and cut  ->  Stage in each partition  ->  Decide in the first  ->  Apply in each, and the users
//!   (as a restore)        nothing has changed yet       the new cursor          needs no store
//! ```
//!
//! The invariant: **the standby can always reach the cut of its cursor by itself.** Whoever comes
//! next completes that round first. [`load`] begins with the snapshots of a backup, [`logs`] finds
//! the next piece of the log, and [`promote`] ends it all.

mod cursor;
mod load;
mod logs;
mod partitions;
mod promote;
mod round;
mod users;

use std::path::Path;

use flin_data::standby::{Role, StandbyPhase, StandbyWrite};

use crate::catalog::now_ms;
use crate::cluster::StandbyTarget;
use crate::error::{Error, Result};
use crate::format::manifest::Manifest;
use crate::repository::Repository;
use cursor::Cursor;
use logs::Backups;
use partitions::{FIRST, Partitions};
use users::UserMirror;

/// How often a standby is given the ties of its source.
const TIE_RENEWAL_MS: u64 = 3_600_000;

/// Follows the archive of one cluster.
pub struct Follower<'a> {
    repository: &'a Repository,
    target: &'a dyn StandbyTarget,
    /// The source, if it was named.
    cluster_id: Option<String>,
    scratch: &'a Path,
    backups: Backups<'a>,
    users: UserMirror,
    /// The last round, while it is known to be complete.
    current: Option<(Partitions<'a>, Cursor)>,
    /// That of the last complete round. Unlike `current`, it stays when the next round fails.
    moment: Option<Moment>,
    reloaded_because: Option<String>,
    /// The id of the last backup that could not be read to its end, and why.
    unreadable: Option<(String, String)>,
    /// When the standby was last given the ties of its source.
    tied_ms: u64,
}

/// The moment of its source that a standby has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Moment {
    /// The source.
    pub cluster_id: String,
    /// In milliseconds since 1970.
    pub time_ms: u64,
}

/// What a round has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Round {
    /// The standby has a later moment or has begun again, and there may be more to do.
    Advanced,
    /// The archive has nothing new.
    Idle,
    /// A promotion has begun or ended. [`Follower::promote`] completes it.
    Promoted,
}

/// What the first partition says about the cluster.
enum Found<'a> {
    NoStandby,
    /// It has no round to go on from.
    Loading,
    Following(Partitions<'a>, Cursor),
    Promoting(Partitions<'a>, Cursor),
    Promoted(Cursor),
}

/// Whether a round may discard the data of the standby if no log continues it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OnGap {
    Reload,
    Stop,
}

impl<'a> Follower<'a> {
    /// A follower that has done nothing yet. `own_user` is its login in the target, which it leaves
    /// as it is. The log of a round is kept in a temporary folder in `scratch`.
    pub fn new(
        repository: &'a Repository,
        cluster_id: Option<String>,
        (target, own_user): (&'a dyn StandbyTarget, Option<String>),
        scratch: &'a Path,
    ) -> Self {
        Follower {
            repository,
            target,
            cluster_id,
            scratch,
            backups: Backups::new(repository),
            users: UserMirror::new(own_user),
            current: None,
            moment: None,
            reloaded_because: None,
            unreadable: None,
            tied_ms: 0,
        }
    }

    /// What a promotion would give now; `None` if none would work.
    pub fn moment(&self) -> Option<&Moment> {
        self.moment.as_ref()
    }

    /// Why this follower has last discarded the data of the standby, and loaded a full backup
    /// again.
    pub fn reloaded_because(&self) -> Option<&str> {
        self.reloaded_because.as_deref()
    }

    /// The users of the source that the standby does not accept, each with its reason.
    pub fn refused_users(&self) -> &[(String, String)] {
        &self.users.refused
    }

    /// Completes the round that an earlier follower has decided, and so learns the
    /// [moment](Follower::moment). It needs no store.
    ///
    /// # Errors
    /// Those of the cluster.
    pub fn recover(&mut self) -> Result<()> {
        if let Found::Following(partitions, cursor) = self.inquire()? {
            self.reach(&partitions, &cursor)?;
            self.current = Some((partitions, cursor));
        }
        Ok(())
    }

    /// Takes the standby to a later moment of the archive, if there is one. An empty or demoted
    /// cluster becomes a standby.
    ///
    /// # Errors
    /// Those of the store and of the cluster, and whatever keeps the archive from being followed.
    /// The standby keeps what it has, and the next round tries again.
    pub fn round(&mut self) -> Result<Round> {
        self.next_round(OnGap::Reload)
    }

    /// Completes the round of `cursor`, unless that is known to be done. It clears `current`: a
    /// step that fails after it may have been decided, so the next one has to ask the standby.
    fn reach(&mut self, partitions: &Partitions<'a>, cursor: &Cursor) -> Result<()> {
        let complete =
            self.current.take().map(|(partitions, cursor)| (partitions.id, cursor.round));
        if complete != Some((partitions.id, cursor.round)) {
            self.complete(partitions, cursor, None)?;
        }
        Ok(())
    }

    fn next_round(&mut self, on_gap: OnGap) -> Result<Round> {
        let found = match self.current.clone() {
            Some((partitions, cursor)) => Found::Following(partitions, cursor),
            None => self.inquire()?,
        };
        let (partitions, cursor) = match found {
            Found::NoStandby | Found::Loading => {
                return self.load_newest().map(|()| Round::Advanced);
            }
            Found::Following(partitions, cursor) => (partitions, cursor),
            Found::Promoting(_, cursor) | Found::Promoted(cursor) => {
                self.moment = Some(cursor.moment());
                return Ok(Round::Promoted);
            }
        };
        let completed = self.reach(&partitions, &cursor);
        let result = self.advance(partitions, &cursor, completed);
        let may_reload = |error: &Error| on_gap == OnGap::Reload && !error.is_transient();
        match (result, self.backups.replacement(&cursor)) {
            (Err(reason), Some(backup)) if may_reload(&reason) => {
                self.begin(&backup)?;
                self.reloaded_because = Some(reason.to_string());
                Ok(Round::Advanced)
            }
            (result, _) => result,
        }
    }

    /// A standby has no joint work of its own, so its ties would end within a day. They only affect
    /// its speed after a promotion, so a failure does not stop the round.
    fn renew_ties(&mut self, backup: &Manifest) {
        if !backup.tied_partitions.is_empty() && now_ms().abs_diff(self.tied_ms) > TIE_RENEWAL_MS {
            self.tied_ms = now_ms();
            let _ = self.target.adopt_ties(backup);
        }
    }

    fn inquire(&mut self) -> Result<Found<'a>> {
        let partitions = Partitions::of(self.target)?;
        let status = partitions.send(FIRST, StandbyWrite::Inquire)?;
        Ok(match (status.role, status.cursor.map(Cursor::parse).transpose()?) {
            (Role::Standby(standby), Some(cursor)) => match standby.phase {
                StandbyPhase::Promoting => Found::Promoting(partitions.with_id(standby.id), cursor),
                _ => Found::Following(partitions.with_id(standby.id), cursor),
            },
            (Role::Promoted { .. }, Some(cursor)) => Found::Promoted(cursor),
            (role, _) => {
                (self.current, self.moment) = (None, None);
                if matches!(role, Role::Standby(_)) { Found::Loading } else { Found::NoStandby }
            }
        })
    }
}
