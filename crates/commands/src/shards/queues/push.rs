//! Distributes new messages over the shards of a queue.

use std::collections::BTreeMap;
use std::mem;

use bytes::Bytes;
use flin_data::operation::{QueueWrite, Refusal, Reply};
use futures::future::join_all;

use super::{Queues, pick_shard};
use crate::shards::Store;

impl<S: Store> Queues<S> {
    /// Adds messages to the queue. If a shard rejects messages because they belong elsewhere, they
    /// are redistributed using the current shard count. If that fails too, they are sent to the
    /// first shard, which recreates the queue if it has just been deleted.
    ///
    /// `required_shard` returns the shard that a message must go to, given the number of shards.
    pub(super) async fn push<M: Clone>(
        &self,
        queue: &Bytes,
        messages: Vec<M>,
        required_shard: fn(&M, u32) -> Option<u32>,
        push: impl Fn(Vec<M>, u32) -> QueueWrite,
    ) -> Result<Reply, S::Error> {
        let mut pushed = vec![Reply::from(Refusal::NoShard); messages.len()];
        let mut unsent: Vec<_> = (0..messages.len()).collect();
        let is_any = |pushed: &[Reply]| pushed.iter().any(|id| !matches!(id, Reply::Refused(_)));

        for attempt in 0..3 {
            if unsent.is_empty() {
                break;
            }
            let failed = |error| S::error_after_steps(error, is_any(&pushed));
            let chosen = self.chosen.filter(|_| attempt == 0);
            let shards = match attempt {
                0 if chosen.is_none() => self.store.queue_shards(queue).await?,
                1 => self.count_shards(queue).await.map_err(failed)?,
                _ => 1,
            };

            let fallback_shard = pick_shard(shards);
            let mut parts = BTreeMap::<u32, Vec<usize>>::new();
            for place in mem::take(&mut unsent) {
                let shard =
                    chosen.or(required_shard(&messages[place], shards)).unwrap_or(fallback_shard);
                parts.entry(shard).or_default().push(place);
            }

            let mut adding = Vec::with_capacity(parts.len());
            for (shard, places) in &parts {
                let messages = places.iter().map(|place| messages[*place].clone()).collect();
                adding.push(self.push_to(queue, *shard, push(messages, *shard), places.len()));
            }

            let added = S::collect_step_results(join_all(adding).await).map_err(failed)?;
            for (place, id) in parts.into_values().flatten().zip(added.into_iter().flatten()) {
                unsent.extend((id == Refusal::NoShard.into()).then_some(place));
                pushed[place] = id;
            }
            unsent.sort_unstable();
        }

        // The push as a whole fails only if no message was added.
        match pushed.first() {
            Some(Reply::Refused(why)) if !is_any(&pushed) => Err((*why).into()),
            _ => Ok(Reply::Array(pushed)),
        }
    }

    /// Executes `push` on one shard and returns the ids of its `count` messages. As in a single
    /// partition, a message that did not fit gets a rejection in place of its id.
    async fn push_to(
        &self,
        queue: &Bytes,
        shard: u32,
        push: QueueWrite,
        count: usize,
    ) -> Result<Vec<Reply>, S::Error> {
        match self.write_shard(queue, shard, push).await {
            Ok(ids) => Ok(ids.into_array()?),
            Err(error) => S::as_rejection(&error).map(|why| vec![why.into(); count]).ok_or(error),
        }
    }
}
