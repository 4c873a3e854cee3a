//! The rename workload: a stream is renamed in pages while a writer appends to it. No entry may be
//! lost, duplicated, or end up under the wrong name.
//!
//! Each race uses its own keys, so that a later race cannot remove the evidence.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;
use flin_check::Outcome;
use flin_data::operation::{EntryId, NewEntryId, Read, StreamRead, StreamWrite, Write};

use super::client::{self, Client};
use super::connection::Request;
use super::coordinators::{Coordinators, PAGE_ELEMENTS, outcome_of};

/// The maximum number of races per run, and the number of entries sent after each `RENAME`.
const RACES: usize = 12;
const RACING_ENTRIES: u32 = 4;
/// The maximum pauses between races, and between the requests of a race.
const RACE_PAUSE_US: u64 = 1_000_000;
const REQUEST_PAUSE_US: u64 = 20_000;
/// The value of the entry that the target holds before the rename.
const REPLACED: &str = "replaced";

/// The workload's history. Clones share the same history.
#[derive(Clone, Default)]
pub(crate) struct RenameHistory(Rc<RefCell<Vec<Race>>>);

#[derive(Clone, Debug)]
struct Race {
    /// The source and target keys.
    keys: [Bytes; 2],
    /// The outcome of each append to the source. An entry's value is its index in this list.
    entries: Vec<Outcome>,
    /// The number of appends that had finished before the `RENAME` was sent.
    earlier: usize,
    /// The number of appends that were sent before the `RENAME` finished.
    not_later: usize,
    outcome: Outcome,
    /// The final values under both keys, or `None` until they have been read.
    found: Option<[Vec<String>; 2]>,
}

impl RenameHistory {
    /// Returns the number of acknowledged renames.
    pub fn renames(&self) -> u64 {
        self.0.borrow().iter().filter(|race| race.outcome == Outcome::Acknowledged).count() as u64
    }

    /// Describes a race whose keys are in an invalid final state, if there is one.
    pub fn anomaly(&self) -> Option<String> {
        let history = self.0.borrow();
        let race = history.iter().find(|race| !race.has_valid_final_state())?;
        Some(format!("a rename has left wrong entries: {race:?}"))
    }
}

impl Race {
    fn has_valid_final_state(&self) -> bool {
        let Some([source, target]) = &self.found else { return true };
        let is_renamed = !target.iter().any(|value| value == REPLACED);
        let fits_outcome = match is_renamed {
            true => self.outcome != Outcome::Failed,
            false => {
                self.outcome != Outcome::Acknowledged
                    && target.iter().all(|value| value == REPLACED)
            }
        };

        let is_in_place = |(number, outcome): (usize, &Outcome)| {
            let count = |values: &[String]| {
                values.iter().filter(|value| **value == number.to_string()).count()
            };
            match (count(source), count(target)) {
                (0, 0) => *outcome != Outcome::Acknowledged,
                _ if *outcome == Outcome::Failed => false,
                (1, 0) => !is_renamed || number >= self.earlier || *outcome == Outcome::Unknown,
                (0, 1) => number < self.not_later || self.outcome == Outcome::Unknown,
                _ => false,
            }
        };

        fits_outcome && self.entries.iter().enumerate().all(is_in_place)
    }
}

/// Runs races one after another.
pub(crate) struct RenameClient {
    pub client: Client,
    pub history: RenameHistory,
    pub coordinators: Coordinators,
}

impl RenameClient {
    /// Runs races until the workload is stopped or all races are done.
    pub async fn run(mut self) {
        let _active = self.client.activity.start();
        for position in 0..RACES {
            self.client.pause(RACE_PAUSE_US).await;
            if self.client.activity.is_stopped() || !self.race(position).await {
                return;
            }
        }
    }

    /// Reads both keys of every race.
    pub async fn read_all(mut self) {
        let history = self.history.0.borrow().clone();
        for (position, Race { keys: [source, target], .. }) in history.iter().enumerate() {
            let found = [self.values(source).await, self.values(target).await];
            self.history.0.borrow_mut()[position].found = Some(found);
        }
    }

    /// Runs one race. Returns false if the workload was stopped before the race began.
    async fn race(&mut self, position: usize) -> bool {
        let keys = [(); 2].map(|()| Bytes::from(format!("{:x}", self.client.prng.next_u64())));
        // Use an explicit id, so that a retry that arrives after the rename adds nothing.
        let replaced = add(&keys[1], NewEntryId::Exactly(EntryId { ms: 1, sequence: 0 }), REPLACED);
        while !matches!(
            self.client.request(&keys[1], Request::Write(replaced.clone())).await,
            client::RequestOutcome::Ok(_)
        ) {
            if self.client.activity.is_stopped() {
                return false;
            }
            self.client.pause(REQUEST_PAUSE_US).await;
        }

        let entries = Vec::new();
        let outcome = Outcome::Failed;
        self.history.0.borrow_mut().push(Race {
            keys,
            entries,
            earlier: 0,
            not_later: 0,
            outcome,
            found: None,
        });

        for _ in 0..3 * PAGE_ELEMENTS {
            self.append(position).await;
        }
        self.send_rename(position);
        for _ in 0..RACING_ENTRIES {
            self.client.pause(REQUEST_PAUSE_US).await;
            self.append(position).await;
        }
        true
    }

    async fn append(&mut self, position: usize) {
        let (key, number) = {
            let race = &mut self.history.0.borrow_mut()[position];
            race.entries.push(Outcome::Unknown);
            (race.keys[0].clone(), race.entries.len() - 1)
        };
        let write = add(&key, NewEntryId::Now, &number.to_string());
        let outcome = match self.client.request(&key, Request::Write(write)).await {
            client::RequestOutcome::Ok(reply) if reply.clone().accepted().is_ok() => {
                Outcome::Acknowledged
            }
            client::RequestOutcome::Unknown => Outcome::Unknown,
            _ => Outcome::Failed,
        };
        self.history.0.borrow_mut()[position].entries[number] = outcome;
    }

    fn send_rename(&mut self, position: usize) {
        let Some(node) = self.client.random_node() else { return };
        let history = self.history.0.clone();
        let [from, to] = {
            let race = &mut history.borrow_mut()[position];
            race.earlier = race.entries.len();
            race.outcome = Outcome::Unknown;
            race.keys.clone()
        };

        self.coordinators.spawn(&mut self.client, node, async move |coordinator| {
            let keys = [from.clone(), to.clone()].into_iter().collect();
            let result = coordinator.run(keys, |transaction| transaction.rename(&from, &to)).await;
            {
                let race = &mut history.borrow_mut()[position];
                race.not_later = race.entries.len();
                race.outcome = match result {
                    Ok((false, _)) => Outcome::Failed,
                    _ => outcome_of(&result),
                };
            }
            if let Ok((_, committed)) = result {
                coordinator.release(committed).await;
            }
        });
    }

    async fn values(&mut self, key: &Bytes) -> Vec<String> {
        let read = StreamRead::After { id: EntryId::default(), count: 0, with_keys: false };
        loop {
            let read = Request::Read(Read::Stream { key: key.clone(), read: read.clone() });
            if let client::RequestOutcome::Ok(reply) = self.client.request(key, read).await {
                return client::entries(reply).into_iter().map(|(_, value)| value).collect();
            }
            self.client.pause(REQUEST_PAUSE_US).await;
        }
    }
}

fn add(key: &Bytes, id: NewEntryId, value: &str) -> Write {
    let fields = vec!["value".into(), value.to_owned().into()];
    let write = StreamWrite::Add { id, fields, trim: None, if_present: false };
    Write::Stream { key: key.clone(), write }
}
