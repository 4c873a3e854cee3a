//! The sorted set workload: clients add members with unique scores, pop the lowest ones and read
//! the whole set, as a job scheduler does. No member may be lost, popped twice, popped out of
//! order, or read after it was popped.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use bytes::Bytes;
use flin_data::operation::{
    AddCondition, Read, Reply, Score, SortedRange, SortedSetRead, SortedSetWrite, Write,
    scored_members,
};
use flin_storage::merge::Direction;

use super::client::{Client, RequestOutcome};
use super::connection::Request;

const KEY: Bytes = Bytes::from_static(b"schedule");
/// A client's maximum pause.
const PAUSE_US: u64 = 300_000;

/// What all clients have observed about the members, which are identified by their score. Clones
/// share the same history.
#[derive(Clone, Default)]
pub struct SortedSetHistory(Rc<RefCell<State>>);

#[derive(Default)]
struct State {
    /// The members that were sent and are not known to have failed.
    sent: BTreeSet<u32>,
    /// The members that were acknowledged or read.
    added: BTreeSet<u32>,
    popped: BTreeSet<u32>,
    /// The members that were missing from a read, or skipped by a pop, that started after they were
    /// added.
    gone: BTreeSet<u32>,
    /// The maximum number of members that pops without a reply may have removed.
    maybe_popped: usize,
    anomalies: Vec<String>,
}

/// What was known when a request was sent.
struct Before {
    added: BTreeSet<u32>,
    removed: BTreeSet<u32>,
}

impl SortedSetHistory {
    /// Returns the anomalies that clients have found.
    pub fn anomalies(&self) -> Vec<String> {
        self.0.borrow().anomalies.clone()
    }

    /// Returns the number of popped members.
    pub fn deliveries(&self) -> usize {
        self.0.borrow().popped.len()
    }
}

impl State {
    fn report(&mut self, score: u32, anomaly: &str) {
        self.anomalies.push(format!("member {score} of a sorted set {anomaly}"));
    }

    fn before(&self) -> Before {
        Before { added: self.added.clone(), removed: &self.popped | &self.gone }
    }

    /// Checks a reply that contains up to `limit` of the lowest members, and returns their scores.
    fn observe(&mut self, before: &Before, reply: Reply, limit: usize) -> Vec<u32> {
        let mut scores: Vec<u32> = Vec::new();
        for (found, score) in scored_members(reply) {
            let score = score.get() as u32;
            if found != member(score) || !self.sent.contains(&score) {
                self.report(score, "was never added");
            } else if scores.last().is_some_and(|last| *last >= score) {
                self.report(score, "is out of order");
            } else if before.removed.contains(&score) {
                self.report(score, "came back");
            }
            scores.push(score);
        }

        let end = scores.last().filter(|_| scores.len() == limit).map_or(u32::MAX, |last| *last);
        self.gone.extend(before.added.range(..end).filter(|score| !scores.contains(score)));
        self.added.extend(&scores);
        scores
    }

    /// Checks for lost members once all requests have finished. If a member is gone but was not
    /// popped, only a pop without a reply can explain it.
    fn check_losses(&mut self) {
        let lost: Vec<u32> = self.gone.difference(&self.popped).copied().collect();
        if lost.len() > self.maybe_popped {
            self.report(lost[0], &format!("and {} others are lost", lost.len() - 1));
        }
    }
}

/// A client of the sorted set.
pub struct SortedSetClient {
    /// The client that sends the requests.
    pub client: Client,
    /// The history that observations are recorded in.
    pub history: SortedSetHistory,
}

impl SortedSetClient {
    /// Adds, pops and reads members until the workload is stopped. It adds more members than it
    /// pops, so that the tree grows.
    pub async fn run(mut self) {
        let _active = self.client.activity.start();
        while !self.client.activity.is_stopped() {
            self.client.pause(PAUSE_US).await;
            match self.client.prng.below(10) {
                0..5 => self.add().await,
                5..9 => self.pop().await,
                _ => _ = self.read().await,
            }
        }
    }

    /// Reads the set and checks that nothing was lost.
    pub async fn drain(mut self) {
        while !self.read().await {}
        self.history.0.borrow_mut().check_losses();
    }

    async fn add(&mut self) {
        let count = self.client.prng.range(1, 8);
        let scores = (0..count).map(|_| self.client.prng.below(u32::MAX.into()) as u32);
        let scores: Vec<u32> =
            scores.filter(|score| self.history.0.borrow_mut().sent.insert(*score)).collect();
        let scored = |score: &u32| Some((member(*score), Score::new((*score).into())?));
        let members = scores.iter().filter_map(scored).collect();
        let write = SortedSetWrite::Add { members, condition: AddCondition::default() };
        let outcome = self.write(write).await;

        let mut state = self.history.0.borrow_mut();
        match outcome {
            RequestOutcome::Ok(Reply::Refused(_)) | RequestOutcome::Failed => {
                state.sent.retain(|score| !scores.contains(score));
            }
            RequestOutcome::Ok(_) => state.added.extend(scores),
            RequestOutcome::Unknown => {}
        }
    }

    async fn pop(&mut self) {
        let count = self.client.prng.range(1, 4) as u32;
        let before = self.history.0.borrow().before();
        let outcome =
            self.write(SortedSetWrite::Pop { count, direction: Direction::Ascending }).await;

        let mut state = self.history.0.borrow_mut();
        match outcome {
            RequestOutcome::Ok(Reply::Refused(_)) | RequestOutcome::Failed => {}
            RequestOutcome::Ok(reply) => {
                for score in state.observe(&before, reply, count as usize) {
                    if !state.popped.insert(score) {
                        state.report(score, "was popped twice");
                    }
                }
            }
            RequestOutcome::Unknown => state.maybe_popped += count as usize,
        }
    }

    /// Reads the whole set, and returns whether there was a reply.
    async fn read(&mut self) -> bool {
        let range = SortedRange::ALL;
        let direction = Direction::Ascending;
        let read = SortedSetRead::Range { range, direction, offset: 0, limit: u64::MAX };
        let before = self.history.0.borrow().before();
        let request = Request::Read(Read::SortedSet { key: KEY, read });
        let RequestOutcome::Ok(reply @ Reply::Array(_)) = self.client.request(&KEY, request).await
        else {
            return false;
        };
        self.history.0.borrow_mut().observe(&before, reply, usize::MAX);
        true
    }

    async fn write(&mut self, write: SortedSetWrite) -> RequestOutcome {
        self.client.request(&KEY, Request::Write(Write::SortedSet { key: KEY, write })).await
    }
}

/// Returns the member for a score. Members are long, so that few fit in a tree node and some are
/// stored outside it.
fn member(score: u32) -> Bytes {
    format!("{score:0width$}", width = 100 + score as usize % 40).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the anomalies after 1, 2 and 3 were added and reads returned the given members.
    fn anomalies(reads: &[&[u32]]) -> String {
        let added = BTreeSet::from([1, 2, 3]);
        let mut state = State { sent: added.clone(), added, ..State::default() };
        for scores in reads {
            let scored = |score: &u32| {
                [Reply::Bytes(member(*score)), Score::new((*score).into()).unwrap().into()]
            };
            let reply = Reply::Array(scores.iter().flat_map(scored).collect());
            state.observe(&state.before(), reply, usize::MAX);
        }
        state.check_losses();
        state.anomalies.join("; ")
    }

    #[test]
    fn planted_anomalies_are_found() {
        assert_eq!(anomalies(&[&[1, 2, 3]]), "");
        assert!(anomalies(&[&[1, 3]]).contains("2 of a sorted set and 0 others are lost"));
        assert!(anomalies(&[&[1, 2, 3, 4]]).contains("never added"));
        assert!(anomalies(&[&[1, 3, 2]]).contains("out of order"));
        assert!(anomalies(&[&[2, 3], &[1, 2, 3]]).contains("came back"));
    }
}
