//! Finishes transactions that their coordinators have abandoned. Resolving a transaction too early
//! is safe, because its coordinator then retries it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use flin_data::transaction::{Participation, Phase, Status, TransactionId, TransactionWrite};
use flin_storage::ids::{LogIndex, PartitionId};
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio_util::sync::CancellationToken;
use tracing::info;

use super::participants::{Participants, for_all, has_committed};
use crate::clock::Clock;
use crate::routing::router::Router;

/// The interval at which the partitions are checked.
const INTERVAL: Duration = Duration::from_millis(250);

/// Returns how long a transaction may stay in its current phase. An outcome is kept for longer than
/// its coordinator keeps asking for it.
fn timeout_ms(entry: &Participation) -> u64 {
    match entry.phase {
        // The transaction is between two pages. Timing out would lose the whole copy, so this
        // timeout is long enough to outlast an election. Writers wait even longer.
        Phase::Running if entry.last_page.is_some() => 5_000,
        // The lock outlasts the time limit of a script, and the writes that wait for it outlast
        // the lock.
        Phase::Running if entry.locks_all_keys() => 6_000,
        Phase::Running => 2_000,
        Phase::Prepared => 1_000,
        Phase::Committed => 30_000,
    }
}

/// Resolves abandoned transactions in the partitions that this node leads, until `stop` is
/// cancelled.
pub async fn resolve_abandoned(router: Router, clock: Arc<dyn Clock>, stop: CancellationToken) {
    let participants = Participants::new(router, clock);
    let Participants { requests: router, clock, .. } = &participants;
    let mut first_seen = BTreeMap::new();
    let mut resolving = BTreeSet::new();
    let mut running = FuturesUnordered::new();
    let mut interval = clock.sleep(INTERVAL);

    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            Some(task) = running.next() => {
                resolving.remove(&task);
                continue;
            }
            () = &mut interval => interval = clock.sleep(INTERVAL),
        }

        let earlier = std::mem::take(&mut first_seen);
        let now_ms = clock.monotonic_ms();
        for (partition, table) in router.transactions() {
            for (id, entry) in table.entries {
                // An unprepared transaction does not list its other partitions, so each partition
                // is resolved separately. The timer restarts with each page that the transaction
                // stages.
                let own = (entry.phase == Phase::Running).then_some((partition, entry.last_page));
                let task = (id, entry.phase, own);
                let since_ms = earlier.get(&task).copied().unwrap_or(now_ms);
                first_seen.insert(task, since_ms);
                if now_ms >= since_ms + timeout_ms(&entry) && resolving.insert(task) {
                    let resolved = resolve(&participants, partition, id, entry);
                    running.push(async move {
                        resolved.await;
                        task
                    });
                }
            }
        }
    }
}

/// Advances a transaction by one phase. If that fails, a later check finds the transaction again.
async fn resolve(
    participants: &Participants<Router>,
    partition: PartitionId,
    id: TransactionId,
    entry: Participation,
) {
    let inquire = TransactionWrite::Inquire { after: LogIndex(0) };
    let all = &entry.participants;
    match entry.phase {
        // The transaction may just be slow. It can still commit if its keys are not modified.
        Phase::Running => {
            participants.send(id, for_all(&[partition], &TransactionWrite::Unlock)).await;
        }
        Phase::Prepared => {
            let statuses = participants.send(id, for_all(all, &inquire)).await;
            let commit = has_committed(&statuses);
            let is_final = |status: &_| matches!(status, Ok(Status::Aborted | Status::Forgotten));
            // If a participant has forgotten a commit, then all participants have finished it, so
            // an abort has no effect.
            if commit || statuses.values().any(is_final) {
                info!(
                    %partition,
                    participants = all.len(),
                    commit,
                    "resolving an abandoned transaction"
                );
                participants.finish(id, all, commit).await;
            }
        }
        Phase::Committed => {
            if participants.finish(id, all, true).await {
                let forget = TransactionWrite::Forget { by_coordinator: false };
                participants.send(id, for_all(all, &forget)).await;
            }
        }
    }
}
