//! Sends the elements of large values ahead of their transaction. [`PagedCopy`] describes the
//! protocol.

use std::collections::BTreeSet;

use bytes::Bytes;
use flin_data::transaction::{Abort, Commit, Page, PagedCopy, Status, TransactionWrite};
use flin_storage::ids::PartitionId;
use futures::future::join;

use super::{Attempt, Coordinator, Failure, Result, definite_failure};
use crate::routing::requests::Requests;
use crate::transaction::participants::for_all;

impl<R: Requests> Coordinator<R> {
    /// Locks `keys` and stages everything that `commit` needs, one page per log entry.
    pub(super) async fn stage(
        &self,
        attempt: &mut Attempt,
        keys: &BTreeSet<Bytes>,
        commit: &mut Commit,
    ) -> Result<()> {
        // Earlier locks may have expired or may cover other keys. If the new locks are rejected,
        // the earlier ones still have to be released.
        let locked_first = attempt.locked.clone();
        let locked = self.lock(attempt, keys).await;
        attempt.locked.extend(&locked_first);
        locked?;

        self.send_page(attempt, None).await?;
        // Validate now. Otherwise, a change made before the keys were locked would be detected only
        // after the last page.
        for (partition, prepare) in &commit.prepares {
            self.validate(*partition, prepare).await?;
        }

        if let Some(copy) = commit.copy.take() {
            self.copy_pages(attempt, copy).await?;
        }
        while let Some(result) = commit.results.pop() {
            let to = result.to.clone();
            for page in result {
                self.send_page(attempt, Some((&to, page))).await?;
            }
        }
        self.pass_fences(&locked_first, commit).await
    }

    /// Stages the elements of a copy. Each page is fetched while the previous page commits.
    async fn copy_pages(&self, attempt: &Attempt, mut copy: PagedCopy) -> Result<()> {
        let to = copy.to.clone();
        let mut next = self.fetch_page(attempt, &mut copy).await?;
        while let Some(page) = next {
            let send = self.send_page(attempt, Some((&to, page)));
            let (sent, fetched) = join(send, self.fetch_page(attempt, &mut copy)).await;
            next = sent.and(fetched)?;
        }
        Ok(())
    }

    /// Returns the next page of a copy, or `None` after the last page.
    async fn fetch_page(&self, attempt: &Attempt, copy: &mut PagedCopy) -> Result<Option<Page>> {
        let Some(fetch) = copy.next_fetch() else { return Ok(None) };
        let replicas = self.replicas(attempt);
        let page = replicas.rows(&copy.from, fetch).await.and_then(|rows| copy.next_page(rows));
        page.map(Some).map_err(|abort| Failure::from_read_abort(abort, &replicas))
    }

    /// Stages one page of a key. The other partitions receive an empty page, which keeps their
    /// locks alive.
    async fn send_page(&self, attempt: &Attempt, page: Option<(&Bytes, Page)>) -> Result<()> {
        let locked: Vec<_> = attempt.locked.iter().copied().collect();
        let mut steps = for_all(&locked, &TransactionWrite::Stage(Page::default()));
        let step = |(key, page): (&Bytes, _)| {
            (attempt.partitioner.partition_of(key), TransactionWrite::Stage(page))
        };
        steps.extend(page.map(step));

        let statuses = self.participants.send_with_retries(attempt.id, steps, |_| true).await;
        for status in statuses.into_values() {
            if status.map_err(definite_failure)? != Status::Locked {
                return Err(Failure::Aborted(Abort::Conflict));
            }
        }
        Ok(())
    }

    /// Lets the transaction pass the fences that were raised since it read its keys.
    ///
    /// Those fences are meant for other transactions: nothing inquires about a transaction, or
    /// orders a flush after it, until it has sent a `Prepare`. Any changes made in the meantime are
    /// detected through the versions that the transaction read. The versions of messages are
    /// reliable only in the partitions in `locked_first`.
    async fn pass_fences(
        &self,
        locked_first: &BTreeSet<PartitionId>,
        commit: &mut Commit,
    ) -> Result<()> {
        let is_sure =
            |id: &PartitionId| locked_first.contains(id) || !commit.with_messages.contains(id);
        let partitions: Vec<_> = commit.prepares.keys().copied().filter(is_sure).collect();
        let indexes = self.applied_indexes(&partitions).await.map_err(definite_failure)?;
        for (partition, index) in partitions.into_iter().zip(indexes) {
            commit.prepares.entry(partition).and_modify(|share| share.read_index = index);
        }
        Ok(())
    }
}
