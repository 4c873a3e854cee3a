//! The keys of a pipeline that has not run yet.

use std::collections::BTreeSet;
use std::slice;

use bytes::Bytes;
use flin_data::keys::hash_of;
use flin_data::operation::{Read, WaitFor, WaiterId, WaiterRequest, WaiterStep, Write};
use flin_groups::routing::requests::Requests;
use flin_storage::ids::Timestamp;
use futures::future::join_all;

use super::Pipeline;
use crate::pipeline::pending::ReplySource;

/// The most keys of its transactions that a connection remembers.
const REMEMBERED_KEYS_MAX: usize = 256;

impl Pipeline {
    /// The keys of its batches, once for each write.
    pub fn written_keys(&self) -> Vec<Bytes> {
        let keys = |(_, write)| Write::written_keys(slice::from_ref(write));
        self.batches.writes().filter_map(keys).flatten().collect()
    }

    /// The keys that its transactions name.
    pub fn transaction_keys(&self) -> impl Iterator<Item = &Bytes> {
        self.replies.iter().flat_map(|reply| match &reply.source {
            ReplySource::Atomic(request, _) => &request.keys[..],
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
            for (partition, write) in self.batches.writes() {
                let key = awaitable_key(write).filter(|key| remembered.remove(&hash_of(key)));
                if let Some(key) = key.cloned() {
                    let request =
                        WaiterRequest { key, id, what: WaitFor::Value, step: WaiterStep::Yield };
                    yields.push(requests.read(partition, vec![Read::Waiter(request.into())]));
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

/// The key of a write to a data type that clients block on.
fn awaitable_key(write: &Write) -> Option<&Bytes> {
    match write {
        Write::List { key, .. } | Write::SortedSet { key, .. } | Write::Stream { key, .. } => {
            Some(key)
        }
        _ => None,
    }
}
