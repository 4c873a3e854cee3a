//! The keys of a pipeline that has not run yet.

use std::collections::BTreeSet;

use bytes::Bytes;
use flin_data::keys::hash_of;
use flin_data::operation::{Read, WaitFor, WaiterId, WaiterRequest, WaiterStep, Write};
use flin_groups::routing::requests::{Operations, Requests};
use flin_storage::ids::Timestamp;
use futures::future::join_all;

use super::Pipeline;
use crate::pipeline::pending::ReplySource;

/// The most keys of its transactions that a connection remembers.
const REMEMBERED_KEYS_MAX: usize = 256;

impl Pipeline {
    /// The keys of its batches, once for each write.
    pub fn written_keys(&self) -> Vec<Bytes> {
        let keys = self.batches.values().flatten().filter_map(|batch| match &batch.operations {
            Operations::Writes(writes) => Write::written_keys(writes),
            Operations::Reads(_) => None,
        });
        keys.flatten().collect()
    }

    /// The keys that its transactions name.
    pub fn transaction_keys(&self) -> impl Iterator<Item = &Bytes> {
        self.replies.iter().flat_map(|reply| match &reply.source {
            ReplySource::Atomic(request) => &request.keys[..],
            _ => &[],
        })
    }

    /// Lets blocked clients take what the connection's last transactions have pushed, before this pipeline can (ADR 38).
    /// `remembered` has the hashes of their keys.
    pub async fn yield_to_waiters(
        &mut self,
        requests: &impl Requests,
        remembered: &mut BTreeSet<u64>,
    ) {
        if !remembered.is_empty() {
            let id = WaiterId { since: Timestamp(0), node: self.topology.node, sequence: 0 };
            let mut yields = Vec::new();
            for (partition, batches) in &self.batches {
                let keys = batches.iter().flat_map(|batch| awaitable_keys(&batch.operations));
                for key in keys.filter(|key| remembered.remove(&hash_of(key))).cloned() {
                    let request =
                        WaiterRequest { key, id, what: WaitFor::Value, step: WaiterStep::Yield };
                    yields.push(requests.read(*partition, vec![Read::Waiter(request.into())]));
                }
            }
            join_all(yields).await;
        }
        if self.transactions > 0 {
            *remembered =
                self.transaction_keys().take(REMEMBERED_KEYS_MAX).map(|key| hash_of(key)).collect();
        }
    }
}

/// The keys of writes to the data types that clients block on.
fn awaitable_keys(operations: &Operations) -> impl Iterator<Item = &Bytes> {
    let writes = if let Operations::Writes(writes) = operations { &writes[..] } else { &[] };
    writes.iter().filter_map(|write| match write {
        Write::List { key, .. } | Write::SortedSet { key, .. } | Write::Stream { key, .. } => {
            Some(key)
        }
        _ => None,
    })
}
