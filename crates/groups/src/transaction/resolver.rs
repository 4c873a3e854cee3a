//! Ends the transactions that coordinators have abandoned. Doing so too early is safe: the
//! coordinator then tries again.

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

/// How often the partitions are looked at.
const INTERVAL: Duration = Duration::from_millis(250);

/// How long a transaction may stay in a phase. An outcome stays for longer than its coordinator
/// asks for it.
fn timeout_ms(entry: &Participation) -> u64 {
    match entry.phase {
        // Between two pages. The whole copy is lost then, so it outlasts an election; writers wait
        // longer still.
        Phase::Running if entry.last_page.is_some() => 5_000,
        Phase::Running => 2_000,
        Phase::Prepared => 1_000,
        Phase::Committed => 30_000,
    }
}

/// Resolves the transactions of the partitions that this node leads, until `stop`.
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
                // A transaction that is not prepared does not name its other partitions, so each is
                // resolved by itself. Its time begins again with each page that it stages.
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

/// Takes a transaction one phase further. If that fails it is found again.
async fn resolve(
    participants: &Participants<Router>,
    partition: PartitionId,
    id: TransactionId,
    entry: Participation,
) {
    let inquire = TransactionWrite::Inquire { after: LogIndex(0) };
    let all = &entry.participants;
    match entry.phase {
        // It may only be slow, and commits if nobody changes its keys.
        Phase::Running => {
            participants.send(id, for_all(&[partition], &TransactionWrite::Unlock)).await;
        }
        Phase::Prepared => {
            let statuses = participants.send(id, for_all(all, &inquire)).await;
            let commit = has_committed(&statuses);
            let is_final = |status: &_| matches!(status, Ok(Status::Aborted | Status::Forgotten));
            // If one has forgotten a commit, all have finished it, and nothing can be aborted.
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
