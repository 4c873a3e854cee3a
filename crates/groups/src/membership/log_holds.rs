//! Tracks the backups that still need the logs of replicas that have been removed.
//!
//! # The problem
//!
//! A new replica starts from a snapshot, so it has none of the earlier log entries. All replicas of
//! a small group can move within a second, and the entries that the archiver has not read yet would
//! then exist nowhere.
//!
//! # The invariant
//!
//! **While a backup holds the log, no move, drain, split or merge discards an entry that the backup
//! has not stored.**
//!
//! The revision of the meta state orders the two events. A node retires a replica only once it has
//! a meta state, say of revision 17, that does not list the replica. A backup's *hold* names the
//! revision that was current before the backup read the log positions that it has since stored. If
//! that revision is at least 17, the backup has every entry that was committed while the replica
//! was a member, and later entries are in the replica's successor. Until then, the node
//! [keeps](super::removal) the retired replica, and does not count as drained.
//!
//! # Limits
//!
//! A hold expires unless it is renewed, so a backup that has stopped delays nothing for longer than
//! [`HOLD_MAX`]. A hold does not delay log compaction, and a node whose disk is nearly full ignores
//! it.
//!
//! Holds are kept only in memory. Every node repeats the holds that it knows in its reports, so a
//! node that joins or restarts learns them even while the archiver is down. Of two versions of a
//! hold, the one that was renewed later wins.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Mutex;
use std::time::Duration;

use flin_proto::peer::LogHold;
use flin_storage::ids::Timestamp;
use flin_storage::mutex::lock;

/// The longest time for which a hold lasts after it was renewed.
pub const HOLD_MAX: Duration = Duration::from_secs(300);
const HOLD_MS_MAX: u64 = HOLD_MAX.as_secs() * 1_000;
/// How long a node can be down before the logs that it keeps count as lost. This is enough for a
/// restart. A longer wait would delay the full backup that closes the gap.
pub const DOWNTIME_MS_MAX: u64 = 60_000;
/// The maximum number of holds. Beyond this limit, the hold that expires first is dropped.
const HOLDS_MAX: usize = 32;

/// The holds that a node knows of.
#[derive(Default)]
pub struct LogHolds(Mutex<KnownHolds>);

#[derive(Default)]
struct KnownHolds {
    /// The holds by backup id. A released hold stays until all its earlier versions have expired,
    /// so that a late report cannot bring one of them back.
    holds: BTreeMap<String, LogHold>,
    /// Whether a hold has changed on this node in a way that the peers must learn immediately.
    is_report_due: bool,
}

impl LogHolds {
    /// Records that a backup has stored the log as of `revision`, and needs the rest to be kept for
    /// `duration`. A duration of zero releases the hold.
    pub fn renew(&self, backup_id: &str, revision: u64, duration: Duration, now: Timestamp) {
        let mut known = lock(&self.0);
        let previous = known.holds.get(backup_id);
        // The previous version may come from a node whose clock is slightly ahead.
        let renewed_ms = previous.map_or(now.0, |hold| now.0.max(hold.renewed_ms + 1));
        let is_unchanged = previous.is_some_and(|hold| hold.revision == revision);

        known.is_report_due |= !is_unchanged || duration.is_zero();
        let until_ms = now.0 + duration.min(HOLD_MAX).as_millis() as u64;
        known.insert(LogHold { backup_id: backup_id.to_owned(), revision, renewed_ms, until_ms });
    }

    /// Returns whether any backup holds the log.
    pub fn is_held(&self, now: Timestamp) -> bool {
        self.awaited(u64::MAX, now).is_some()
    }

    /// Returns a hold of a backup that has not stored the log as of `revision`, if there is one. Of
    /// several such holds, returns the one that expires last.
    pub fn awaited(&self, revision: u64, now: Timestamp) -> Option<LogHold> {
        let known = lock(&self.0);
        let in_force = known.holds.values().filter(|hold| hold.until_ms > now.0);
        in_force.filter(|hold| hold.revision < revision).max_by_key(|hold| hold.until_ms).cloned()
    }

    /// Applies the holds in a node's report.
    pub(crate) fn apply_report(&self, holds: &[LogHold]) {
        let mut known = lock(&self.0);
        for hold in holds {
            let previous = known.holds.get(&hold.backup_id);
            if previous.is_none_or(|previous| previous.renewed_ms < hold.renewed_ms) {
                known.insert(hold.clone());
            }
        }
    }

    /// Returns the holds for this node's report, after forgetting the outdated ones. That includes
    /// holds from the future, which would otherwise outlast a correction of the clocks.
    pub(crate) fn to_report(&self, now: Timestamp) -> Vec<LogHold> {
        let mut known = lock(&self.0);
        known.holds.retain(|_, hold| hold.renewed_ms.abs_diff(now.0) <= HOLD_MS_MAX);
        known.holds.values().cloned().collect()
    }

    /// Returns whether a hold has begun, advanced or ended on this node since the last call.
    pub(crate) fn take_report_due(&self) -> bool {
        mem::take(&mut lock(&self.0).is_report_due)
    }
}

impl KnownHolds {
    fn insert(&mut self, hold: LogHold) {
        self.holds.insert(hold.backup_id.clone(), hold);
        if self.holds.len() > HOLDS_MAX
            && let Some(first) = self.holds.values().min_by_key(|hold| hold.until_ms).cloned()
        {
            self.holds.remove(&first.backup_id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp(1_000_000);

    #[test]
    fn log_is_awaited_until_every_backup_has_stored_it_or_has_expired() {
        let holds = LogHolds::default();
        holds.renew("archive", 17, Duration::MAX, NOW);
        holds.renew("full", 16, Duration::from_secs(30), NOW);

        let is_awaited =
            |revision, after_ms| holds.awaited(revision, Timestamp(NOW.0 + after_ms)).is_some();
        assert!(!is_awaited(16, 0));
        assert!(is_awaited(17, 29_999) && !is_awaited(17, 30_000));
        assert!(is_awaited(18, HOLD_MS_MAX - 1) && !is_awaited(18, HOLD_MS_MAX));
    }

    #[test]
    fn late_report_does_not_bring_back_a_released_hold() {
        let first = LogHolds::default();
        first.renew("archive", 5, HOLD_MAX, NOW);
        let late = first.to_report(NOW);

        // The hold is released through a node whose clock is behind.
        let second = LogHolds::default();
        second.apply_report(&late);
        second.renew("archive", 5, Duration::ZERO, Timestamp(NOW.0 - 500));
        first.apply_report(&second.to_report(NOW));
        first.apply_report(&late);
        assert!(!first.is_held(NOW));
    }

    #[test]
    fn hold_from_the_future_is_forgotten() {
        let holds = LogHolds::default();
        holds.renew("archive", 5, HOLD_MAX, Timestamp(NOW.0 + 2 * HOLD_MS_MAX));
        assert_eq!(holds.to_report(NOW), []);
    }
}
