//! The `flin backup restore --follow` command, and the loop that a promotion shares with it. All
//! functions here are blocking.

use std::path::Path;
use std::time::Duration;

use flin_backup::{Error, Follower, GrpcCluster, Round};
use jiff::Timestamp;

use super::job::BackupJob;
use super::promote::{Shortfall, promoted};
use super::report::{Report, Standby, rfc_3339};
use crate::connection::AuthInterceptor;
use crate::failure::{Failure, Result};
use crate::output::print_item;

/// The pause after a poll that found nothing new. Each poll lists three directories in the store.
pub(super) const IDLE_PAUSE: Duration = Duration::from_secs(2);
/// The pause after an error. It is long because detecting a gap requires reading the log up to the
/// gap.
const ERROR_PAUSE: Duration = Duration::from_secs(10);
/// How old a backup that is ahead of the standby must be before it is reported. A running archiver
/// reaches a new backup within its interval, which is at most five minutes on Kubernetes.
const UNREACHED_BACKUP_MS: u64 = 360_000;

pub(super) type Cluster = GrpcCluster<AuthInterceptor>;

/// What a command follows the archive for.
pub(super) trait Goal {
    /// Returns whether the goal has been reached. This is called after each successful round.
    fn is_reached(&mut self, follower: &mut Follower<'_>) -> flin_backup::Result<bool>;

    /// Returns what the command is waiting for, unless it runs indefinitely.
    fn waiting(&self) -> Option<&'static str>;

    /// Returns whether the command fails with `error` instead of trying again.
    fn fails_on(&self, error: &Error) -> bool;

    fn idle_pause(&self) -> Duration {
        IDLE_PAUSE
    }
}

/// The goal of a follower process, which runs until the standby is promoted.
struct KeepFollowing;

impl Goal for KeepFollowing {
    fn is_reached(&mut self, _: &mut Follower<'_>) -> flin_backup::Result<bool> {
        Ok(false)
    }

    fn waiting(&self) -> Option<&'static str> {
        None
    }

    /// The current secrets are only loaded when the process starts.
    fn fails_on(&self, error: &Error) -> bool {
        matches!(error, Error::Denied(_))
    }
}

impl BackupJob {
    pub fn follow(&self, scratch: &Path) -> Result<Report> {
        let cluster = self.connect()?;
        let mut follower = self.follower(&cluster, scratch);
        match self.follow_until(&mut follower, &cluster, KeepFollowing) {
            Err(Failure::Backup(Error::Cancelled)) => Ok(Report::Standby(state(&follower, None))),
            result => result.and_then(|()| promoted(&mut follower, Shortfall::Unknown)),
        }
    }

    pub(super) fn follower<'a>(&'a self, cluster: &'a Cluster, scratch: &'a Path) -> Follower<'a> {
        let source = self.options.cluster_id.clone();
        let user = self.target.user().map(str::to_owned);
        Follower::new(&self.repository, source, (cluster, user), scratch)
    }

    /// Runs rounds and prints each state change, until `goal` is reached or the standby is being
    /// promoted anyway.
    pub(super) fn follow_until(
        &self,
        follower: &mut Follower<'_>,
        cluster: &Cluster,
        mut goal: impl Goal,
    ) -> Result<()> {
        // Show the state now, because the first round may wait minutes for an unreachable store.
        if follower.recover().is_ok() {
            self.show(state(follower, None), goal.waiting())?;
        }

        loop {
            let round = follower.round().and_then(|round| match round {
                Round::Advanced | Round::Idle if goal.is_reached(follower)? => Ok(Round::Promoted),
                round => Ok(round),
            });
            let (pause, problem) = match round {
                Ok(Round::Promoted) => return Ok(()),
                Ok(Round::Advanced) => (Duration::ZERO, None),
                Ok(Round::Idle) => (goal.idle_pause(), None),
                Err(error) if matches!(error, Error::Cancelled) || goal.fails_on(&error) => {
                    return Err(error.into());
                }
                Err(error @ Error::Unavailable(_)) => {
                    self.reconnect(cluster)?;
                    (goal.idle_pause(), Some(error))
                }
                Err(error) => (ERROR_PAUSE, Some(error)),
            };
            self.show(state(follower, problem.as_ref()), goal.waiting())?;
            self.repository.progress.pause(pause)?;
        }
    }

    /// Prints the standby's state if it has changed.
    pub(super) fn show(&self, state: Standby, waiting: Option<&'static str>) -> Result<()> {
        let state = Standby { waiting, ..state };
        match self.standby.send_replace(Some(state.clone())) {
            Some(before) if before == state => Ok(()),
            _ => print_item(&Report::Standby(state), self.output),
        }
    }
}

pub(super) fn state(follower: &Follower<'_>, error: Option<&Error>) -> Standby {
    let now_ms = Timestamp::now().as_millisecond().unsigned_abs();
    let unreached =
        follower.newer_backup().filter(|backup| backup.time_ms + UNREACHED_BACKUP_MS < now_ms);
    let unreached = unreached.filter(|_| follower.is_idle()).map(|backup| {
        let name = &backup.name;
        format!("the archived log ends before the backup {name}: start the source's archiver")
    });

    let request_problem = follower.request_problem().map(str::to_owned);
    let problem = error.map(Error::to_string).or(request_problem).or(unreached);
    Standby {
        source: follower.moment().map(|moment| moment.cluster_id.clone()),
        data_time: follower.moment().map(|moment| rfc_3339(moment.time_ms)),
        problem: problem.or(refused_user(follower)),
        reloaded_because: follower.reloaded_because().map(str::to_owned),
        successor: follower.successor().map(String::from),
        ..Standby::default()
    }
}

/// Describes the first of the source's users that the standby has rejected, if any.
pub(super) fn refused_user(follower: &Follower<'_>) -> Option<String> {
    let (name, reason) = follower.refused_users().first()?;
    Some(format!("the user {name} was not copied: {reason}"))
}
