//! Applies writes to consumer groups, which deliver, claim and acknowledge entries.

use bytes::Bytes;

use super::Stream;
use super::consumer_group::ConsumerGroup;
use crate::apply::context::WriteResult;
use crate::collection::{Elements, Stored};
use crate::limits::{REPLY_BYTES_MAX, RUN_REPLY_BYTES};
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::stream::claimable::longest_idle;
use crate::stream::entries::{ReadLimit, added_until, entries, entries_reply};
use crate::stream::layout::{ConsumerGroupState, Pending, consumers, group, pending_prefixes};
use crate::stream::operation::{Claim, ConsumerGroupWrite, ENTRIES_MAX, EntryId, StartPosition};
use crate::stream::results::entry_reply;
use flin_storage::engine::Result;

/// The maximum number of pending entries that XAUTOCLAIM examines for each entry that it may
/// return, as in Redis.
const EXAMINED_PER_CLAIM: usize = 10;

/// The size at which a redelivery stops from feature level 6. It is large because a consumer may
/// take a short reply for the end of its pending entries, but leaves room for the last entry.
const REDELIVERY_BYTES: usize = REPLY_BYTES_MAX / 2;

/// The result of claiming one entry.
enum ClaimResult {
    /// The entry was assigned to the consumer. The value is the entry's reply.
    Yes(Reply),
    /// The entry is not pending, or was delivered too recently.
    No,
    /// The entry was deleted from the stream.
    Deleted,
}

impl Stream<'_> {
    pub(super) fn change_group(&mut self, name: Bytes, write: ConsumerGroupWrite) -> WriteResult {
        if let ConsumerGroupWrite::Create { since, create } = write {
            return self.create_group(&name, since, create);
        }

        let exists = self.state.is_some();
        let Some(mut group) = ConsumerGroup::open(self, name)? else {
            return match write {
                ConsumerGroupWrite::Acknowledge { .. } => Ok(Reply::Int(0)),
                ConsumerGroupWrite::Delete if exists => Ok(Reply::Int(0)),
                ConsumerGroupWrite::Set { .. }
                | ConsumerGroupWrite::Delete
                | ConsumerGroupWrite::CreateConsumer { .. }
                | ConsumerGroupWrite::DeleteConsumer { .. }
                    if !exists =>
                {
                    Err(Refusal::NoStream.into())
                }
                _ => Err(Refusal::NoGroup.into()),
            };
        };

        if let ConsumerGroupWrite::Delete = write {
            group.delete()?;
            return Ok(Reply::Int(1));
        }
        let reply = group.change(write)?;
        group.save()?;
        Ok(reply)
    }

    fn create_group(&mut self, name: &[u8], since: StartPosition, create: bool) -> WriteResult {
        if self.state.is_none() && !create {
            return Err(Refusal::NoStream.into());
        }
        if self.elements.get(&group(name))?.is_some() {
            return Err(Refusal::GroupExists.into());
        }
        let new =
            ConsumerGroupState { last: self.resolve_start(since), ..ConsumerGroupState::default() };
        self.elements.insert_new(group(name), new.encode());
        self.state.get_or_insert_default().groups += 1;
        Ok(Reply::Ok)
    }

    /// Returns the id after which a consumer group starts reading.
    fn resolve_start(&self, since: StartPosition) -> EntryId {
        match since {
            StartPosition::Now => self.state.map_or(EntryId::default(), |state| state.last),
            StartPosition::After(id) => id,
        }
    }
}

impl ConsumerGroup<'_, '_> {
    /// Removes the consumer group along with its consumers and pending entries.
    fn delete(self) -> Result<()> {
        let elements = &mut self.stream.elements;
        for prefix in pending_prefixes(&self.name) {
            elements.remove_prefix(prefix, self.group.pending)?;
        }

        elements.remove_prefix(consumers(&self.name), self.group.consumers)?;
        elements.remove_existing(group(&self.name), self.group.encode().len());
        if let Some(state) = &mut self.stream.state {
            state.groups = state.groups.saturating_sub(1);
        }
        Ok(())
    }

    fn change(&mut self, write: ConsumerGroupWrite) -> Result<Reply> {
        let now_ms = self.stream.now_ms;
        Ok(match write {
            // `Stream::change_group` handles both of these.
            ConsumerGroupWrite::Create { .. } | ConsumerGroupWrite::Delete => Reply::Nil,
            ConsumerGroupWrite::Set { since } => {
                self.group.last = self.stream.resolve_start(since);
                self.group.read_offset = 0;
                Reply::Ok
            }
            ConsumerGroupWrite::SetEntriesRead { count } => {
                let state = self.stream.state.unwrap_or_default();
                let counted = added_until(&self.stream.elements, &state, self.group.last)?;
                self.group.read_offset =
                    count.min(state.reported_added_count()).wrapping_sub(counted).cast_signed();
                Reply::Ok
            }
            ConsumerGroupWrite::CreateConsumer { consumer } => {
                let exists = self.has_consumer(&consumer)?;
                if !exists {
                    self.consumer(&consumer)?.seen_ms = now_ms;
                }
                Reply::Int(i64::from(!exists))
            }
            ConsumerGroupWrite::DeleteConsumer { consumer } => {
                let ids = self.pending_ids(Some(&consumer), EntryId::default(), usize::MAX)?;
                for id in &ids {
                    self.remove_pending(*id)?;
                }
                self.remove_consumer(&consumer)?;
                Reply::from_size(ids.len())
            }
            ConsumerGroupWrite::Deliver { consumer, count, acknowledged } => {
                self.deliver(&consumer, ReadLimit::of(count), acknowledged)?
            }
            ConsumerGroupWrite::ClaimAndDeliver { consumer, count, acknowledged, idle_ms } => {
                self.claim_and_deliver(&consumer, ReadLimit::of(count), acknowledged, idle_ms)?
            }
            ConsumerGroupWrite::Redeliver { consumer, after, count } => {
                let mut limit = ReadLimit::of(count);
                if self.stream.is_format_6 {
                    limit.bytes = REDELIVERY_BYTES;
                }
                self.redeliver(&consumer, after, limit)?
            }
            ConsumerGroupWrite::Acknowledge { ids } => {
                let removed = ids.into_iter().map(|id| self.remove_pending(id).map(i64::from));
                Reply::Int(removed.sum::<Result<_>>()?)
            }
            ConsumerGroupWrite::Claim { consumer, ids, claim, last } => {
                self.group.last = self.group.last.max(last);
                let mut claimed = Vec::new();
                for id in ids {
                    if let ClaimResult::Yes(entry) = self.claim(&consumer, id, &claim)? {
                        claimed.push(entry);
                    }
                }
                Reply::Array(claimed)
            }
            ConsumerGroupWrite::ClaimAll { consumer, from, count, claim } => {
                self.claim_all(&consumer, from, count, &claim)?
            }
        })
    }

    fn deliver(&mut self, consumer: &Bytes, limit: ReadLimit, acknowledged: bool) -> Result<Reply> {
        let now_ms = self.stream.now_ms;
        let Some(from) = self.group.last.next() else { return Ok(Reply::Nil) };
        let state = self.stream.state.unwrap_or_default();
        let range = (from, EntryId::MAX);
        let (found, _) = entries(&self.stream.elements, &state, range, limit)?;
        let Some((last, _)) = found.last() else { return Ok(Reply::Nil) };

        self.group.last = *last;
        self.consumer(consumer)?.seen_ms = now_ms;
        if !acknowledged {
            for (id, _) in &found {
                // After XGROUP SETID, an entry may still be pending for another consumer.
                let old = self.pending(*id)?;
                let consumer = consumer.clone();
                let new = Pending { delivered_ms: now_ms, deliveries: 1, consumer };
                self.assign(*id, old.as_ref(), new)?;
            }
        }
        Ok(entries_reply(found))
    }

    fn claim_and_deliver(
        &mut self,
        consumer: &Bytes,
        mut limit: ReadLimit,
        acknowledged: bool,
        idle_ms: u64,
    ) -> Result<Reply> {
        let now_ms = self.stream.now_ms;
        let state = self.stream.state.unwrap_or_default();
        let with_history = |entry: Reply, numbers: [u64; 2]| {
            let parts = entry.into_array().unwrap_or_default().into_iter();
            Reply::Array(parts.chain(numbers.map(Reply::from_count)).collect())
        };

        let claim = Claim { idle_ms, ..Claim::default() };
        let until_ms = now_ms.saturating_sub(idle_ms);
        let mut replies = Vec::new();
        let elements = &self.stream.elements;
        let group = (&self.name[..], &self.group);
        for (id, old) in longest_idle(elements, &state, group, until_ms, limit.entries)? {
            if limit.bytes > 0
                && let ClaimResult::Yes(entry) = self.claim(consumer, id, &claim)?
            {
                limit.entries -= 1;
                limit.bytes = limit.bytes.saturating_sub(entry.value_bytes());
                replies.push(with_history(entry, [now_ms - old.delivered_ms, old.deliveries]));
            }
        }

        if limit.entries > 0 && limit.bytes > 0 {
            let new = self.deliver(consumer, limit, acknowledged)?.into_array().unwrap_or_default();
            replies.extend(new.into_iter().map(|entry| with_history(entry, [0, 0])));
        }
        Ok(if replies.is_empty() { Reply::Nil } else { Reply::Array(replies) })
    }

    fn redeliver(&mut self, consumer: &Bytes, after: EntryId, limit: ReadLimit) -> Result<Reply> {
        let delivered_ms = self.stream.now_ms;
        self.consumer(consumer)?.seen_ms = delivered_ms;
        let Some(from) = after.next() else { return Ok(Reply::Array(Vec::new())) };

        let mut replies = Vec::new();
        let mut bytes = 0;
        for id in self.pending_ids(Some(consumer), from, limit.entries)? {
            // The consumer receives the remaining entries with its next request.
            if bytes > limit.bytes {
                break;
            }

            let entry = self.entry(id)?;
            if entry.is_some()
                && let Some(old) = self.pending(id)?
            {
                let deliveries = old.deliveries.saturating_add(1);
                let new = Pending { delivered_ms, deliveries, consumer: consumer.clone() };
                self.assign(id, Some(&old), new)?;
            }

            let reply = entry_reply(id, entry.map(|entry| entry.fields));
            bytes += reply.value_bytes();
            replies.push(reply);
        }
        Ok(Reply::Array(replies))
    }

    fn claim(&mut self, consumer: &Bytes, id: EntryId, claim: &Claim) -> Result<ClaimResult> {
        let now_ms = self.stream.now_ms;
        let Some(entry) = self.entry(id)? else {
            return self.remove_pending(id).map(|_| ClaimResult::Deleted);
        };

        let old = self.pending(id)?;
        let is_idle = |old: &Pending| now_ms.saturating_sub(old.delivered_ms) >= claim.idle_ms;
        if !old.as_ref().map_or(claim.force, is_idle) {
            return Ok(ClaimResult::No);
        }

        let deliveries = old.as_ref().map_or(1, |old| old.deliveries);
        let counted = deliveries.saturating_add(u64::from(!claim.names_only));
        let new = Pending {
            delivered_ms: claim.delivered.map_or(now_ms, |delivered| delivered.at_ms(now_ms)),
            deliveries: claim.deliveries.unwrap_or(counted),
            consumer: consumer.clone(),
        };
        self.consumer(consumer)?.seen_ms = now_ms;
        self.assign(id, old.as_ref(), new)?;

        let reply =
            if claim.names_only { Reply::of(id) } else { entry_reply(id, Some(entry.fields)) };
        Ok(ClaimResult::Yes(reply))
    }

    fn claim_all(
        &mut self,
        consumer: &Bytes,
        from: EntryId,
        count: u32,
        claim: &Claim,
    ) -> Result<Reply> {
        let count = count.min(ENTRIES_MAX / EXAMINED_PER_CLAIM as u32) as usize;
        let examined_max = count * EXAMINED_PER_CLAIM;
        let mut claimed = Vec::new();
        let mut deleted = Vec::new();
        let mut bytes = 0;
        let mut next = EntryId::default();

        let ids = self.pending_ids(None, from, examined_max + 1)?;
        for (examined, id) in ids.into_iter().enumerate() {
            let enough = claimed.len() + deleted.len() >= count || bytes > RUN_REPLY_BYTES;
            if enough || examined == examined_max {
                next = id;
                break;
            }
            match self.claim(consumer, id, claim)? {
                ClaimResult::Yes(entry) => {
                    bytes += entry.value_bytes();
                    claimed.push(entry);
                }
                ClaimResult::No => {}
                ClaimResult::Deleted => deleted.push(Reply::of(id)),
            }
        }
        Ok(Reply::Array(vec![Reply::of(next), Reply::Array(claimed), Reply::Array(deleted)]))
    }
}
