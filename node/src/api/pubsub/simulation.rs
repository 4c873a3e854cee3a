//! Simulates brokers and their senders in virtual time, over a network that loses and delays
//! batches. Each run is determined by its seed.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flin_dispatch::client_memory::ClientMemory;
use flin_proto::peer::{
    BrokerBatch, BrokerRequest, BrokerResponses, Publication, SubscriptionKind,
};
use flin_storage::ids::NodeId;
use flin_storage::mutex::lock;
use futures::future::join_all;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::Broker;
use super::inbox::Inbox;
use super::link::RESPONSE_TIMEOUT;
use super::sender::Sender;
use crate::peer::transport::{KEEP_ALIVE_INTERVAL, RECONNECT_DELAY};

const SEEDS: u64 = 50;
const NODES: usize = 3;
const PUBLISHERS: usize = 2 * NODES;
const CHANNEL: &str = "news";

/// The phases of a run, measured from its start. By `NETWORK_SETTLED`, no delayed batches are in
/// flight.
const FAULTS_END: Duration = Duration::from_secs(10);
const NETWORK_SETTLED: Duration = Duration::from_secs(14);
const END: Duration = Duration::from_secs(15);
const DELAY_MS_MAX: u64 = 3_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    Slow,
    LostBatch,
    LostResponse,
    /// The call fails, but the batch still arrives.
    LateBatch,
}

/// The network path from one node to another.
struct Route {
    from: NodeId,
    to: Arc<Mutex<Subscriber>>,
    random: SmallRng,
    start: Instant,
    /// Injects a deliberate bug.
    erases_sequence: bool,
}

impl Route {
    async fn run(mut self, mut sender: Sender) {
        loop {
            sender.send_batches(|batch| self.call(batch)).await;
            sender.mark_unreachable();
            sleep(RECONNECT_DELAY).await;
        }
    }

    fn call(
        &mut self,
        mut batch: BrokerBatch,
    ) -> impl Future<Output = Result<BrokerResponses, Status>> + use<> {
        let faults = [Fault::Slow, Fault::LostBatch, Fault::LostResponse, Fault::LateBatch];
        let fault = faults.get(self.random.random_range(0..100)).copied();
        let fault = fault.filter(|_| self.start.elapsed() < FAULTS_END);
        let is_delayed = matches!(fault, Some(Fault::Slow | Fault::LateBatch));
        let delay_ms = self.random.random_range(1..=if is_delayed { DELAY_MS_MAX } else { 5 });
        if self.erases_sequence {
            batch.sequence = 0;
        }

        let from = self.from;
        let to = self.to.clone();
        let arrival = async move {
            sleep(Duration::from_millis(delay_ms)).await;
            lock(&to).receive(from, &batch)
        };

        async move {
            match fault {
                None | Some(Fault::Slow) => return Ok(arrival.await),
                Some(Fault::LostBatch) => {}
                Some(Fault::LostResponse) => drop(arrival.await),
                Some(Fault::LateBatch) => drop(tokio::spawn(arrival)),
            }
            Err(Status::unavailable("the connection broke"))
        }
    }
}

/// The outcome of one message as its publisher observed it.
struct Published {
    sent: Duration,
    waited: Duration,
    receivers: u64,
}

/// Publishes the messages `publisher:0`, `publisher:1` and so on until the end of the run.
async fn publish(
    broker: &Broker,
    publisher: usize,
    mut random: SmallRng,
    start: Instant,
) -> Vec<Published> {
    let mut published = Vec::new();
    while start.elapsed() < END {
        let payload = format!("{publisher}:{}", published.len()).into();
        let publications =
            vec![Publication { channel: CHANNEL.into(), payload, ..Publication::default() }];
        let sent = start.elapsed();
        let request = BrokerRequest { publications, ..BrokerRequest::default() };
        let receivers = broker.broadcast(request).await.counts[0];
        published.push(Published { sent, waited: start.elapsed() - sent, receivers });
        sleep(Duration::from_millis(random.random_range(1..50))).await;
    }
    published
}

fn subscribe(broker: &Broker) -> Arc<Inbox> {
    let inbox = Arc::new(Inbox::new(&ClientMemory::new(1 << 30)));
    broker.subscriptions().insert(SubscriptionKind::Channel, CHANNEL.into(), 1, inbox.clone());
    inbox
}

/// A node's only subscriber, which reconnects as soon as it is disconnected.
struct Subscriber {
    broker: Arc<Broker>,
    inbox: Arc<Inbox>,
    /// The message numbers that have reached the node, by publisher.
    numbers: BTreeMap<usize, Vec<usize>>,
    /// The next message number of each publisher that the current connection has heard from.
    expected: BTreeMap<usize, usize>,
    has_seen_gap: bool,
}

impl Subscriber {
    fn new(broker: &Arc<Broker>) -> Self {
        let (numbers, expected, has_seen_gap) = Default::default();
        let inbox = subscribe(broker);
        Subscriber { broker: broker.clone(), inbox, numbers, expected, has_seen_gap }
    }

    /// Passes a batch to the node's broker.
    fn receive(&mut self, from: NodeId, batch: &BrokerBatch) -> BrokerResponses {
        self.read();
        let responses = self.broker.receive(from, batch);

        // The batch's messages were counted for the connection that the batch has closed.
        if !self.read() {
            self.expected.clear();
            for publication in batch.requests.iter().flat_map(|request| &request.publications) {
                self.record(&publication.payload);
            }
            self.inbox = subscribe(&self.broker);
        }
        responses
    }

    /// Reads the pending messages, and returns whether the connection is still open.
    fn read(&mut self) -> bool {
        let Ok(encoded) = self.inbox.take() else { return false };
        self.record(&encoded);
        true
    }

    fn record(&mut self, text: &[u8]) {
        let lines = str::from_utf8(text).unwrap().lines();
        for (publisher, number) in lines.filter_map(|line| line.split_once(':')) {
            let publisher: usize = publisher.parse().unwrap();
            let number: usize = number.parse().unwrap();
            self.numbers.entry(publisher).or_default().push(number);

            let expected = self.expected.insert(publisher, number + 1);
            self.has_seen_gap |= expected.is_some_and(|expected| expected != number);
        }
    }
}

/// Checks one publisher's messages against the message numbers that each node delivered.
fn check(published: &[Published], delivered: &[&Vec<usize>]) -> Result<(), &'static str> {
    if !delivered.iter().all(|numbers| numbers.is_sorted_by(|a, b| a < b)) {
        return Err("a message came twice or out of order");
    }

    for (number, message) in published.iter().enumerate() {
        let nodes = delivered.iter().filter(|numbers| numbers.binary_search(&number).is_ok());
        if message.receivers > nodes.count() as u64 {
            return Err("a subscriber was counted that did not get the message");
        }
        if message.sent >= NETWORK_SETTLED && message.receivers != NODES as u64 {
            return Err("a subscriber was missed without a fault");
        }
        if message.waited > RESPONSE_TIMEOUT {
            return Err("a publisher waited too long");
        }
    }
    Ok(())
}

async fn run(seed: u64, erases_sequence: bool) -> Result<(), &'static str> {
    let mut seeds = SmallRng::seed_from_u64(seed);
    let start = Instant::now();
    let brokers: [Arc<Broker>; NODES] = Default::default();
    let subscribers =
        brokers.each_ref().map(|broker| Arc::new(Mutex::new(Subscriber::new(broker))));

    let mut routes = tokio::task::JoinSet::new();
    for (node, broker) in (1..).zip(&brokers) {
        for (other, to) in (1..).zip(subscribers.clone()).filter(|(other, _)| *other != node) {
            let random = SmallRng::from_rng(&mut seeds);
            let route = Route { from: NodeId(node), to, random, start, erases_sequence };
            routes.spawn(route.run(Sender::new(broker, NodeId(other), KEEP_ALIVE_INTERVAL)));
        }
    }

    let publishers = (0..PUBLISHERS).map(|publisher| {
        publish(&brokers[publisher % NODES], publisher, SmallRng::from_rng(&mut seeds), start)
    });
    let published = join_all(publishers).await;

    let mut subscribers = subscribers.each_ref().map(|subscriber| lock(subscriber));
    for subscriber in &mut subscribers {
        subscriber.read();
    }

    for (publisher, published) in published.iter().enumerate() {
        check(
            published,
            &subscribers.each_ref().map(|subscriber| &subscriber.numbers[&publisher]),
        )?;
    }
    if subscribers.iter().any(|subscriber| subscriber.has_seen_gap) {
        return Err("a subscriber missed a message and stayed connected");
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn messages_arrive_once_and_in_order_or_the_subscriber_is_disconnected() {
    for seed in 0..SEEDS {
        assert_eq!(run(seed, false).await, Ok(()), "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn late_batch_without_a_sequence_number_is_detected() {
    assert_eq!(run(0, true).await, Err("a message came twice or out of order"));
}
