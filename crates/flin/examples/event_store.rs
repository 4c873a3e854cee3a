//! An event store. Events are appended to a stream with optimistic concurrency control, and the
//! current state is computed from the events.

use std::thread;

use anyhow::{Context, Result};
use flin::Flin;

/// The events, keyed by stream and event number. The numbers are padded to twenty digits so that
/// the keys sort in event order.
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

    /// Appends `event` as event number `version`. Returns false if that number is already taken,
    /// which means that the caller acted on stale state and has to read the stream again.
    fn append(&self, stream: &str, version: usize, event: &str) -> Result<bool> {
        Ok(self.0.insert(format!("event/{stream}/{version:020}"), event)?)
    }
}

/// Returns an account's balance after applying `events`.
fn balance(events: &[String]) -> i64 {
    events.iter().filter_map(|event| event.parse::<i64>().ok()).sum()
}

/// Withdraws `amount` if the balance is sufficient. Any number of threads can call this
/// concurrently.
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

/// Runs four threads that each try to withdraw 30 from an account with a balance of 100.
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
