//! An event store: events are appended to a stream with optimistic concurrency control, and the
//! current state is computed from them.

use std::thread;

use anyhow::{Context, Result};
use flin::Flin;

/// Events by stream and number. Numbers have twenty digits, so that keys are in the order of the
/// events.
#[derive(Clone)]
struct Events(Flin);

impl Events {
    /// Returns all events of `stream`, oldest first.
    fn read(&self, stream: &str) -> Result<Vec<String>> {
        let event = |pair: flin::Result<(_, flin::Bytes)>| {
            String::from_utf8(pair?.1.into()).context("an event is text")
        };
        self.0.scan_prefix(format!("event/{stream}/")).map(event).collect()
    }

    /// Appends `event` with the number `version`. Returns false if there is one with that number:
    /// then the caller has decided on an old state, and has to read again.
    fn append(&self, stream: &str, version: usize, event: &str) -> Result<bool> {
        Ok(self.0.insert(format!("event/{stream}/{version:020}"), event)?)
    }
}

/// The balance of an account after `events`.
fn balance(events: &[String]) -> i64 {
    events.iter().filter_map(|event| event.parse::<i64>().ok()).sum()
}

/// Withdraws `amount` if the balance allows it. Any number of threads can do so at the same time.
fn withdraw(events: &Events, account: &str, amount: i64) -> Result<bool> {
    loop {
        let history = events.read(account)?;
        if balance(&history) < amount {
            return Ok(false);
        }
        if events.append(account, history.len(), &format!("-{amount}"))? {
            return Ok(true);
        }
    }
}

/// Four threads withdraw 30 each from an account with 100.
pub fn main() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let events = Events(Flin::open(directory.path())?);
    anyhow::ensure!(events.append("account/7", 0, "100")?, "the stream is new");

    let withdrawals: Vec<_> = (0..4)
        .map(|_| {
            let events = events.clone();
            thread::spawn(move || withdraw(&events, "account/7", 30))
        })
        .collect();
    let mut paid = 0;
    for withdrawal in withdrawals {
        paid += usize::from(withdrawal.join().expect("no thread panics")?);
    }

    let history = events.read("account/7")?;
    println!("{paid} of 4 withdrawals were paid; the history is {history:?}");
    anyhow::ensure!(paid == 3 && balance(&history) == 10, "the account is not overdrawn");
    Ok(())
}
