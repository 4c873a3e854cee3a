//! The rename workload: a stream is renamed in pages while a writer appends to it. No entry may be
//! lost, doubled, or under the wrong name.
//!
//! Each race has keys of its own, so that no later one removes the evidence.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;
use flin_check::Outcome;
use flin_data::operation::{EntryId, NewEntryId, Read, StreamRead, StreamWrite, Write};

use super::client::{self, Client};
use super::connection::Request;
use super::coordinators::{Coordinators, PAGE_ELEMENTS, outcome_of};

/// The most races of a run, and how many entries are sent after each `RENAME`.
const RACES: usize = 12;
const RACING_ENTRIES: u32 = 4;
/// The longest pauses between two races, and between two requests of one.
const RACE_PAUSE_US: u64 = 1_000_000;
const REQUEST_PAUSE_US: u64 = 20_000;
/// The entry that the target has before.
const REPLACED: &str = "replaced";

/// What the workload has done. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct RenameHistory(Rc<RefCell<Vec<Race>>>);

#[derive(Clone, Debug)]
struct Race {
    /// The source and the target.
    keys: [Bytes; 2],
    /// What became of each entry for the source. Its value is its position here.
    entries: Vec<Outcome>,
    /// So many of them had ended before the `RENAME` was sent.
    earlier: usize,
    /// So many were sent before it ended.
    not_later: usize,
    outcome: Outcome,
    /// The values under both keys in the end; `None` before they are read.
    found: Option<[Vec<String>; 2]>,
}

impl RenameHistory {
    /// The number of renames that were acknowledged.
    pub fn renames(&self) -> u64 {
        self.0.borrow().iter().filter(|race| race.outcome == Outcome::Acknowledged).count() as u64
    }

    /// A race whose keys are wrong in the end.
    pub fn anomaly(&self) -> Option<String> {
        let history = self.0.borrow();
        let race = history.iter().find(|race| !race.is_right())?;
        Some(format!("a rename has left wrong entries: {race:?}"))
    }
}

impl Race {
    fn is_right(&self) -> bool {
        let Some([source, target]) = &self.found else { return true };
        let is_renamed = !target.iter().any(|value| value == REPLACED);
        let fits_outcome = match is_renamed {
            true => self.outcome != Outcome::Failed,
            false => {
                self.outcome != Outcome::Acknowledged && target.iter().all(|it| it == REPLACED)
            }
        };
        let is_in_place = |(number, outcome): (usize, &Outcome)| {
            let count =
                |values: &[String]| values.iter().filter(|it| **it == number.to_string()).count();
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

/// Plays one race after the other.
pub(crate) struct RenameClient {
    pub client: Client,
    pub history: RenameHistory,
    pub coordinators: Coordinators,
}

impl RenameClient {
    /// Runs races until it is stopped, or has run all.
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

    /// Returns false if it was stopped before it began.
    async fn race(&mut self, position: usize) -> bool {
        let keys = [(); 2].map(|()| Bytes::from(format!("{:x}", self.client.prng.next_u64())));
        // An id of its own, so that a repetition which arrives after the rename adds nothing.
        let replaced = add(&keys[1], NewEntryId::Exactly(EntryId { ms: 1, sequence: 0 }), REPLACED);
        while !matches!(
            self.client.request(&keys[1], Request::Write(replaced.clone())).await,
            client::Outcome::Ok(_)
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
            client::Outcome::Ok(reply) if reply.clone().accepted().is_ok() => Outcome::Acknowledged,
            client::Outcome::Unknown => Outcome::Unknown,
            _ => Outcome::Failed,
        };
        self.history.0.borrow_mut()[position].entries[number] = outcome;
    }

    fn send_rename(&mut self, position: usize) {
        let Some(node) = self.client.random_node() else { return };
        let history = self.history.0.clone();
        let [from, to] = {
            let race = &mut history.borrow_mut()[position];
            (race.earlier, race.outcome) = (race.entries.len(), Outcome::Unknown);
            race.keys.clone()
        };
        self.coordinators.spawn(&mut self.client, node, async move |coordinator| {
            let keys = [from.clone(), to.clone()].into();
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
        let read = StreamRead::After { id: EntryId::default(), count: 0 };
        loop {
            let read = Request::Read(Read::Stream { key: key.clone(), read: read.clone() });
            if let client::Outcome::Ok(reply) = self.client.request(key, read).await {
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
