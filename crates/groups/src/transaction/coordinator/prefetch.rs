//! Fetches the records of the keys that a transaction is expected to use, before its body runs.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use flin_data::transaction::{Abort, Fetch, OptimisticTxn};
use flin_storage::ids::{FeatureLevel, PartitionId};
use futures::future::join_all;

use super::{Coordinator, Plan};
use crate::routing::requests::Requests;
use crate::transaction::source::Replicas;

/// The maximum number of concurrent requests.
const REQUESTS_MAX: usize = 28;
/// The maximum number of records in one request.
const RECORDS_MAX: usize = 250;

impl<R: Requests> Coordinator<R> {
    /// Adds the records of the `plan`'s keys to `txn`.
    pub(super) async fn prefetch(
        &self,
        replicas: &Replicas<'_, R>,
        plan: &Plan,
        txn: &mut OptimisticTxn,
    ) -> Result<(), Abort> {
        let omits_values = self.participants.requests.topology().allows(FeatureLevel::SIXTH);
        let mut by_partition: BTreeMap<PartitionId, Vec<(Bytes, Fetch)>> = BTreeMap::new();
        for key in &plan.keys {
            let is_omitted = omits_values && plan.overwritten.contains(key);
            let fetch = if is_omitted { Fetch::Header } else { Fetch::Record };
            let partition = replicas.partitioner.partition_of(key);
            by_partition.entry(partition).or_default().push((key.clone(), fetch));
        }

        // Other transactions can starve a read of several keys, but not a read of one.
        let may_starve = self.is_contended() && !plan.yields_to_conflicts;
        let records = if may_starve { 1 } else { RECORDS_MAX };
        let mut requests = VecDeque::new();
        for (partition, fetches) in &by_partition {
            requests.extend(fetches.chunks(records).map(|fetches| (*partition, fetches)));
        }

        while !requests.is_empty() {
            let sent: Vec<_> = requests.drain(..requests.len().min(REQUESTS_MAX)).collect();
            let mut replies = Vec::new();
            for (partition, fetches) in &sent {
                replies.push(replicas.leading_rows(*partition, fetches));
            }

            for ((partition, fetches), found) in sent.iter().zip(join_all(replies).await) {
                let found = found?;
                if found.len() < fetches.len() {
                    requests.push_back((*partition, &fetches[found.len()..]));
                }
                for ((key, _), rows) in fetches.iter().zip(found) {
                    txn.insert(key.clone(), rows)?;
                }
            }
        }
        Ok(())
    }
}
