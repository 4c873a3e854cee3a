//! Sends the elements of a large value ahead of its transaction; [`PagedCopy`] has the protocol.

use std::collections::BTreeMap;

use flin_data::slot::partition_of_key;
use flin_data::transaction::{Abort, Page, PagedCopy, Prepare, Status, TransactionWrite};
use flin_storage::ids::PartitionId;

use super::{Attempt, Coordinator, Failure, not_done};
use crate::routing::requests::Requests;
use crate::transaction::participants::for_all;

impl<R: Requests> Coordinator<R> {
    /// Stages all elements, with one page in memory at a time. The attempt has locked both keys.
    pub(super) async fn copy_pages(
        &self,
        attempt: &Attempt,
        mut copy: PagedCopy,
    ) -> Result<(), Failure> {
        let target = partition_of_key(&copy.to, attempt.partitions);
        let locked = Vec::from_iter(attempt.locked.iter().copied());
        let replicas = self.replicas(attempt);
        while let Some(fetch) = copy.next_fetch() {
            let rows = replicas.rows(&copy.from, fetch).await;
            let page = rows.and_then(|rows| copy.next_page(rows));
            let page = page.map_err(|abort| Failure::of_read(abort, &replicas))?;

            // An empty page keeps the locks in the other partitions.
            let mut steps = for_all(&locked, &TransactionWrite::Stage(Page::default()));
            steps.insert(target, TransactionWrite::Stage(page));
            let statuses = self.participants.send_with_retries(attempt.id, steps, |_| true).await;
            for status in statuses.into_values() {
                if status.map_err(not_done)? != Status::Locked {
                    return Err(Failure::Aborted(Abort::Conflict));
                }
            }
        }
        Ok(())
    }

    /// Lets `prepares` pass the fences that were raised during the copy, in the `partitions` that were locked before they were read.
    ///
    /// Those fences are meant for others: nobody inquires about a transaction, or orders a flush after it, before it has sent
    /// a `Prepare`. What they have changed is found by its marks.
    pub(super) async fn pass_fences(
        &self,
        partitions: &[PartitionId],
        prepares: &mut BTreeMap<PartitionId, Prepare>,
    ) -> Result<(), Failure> {
        let indexes = self.applied_indexes(partitions).await.map_err(not_done)?;
        for (partition, index) in partitions.iter().zip(indexes) {
            prepares.entry(*partition).and_modify(|share| share.read_index = index);
        }
        Ok(())
    }
}
