//! Performs the steps of a restore on its target.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use flin_data::database::Database;
use flin_data::keys::is_user_record;
use flin_data::operation::{Refusal, Write};
use flin_data::restore::RestoreStatus::{self, Finished, FinishedEmpty, Free, Occupied, Running};
use flin_data::restore::{RestoreWrite, Row};
use flin_storage::ids::FeatureLevel;

use crate::cluster::Target;
use crate::error::{Error, Result};

/// One restore into one target. Attempts with the same id send the same rows, so they can safely
/// run one after another or overlap.
pub(super) struct Ingest<'a> {
    target: &'a dyn Target,
    id: u64,
    keys: AtomicU64,
}

/// How far an earlier attempt at the same restore got in the target.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EarlierAttempt {
    /// There was no earlier attempt.
    Absent,
    /// An earlier attempt was interrupted, or is still running.
    Incomplete,
    /// An earlier attempt sent all rows and users.
    Complete,
    /// An earlier attempt sent all rows and users, but the target currently has no keys.
    CompleteWithoutKeys,
}

impl<'a> Ingest<'a> {
    pub fn new(target: &'a dyn Target, id: u64) -> Self {
        Ingest { target, id, keys: AtomicU64::new(0) }
    }

    /// Queries the target for earlier attempts. Rejects a target that contains other keys, or that
    /// cannot store the rows of a backup at `level`.
    pub fn inquire(&self, level: FeatureLevel) -> Result<EarlierAttempt> {
        let statuses = self.step(match level.0 {
            ..3 => RestoreWrite::Inquire,
            3 => RestoreWrite::InquireFormat3,
            4 => RestoreWrite::InquireFormat4,
            5 => RestoreWrite::InquireFormat5,
            _ => RestoreWrite::InquireFormat6,
        })?;

        // No partition finishes before all partitions have received their rows.
        let is_complete = statuses.contains(&Finished);
        if statuses.contains(&Occupied) || (is_complete && statuses.contains(&Free)) {
            return Err(Error::Refused(
                "the target is not empty: restore into a new one, or empty it with FLUSHALL".into(),
            ));
        }

        Ok(match (is_complete, statuses.contains(&FinishedEmpty)) {
            (true, _) => EarlierAttempt::Complete,
            (false, true) => EarlierAttempt::CompleteWithoutKeys,
            (false, false) if statuses.contains(&Running) => EarlierAttempt::Incomplete,
            (false, false) => EarlierAttempt::Absent,
        })
    }

    /// Closes the target to clients before the restore knows the offset that it will begin with.
    /// This starts a restore with another id and no rows, which [`Ingest::begin`] replaces.
    pub fn close_target(&self) -> Result<()> {
        Ingest::new(self.target, (!self.id).max(1)).begin(0)
    }

    pub fn begin(&self, index_offset: u64) -> Result<()> {
        self.step_expecting(RestoreWrite::Begin { index_offset }, &[Running])
    }

    pub fn send(&self, rows: Vec<Row>) -> Result<()> {
        let keys = rows.iter().filter(|row| is_user_record(&row.key)).filter_map(Row::user_key);
        self.keys.fetch_add(
            keys.filter(|key| Database::of(key) != Database::SYSTEM).count() as u64,
            Relaxed,
        );
        self.step_expecting(RestoreWrite::Rows(rows), &[Running, Finished, FinishedEmpty])
    }

    pub fn finish(&self) -> Result<()> {
        self.step_expecting(RestoreWrite::Finish, &[Finished, FinishedEmpty])
    }

    /// Returns the number of client keys that have been sent.
    pub fn keys(&self) -> u64 {
        self.keys.load(Relaxed)
    }

    fn step_expecting(&self, write: RestoreWrite, expected: &[RestoreStatus]) -> Result<()> {
        if self.step(write)?.iter().all(|status| expected.contains(status)) {
            return Ok(());
        }
        Err(Error::Refused(
            "a client or another restore has changed the target: stop it, run \
            FLUSHALL, and restore again"
                .into(),
        ))
    }

    fn step(&self, write: RestoreWrite) -> Result<Vec<RestoreStatus>> {
        let replies = self.target.restore(Write::Restore { id: self.id, write })?;
        let too_old = [Refusal::NeedsUpgrade, Refusal::NeedsLevel5, Refusal::NeedsLevel6];
        if let Some(refusal) =
            too_old.into_iter().find(|refusal| replies.contains(&(*refusal).into()))
        {
            return Err(Error::Refused(format!("the target is too old for the backup; {refusal}")));
        }

        let status = |reply| {
            RestoreStatus::from_reply(reply)
                .ok_or_else(|| Error::Unavailable(format!("a partition replied {reply:?}")))
        };
        replies.iter().map(status).collect()
    }
}
