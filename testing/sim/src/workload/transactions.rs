//! The transaction workload: transactions over partitions, those that an executor runs, and plain reads and appends of the same
//! keys. Their history has to be strictly serializable.
//!
//! Requests come in bursts on a few keys, so that few of them make many conflicts. Lists are kept in strings, because a
//! coordinator that fetches elements of a collection blocks its thread.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use bytes::Bytes;
use flin_check::Outcome;
use flin_check::list_append::{Operation, Transaction};
use flin_data::operation::{Read, Reply, Write};
use flin_data::slot::partition_of_key;
use flin_groups::routing::requests::{Batch, BatchResult, Operations, Requests, Route};

use super::client::Client;
use super::coordinators::{Coordinators, coordinate, outcome_of};
use super::jobs::SimulatedJob;
use crate::runtime::Owner;

/// The number of keys of a burst.
const BURST_KEYS: u32 = 3;
/// The longest pauses between two bursts, and between two requests of one.
const BURST_PAUSE_US: u64 = 3_600_000;
const REQUEST_PAUSE_US: u64 = 15_000;

/// What the workload has done. Clones share it.
pub(crate) type TransactionHistory = Rc<RefCell<Vec<Transaction>>>;

/// Sends requests through random nodes without waiting for their replies.
pub(crate) struct TransactionClient {
    client: Client,
    history: TransactionHistory,
    coordinators: Coordinators,
    last_value: u64,
}

impl TransactionClient {
    pub fn new(client: Client, history: TransactionHistory, coordinators: Coordinators) -> Self {
        TransactionClient { client, history, coordinators, last_value: 0 }
    }

    /// Sends bursts until it is stopped.
    pub async fn run(mut self) {
        let mut first_key = 0;
        while !self.client.activity.is_stopped() {
            for _ in 0..self.client.prng.range(2, 16) {
                self.send_random(first_key);
                self.client.pause(REQUEST_PAUSE_US).await;
            }
            first_key += BURST_KEYS * u32::from(self.client.prng.percent(75));
            self.client.pause(BURST_PAUSE_US).await;
        }
    }

    /// Reads every key, and repeats each read until it succeeds.
    pub async fn read_all(mut self) {
        let history = self.history.clone();
        let mut unread: BTreeSet<u32> =
            history.borrow().iter().flat_map(|sent| &sent.operations).map(Operation::key).collect();
        let start = history.borrow().len();
        while !unread.is_empty() {
            unread.iter().for_each(|key| self.send_plain(Operation::Read(*key, Vec::new())));
            self.client.time.sleep(100_000).await;
            for read in &history.borrow()[start..] {
                if read.outcome == Outcome::Acknowledged {
                    unread.remove(&read.operations[0].key());
                }
            }
        }
    }

    fn send_random(&mut self, first_key: u32) {
        if self.client.prng.percent(40) {
            self.send_jobs(first_key);
        }
        if self.client.prng.percent(70) {
            let operation = self.random_operation(first_key, 30);
            return self.send_plain(operation);
        }
        let count = self.client.prng.range(2, 4);
        let operations = (0..count).map(|_| self.random_operation(first_key, 50)).collect();
        self.send_transaction(operations);
    }

    fn random_operation(&mut self, first_key: u32, appends_percent: u64) -> Operation {
        let key = first_key + u32::try_from(self.client.prng.below(BURST_KEYS.into())).unwrap_or(0);
        self.last_value += 1;
        match self.client.prng.percent(appends_percent) {
            true => Operation::Append(key, self.last_value),
            false => Operation::Read(key, Vec::new()),
        }
    }

    fn send_plain(&mut self, operation: Operation) {
        let Some((machine_id, endpoint)) = self.client.random_node() else { return };
        let partition = partition_of_key(&key_of(&operation), self.client.partitions);
        let operations = match write_of(&operation) {
            Write::Ask(read) => Operations::Reads(vec![read]),
            write => Operations::Writes(vec![write]),
        };
        let complete = self.invoke(vec![operation]);
        self.client.spawner.spawn(Owner::Process(machine_id), async move {
            let batch = Batch { partition, operations, route: Route::LEADER };
            complete(endpoint.router.run_all(vec![batch]).await.remove(0));
        });
    }

    /// Sends a pipeline of transactions to a node that takes itself for the leader of the first key, rightly or not.
    fn send_jobs(&mut self, first_key: u32) {
        let partitions = self.client.partitions;
        let partition_of = |operation: &Operation| partition_of_key(&key_of(operation), partitions);
        let partition = partition_of(&self.random_operation(first_key, 0));
        let mut leaders = self.client.endpoints.all();
        leaders.retain(|(_, it)| {
            it.cluster_view.leadership(partition.group()).leader == Some(it.node)
        });
        let Some((machine_id, endpoint)) = self.client.prng.pick(&leaders).cloned() else { return };

        let (mut jobs, mut completions) = (Vec::new(), Vec::new());
        for _ in 0..self.client.prng.range(1, 2) {
            let appends_percent = if self.client.prng.percent(50) { 0 } else { 60 };
            let mut operations =
                Vec::from([(); 3].map(|()| self.random_operation(first_key, appends_percent)));
            if self.client.prng.percent(90) {
                operations.retain(|operation| partition_of(operation) == partition);
            }
            if !operations.is_empty() {
                let (names_keys, restarts) =
                    (self.client.prng.percent(50), self.client.prng.percent(15));
                jobs.push(SimulatedJob::new(
                    operations.iter().map(write_of).collect(),
                    names_keys,
                    restarts.into(),
                ));
                completions.push(self.invoke(operations));
            }
        }
        self.client.spawner.spawn(Owner::Process(machine_id), async move {
            let results = SimulatedJob::run_all(&endpoint.router, partition, &jobs).await;
            completions.into_iter().zip(results).for_each(|(complete, result)| complete(result));
        });
    }

    fn send_transaction(&mut self, operations: Vec<Operation>) {
        let Some(node) = self.client.random_node() else { return };
        let complete = self.invoke(operations.clone());
        self.coordinators.spawn(&mut self.client, node, async move |coordinator| {
            coordinate(coordinator, operations.iter().map(write_of).collect(), complete).await;
        });
    }

    /// Records a transaction, whose outcome is unknown until the returned function is called.
    fn invoke(&self, operations: Vec<Operation>) -> impl FnOnce(BatchResult) + use<> {
        let (history, time) = (self.history.clone(), self.client.time.clone());
        let (position, from_us) = (history.borrow().len(), time.now_us());
        let invoked =
            Transaction { from_us, to_us: from_us, outcome: Outcome::Unknown, operations };
        history.borrow_mut().push(invoked);
        move |result: BatchResult| {
            let transaction = &mut history.borrow_mut()[position];
            transaction.to_us = time.now_us();
            transaction.outcome = outcome_of(&result);
            let replies = result.unwrap_or_default();
            transaction.operations.iter_mut().zip(replies).for_each(record_reply);
        }
    }
}

fn key_of(operation: &Operation) -> Bytes {
    // The hash gives each burst another spread over the partitions.
    format!("list{:x}", crc32fast::hash(&operation.key().to_be_bytes())).into()
}

fn write_of(operation: &Operation) -> Write {
    let key = key_of(operation);
    match operation {
        Operation::Append(_, value) => {
            Write::Append { key, value: value.to_be_bytes().to_vec().into() }
        }
        Operation::Read(..) => Write::Ask(Read::Get { key }),
    }
}

fn record_reply(pair: (&mut Operation, Reply)) {
    match pair {
        (Operation::Read(_, values), Reply::Bytes(bytes)) => {
            values.extend(bytes.as_chunks::<8>().0.iter().copied().map(u64::from_be_bytes));
        }
        (Operation::Read(..), Reply::Nil) | (Operation::Append(..), Reply::Int(_)) => {}
        (operation, reply) => panic!("{operation:?} has the unexpected reply {reply:?}"),
    }
}
