//! The blocking pop workload: producers push unique values to two lists and a sorted set, and
//! consumers wait for them with `BLPOP` and `BZPOPMIN`. No value may appear from nowhere or be
//! delivered twice, and only a pop with an unknown outcome may lose a value.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;
use flin_groups::routing::requests::RequestError;
use flin_resp::Value;
use tokio::sync::oneshot;

use super::client::Client;
use super::redis::{self, RedisRequest};
use crate::runtime::Owner;

const LISTS: [&str; 2] = ["inbox:a", "inbox:b"];
const SORTED_SET: &str = "inbox:sorted";
/// The percentage of pushes and pops that use the sorted set.
const SORTED_PERCENT: u64 = 25;
/// The maximum pauses. Producers are slower than consumers, so that most pops block.
const PRODUCER_PAUSE_US: u64 = 300_000;
const CONSUMER_PAUSE_US: u64 = 100_000;
/// The pop timeouts, in seconds. The last timeout exceeds the longest wait that a single request to
/// a leader may ask for.
const TIMEOUTS: [&str; 4] = ["0.05", "0.3", "0.8", "2.5"];
/// The time after which a pop in a healthy cluster can be assumed to have found nothing and
/// blocked.
const BLOCKED_US: u64 = 100_000;
/// How soon after a push a blocked pop must return. A pop that is not woken only checks again after
/// two seconds.
const WAKEUP_TIMEOUT_US: u64 = 1_000_000;
/// How many times the wakeup check is tried. A wakeup can be late if leadership moves at that
/// moment.
const WAKEUP_ATTEMPTS: u32 = 3;

type CommandResult = Result<Value, RequestError>;

/// What all clients have observed about the values, which are identified by their index. Clones
/// share the same history.
#[derive(Clone, Default)]
pub(crate) struct PopHistory(Rc<RefCell<State>>);

#[derive(Default)]
struct State {
    pushes: Vec<Push>,
    /// The number of pops that have not returned yet.
    pending_pops: usize,
    /// The number of pops that may have removed a value without delivering it.
    unknown_pops: usize,
    deliveries: u64,
    woken: u64,
    anomalies: Vec<String>,
}

struct Push {
    sent_us: u64,
    outcome: PushOutcome,
    /// How many times the value was delivered or found in its key at the end.
    found: u32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum PushOutcome {
    Acknowledged,
    Refused,
    Unknown,
}

impl PopHistory {
    /// Returns the anomalies that clients have found.
    pub fn anomalies(&self) -> Vec<String> {
        self.0.borrow().anomalies.clone()
    }

    /// Returns the number of pops that returned a value.
    pub fn deliveries(&self) -> u64 {
        self.0.borrow().deliveries
    }

    /// Returns the number of pops whose value was pushed while they were blocked.
    pub fn woken(&self) -> u64 {
        self.0.borrow().woken
    }
}

impl State {
    /// Records a value from a reply, and returns the time at which its push was sent.
    fn observe(&mut self, value: &Value) -> Option<u64> {
        let Some(push) = parse_index(value).and_then(|number| self.pushes.get_mut(number)) else {
            self.anomalies.push(format!("{value:?} was never pushed"));
            return None;
        };
        push.found += 1;
        Some(push.sent_us)
    }

    /// Records the result of a pop that was sent at `from_us`.
    fn record_pop(&mut self, from_us: u64, result: CommandResult) {
        match result {
            Ok(Value::Array(parts)) if parts.len() >= 2 => {
                let pushed_us = self.observe(&parts[1]);
                self.deliveries += 1;
                self.woken += u64::from(pushed_us.is_some_and(|us| us > from_us + BLOCKED_US));
            }
            Ok(Value::NullArray) => {}
            Ok(other) => self.anomalies.push(format!("a blocking pop has the reply {other:?}")),
            Err(RequestError::Unknown(_)) => self.unknown_pops += 1,
            Err(_) => {}
        }
    }

    /// Checks all values. The values that remain in the keys must have been observed first.
    fn check(&mut self) {
        let mut lost = Vec::new();
        for (number, push) in self.pushes.iter().enumerate() {
            match (push.outcome, push.found) {
                (PushOutcome::Acknowledged, 0) => lost.push(number),
                (PushOutcome::Refused, 1..) => {
                    self.anomalies.push(format!("value {number} exists, but its push was refused"));
                }
                (_, 2..) => self.anomalies.push(format!("pushed value {number} is duplicated")),
                _ => {}
            }
        }

        let unknown = self.unknown_pops;
        if lost.len() > unknown {
            self.anomalies.push(format!(
                "pushed values {lost:?} are lost, and only {unknown} pops have an unknown outcome"
            ));
        }
        if self.pending_pops > 0 {
            self.anomalies.push("a blocking pop has never returned".to_owned());
        }
    }
}

/// A producer or a consumer.
pub(crate) struct PopClient {
    /// The client that sends the commands.
    pub client: Client,
    /// The history that observations are recorded in.
    pub history: PopHistory,
}

impl PopClient {
    /// Pushes values until the workload is stopped.
    pub async fn produce(mut self) {
        let _active = self.client.activity.start();
        while !self.client.activity.is_stopped() {
            self.client.pause(PRODUCER_PAUSE_US).await;
            self.push().await;
        }
    }

    /// Pops values until the workload is stopped.
    pub async fn consume(mut self) {
        let _active = self.client.activity.start();
        while !self.client.activity.is_stopped() {
            self.client.pause(CONSUMER_PAUSE_US).await;
            self.pop().await;
        }
    }

    /// Reads the remaining values and checks the history.
    pub async fn drain(mut self) {
        for (command, key) in [("lrange", LISTS[0]), ("lrange", LISTS[1]), ("zrange", SORTED_SET)] {
            let left = loop {
                if let Ok(Value::Array(left)) = self.send(&[command, key, "0", "-1"]).await {
                    break left;
                }
                self.client.pause(CONSUMER_PAUSE_US).await;
            };
            for value in &left {
                self.history.0.borrow_mut().observe(value);
            }
        }
        self.history.0.borrow_mut().check();
    }

    /// Checks that a push wakes a blocked pop in a healthy cluster.
    pub async fn check_wakeup(mut self) {
        for attempt in 0..WAKEUP_ATTEMPTS {
            if self.is_woken(&format!("inbox:wakeup:{attempt}")).await {
                return;
            }
        }
        let anomaly = "a push does not wake a blocked pop in a healthy cluster";
        self.history.0.borrow_mut().anomalies.push(anomaly.to_owned());
    }

    async fn is_woken(&mut self, key: &str) -> bool {
        let pop = self.send(&["blpop", key, "5"]);
        self.client.time.sleep(BLOCKED_US).await;
        // Ignore the result, because the pop's reply shows whether the push took effect.
        let _ = self.send(&["rpush", key, "0"]).await;
        let pushed_us = self.client.time.now_us();
        let has_value = matches!(pop.await, Ok(Value::Array(_)));
        has_value && self.client.time.now_us() <= pushed_us + WAKEUP_TIMEOUT_US
    }

    async fn push(&mut self) {
        let number = self.history.0.borrow().pushes.len();
        let text = number.to_string();
        let sent_us = self.client.time.now_us();
        let push = Push { sent_us, outcome: PushOutcome::Unknown, found: 0 };
        self.history.0.borrow_mut().pushes.push(push);

        let value = text.as_str();
        let list = LISTS[usize::from(self.client.prng.percent(50))];
        let words = match self.client.prng.percent(SORTED_PERCENT) {
            true => vec!["zadd", SORTED_SET, value, value],
            false => vec!["rpush", list, value],
        };
        let outcome = match self.send(&words).await {
            Ok(_) => PushOutcome::Acknowledged,
            Err(RequestError::Unknown(_)) => PushOutcome::Unknown,
            Err(_) => PushOutcome::Refused,
        };
        self.history.0.borrow_mut().pushes[number].outcome = outcome;
    }

    async fn pop(&mut self) {
        let prng = &mut self.client.prng;
        let timeout = prng.pick(&TIMEOUTS).copied().unwrap_or(TIMEOUTS[0]);
        let first = usize::from(prng.percent(50));
        let words = match (prng.percent(SORTED_PERCENT), prng.percent(25)) {
            (true, _) => vec!["bzpopmin", SORTED_SET, timeout],
            (false, true) => vec!["blpop", LISTS[first], timeout],
            (false, false) => vec!["blpop", LISTS[first], LISTS[1 - first], timeout],
        };

        let from_us = self.client.time.now_us();
        self.history.0.borrow_mut().pending_pops += 1;
        let result = self.send(&words).await;
        let mut state = self.history.0.borrow_mut();
        state.pending_pops -= 1;
        state.record_pop(from_us, result);
    }

    /// Immediately sends a command through a random node, and returns a future for its result.
    ///
    /// The client has no timeout of its own, because the check would have to tolerate one lost
    /// value for every abandoned pop.
    fn send(&mut self, words: &[&str]) -> impl Future<Output = CommandResult> + use<> {
        let arguments = words.iter().map(|word| Bytes::copy_from_slice(word.as_bytes()));
        let request = RedisRequest::Command(arguments.collect());
        let (reply, result) = oneshot::channel::<CommandResult>();
        match self.client.random_node() {
            Some((machine_id, endpoint)) => {
                self.client.spawner.spawn(Owner::Process(machine_id), async move {
                    let _ = reply.send(redis::run(&endpoint, vec![request]).await.remove(0));
                });
            }
            None => drop(reply.send(Err(RequestError::TryLater("no node runs".into())))),
        }
        async move {
            result.await.unwrap_or_else(|_| Err(RequestError::Unknown("the node stopped".into())))
        }
    }
}

fn parse_index(value: &Value) -> Option<usize> {
    let Value::Bulk(text) = value else { return None };
    std::str::from_utf8(text).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the anomalies after the given pops, assuming that the pushes of 0 and 1 were
    /// acknowledged, the push of 2 was rejected, and the push of 3 got no reply.
    fn anomalies(popped: &[usize], unknown_pops: usize) -> String {
        use PushOutcome::{Acknowledged, Refused, Unknown};
        let push = |outcome| Push { sent_us: 0, outcome, found: 0 };
        let pushes = Vec::from([Acknowledged, Acknowledged, Refused, Unknown].map(push));
        let mut state = State { pushes, unknown_pops, ..State::default() };
        for number in popped {
            let parts = vec![Value::bulk(LISTS[0]), Value::bulk(number.to_string())];
            state.record_pop(0, Ok(Value::Array(parts)));
        }
        state.check();
        state.anomalies.join("; ")
    }

    #[test]
    fn unknown_outcomes_explain_extra_and_missing_values() {
        assert_eq!(anomalies(&[0, 1], 0), "");
        assert_eq!(anomalies(&[0, 1, 3], 0), "");
        assert_eq!(anomalies(&[0], 1), "");
    }

    #[test]
    fn planted_anomalies_are_found() {
        assert!(anomalies(&[0, 1, 1], 0).contains("1 is duplicated"));
        assert!(anomalies(&[0], 0).contains("[1] are lost"));
        assert!(anomalies(&[], 1).contains("[0, 1] are lost"));
        assert!(anomalies(&[0, 1, 2], 0).contains("its push was refused"));
        assert!(anomalies(&[0, 1, 4], 0).contains("never pushed"));
    }
}
