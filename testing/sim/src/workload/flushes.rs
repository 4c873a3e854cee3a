//! The flush workload: `FLUSHDB` races with transactions that create keys. Either all of a
//! transaction's keys must survive, or none.
//!
//! Each race uses its own database, so that a later flush cannot remove the evidence.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;
use flin_check::Outcome;
use flin_data::database::Database;
use flin_data::operation::{Read, Reply, Write};
use flin_groups::routing::requests::RequestError;

use super::client::{self, Client};
use super::connection::Request;
use super::coordinators::{Coordinators, coordinate, outcome_of};

/// The number of transactions per race, and of keys per transaction.
const TRANSACTIONS: u64 = 8;
const KEYS: u64 = 3;
/// The maximum pauses between races, and between the requests of a race.
const RACE_PAUSE_US: u64 = 1_000_000;
const REQUEST_PAUSE_US: u64 = 8_000;

/// The workload's history. Clones share the same history.
#[derive(Clone, Default)]
pub(crate) struct FlushHistory(Rc<RefCell<Vec<Sent>>>);

/// A flush or a transaction that was sent.
#[derive(Clone, Debug)]
struct Sent {
    database: Database,
    /// The keys that the transaction creates. The list is empty for a flush.
    keys: Vec<Bytes>,
    from_us: u64,
    to_us: u64,
    outcome: Outcome,
    /// How many of the keys exist at the end, or `None` until they have been read.
    found: Option<usize>,
}

impl FlushHistory {
    /// Returns the number of acknowledged flushes.
    pub fn flushes(&self) -> u64 {
        let is_done = |sent: &&Sent| sent.keys.is_empty() && sent.outcome == Outcome::Acknowledged;
        self.0.borrow().iter().filter(is_done).count() as u64
    }

    /// Describes a transaction whose keys are in an invalid final state, if there is one.
    pub fn anomaly(&self) -> Option<String> {
        let history = self.0.borrow();
        history.iter().find_map(|sent| {
            let flush = history
                .iter()
                .find(|other| other.keys.is_empty() && other.database == sent.database);
            let is_right = match sent.found? {
                0 => may_be_absent(sent, flush),
                found => found == sent.keys.len() && may_exist(sent, flush),
            };
            (!is_right).then(|| format!("{sent:?} does not fit the flush {flush:?}"))
        })
    }
}

fn may_be_absent(transaction: &Sent, flush: Option<&Sent>) -> bool {
    let may_follow =
        |flush: &Sent| flush.outcome != Outcome::Failed && !precedes(flush, transaction);
    transaction.outcome != Outcome::Acknowledged || flush.is_some_and(may_follow)
}

fn may_exist(transaction: &Sent, flush: Option<&Sent>) -> bool {
    let follows =
        |flush: &Sent| flush.outcome == Outcome::Acknowledged && precedes(transaction, flush);
    transaction.outcome != Outcome::Failed && !flush.is_some_and(follows)
}

fn precedes(first: &Sent, second: &Sent) -> bool {
    first.outcome == Outcome::Acknowledged && first.to_us < second.from_us
}

/// Sends requests through random nodes without waiting for their replies.
pub(crate) struct FlushClient {
    pub client: Client,
    pub history: FlushHistory,
    pub writers: Coordinators,
    /// The coordinators for flushes. If flushes shared the writers' coordinators, most would be
    /// killed by a fault in one of the many transactions.
    pub flushers: Coordinators,
}

impl FlushClient {
    /// Runs races until the workload is stopped or all databases have been used.
    pub async fn run(mut self) {
        for database in Database::selected(None).into_iter().skip(1) {
            self.client.pause(RACE_PAUSE_US).await;
            let flush_at = self.client.prng.below(TRANSACTIONS);
            for number in 0..TRANSACTIONS {
                if self.client.activity.is_stopped() {
                    return;
                }
                self.send_transaction(database);
                if number == flush_at {
                    self.send_flush(database);
                }
                self.client.pause(REQUEST_PAUSE_US).await;
            }
        }
    }

    /// Reads the keys of every transaction.
    pub async fn read_all(mut self) {
        let history = self.history.0.borrow().clone();
        for (position, sent) in history.iter().enumerate().filter(|(_, sent)| !sent.keys.is_empty())
        {
            let mut found = 0;
            for key in &sent.keys {
                found += usize::from(self.exists(key).await);
            }
            self.history.0.borrow_mut()[position].found = Some(found);
        }
    }

    async fn exists(&mut self, key: &Bytes) -> bool {
        loop {
            let read = Request::Read(Read::Get { key: key.clone() });
            match self.client.request(key, read).await {
                client::RequestOutcome::Ok(reply) => return reply != Reply::Nil,
                _ => self.client.pause(REQUEST_PAUSE_US).await,
            }
        }
    }

    fn send_transaction(&mut self, database: Database) {
        let Some(node) = self.client.random_node() else { return };
        let key = |_| database.key(&format!("{:x}", self.client.prng.next_u64()).into());
        let keys: Vec<_> = (0..KEYS).map(key).collect();
        let writes = keys.iter().map(|key| Write::set(key.clone(), "")).collect();
        let complete = self.invoke(database, keys);
        self.writers.spawn(&mut self.client, node, async move |coordinator| {
            coordinate(coordinator, writes, |result| complete(result.map(drop))).await;
        });
    }

    fn send_flush(&mut self, database: Database) {
        let Some(node) = self.client.random_node() else { return };
        let complete = self.invoke(database, Vec::new());
        self.flushers.spawn(&mut self.client, node, async move |coordinator| {
            complete(coordinator.flush(Some(database)).await.map(drop));
        });
    }

    /// Records a request. Its outcome stays unknown until the returned function is called.
    fn invoke(
        &self,
        database: Database,
        keys: Vec<Bytes>,
    ) -> impl FnOnce(Result<(), RequestError>) + use<> {
        let history = self.history.0.clone();
        let time = self.client.time.clone();
        let position = history.borrow().len();
        let from_us = time.now_us();
        let outcome = Outcome::Unknown;
        let found = None;
        history.borrow_mut().push(Sent { database, keys, from_us, to_us: from_us, outcome, found });
        move |result| {
            let sent = &mut history.borrow_mut()[position];
            sent.to_us = time.now_us();
            sent.outcome = outcome_of(&result);
        }
    }
}
