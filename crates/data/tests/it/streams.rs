//! Runs random operations on a stream to check that it matches a simple model and keeps accurate
//! counts.

use std::collections::BTreeMap;

use bytes::Bytes;
use flin_batch::{Batch, Entry};
use flin_data::operation::{
    Claim, ConsumerGroupWrite, DeliveryTime, EntryId, NewEntryId, Read, Refusal, Reply,
    StartPosition, StreamRead, StreamWrite, Trim, TrimStrategy, WaitFor, Write,
};
use proptest::prelude::*;

use crate::partition::Partition;
use crate::stream_writes::{id, stream_write};

#[derive(Clone, Debug, PartialEq)]
struct Pending {
    consumer: Bytes,
    delivered_ms: u64,
    deliveries: u64,
}

#[derive(Clone, Debug, Default)]
struct ConsumerGroup {
    last: EntryId,
    consumers: BTreeMap<Bytes, u64>,
    pending: BTreeMap<EntryId, Pending>,
}

/// A model stream that keeps all of its state in memory.
#[derive(Debug, Default)]
struct Model {
    is_there: bool,
    entries: BTreeMap<EntryId, Vec<Bytes>>,
    last: EntryId,
    groups: BTreeMap<Bytes, ConsumerGroup>,
    /// The last sequence number of each producer.
    producers: BTreeMap<Bytes, u64>,
    now: u64,
}

fn name(id: EntryId) -> Reply {
    Reply::Bytes(id.to_string().into())
}

fn message_reply(id: EntryId, fields: Option<&Vec<Bytes>>) -> Reply {
    let fields =
        fields.map(|fields| Reply::Array(fields.iter().cloned().map(Reply::Bytes).collect()));
    Reply::Array(vec![name(id), fields.unwrap_or(Reply::Nil)])
}

fn count_limit(count: u32) -> usize {
    if count == 0 { usize::MAX } else { count as usize }
}

impl Model {
    fn change(&mut self, write: &StreamWrite) -> Reply {
        match write {
            StreamWrite::Add { if_present: true, .. } if !self.is_there => Reply::Nil,
            StreamWrite::Add { id, fields, trim, .. } => {
                let following = self.last.next().expect("no test uses the maximum id");
                let id = match *id {
                    NewEntryId::Now => following.max(EntryId { ms: self.now, sequence: 0 }),
                    NewEntryId::In(ms) if ms == self.last.ms => following,
                    NewEntryId::In(ms) => EntryId { ms, sequence: 0 },
                    NewEntryId::Exactly(id) => id,
                };
                if id <= self.last {
                    return Refusal::EntryIdTooSmall.into();
                }
                self.is_there = true;
                self.last = id;
                self.entries.insert(id, fields.clone());
                if let Some(trim) = trim {
                    self.trim(trim);
                }
                name(id)
            }
            StreamWrite::Append { if_present: true, .. }
            | StreamWrite::AppendBatch { if_present: true, .. }
                if !self.is_there =>
            {
                Refusal::NoTopic.into()
            }
            StreamWrite::AppendBatch { batch, producer, .. } => {
                let entries = batch.entries().expect("it was packed").into_iter();
                let entries = entries.map(Entry::into_parts).collect();
                let append =
                    StreamWrite::Append { entries, producer: producer.clone(), if_present: false };
                match self.change(&append) {
                    Reply::Array(names) => {
                        Reply::Array(vec![names[0].clone(), names[names.len() - 1].clone()])
                    }
                    other => other,
                }
            }
            StreamWrite::Append { entries, producer, .. } => {
                if let Some(producer) = producer.as_ref().filter(|_| !entries.is_empty()) {
                    match self.producers.get(&producer.name) {
                        Some(known) if producer.sequence == *known => return Reply::Nil,
                        Some(known) if producer.sequence < *known => {
                            return Refusal::SequenceTooSmall.into();
                        }
                        _ => {}
                    }
                    self.producers.insert(producer.name.clone(), producer.sequence);
                }
                // Keys have no effect without compaction.
                let mut add = |(_, fields): &(Bytes, Vec<Bytes>)| {
                    let id = NewEntryId::Now;
                    let fields = fields.clone();
                    self.change(&StreamWrite::Add { id, fields, trim: None, if_present: false })
                };
                Reply::Array(entries.iter().map(&mut add).collect())
            }
            StreamWrite::SetLastId { .. } | StreamWrite::Limit(_) => {
                unreachable!("tested separately")
            }
            StreamWrite::Trim(trim) => Reply::Int(self.trim(trim)),
            StreamWrite::Delete { ids } => {
                let deleted: Vec<_> =
                    ids.iter().filter(|id| self.entries.remove(id).is_some()).collect();

                Reply::Int(deleted.len() as i64)
            }
            StreamWrite::Group { name, write } => self.change_group(name, write),
        }
    }

    fn trim(&mut self, trim: &Trim) -> i64 {
        let excess = match trim.keep {
            TrimStrategy::Length(length) => self.entries.len().saturating_sub(length as usize),
            TrimStrategy::From(id) => self.entries.range(..id).count(),
        };
        let limit = if trim.most == 0 { usize::MAX } else { trim.most as usize };
        let is_rough = trim.roughly && matches!(trim.keep, TrimStrategy::Length(_));
        let count = if is_rough { 0 } else { excess.min(limit) };
        (0..count).for_each(|_| drop(self.entries.pop_first()));
        count as i64
    }

    fn change_group(&mut self, group: &Bytes, write: &ConsumerGroupWrite) -> Reply {
        let position = |since: &StartPosition| match since {
            StartPosition::Now => self.last,
            StartPosition::After(id) => *id,
        };
        if let ConsumerGroupWrite::Create { since, create } = write {
            if !self.is_there && !create {
                return Refusal::NoStream.into();
            }
            if self.groups.contains_key(group) {
                return Refusal::GroupExists.into();
            }
            let new = ConsumerGroup { last: position(since), ..ConsumerGroup::default() };
            self.groups.insert(group.clone(), new);
            self.is_there = true;
            return Reply::Ok;
        }

        let now = self.now;
        let entries = &self.entries;
        let Some(state) = self.groups.get_mut(group) else {
            return match write {
                ConsumerGroupWrite::Acknowledge { .. } => Reply::Int(0),
                ConsumerGroupWrite::Delete if self.is_there => Reply::Int(0),
                ConsumerGroupWrite::Set { .. }
                | ConsumerGroupWrite::Delete
                | ConsumerGroupWrite::CreateConsumer { .. }
                | ConsumerGroupWrite::DeleteConsumer { .. }
                    if !self.is_there =>
                {
                    Refusal::NoStream.into()
                }
                _ => Refusal::NoGroup.into(),
            };
        };

        match write {
            ConsumerGroupWrite::Create { .. } => unreachable!("handled above"),
            ConsumerGroupWrite::SetEntriesRead { .. } => Reply::Ok,
            ConsumerGroupWrite::ClaimAndDeliver { consumer, count, acknowledged, idle_ms } => {
                let row = |id: &EntryId, numbers: [u64; 2]| {
                    let entry = message_reply(*id, entries.get(id)).into_array().expect("an array");
                    Reply::Array([entry, numbers.map(Reply::from_count).into()].concat())
                };
                let delivered = |deliveries| Pending {
                    consumer: consumer.clone(),
                    delivered_ms: now,
                    deliveries,
                };
                let mut idle: Vec<_> = state.pending.iter_mut().collect();
                let mut rows = Vec::new();
                idle.retain(|(id, old)| {
                    entries.contains_key(id) && now - old.delivered_ms >= *idle_ms
                });
                idle.sort_by_key(|(_, old)| old.delivered_ms);
                for (id, old) in idle.into_iter().take(count_limit(*count)) {
                    rows.push(row(id, [now - old.delivered_ms, old.deliveries]));
                    *old = delivered(old.deliveries + 1);
                }
                for (id, _) in entries
                    .range(state.last.next().expect("the id is not the maximum")..)
                    .take(count_limit(*count) - rows.len())
                {
                    rows.push(row(id, [0, 0]));
                    state.last = *id;
                    state.pending.extend((!acknowledged).then(|| (*id, delivered(1))));
                }
                state.consumers.extend((!rows.is_empty()).then(|| (consumer.clone(), now)));
                if rows.is_empty() { Reply::Nil } else { Reply::Array(rows) }
            }
            ConsumerGroupWrite::Set { since } => {
                state.last = match since {
                    StartPosition::Now => self.last,
                    StartPosition::After(id) => *id,
                };
                Reply::Ok
            }
            ConsumerGroupWrite::Delete => {
                self.groups.remove(group);
                Reply::Int(1)
            }
            ConsumerGroupWrite::CreateConsumer { consumer } => {
                let is_new = !state.consumers.contains_key(consumer);
                state.consumers.entry(consumer.clone()).or_insert(now);
                Reply::Int(i64::from(is_new))
            }
            ConsumerGroupWrite::DeleteConsumer { consumer } => {
                let before = state.pending.len();
                state.consumers.remove(consumer);
                state.pending.retain(|_, pending| pending.consumer != consumer);
                Reply::Int((before - state.pending.len()) as i64)
            }
            ConsumerGroupWrite::Deliver { consumer, count, acknowledged } => {
                let from = state.last.next().expect("no test uses the maximum id");
                let found: Vec<_> = entries.range(from..).take(count_limit(*count)).collect();
                let Some((last, _)) = found.last() else { return Reply::Nil };
                state.last = **last;
                state.consumers.insert(consumer.clone(), now);
                for (id, _) in found.iter().filter(|_| !acknowledged) {
                    let consumer = consumer.clone();
                    let pending = Pending { consumer, delivered_ms: now, deliveries: 1 };
                    state.pending.insert(**id, pending);
                }
                Reply::Array(found.into_iter().map(|(id, f)| message_reply(*id, Some(f))).collect())
            }
            ConsumerGroupWrite::Redeliver { consumer, after, count } => {
                state.consumers.insert(consumer.clone(), now);
                let own = state
                    .pending
                    .iter_mut()
                    .filter(|(id, p)| p.consumer == consumer && *id > after);
                let again = own.take(count_limit(*count)).map(|(id, pending)| {
                    if entries.contains_key(id) {
                        pending.delivered_ms = now;
                        pending.deliveries += 1;
                    }
                    message_reply(*id, entries.get(id))
                });
                Reply::Array(again.collect())
            }
            ConsumerGroupWrite::Acknowledge { ids } => {
                let done = ids.iter().filter(|id| state.pending.remove(id).is_some());
                Reply::Int(done.count() as i64)
            }
            ConsumerGroupWrite::Claim { consumer, ids, claim, last } => {
                state.last = state.last.max(*last);
                let claimed =
                    ids.iter().filter_map(|id| state.claim(consumer, *id, claim, entries, now));
                Reply::Array(claimed.collect())
            }
            ConsumerGroupWrite::ClaimAll { consumer, from, count, claim } => {
                let mut claimed = vec![];
                let mut gone = vec![];
                let mut next = EntryId::default();
                let ids: Vec<_> = state.pending.range(from..).map(|(id, _)| *id).collect();
                for (examined, id) in ids.into_iter().enumerate() {
                    if claimed.len() + gone.len() >= *count as usize
                        || examined == *count as usize * 10
                    {
                        next = id;
                        break;
                    }
                    if entries.contains_key(&id) {
                        claimed.extend(state.claim(consumer, id, claim, entries, now));
                    } else {
                        state.pending.remove(&id);
                        gone.push(name(id));
                    }
                }
                Reply::Array(vec![name(next), Reply::Array(claimed), Reply::Array(gone)])
            }
        }
    }
}

impl ConsumerGroup {
    fn claim(
        &mut self,
        consumer: &Bytes,
        id: EntryId,
        claim: &Claim,
        entries: &BTreeMap<EntryId, Vec<Bytes>>,
        now: u64,
    ) -> Option<Reply> {
        let Some(fields) = entries.get(&id) else {
            self.pending.remove(&id);
            return None;
        };

        let before = self.pending.get(&id).cloned();
        match &before {
            None if !claim.force => return None,
            Some(pending) if now - pending.delivered_ms < claim.idle_ms => return None,
            _ => {}
        }

        let counted = before.map_or(1, |pending| pending.deliveries) + u64::from(!claim.names_only);
        let pending = Pending {
            consumer: consumer.clone(),
            delivered_ms: match claim.delivered {
                Some(DeliveryTime::Ago(ms)) if ms <= now => now - ms,
                Some(DeliveryTime::At(ms)) if ms <= now => ms,
                _ => now,
            },
            deliveries: claim.deliveries.unwrap_or(counted),
        };
        self.pending.insert(id, pending);
        self.consumers.insert(consumer.clone(), now);
        Some(if claim.names_only { name(id) } else { message_reply(id, Some(fields)) })
    }
}

/// Returns the entries in a reply, unpacking any batches.
fn unpacked(reply: Reply) -> Vec<Reply> {
    let Reply::Array(parts) = reply else { panic!("{reply:?}") };
    let unpack = |part: Reply| match &part {
        Reply::Array(parts) => match &parts[..] {
            [Reply::Bytes(id), Reply::Int(passed), Reply::Bytes(frame)] => {
                let mut next = Some(EntryId::parse(id, 0).expect("an id"));
                let entries = Batch::open(frame.clone()).expect("a batch").entries().expect("open");
                let entries = entries.into_iter().skip(*passed as usize).map(|entry| {
                    let id = next.expect("the entries do not exhaust the ids");
                    next = id.next();
                    message_reply(id, Some(&entry.into_parts().1))
                });
                entries.collect()
            }
            _ => vec![part],
        },
        _ => panic!("{part:?}"),
    };
    parts.into_iter().flat_map(unpack).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn stream_matches_the_model(
        steps in prop::collection::vec((stream_write(), 0..6_u64, id(), id()), 1..60),
    ) {
        let mut partition = Partition::default();
        let mut model = Model::default();
        let key = Bytes::from_static(b"events");
        let query = |read| Read::Stream { key: Bytes::from_static(b"events"), read };
        for (write, later, cursor, other_id) in steps {
            model.now += later;
            let now = model.now;
            let reply =
                partition.write(now, Write::Stream { key: key.clone(), write: write.clone() });
            prop_assert_eq!(reply, model.change(&write), "{:?} at {}", write, now);
            prop_assert_eq!(partition.records().len(), usize::from(model.is_there));

            let length = Reply::Int(model.entries.len() as i64);
            prop_assert_eq!(partition.read(now, &query(StreamRead::Length)), length);
            prop_assert_eq!(partition.read(now, &query(StreamRead::Last)), name(model.last));
            let from = cursor.min(other_id);
            let to = cursor.max(other_id);
            let mut range: Vec<_> =
                model
                    .entries
                    .range(from..=to)
                    .map(|(id, fields)| message_reply(*id, Some(fields)))
                    .collect();
            for reversed in [false, true] {
                let read = StreamRead::Range { from, to, count: None, reversed, with_keys: false };
                prop_assert_eq!(partition.read(now, &query(read)), Reply::Array(range.clone()));
                let read =
                    StreamRead::Range { from, to, count: Some(2), reversed, with_keys: false };
                let two = range.iter().take(2).cloned().collect();
                prop_assert_eq!(partition.read(now, &query(read)), Reply::Array(two));
                range.reverse();
            }

            let behind = || model.entries.range(cursor..).filter(|(id, _)| **id > cursor);
            let expected = || behind().map(|(id, fields)| message_reply(*id, Some(fields)));
            let read = StreamRead::Batches { id: cursor, count: 0, with_keys: false };
            prop_assert_eq!(
                unpacked(partition.read(now, &query(read))),
                expected().collect::<Vec<_>>()
            );
            let read = StreamRead::Batches { id: cursor, count: 2, with_keys: false };
            let two = unpacked(partition.read(now, &query(read)));
            prop_assert!(two.len() >= expected().count().min(2));
            prop_assert!(expected().zip(&two).all(|(entry, found)| entry == *found));
            let lag = Reply::Int(behind().count() as i64);
            let reported_lag = partition.read(now, &query(StreamRead::Behind { id: cursor }));
            prop_assert_eq!(reported_lag, lag, "behind {}", cursor);

            let wait =
                Read::Await { key: key.clone(), what: WaitFor::Entry { after: cursor }, ms: 0 };
            let is_available = model.entries.range(cursor..).any(|(id, _)| *id > cursor);
            let expected = if is_available { Reply::Int(0) } else { Reply::Nil };
            prop_assert_eq!(partition.read(now, &wait), expected);

            for (name, group) in &model.groups {
                let what = WaitFor::Delivery { group: name.clone() };
                let wait = Read::Await { key: key.clone(), what, ms: 0 };
                let is_available = model.entries.keys().any(|id| *id > group.last);
                let expected = if is_available { Reply::Int(0) } else { Reply::Nil };
                prop_assert_eq!(partition.read(now, &wait), expected);

                let pending = |(id, pending): (&EntryId, &Pending)| {
                    Reply::Array(vec![
                        self::name(*id),
                        Reply::Bytes(pending.consumer.clone()),
                        Reply::Int((now - pending.delivered_ms) as i64),
                        Reply::Int(pending.deliveries as i64),
                    ])
                };
                let from = EntryId::default();
                let to = EntryId::MAX;
                for consumer in [None, Some(Bytes::from("ada"))] {
                    let own = group.pending.iter().filter(|(_, pending)| {
                        consumer.as_ref().is_none_or(|name| *name == pending.consumer)
                    });
                    let own = own.map(pending).take(5).collect();
                    let group = name.clone();
                    let read =
                        StreamRead::PendingRange {
                            group,
                            consumer,
                            from,
                            to,
                            count: 5,
                            idle_ms: 0,
                        };
                    prop_assert_eq!(partition.read(now, &query(read)), Reply::Array(own));
                }

                let consumers = group.consumers.iter().map(|(name, seen)| {
                    let own = group.pending.values().filter(|pending| pending.consumer == name);
                    Reply::Array(vec![
                        Reply::Bytes(name.clone()),
                        Reply::Int(own.count() as i64),
                        Reply::Int((now - seen) as i64),
                    ])
                });
                let consumers = Reply::Array(consumers.collect());
                let read = StreamRead::Consumers { group: name.clone() };
                prop_assert_eq!(partition.read(now, &query(read)), consumers);
            }
        }
    }
}

#[test]
fn entry_ids_round_trip_through_text() {
    let id = EntryId { ms: 1_700_000_000_000, sequence: 3 };
    assert_eq!(id.to_string().parse(), Ok(id));
    assert_eq!(EntryId::parse(b"7", 9), Ok(EntryId { ms: 7, sequence: 9 }));
    for other in ["", "-", "1-", "-1", "a-b", "1-2-3", "99999999999999999999-1"] {
        assert_eq!(other.parse::<EntryId>(), Err(Refusal::MalformedEntryId), "{other}");
    }
    let last = EntryId { ms: 1, sequence: u64::MAX };
    assert_eq!(last.next(), Some(EntryId { ms: 2, sequence: 0 }));
    assert_eq!(last.next().and_then(EntryId::previous), Some(last));
    assert_eq!((EntryId::MAX.next(), EntryId::default().previous()), (None, None));
}

#[test]
fn approximate_trim_removes_entries_in_multiples_of_100() {
    let mut partition = Partition::default();
    let stream = |write| Write::Stream { key: "events".into(), write };
    let add =
        || StreamWrite::Add { id: NewEntryId::Now, fields: vec![], trim: None, if_present: false };
    (0..350).for_each(|_| drop(partition.write(1, stream(add()))));
    let trim = |length| Trim { keep: TrimStrategy::Length(length), roughly: true, most: 0 };
    assert_eq!(partition.write(1, stream(StreamWrite::Trim(trim(120)))), Reply::Int(200));
    assert_eq!(partition.write(1, stream(StreamWrite::Trim(trim(120)))), Reply::Int(0));
    let info = Read::Stream { key: "events".into(), read: StreamRead::Info };
    let Reply::Array(info) = partition.read(1, &info) else { panic!("there is a stream") };
    assert_eq!((&info[0], &info[5]), (&Reply::Int(150), &Reply::Int(350)));
}
