//! Tracks the subscriptions of this node's connections.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use flin_data::read::matches;
use flin_proto::peer::{
    BrokerResponse, Publication, SubscriberCount, SubscriptionKind, SubscriptionQuery,
};
use flin_resp::{Protocol, Value};

use super::event_channel::key_of_event;
use super::inbox::Inbox;

/// Inboxes by connection id.
type Subscribers = BTreeMap<u64, Arc<Inbox>>;

/// The approximate maximum size of the changes sent to another node in one batch.
const CHANGES_BYTES: usize = 4 << 20;

/// The subscriptions of this node.
#[derive(Default)]
pub(crate) struct Subscriptions {
    /// The subscribers of each name, for each [`SubscriptionKind`].
    by_kind: [HashMap<Bytes, Subscribers>; 3],
    /// For each sender, the subscription kinds and names that have changed since its last batch. A
    /// sender is removed when its call times out.
    unreported: HashMap<u64, BTreeSet<(usize, Bytes)>>,
}

impl Subscriptions {
    pub(crate) fn insert(
        &mut self,
        kind: SubscriptionKind,
        name: Bytes,
        id: u64,
        inbox: Arc<Inbox>,
    ) {
        self.note_change(kind, &name);
        self.by_kind[kind as usize].entry(name).or_default().insert(id, inbox);
    }

    pub(crate) fn remove(&mut self, kind: SubscriptionKind, name: &Bytes, id: u64) {
        self.note_change(kind, name);
        let names = &mut self.by_kind[kind as usize];
        let Some(subscribers) = names.get_mut(name) else { return };
        subscribers.remove(&id);
        if subscribers.is_empty() {
            names.remove(name);
        }
    }

    fn note_change(&mut self, kind: SubscriptionKind, name: &Bytes) {
        for changes in self.unreported.values_mut() {
            changes.insert((kind as usize, name.clone()));
        }
    }

    /// Marks all subscriptions as unreported for `sender`, and starts tracking further changes for
    /// it.
    pub(super) fn start_reporting(&mut self, sender: u64) {
        let kinds = self.by_kind.iter().enumerate();
        let all =
            kinds.flat_map(|(kind, names)| names.keys().map(move |name| (kind, name.clone())));
        self.unreported.insert(sender, all.collect());
    }

    pub(super) fn stop_reporting(&mut self, sender: u64) {
        self.unreported.remove(&sender);
    }

    pub(super) fn has_changes(&self, sender: u64) -> bool {
        self.unreported.get(&sender).is_some_and(|changes| !changes.is_empty())
    }

    /// Takes the changes to include in the next batch of `sender`.
    pub(super) fn take_changes(&mut self, sender: u64) -> Vec<SubscriberCount> {
        let mut taken = Vec::new();
        let mut bytes = 0;
        let Some(changes) = self.unreported.get_mut(&sender) else { return taken };
        while bytes < CHANGES_BYTES
            && let Some((kind, name)) = changes.pop_first()
        {
            bytes += size_of::<SubscriberCount>() + name.len();
            let count =
                self.by_kind[kind].get(&name).map_or(0, |subscribers| subscribers.len() as u64);
            taken.push(SubscriberCount { kind: kind as i32, name, count });
        }
        taken
    }

    /// Returns the number of channels, patterns and shard channels that have subscribers.
    pub(crate) fn name_counts(&self) -> [usize; 3] {
        self.by_kind.each_ref().map(HashMap::len)
    }

    /// Returns the total number of subscriptions.
    pub(crate) fn total(&self) -> u64 {
        self.by_kind.iter().flat_map(HashMap::values).map(Subscribers::len).sum::<usize>() as u64
    }

    /// Returns the number of subscribers that would receive a message.
    pub(crate) fn count(&self, publication: &Publication) -> u64 {
        self.receivers(publication).map(|(_, subscribers)| subscribers.len() as u64).sum()
    }

    /// Adds a message to its subscribers' inboxes and returns the number of receivers. A keyspace
    /// event is only delivered to subscribers that [accept](Inbox::accept_event) it.
    pub(super) fn deliver(&self, publication: &Publication) -> u64 {
        let key = key_of_event(&publication.channel, &publication.payload);
        let mut count = 0;
        for (pattern, subscribers) in self.receivers(publication) {
            let encoded = encode(publication, pattern);
            for inbox in subscribers.values() {
                if key.is_none_or(|key| inbox.accept_event(key)) {
                    inbox.push(&encoded[1..], subscribers.len());
                    count += 1;
                }
            }
        }
        count
    }

    /// Makes every subscriber's connection close.
    pub(super) fn close_inboxes(&self) {
        for subscribers in self.by_kind.iter().flat_map(HashMap::values) {
            subscribers.values().for_each(|inbox| inbox.close());
        }
    }

    pub(super) fn query(&self, query: &SubscriptionQuery) -> BrokerResponse {
        let all = &self.by_kind[query.kind() as usize];
        let count = |name| all.get(name).map_or(0, |subscribers| subscribers.len() as u64);
        let names = query
            .pattern
            .iter()
            .flat_map(|pattern| all.keys().filter(|name| matches(pattern, name)));
        BrokerResponse {
            counts: query.names.iter().map(count).collect(),
            names: names.cloned().collect(),
            port_reply: None,
        }
    }

    /// Returns the channel's subscribers, followed by the subscribers of each matching pattern.
    fn receivers(
        &self,
        publication: &Publication,
    ) -> impl Iterator<Item = (Option<&Bytes>, &Subscribers)> {
        let [channels, patterns, shard_channels] = &self.by_kind;
        let Publication { channel, is_sharded, .. } = publication;
        let channels = if *is_sharded { shard_channels } else { channels };
        let patterns =
            patterns.iter().filter(|(pattern, _)| !*is_sharded && matches(pattern, channel));
        let direct = channels.get(channel).map(|subscribers| (None, subscribers));
        direct
            .into_iter()
            .chain(patterns.map(|(pattern, subscribers)| (Some(pattern), subscribers)))
    }
}

fn encode(publication: &Publication, pattern: Option<&Bytes>) -> BytesMut {
    let kind = match pattern {
        Some(_) => "pmessage",
        None if publication.is_sharded => "smessage",
        None => "message",
    };
    let parts = pattern.into_iter().chain([&publication.channel, &publication.payload]);
    let message = Value::Push(
        [Value::text(kind)].into_iter().chain(parts.cloned().map(Value::Bulk)).collect(),
    );
    let mut encoded = BytesMut::with_capacity(message.approximate_bytes());
    message.encode(Protocol::Resp2, &mut encoded);
    encoded
}
