//! The stream workload: readers add entries to a stream and consume them as one consumer group. No
//! entry may be lost, and each entry must be delivered to exactly one reader.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;
use flin_data::operation::{
    Claim, ConsumerGroupWrite, EntryId, NewEntryId, Read, Reply, StartPosition, StreamRead,
    StreamWrite, Write,
};

use super::client::{Client, RequestOutcome, entries};
use super::connection::Request;

const STREAM: Bytes = Bytes::from_static(b"events");
const GROUP: Bytes = Bytes::from_static(b"readers");
/// A reader's maximum pause.
const PAUSE_US: u64 = 300_000;

/// What all readers have observed. Clones share the same history.
#[derive(Clone, Default)]
pub struct StreamHistory(Rc<RefCell<State>>);

#[derive(Default)]
struct State {
    /// The added entries and their values.
    added: BTreeMap<EntryId, String>,
    /// The values whose append got no response.
    unknown_appends: BTreeSet<String>,
    delivered: BTreeSet<EntryId>,
    acknowledged: BTreeSet<EntryId>,
    /// The number of values created so far.
    values: u32,
    anomalies: Vec<String>,
}

impl StreamHistory {
    /// Returns the anomalies that readers have found.
    pub fn anomalies(&self) -> Vec<String> {
        self.0.borrow().anomalies.clone()
    }

    /// Returns the number of delivered entries.
    pub fn deliveries(&self) -> usize {
        self.0.borrow().delivered.len()
    }
}

impl State {
    fn report(&mut self, id: EntryId, anomaly: &str) {
        self.anomalies.push(format!("entry {id} of a stream {anomaly}"));
    }
}

/// A reader, which also adds entries.
pub struct StreamReader {
    /// The client that sends the requests.
    pub client: Client,
    /// The history that observations are recorded in.
    pub history: StreamHistory,
    /// The number that distinguishes this reader from the others.
    pub number: u32,
}

impl StreamReader {
    /// Creates the consumer group.
    pub async fn prepare(mut self) {
        let create = ConsumerGroupWrite::Create {
            since: StartPosition::After(EntryId::default()),
            create: true,
        };
        self.client.write_until_ok(&STREAM, &group_write(create)).await;
    }

    /// Adds and reads entries until the workload is stopped.
    pub async fn run(mut self) {
        let _active = self.client.activity.start();
        while !self.client.activity.is_stopped() {
            self.client.pause(PAUSE_US).await;
            if self.client.prng.percent(50) {
                self.add().await;
            } else {
                self.read().await;
            }
        }
    }

    fn consumer(&self) -> Bytes {
        format!("reader-{}", self.number).into()
    }

    async fn add(&mut self) {
        let value = {
            let mut state = self.history.0.borrow_mut();
            state.values += 1;
            format!("e{}", state.values)
        };
        let fields = vec![Bytes::from("text"), value.clone().into()];
        let write = StreamWrite::Add { id: NewEntryId::Now, fields, trim: None, if_present: false };
        let outcome = self.client.request(&STREAM, Request::Write(stream_write(write))).await;

        let mut state = self.history.0.borrow_mut();
        match outcome {
            RequestOutcome::Ok(Reply::Bytes(id)) => {
                let id = EntryId::parse(&id, 0).unwrap_or_default();
                if state.added.insert(id, value).is_some() {
                    state.report(id, "has the id of another entry");
                }
            }
            RequestOutcome::Unknown => drop(state.unknown_appends.insert(value)),
            RequestOutcome::Ok(_) | RequestOutcome::Failed => {}
        }
    }

    async fn read(&mut self) {
        let count = u32::try_from(self.client.prng.range(1, 3)).unwrap_or(1);
        let write =
            ConsumerGroupWrite::Deliver { consumer: self.consumer(), count, acknowledged: false };
        let outcome = self.client.request(&STREAM, Request::Write(group_write(write))).await;
        let RequestOutcome::Ok(found) = outcome else { return };

        for (id, _) in entries(found) {
            if !self.history.0.borrow_mut().delivered.insert(id) {
                self.history.0.borrow_mut().report(id, "was delivered to two readers");
            }
            // Leave the remaining 20% pending, as if the reader had crashed.
            if self.client.prng.percent(80) {
                self.acknowledge(id).await;
            }
        }
    }

    async fn acknowledge(&mut self, id: EntryId) {
        let write = group_write(ConsumerGroupWrite::Acknowledge { ids: vec![id] });
        let outcome = self.client.request(&STREAM, Request::Write(write)).await;
        if let RequestOutcome::Ok(Reply::Int(1)) = outcome {
            self.history.0.borrow_mut().acknowledged.insert(id);
        }
    }

    /// Reads the remaining entries, claims the pending ones, and compares the stream with the
    /// history.
    pub async fn drain(mut self) {
        let consumer = self.consumer();
        loop {
            let consumer = consumer.clone();
            let count = 100;
            let deliver = ConsumerGroupWrite::Deliver { consumer, count, acknowledged: true };
            let found = entries(self.client.write_until_ok(&STREAM, &group_write(deliver)).await);
            if found.is_empty() {
                break;
            }
            self.history.0.borrow_mut().delivered.extend(found.iter().map(|(id, _)| *id));
        }

        let claim = Claim::default();
        let claim = ConsumerGroupWrite::ClaimAll {
            consumer,
            from: EntryId::default(),
            count: 10_000,
            claim,
        };
        if let Reply::Array(parts) = self.client.write_until_ok(&STREAM, &group_write(claim)).await
            && let Some(claimed) = parts.into_iter().nth(1)
        {
            let mut state = self.history.0.borrow_mut();
            for (id, _) in entries(claimed) {
                state.delivered.insert(id);
                if state.acknowledged.contains(&id) {
                    state.report(id, "was still pending after its acknowledgement");
                }
            }
        }

        let from = EntryId::default();
        let to = EntryId::MAX;
        let read = StreamRead::Range { from, to, count: None, reversed: false, with_keys: false };
        let stream = loop {
            let read = Read::Stream { key: STREAM, read: read.clone() };
            let outcome = self.client.request(&STREAM, Request::Read(read)).await;
            if let RequestOutcome::Ok(stream) = outcome {
                break entries(stream).into_iter().collect::<BTreeMap<_, _>>();
            }
        };
        self.compare(&stream);
    }

    fn compare(&self, stream: &BTreeMap<EntryId, String>) {
        let mut state = self.history.0.borrow_mut();
        for (id, value) in stream {
            match state.added.get(id).cloned() {
                Some(added) if added != *value => {
                    state.report(*id, "has a different value from the one that was added")
                }
                None if !state.unknown_appends.remove(value) => {
                    state.report(*id, "was never added")
                }
                _ => {}
            }
            if !state.delivered.contains(id) {
                state.report(*id, "was never delivered");
            }
        }

        let lost = state.added.keys().filter(|id| !stream.contains_key(id)).copied();
        let lost: Vec<_> = lost.collect();
        lost.into_iter().for_each(|id| state.report(id, "is lost"));
    }
}

fn stream_write(write: StreamWrite) -> Write {
    Write::Stream { key: STREAM, write }
}

fn group_write(write: ConsumerGroupWrite) -> Write {
    stream_write(StreamWrite::Group { name: GROUP, write })
}
