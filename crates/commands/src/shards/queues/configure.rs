//! Reads and changes the settings of a queue, which all of its shards share.

use bytes::Bytes;
use flin_data::operation::{
    QueueConfiguration, QueueRead, QueueSetting, QueueWrite, Read, Refusal, Reply, ScheduleChange,
    TtlUnit, Write, queue_shard_key,
};
use futures::future::try_join_all;

use super::Queues;
use crate::shards::Store;

impl<S: Store> Queues<S> {
    /// Returns the queue's settings and schedule.
    pub async fn configuration(&self, queue: &Bytes) -> Result<QueueConfiguration, S::Error> {
        Ok(self.read_shard(queue, 0, QueueRead::Configuration).await?.parse()?)
    }

    /// Changes the settings of all shards in one transaction. New shards inherit every setting of
    /// the existing shards. Only the first shard has a schedule.
    pub(super) async fn configure(
        &self,
        queue: &Bytes,
        settings: Vec<(QueueSetting, u64)>,
        schedule: Option<Box<ScheduleChange>>,
    ) -> Result<Reply, S::Error> {
        let write = |shard, settings, schedule| Write::Queue {
            key: queue_shard_key(queue, shard),
            write: QueueWrite::Configure { settings, schedule },
        };
        let read = |shard, read| Read::Queue { key: queue_shard_key(queue, shard), read };
        let first_write = write(0, settings.clone(), schedule);
        first_write.check()?;
        self.store.check_level(first_write.required_level())?;

        let mut stored = self.read_shard(queue, 0, QueueRead::Configuration).await?;
        let replies = loop {
            let before = stored.clone().parse::<QueueConfiguration>()?.settings;
            let mut wanted = before;
            settings.iter().for_each(|(setting, value)| wanted.set(*setting, *value));
            if wanted.shards() <= 1 || wanted.shards() < before.shards() {
                break vec![self.store.write(first_write).await?];
            }
            wanted.check()?;
            self.check_growth(queue, before.shards(), wanted.shards()).await?;

            let whole = wanted.up_to(self.store.feature_level());
            let of_shard = |shard| if shard < before.shards() { &settings } else { &whole };
            let mut writes = vec![first_write.clone()];
            writes.extend(
                (1..wanted.shards()).map(|shard| write(shard, of_shard(shard).clone(), None)),
            );

            // Adding shards would reassign FIFO groups and ids, so the existing shards must have no
            // messages with either.
            let divided = if wanted.shards() > before.shards() { before.shards() } else { 0 };
            let mut conditions = vec![(read(0, QueueRead::Configuration), stored.clone())];
            conditions
                .extend((0..divided).map(|shard| (read(shard, QueueRead::Pinned), Reply::Int(0))));
            if let Some(replies) = self.store.write_if(conditions, writes).await? {
                break replies;
            }

            // A condition failed. If no other client changed the settings in the meantime, then a
            // shard has such messages.
            let current = self.read_shard(queue, 0, QueueRead::Configuration).await?;
            if current == stored && divided > 0 {
                return Err(Refusal::GroupsFixShards.into());
            }
            stored = current;
        };

        self.store.forget_shards(queue);
        S::collect_step_results(replies.into_iter().map(|reply| Ok(reply.accepted()?)).collect())
            .map(|_| Reply::Ok)
    }

    /// Returns an error if the queue cannot grow from `from` shards to `to` shards.
    async fn check_growth(&self, queue: &Bytes, from: u32, to: u32) -> Result<(), S::Error> {
        if queue.contains(&b'{') {
            return Err(Refusal::TagWithShards.into());
        }
        let read_ttl =
            Read::Ttl { key: queue.clone(), unit: TtlUnit::Milliseconds, absolute: false };
        if from == 1 && matches!(self.store.read(read_ttl).await?, Reply::Int(0..)) {
            return Err(Refusal::SpreadQueue.into());
        }
        // These reads are rejected if the key of a new shard already holds another type.
        try_join_all((from..to).map(|shard| self.settings(queue, shard))).await.map(drop)
    }
}
