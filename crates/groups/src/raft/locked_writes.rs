//! Writes that met the lock of a transaction wait on the leader, and are proposed again.

use std::time::Duration;

use flin_data::operation::{Read, Refusal, Reply, Write};
use flin_data::transaction::TransactionRead;
use flin_storage::ids::GroupId;

use crate::clock::within;
use crate::mailbox::Groups;
use crate::routing::requests::{BatchResult, Operations, RequestError};

/// How long writes wait for locks. A transaction whose coordinator has failed is resolved sooner.
const LOCK_WAIT_MS: u64 = 7_000;

const LOCKED: Reply = Reply::Refused(Refusal::Locked);

/// Whether some writes of a batch were not done because of a lock. These are always its last ones.
pub(crate) fn has_met_lock(replies: &[Reply]) -> bool {
    replies.last() == Some(&LOCKED)
}

impl Groups {
    /// Completes a batch of `writes` that has got `replies` so far.
    pub(crate) async fn retry_locked(
        &self,
        group: GroupId,
        writes: &[Write],
        mut replies: Vec<Reply>,
    ) -> BatchResult {
        if !has_met_lock(&replies) {
            return Ok(replies);
        }
        let Some(clock) = self.leases.clock() else { return Ok(replies) };
        let deadline_ms = clock.monotonic_ms() + LOCK_WAIT_MS;
        while let Some(done) = replies.iter().position(|reply| *reply == LOCKED) {
            let unlocked =
                Read::Transaction(TransactionRead::Unlocked { keys: writes[done].keys() });
            let left = Duration::from_millis(deadline_ms.saturating_sub(clock.monotonic_ms()));
            let result = match within(&*clock, left, self.read(group, vec![unlocked])).await {
                Some(Ok(_)) if !left.is_zero() => {
                    self.run(group, Operations::Writes(writes[done..].to_vec())).await
                }
                Some(Err(error)) => Err(error),
                _ => Err(RequestError::TryLater(Refusal::Locked.to_string())),
            };
            match result {
                Ok(rest) => drop(replies.splice(done.., rest)),
                Err(error) if done == 0 || matches!(error, RequestError::Unknown(_)) => {
                    return Err(error);
                }
                // The error would say that nothing was done.
                Err(_) => break,
            }
        }
        Ok(replies)
    }
}
