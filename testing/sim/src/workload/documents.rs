//! The JSON workload: clients append unique numbers to arrays in two documents, and read them. An
//! append to one document is logged as a splice, whereas an append to both is a transaction.
//!
//! Every read must be valid JSON, must contain the appends that were acknowledged before it began,
//! and must be a prefix of the final array. A transaction must change both documents or neither.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use bytes::Bytes;
use flin_check::Outcome;
use flin_groups::routing::requests::RequestError;
use flin_resp::Value;
use tokio::sync::oneshot;

use super::client::Client;
use super::connection::TIMEOUT_US;
use super::redis::{self, RedisRequest};
use crate::runtime::Owner;

const KEYS: [&str; 2] = ["document:left", "document:right"];
/// The initial document. The members around the array make a misplaced splice visible.
const INITIAL: &str = r#"{"before":1.5,"log":[],"after":"end"}"#;
/// A client's maximum pause.
const PAUSE_US: u64 = 300_000;

/// The workload's history. Clones share the same history.
#[derive(Clone, Default)]
pub(crate) struct DocumentHistory(Rc<RefCell<State>>);

#[derive(Default)]
struct State {
    /// The documents and the outcome of each append. The appended number is its index.
    appends: Vec<(Vec<usize>, Outcome)>,
    /// The longest array that was read from each document.
    longest: [Vec<usize>; 2],
    anomalies: Vec<String>,
}

impl DocumentHistory {
    pub fn anomalies(&self) -> Vec<String> {
        self.0.borrow().anomalies.clone()
    }

    /// Returns the number of appends that clients have read.
    pub fn checked_appends(&self) -> u64 {
        self.0.borrow().longest.iter().map(|log| log.len() as u64).sum()
    }
}

impl State {
    /// Returns the numbers that a read of `document` must contain if it begins now.
    fn required(&self, document: usize) -> BTreeSet<usize> {
        let is_required = |number: &usize| {
            let (documents, outcome) = &self.appends[*number];
            documents.contains(&document)
                && (*outcome == Outcome::Acknowledged
                    || self.longest.iter().any(|log| log.contains(number)))
        };
        (0..self.appends.len()).filter(is_required).collect()
    }

    fn observe(&mut self, document: usize, required: &BTreeSet<usize>, text: &str) {
        if let Err(anomaly) = self.check(document, required, text) {
            self.anomalies.push(format!("{} {anomaly}: {text}", KEYS[document]));
        }
    }

    fn check(
        &mut self,
        document: usize,
        required: &BTreeSet<usize>,
        text: &str,
    ) -> Result<(), &'static str> {
        let log = parse_log(text).ok_or("is corrupt")?;
        let distinct: BTreeSet<_> = log.iter().copied().collect();
        let may_exist = |number: &usize| {
            self.appends.get(*number).is_some_and(|(documents, outcome)| {
                documents.contains(&document) && *outcome != Outcome::Failed
            })
        };

        let longest = &self.longest[document];
        match () {
            () if distinct.len() < log.len() => return Err("has a duplicate"),
            () if !log.iter().all(may_exist) => return Err("has a number that was not appended"),
            () if !distinct.is_superset(required) => return Err("has lost a number"),
            () if log.iter().zip(longest).any(|(own, other)| own != other) => {
                return Err("differs from another read");
            }
            () if log.len() > longest.len() => self.longest[document] = log,
            () => {}
        }
        Ok(())
    }
}

fn parse_log(text: &str) -> Option<Vec<usize>> {
    let (before, after) = INITIAL.split_once("[]")?;
    let numbers = text.strip_prefix(before)?.strip_suffix(after)?;
    let numbers = numbers.strip_prefix('[')?.strip_suffix(']')?;
    numbers.split(',').filter(|_| !numbers.is_empty()).map(|number| number.parse().ok()).collect()
}

pub(crate) struct DocumentClient {
    pub client: Client,
    pub history: DocumentHistory,
}

impl DocumentClient {
    /// Appends and reads until the workload is stopped.
    pub async fn run(mut self) {
        let _active = self.client.activity.start();
        let mut exists = [false; 2];
        while !self.client.activity.is_stopped() {
            self.client.pause(PAUSE_US).await;
            let document = self.client.prng.below(2) as usize;
            if let Some(missing) = exists.iter().position(|exists| !exists) {
                let create = words(["json.set", KEYS[missing], "$", INITIAL, "nx"]);
                exists[missing] = self.send(RedisRequest::Command(create)).await.is_ok();
                continue;
            }

            match self.client.prng.below(10) {
                0..4 => self.append(vec![document]).await,
                4..6 => self.append(vec![0, 1]).await,
                _ => _ = self.read(document).await,
            }
        }
    }

    /// Reads the documents on a healthy cluster. The first document is read twice, so that each is
    /// checked against the transactions that the other one contains.
    pub async fn read_all(mut self) {
        for document in [0, 1, 0] {
            while !self.read(document).await {
                self.client.pause(PAUSE_US).await;
            }
        }
    }

    async fn append(&mut self, documents: Vec<usize>) {
        let number = self.history.0.borrow().appends.len();
        let command = |document: &usize| {
            words(["json.arrappend", KEYS[*document], "$.log", &number.to_string()])
        };
        let request = match &documents[..] {
            [document] => RedisRequest::Command(command(document)),
            _ => RedisRequest::Multi(documents.iter().map(command).collect()),
        };

        self.history.0.borrow_mut().appends.push((documents, Outcome::Unknown));
        let outcome = match self.send(request).await {
            Ok(_) => Outcome::Acknowledged,
            Err(RequestError::Unknown(_)) => Outcome::Unknown,
            Err(_) => Outcome::Failed,
        };
        self.history.0.borrow_mut().appends[number].1 = outcome;
    }

    /// Reads and checks a document. Returns whether there was a reply.
    async fn read(&mut self, document: usize) -> bool {
        let required = self.history.0.borrow().required(document);
        let request = RedisRequest::Command(words(["json.get", KEYS[document]]));
        let text = match self.send(request).await {
            Ok(Value::Bulk(text)) => String::from_utf8_lossy(&text).into_owned(),
            Ok(_) => INITIAL.to_owned(),
            Err(_) => return false,
        };
        self.history.0.borrow_mut().observe(document, &required, &text);
        true
    }

    async fn send(&mut self, request: RedisRequest) -> Result<Value, RequestError> {
        let no_node = || RequestError::TryLater("no node is running".to_owned());
        let (machine_id, endpoint) = self.client.random_node().ok_or_else(no_node)?;
        let (sender, replies) = oneshot::channel();
        self.client.spawner.spawn(Owner::Process(machine_id), async move {
            let _ = sender.send(redis::run(&endpoint, vec![request]).await);
        });

        let reply = tokio::select! {
            biased;
            replies = replies => replies.unwrap_or_default().pop(),
            () = self.client.time.sleep(TIMEOUT_US) => None,
        };
        reply.unwrap_or_else(|| Err(RequestError::Unknown("there was no reply".to_owned())))
    }
}

fn words<const N: usize>(words: [&str; N]) -> Vec<Bytes> {
    words.iter().map(|word| Bytes::copy_from_slice(word.as_bytes())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the anomalies in reads of the given arrays, each from the given document. Number 0
    /// is acknowledged in the first document, 1 has failed, and 2 is an undecided transaction.
    fn anomalies(reads: &[(usize, &str)]) -> String {
        let appends = vec![
            (vec![0], Outcome::Acknowledged),
            (vec![0], Outcome::Failed),
            (vec![0, 1], Outcome::Unknown),
        ];
        let mut state = State { appends, ..State::default() };
        for (document, log) in reads {
            state.observe(*document, &state.required(*document), &INITIAL.replace("[]", log));
        }
        state.anomalies.join("; ")
    }

    #[test]
    fn planted_anomalies_are_found() {
        assert_eq!(anomalies(&[(0, "[0]"), (1, "[]"), (0, "[0,2]"), (1, "[2]")]), "");
        assert!(anomalies(&[(0, "[,0]")]).contains("corrupt"));
        assert!(anomalies(&[(0, "[0,0]")]).contains("duplicate"));
        assert!(anomalies(&[(0, "[0,1]")]).contains("not appended"));
        assert!(anomalies(&[(0, "[]")]).contains("lost"));
        assert!(anomalies(&[(0, "[0,2]"), (1, "[]")]).contains("lost"));
        assert!(anomalies(&[(0, "[0,2]"), (0, "[2,0]")]).contains("differs"));
    }
}
