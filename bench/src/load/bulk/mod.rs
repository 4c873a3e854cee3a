//! Writes gigabytes of data in large requests and verifies the data later.

mod retry;
mod series;

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use futures::future::try_join_all;

pub use retry::{Failures, RetryingClient};
pub use series::{Kind, Series};

use crate::client::{Reply as _, Target, Topology, Value};

/// The number of connections per series. A queue uses only one, to keep its messages in order.
const CONNECTIONS: usize = 8;

/// A single pass that writes or reads all values of one or more series.
pub struct Bulk<'a> {
    target: Arc<Target>,
    topology: Arc<Topology>,
    series: &'a [Series],
    /// A callback that receives the percentage completed, in steps of 10%.
    progress: &'a dyn Fn(u64),
    done: Cell<u64>,
}

impl<'a> Bulk<'a> {
    /// Prepares a pass over `series`. `progress` receives the percentage completed.
    pub fn new(target: Arc<Target>, series: &'a [Series], progress: &'a dyn Fn(u64)) -> Self {
        Self { target, topology: Arc::default(), series, progress, done: Cell::new(0) }
    }

    /// Writes every value and returns the attempts that had to be retried.
    ///
    /// # Errors
    /// Fails if a request is rejected or keeps failing for several minutes.
    pub async fn fill(self) -> Result<Failures> {
        let fills = self.series.iter().map(|series| self.for_batches(series, write));
        let mut failures = Failures::default();
        try_join_all(fills).await?.into_iter().flatten().for_each(|failed| failures.add(failed));
        Ok(failures)
    }

    /// Reads every value, which empties the queues. `unknown_writes` is the number of fill requests
    /// that may have been applied twice.
    ///
    /// # Errors
    /// Fails at the first missing or incorrect value.
    pub async fn verify(self, unknown_writes: u64) -> Result<()> {
        let verify = async |series: &Series| match series.kind {
            Kind::Strings => self.for_batches(series, check_strings).await.map(drop),
            Kind::SortedSet => {
                let words = [b"ZCARD".to_vec(), series.key(0)];
                let count = self.client().call(series.tag(0), &words).await?;
                ensure!(
                    count == Value::Int(series.count.try_into()?),
                    "ZCARD returned {count:?}, expected {}",
                    series.count
                );
                self.for_batches(series, check_members).await.map(drop)
            }
            Kind::Queue => self.check_queue(series, unknown_writes * series.batch_len()).await,
        };
        try_join_all(self.series.iter().map(verify)).await.map(drop)
    }

    /// Calls `request` for each batch, and returns each connection's failures.
    async fn for_batches(
        &self,
        series: &Series,
        request: impl AsyncFn(&mut RetryingClient, &Series, &[u64]) -> Result<()>,
    ) -> Result<Vec<Failures>> {
        let batches = RefCell::new(series.batches());
        let next = || batches.borrow_mut().next();
        let connection = async |_| {
            let mut client = self.client();
            while let Some(batch) = next() {
                request(&mut client, series, &batch).await?;
                self.advance(batch.len() as u64);
            }
            anyhow::Ok(client.failures)
        };
        let connections = if series.kind == Kind::Queue { 1 } else { CONNECTIONS };
        try_join_all((0..connections).map(connection)).await
    }

    async fn check_queue(&self, series: &Series, duplicates_max: u64) -> Result<()> {
        let count = series.batch_len().to_string().into_bytes();
        let words = [b"Q.POP".to_vec(), series.key(0), b"COUNT".to_vec(), count];
        let mut client = self.client();
        let mut next = 0;
        let mut duplicates = 0;

        loop {
            let messages = elements(client.call(series.tag(0), &words).await?)?;
            ensure!(
                client.failures.unknown == 0,
                "a Q.POP reply was lost, along with its messages"
            );
            if messages.is_empty() {
                break;
            }
            for message in messages {
                let number = message_number(series, message)?;
                ensure!(number <= next, "message {next} is missing: the next one is {number}");
                if number == next {
                    next += 1;
                    self.advance(1);
                } else {
                    duplicates += 1;
                }
            }
        }

        ensure!(next == series.count, "the queue has {next} of {} messages", series.count);
        ensure!(duplicates <= duplicates_max, "{duplicates} messages are in the queue twice");
        Ok(())
    }

    fn client(&self) -> RetryingClient {
        RetryingClient::new(&self.target, &self.topology)
    }

    fn advance(&self, values: u64) {
        let all: u64 = self.series.iter().map(|series| series.count).sum();
        let before = self.done.replace(self.done.get() + values);
        let tenths = |done: u64| done * 10 / all.max(1);
        if tenths(self.done.get()) > tenths(before) {
            (self.progress)(tenths(self.done.get()) * 10);
        }
    }
}

async fn write(client: &mut RetryingClient, series: &Series, batch: &[u64]) -> Result<()> {
    let mut words = match series.kind {
        Kind::Strings => vec![b"MSET".to_vec()],
        Kind::SortedSet => vec![b"ZADD".to_vec(), series.key(0)],
        Kind::Queue => vec![b"Q.PUSH".to_vec(), series.key(0), b"VALUES".to_vec()],
    };
    for &number in batch {
        match series.kind {
            Kind::Strings => words.push(series.key(number)),
            Kind::SortedSet => words.push(decimal(number)),
            Kind::Queue => {}
        }
        words.push(series.value(number));
    }
    client.call(series.tag(batch[0]), &words).await.map(drop)
}

async fn check_strings(client: &mut RetryingClient, series: &Series, batch: &[u64]) -> Result<()> {
    let keys = batch.iter().map(|number| series.key(*number));
    let words: Vec<_> = [b"MGET".to_vec()].into_iter().chain(keys).collect();
    compare(series, batch, &elements(client.call(series.tag(batch[0]), &words).await?)?)
}

/// Reads the members by rank. Also looks up one member by name, to verify that the other index
/// exists too.
async fn check_members(client: &mut RetryingClient, series: &Series, batch: &[u64]) -> Result<()> {
    let first = batch[0];
    let last = batch[batch.len() - 1];
    let words = [b"ZRANGE".to_vec(), series.key(0), decimal(first), decimal(last)];
    compare(series, batch, &elements(client.call(series.tag(0), &words).await?)?)?;

    let words = [b"ZSCORE".to_vec(), series.key(0), series.value(last)];
    let score = client.call(series.tag(0), &words).await?;
    let found = score.text().and_then(|text| text.parse().ok());
    ensure!(found == Some(last as f64), "member {last} has the score {score:?}");
    Ok(())
}

fn compare(series: &Series, batch: &[u64], found: &[Value]) -> Result<()> {
    ensure!(found.len() == batch.len(), "{} of {} values were read", found.len(), batch.len());
    for (&number, found) in batch.iter().zip(found) {
        if found.bytes() != Some(series.value(number).as_slice()) {
            let fault = if *found == Value::Nil { "lost" } else { "wrong" };
            bail!("value {number} in {} is {fault}", series.key(number).escape_ascii());
        }
    }
    Ok(())
}

/// Verifies the payload of a message in a `Q.POP` reply and returns the message's number.
fn message_number(series: &Series, message: Value) -> Result<u64> {
    let fields = elements(message)?;
    let payload = fields.get(2).and_then(Value::bytes).context("a message has no payload")?;
    let number = u64::from_be_bytes(*payload.first_chunk().context("a message is truncated")?);
    ensure!(payload == series.value(number), "message {number} is wrong");
    Ok(number)
}

fn elements(reply: Value) -> Result<Vec<Value>> {
    match reply {
        Value::Array(elements) => Ok(elements),
        other => bail!("expected an array, got {other:?}"),
    }
}

fn decimal(number: u64) -> Vec<u8> {
    number.to_string().into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_altered_and_foreign_values_are_found() {
        let series = Series { kind: Kind::Strings, name: "a".into(), count: 2, value_bytes: 32 };
        let value = |number| Value::BulkString(series.value(number));
        let is_right = |found: &[Value]| compare(&series, &[0, 1], found).is_ok();
        let mut altered = series.value(1);
        altered[31] ^= 1;

        assert!(is_right(&[value(0), value(1)]));
        assert!(!is_right(&[value(0)]));
        assert!(!is_right(&[value(0), Value::Nil]));
        assert!(!is_right(&[value(0), value(0)]));
        assert!(!is_right(&[value(0), Value::BulkString(altered)]));
    }
}
