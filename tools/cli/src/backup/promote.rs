//! The `flin backup promote` command. All functions here are blocking.
//!
//! A promotion cannot be undone. It therefore fails on every error that the user can correct, and
//! its result states which writes the promoted cluster may lack.

use std::time::{Duration, Instant};

use flin_backup::{Error, Follower, Moment, Switchover};
use jiff::Timestamp;

use super::job::BackupJob;
use super::options::{Promotion, STORE_TIMEOUT};
use super::report::{Report, Standby, excerpt, rfc_3339};
use super::standby::{Goal, refused_user, state};
use crate::failure::{Failure, Result};

/// The idle pause during a planned switchover, which is short because clients are waiting.
const SWITCHOVER_PAUSE: Duration = Duration::from_millis(250);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// What a promotion knows about the source's writes that the standby lacks.
pub(super) enum Shortfall {
    /// The source has handed over, so the standby has every write.
    Nothing,
    /// The standby has every write up to the source's demotion, which may have been undone.
    NothingSinceDemotion,
    /// The standby has applied the whole archive.
    Unarchived,
    /// The user has told the promotion to skip the store.
    Skipped,
    /// The standby could not apply the rest of the archive.
    Unread(Error),
    /// Another process has made the decision to promote.
    Unknown,
}

/// Waits until the source has handed over to the standby.
struct Consent {
    progress: Switchover,
}

impl Goal for &mut Consent {
    fn is_reached(&mut self, follower: &mut Follower<'_>) -> flin_backup::Result<bool> {
        self.progress = follower.request_takeover()?;
        Ok(self.progress == Switchover::Ready)
    }

    fn waiting(&self) -> Option<&'static str> {
        Some(match self.progress {
            Switchover::AwaitsDemotion => "the source's demotion to appear in the archive",
            _ => "the source to hand over, through its archiver or `flin cluster demote --to`",
        })
    }

    fn fails_on(&self, error: &Error) -> bool {
        needs_correction(error)
    }

    fn idle_pause(&self) -> Duration {
        SWITCHOVER_PAUSE
    }
}

/// Waits until the standby has any data that it could be promoted with.
struct Loaded;

impl Goal for Loaded {
    fn is_reached(&mut self, follower: &mut Follower<'_>) -> flin_backup::Result<bool> {
        Ok(follower.moment().is_some())
    }

    fn waiting(&self) -> Option<&'static str> {
        Some("the standby to load a complete backup")
    }

    fn fails_on(&self, error: &Error) -> bool {
        needs_correction(error)
    }
}

/// Returns whether `error` persists until the user changes something, such as a secret, a path or
/// the size of the scratch directory.
fn needs_correction(error: &Error) -> bool {
    matches!(
        error,
        Error::Denied(_)
            | Error::Key(_)
            | Error::Refused(_)
            | Error::MissingBucket(_)
            | Error::Engine(_)
            | Error::Scratch(_)
    )
}

impl BackupJob {
    pub fn promote(&self, options: &Promotion) -> Result<Report> {
        let cluster = self.connect()?;
        let scratch = options.scratch.dir();
        let mut follower = self.follower(&cluster, &scratch);
        if follower.has_begun_promotion()? {
            return promoted(&mut follower, Shortfall::Unknown);
        }
        if options.skip_store {
            return promoted(&mut follower, Shortfall::Skipped);
        }

        if !options.force {
            let mut consent = Consent { progress: Switchover::AwaitsDemotion };
            self.follow_until(&mut follower, &cluster, &mut consent)?;

            let is_ready = consent.progress == Switchover::Ready;
            let shortfall = if is_ready { Shortfall::Nothing } else { Shortfall::Unknown };
            return promoted(&mut follower, shortfall);
        }

        let started_ms = Timestamp::now().as_millisecond().unsigned_abs();
        if follower.recover().is_err() || follower.moment().is_none() {
            self.follow_until(&mut follower, &cluster, Loaded)?;
        }

        let shortfall = self.catch_up(&mut follower, started_ms)?;
        promoted(&mut follower, shortfall)
    }

    /// Applies the archive up to `until_ms` for a forced promotion, as far as the store serves it.
    fn catch_up(&self, follower: &mut Follower<'_>, until_ms: u64) -> Result<Shortfall> {
        let mut stalled_since = Instant::now();
        follower.recover()?;

        loop {
            self.show(state(follower, None), Some("the rest of the archive"))?;
            let before = follower.moment().cloned();
            let result = follower.catch_up_once(until_ms).and_then(|is_done| {
                if is_done {
                    follower.prepare_forced_takeover()?;
                }
                Ok(is_done)
            });
            if follower.moment() != before.as_ref() {
                stalled_since = Instant::now();
            }

            let has_time = stalled_since.elapsed() < STORE_TIMEOUT;
            match result {
                Ok(true) => return Ok(Shortfall::Unarchived),
                Ok(false) => {}
                // A replicated bucket may still deliver a missing object, and another follower may
                // have interfered with the round.
                Err(Error::Damaged { .. } | Error::Unavailable(_)) if has_time => {
                    self.repository.progress.pause(RETRY_PAUSE)?;
                }
                Err(error) if error.ends_archive() || matches!(error, Error::Outage { .. }) => {
                    return Ok(Shortfall::Unread(error));
                }
                Err(Error::Cancelled) => return Err(Error::Cancelled.into()),
                Err(error) => return Err(Failure::NotPromoted(error)),
            }
        }
    }
}

/// Promotes the standby with the data that it has, and returns the command's result.
pub(super) fn promoted(follower: &mut Follower<'_>, shortfall: Shortfall) -> Result<Report> {
    // Read the state first, because a promoted cluster no longer knows the source's successor.
    follower.recover()?;
    let before = state(follower, None);
    let shortfall = match shortfall {
        Shortfall::Unknown if follower.switchover()? == Switchover::Ready => Shortfall::Nothing,
        shortfall => shortfall,
    };

    let moment = follower.promote()?;
    let shortfall = match shortfall {
        Shortfall::Unknown if follower.has_succeeded_demotion()? => Shortfall::NothingSinceDemotion,
        shortfall => shortfall,
    };
    follower.finish_promotion()?;

    let left_behind = describe(&shortfall, &moment, follower, before.successor.as_deref());
    let problem = match &shortfall {
        Shortfall::Unread(error) => Some(excerpt(error)),
        _ => refused_user(follower),
    };
    Ok(Report::Standby(Standby {
        promoted: true,
        source: Some(moment.cluster_id),
        data_time: Some(rfc_3339(moment.time_ms)),
        problem,
        left_behind: Some(left_behind),
        ..before
    }))
}

/// Describes the writes that a standby lacks if it is promoted at `moment`.
fn describe(
    shortfall: &Shortfall,
    moment: &Moment,
    follower: &Follower<'_>,
    successor: Option<&str>,
) -> String {
    let detail = match shortfall {
        Shortfall::Nothing => return "nothing".into(),
        Shortfall::NothingSinceDemotion => {
            return "nothing, unless the demoted source was reopened".into();
        }
        Shortfall::Unarchived => ", where its archive ends",
        Shortfall::Skipped => ", including those in the archive, which was skipped",
        Shortfall::Unread(_) => ", including those in the archive, which could not be read",
        Shortfall::Unknown => "",
    };
    let time = rfc_3339(moment.time_ms);
    let mut text = format!("any writes that the source accepted after {time}{detail}");

    if let Some(backup) = follower.newer_backup() {
        let backup_time = rfc_3339(backup.time_ms);
        text += &format!("; the backup {} has the data as of {backup_time}", backup.name);
    }
    if let Some(successor) = successor {
        text += &format!("; all writes of cluster {successor}, which had already taken over");
    }
    text
}
