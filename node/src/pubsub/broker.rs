//! Delivers messages to the subscribers of this node, and passes them on to all others.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use flin_proto::peer::{BrokerBatch, BrokerRequest, BrokerResponse, BrokerResponses, Publication};
use flin_storage::ids::NodeId;
use futures::future::join_all;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::mpsc;

use super::event_filter::{EventFilter, EventSetting};
use super::link::{Link, QueuedRequest};
use super::monitors::Monitors;
use super::subscriptions::Subscriptions;

/// Publish and subscribe on one node; its ports share it.
#[derive(Default)]
pub struct Broker {
    subscriptions: Mutex<Subscriptions>,
    links: Mutex<Vec<Arc<Link>>>,
    /// The sender and the sequence number of the last batch from each node.
    last_batches: Mutex<HashMap<NodeId, (u64, u64)>>,
    pub(crate) monitors: Monitors,
    pub(crate) event_setting: EventSetting,
    /// Messages that were published on this node, and that were queued for its subscribers.
    pub(crate) published: Counter,
    pub(crate) delivered: Counter,
}

impl Broker {
    pub(crate) fn subscriptions(&self) -> MutexGuard<'_, Subscriptions> {
        self.subscriptions.lock().expect(POISON)
    }

    /// Adds another node, until the receiver is dropped.
    pub(super) fn add_link(&self) -> (Arc<Link>, mpsc::Receiver<QueuedRequest>) {
        let (link, requests) = Link::new();
        let mut links = self.links.lock().expect(POISON);
        links.retain(|link| !link.is_closed());
        links.push(link.clone());
        (link, requests)
    }

    /// Executes a batch of another node, unless a later one has overtaken it: TCP may still deliver what was sent over a
    /// connection that the sender has given up.
    pub(crate) fn receive(&self, from: NodeId, batch: &BrokerBatch) -> BrokerResponses {
        let mut last_batches = self.last_batches.lock().expect(POISON);
        let (sender, sequence) = last_batches.entry(from).or_default();
        if batch.sender == *sender && batch.sequence < *sequence {
            return BrokerResponses::default();
        }
        (*sender, *sequence) = (batch.sender, batch.sequence);
        let responses = batch.requests.iter().map(|request| self.execute(request));
        BrokerResponses { responses: responses.collect() }
    }

    /// Executes a request on this node.
    pub(crate) fn execute(&self, request: &BrokerRequest) -> BrokerResponse {
        if let Some(bits) = request.event_filter {
            self.event_setting.set(EventFilter(bits));
        }
        if request.renews_monitor {
            self.monitors.renew();
        }
        request.monitor_line.iter().for_each(|line| self.monitors.deliver(line));
        let subscriptions = self.subscriptions();
        if let Some(query) = &request.query {
            return subscriptions.query(query);
        }
        let counts =
            request.publications.iter().map(|publication| subscriptions.deliver(publication));
        let counts: Vec<u64> = counts.collect();
        self.delivered.inc_by(counts.iter().sum());
        BrokerResponse { counts, names: Vec::new() }
    }

    /// Executes a request on all nodes, and merges the responses that arrive in time.
    pub(crate) async fn broadcast(&self, request: BrokerRequest) -> BrokerResponse {
        self.published.inc_by(request.publications.len() as u64);
        let mut merged = self.execute(&request);
        let links = self.links.lock().expect(POISON).clone();
        for response in
            join_all(links.iter().map(|link| link.call(&request))).await.into_iter().flatten()
        {
            merged.counts.iter_mut().zip(response.counts).for_each(|(sum, count)| *sum += count);
            merged.names.extend(response.names);
        }
        merged.names.sort_unstable();
        merged.names.dedup();
        merged
    }

    /// Publishes on all nodes without waiting for them.
    pub(crate) fn publish(&self, publications: Vec<Publication>) {
        self.published.inc_by(publications.len() as u64);
        self.send(&BrokerRequest { publications, ..BrokerRequest::default() });
    }

    /// Gives a line to the monitors of all nodes, unless it would take the room of messages.
    pub(crate) fn feed_monitors(&self, line: Bytes) {
        self.monitors.deliver(&line);
        let request = BrokerRequest { monitor_line: Some(line), ..BrokerRequest::default() };
        for link in self.links.lock().expect(POISON).iter().filter(|link| !link.is_busy()) {
            link.send(&request);
        }
    }

    /// Executes a request on all nodes without waiting for them.
    pub(crate) fn send(&self, request: &BrokerRequest) {
        self.execute(request);
        for link in self.links.lock().expect(POISON).iter() {
            link.send(request);
        }
    }
}

const POISON: &str = "no thread panics while it holds a part of the broker";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_for_monitors_leave_room_for_messages() {
        let broker = Broker::default();
        let (_link, mut queue) = broker.add_link();
        (0..100_000).for_each(|_| broker.feed_monitors(Bytes::from_static(b"line\r\n")));
        broker.publish(vec![Publication::default()]);
        let last = std::iter::from_fn(|| queue.try_recv().ok()).last().unwrap();
        assert_eq!(last.request.publications.len(), 1);
    }
}
