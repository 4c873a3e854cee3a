//! Keeps a standby cluster up to date from another cluster's archive, and promotes the standby
//! (docs/internals/backup-design.md).
//!
//! The standby's partitions apply the entries themselves ([`flin_data::standby`]), and also store
//! all of the protocol's state. A follower can therefore be killed at any time, and two followers
//! can run concurrently. Each round advances the standby from one cut of the log to a later one:
//!
//! ```text
//! download and cut  ->  Stage in each partition  ->  Decide in the first  ->  Apply in each, and the users
//!   (as a restore)        nothing has changed yet       the new cursor          needs no store
//! ```
//!
//! The invariant is that **the standby can always reach its cursor's cut on its own.** The next
//! follower or promotion completes that round first. [`reserve`] closes a new cluster to clients,
//! [`load`] initializes the standby from a backup's snapshots, [`logs`] finds the next piece of the
//! log, and [`promote`] turns the standby into a regular cluster. In a planned [`switchover`], the
//! standby first asks the source for its consent to the [`takeover`].

mod cursor;
mod load;
mod logs;
mod partitions;
mod promote;
mod reserve;
mod round;
mod switchover;
mod takeover;
mod users;

use std::path::Path;

use flin_data::standby::{Role, StandbyPhase, StandbyWrite};
use flin_storage::ids::ClusterId;

use crate::catalog::now_ms;
use crate::cluster::StandbyTarget;
use crate::error::{Error, Result};
use crate::format::manifest::Manifest;
use crate::repository::Repository;
use cursor::Cursor;
use load::UnreadableBackup;
use logs::{Backups, STALLED_MS};
use partitions::{FIRST_PARTITION, Partitions, source_role};
pub use reserve::cancel_reservation;
pub use switchover::Switchover;
use switchover::{Demotion, SentRequest};
pub(crate) use takeover::Request;
pub use takeover::{Arbiter, check_successor, force_resume, name_successor};
use users::UserMirror;

/// The interval at which a standby's ties are renewed from its source.
const TIE_RENEWAL_MS: u64 = 3_600_000;

/// Follows the archive of one cluster.
pub struct Follower<'a> {
    repository: &'a Repository,
    target: &'a dyn StandbyTarget,
    /// The id of the source cluster, if one was specified.
    cluster_id: Option<String>,
    scratch: &'a Path,
    backups: Backups<'a>,
    users: UserMirror,
    /// The last round, as long as it is known to be complete.
    current: Option<(Partitions<'a>, Cursor)>,
    /// The moment of the last complete round. Unlike `current`, it is kept if the next round fails.
    moment: Option<Moment>,
    reloaded_because: Option<String>,
    /// The cluster whose backup this follower last started to load.
    loading_from: Option<String>,
    unreadable: Option<UnreadableBackup>,
    /// The demotion that the last round read. A request to take over reuses it.
    demotion: Option<Demotion>,
    /// The cluster that has taken over from the source, if it is not this standby.
    successor: Option<ClusterId>,
    sent_request: Option<SentRequest>,
    /// The time at which the standby last received its source's ties.
    tied_ms: u64,
}

/// The point in the source's history that a standby has reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Moment {
    /// The id of the source cluster.
    pub cluster_id: String,
    /// The time, in milliseconds since the Unix epoch.
    pub time_ms: u64,
}

/// The outcome of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Round {
    /// The standby reached a later moment or started over, and there may be more to do.
    Advanced,
    /// The archive contains nothing new.
    Idle,
    /// A promotion has started or finished, or the source has granted this standby's request to
    /// take over. [`Follower::promote`] completes the promotion.
    Promoted,
}

/// The cluster's state, as reported by its first partition.
enum ClusterState<'a> {
    NoStandby(Role),
    /// The standby has no round to continue from yet.
    Loading(Role),
    /// The role is the one that the source's first partition has in the standby's data.
    Following(Partitions<'a>, Cursor, Role),
    Promoting(Partitions<'a>, Cursor),
    Promoted(Cursor),
}

/// Whether a round may discard the standby's data if no log continues from it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OnGap {
    Reload,
    Stop,
}

impl<'a> Follower<'a> {
    /// Creates a follower. `own_user` is the user that the follower logs in to the target as, and
    /// the follower never modifies this user. Each round's log is kept in a temporary directory
    /// under `scratch`.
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
            loading_from: None,
            unreadable: None,
            demotion: None,
            successor: None,
            sent_request: None,
            tied_ms: 0,
        }
    }

    /// Returns the moment that a promotion would currently produce, or `None` if a promotion is not
    /// possible.
    pub fn moment(&self) -> Option<&Moment> {
        self.moment.as_ref()
    }

    /// Returns the reason why this follower last discarded the standby's data and reloaded a full
    /// backup.
    pub fn reloaded_because(&self) -> Option<&str> {
        self.reloaded_because.as_deref()
    }

    /// Returns the id of the cluster that has taken over from the source, if it is known to be
    /// another cluster than this standby.
    pub fn successor(&self) -> Option<ClusterId> {
        self.successor
    }

    /// Returns the source's newest backup, if the last round found one that is ahead of the
    /// standby.
    pub fn newer_backup(&self) -> Option<&Manifest> {
        let moment = self.moment.as_ref()?;
        let newest = self.backups.newest_known()?;
        (newest.cluster_id == moment.cluster_id && newest.time_ms > moment.time_ms)
            .then_some(newest)
    }

    /// Returns whether the last round found no new log in the archive.
    pub fn is_idle(&self) -> bool {
        self.backups.has_no_news()
    }

    /// Returns the source's users that the standby rejected, each with the reason.
    pub fn refused_users(&self) -> &[(String, String)] {
        &self.users.refused
    }

    /// Completes the round that an earlier follower decided, which also determines the current
    /// [moment](Follower::moment). This does not access the store.
    ///
    /// # Errors
    /// Returns any error from the cluster.
    pub fn recover(&mut self) -> Result<()> {
        if let ClusterState::Following(partitions, cursor, _) = self.inquire()? {
            self.reach(&partitions, &cursor)?;
            self.current = Some((partitions, cursor));
        }
        Ok(())
    }

    /// Advances the standby to a later moment in the archive, if there is one. An empty or demoted
    /// cluster is turned into a standby.
    ///
    /// # Errors
    /// Returns any error from the store or the cluster, or the reason why the archive cannot be
    /// followed. The standby keeps its data, and the next round tries again.
    pub fn round(&mut self) -> Result<Round> {
        self.next_round(OnGap::Reload)
    }

    /// Completes the round of `cursor`, unless it is already known to be complete. This also clears
    /// `current`, because a later step may fail after its round has already been decided.
    fn reach(&mut self, partitions: &Partitions<'a>, cursor: &Cursor) -> Result<()> {
        let complete =
            self.current.take().map(|(partitions, cursor)| (partitions.id, cursor.round));
        if complete != Some((partitions.id, cursor.round)) {
            self.complete(partitions, cursor, None)?;
        }
        Ok(())
    }

    fn next_round(&mut self, on_gap: OnGap) -> Result<Round> {
        let (partitions, cursor, source_role) = match self.inquire()? {
            ClusterState::NoStandby(role) | ClusterState::Loading(role) => {
                return self.load_newest(&role).map(|()| Round::Advanced);
            }
            ClusterState::Following(partitions, cursor, role) => (partitions, cursor, role),
            ClusterState::Promoting(_, cursor) | ClusterState::Promoted(cursor) => {
                self.moment = Some(cursor.moment());
                return Ok(Round::Promoted);
            }
        };

        let completed = self.reach(&partitions, &cursor);
        let result = self.advance(partitions.clone(), &cursor, completed);
        if on_gap == OnGap::Stop || result.as_ref().is_err_and(Error::is_transient) {
            return result;
        }

        // A rejection ends when the user acts, for example by upgrading the standby. The log then
        // continues, so the standby keeps its data.
        if let Err(reason) = &result
            && !matches!(reason, Error::Refused(_))
            && let Some(backup) = self.backups.replacement(&cursor)
        {
            self.begin(&backup)?;
            self.reloaded_because = Some(reason.to_string());
            return Ok(Round::Advanced);
        }

        // A demotion in the middle of the archive may have been undone later.
        let is_behind =
            matches!(result, Ok(Round::Advanced)) && cursor.time_ms + STALLED_MS < now_ms();
        if source_role.demotion_token().is_some()
            && !is_behind
            && let Some(round) = self.follow_successor(&partitions, &cursor)?
        {
            return Ok(round);
        }
        result
    }

    /// Periodically renews the standby's ties. A standby runs no cross-partition transactions of
    /// its own, so its ties would otherwise expire within a day. Ties only affect performance after
    /// a promotion, so a failure does not stop the round.
    fn renew_ties(&mut self, backup: &Manifest) {
        if !backup.tied_partitions.is_empty() && now_ms().abs_diff(self.tied_ms) > TIE_RENEWAL_MS {
            self.tied_ms = now_ms();
            let _ = self.target.adopt_ties(backup);
        }
    }

    fn inquire(&mut self) -> Result<ClusterState<'a>> {
        self.demotion = None;

        let known = self.current.as_ref().map(|(partitions, _)| partitions.clone());
        let partitions = known.map_or_else(|| Partitions::of(self.target), Ok)?;
        let status = partitions.send(FIRST_PARTITION, StandbyWrite::Inquire)?;

        let source_role = source_role(&status)?;
        self.successor = source_role.successor().filter(|id| *id != partitions.cluster_id);

        Ok(match (status.role, status.cursor.map(Cursor::parse).transpose()?) {
            (Role::Standby(standby), Some(cursor)) => match standby.phase {
                StandbyPhase::Promoting => {
                    ClusterState::Promoting(partitions.with_id(standby.id), cursor)
                }
                _ => ClusterState::Following(partitions.with_id(standby.id), cursor, source_role),
            },
            (Role::Promoted { .. }, Some(cursor)) => ClusterState::Promoted(cursor),
            (role, _) => {
                self.current = None;
                self.moment = None;
                if matches!(role, Role::Standby(_)) {
                    ClusterState::Loading(role)
                } else {
                    ClusterState::NoStandby(role)
                }
            }
        })
    }
}
