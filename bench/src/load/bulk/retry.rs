//! A client that retries each request until it succeeds, and counts the failed attempts.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use tokio::time::{Instant, sleep};

use crate::client::{Answer, Client, Target, Topology, Value};
use crate::load::RETRY_PAUSE;

/// How long to keep retrying a request.
const RETRY_TIME_MAX: Duration = Duration::from_secs(180);

/// A client with one request in flight.
pub struct RetryingClient {
    client: Client,
    /// The attempts that have failed so far.
    pub failures: Failures,
}

/// A summary of failed attempts.
#[derive(Debug, Clone, Default)]
pub struct Failures {
    /// The number of failed attempts.
    pub count: u64,
    /// The number of failed attempts that may have taken effect.
    pub unknown: u64,
    /// The error from one of the failed attempts.
    pub example: Option<String>,
}

impl RetryingClient {
    /// Creates a client that connects on its first request.
    pub fn new(target: &Arc<Target>, topology: &Arc<Topology>) -> Self {
        let client = Client::new(Arc::clone(target), Arc::clone(topology));
        Self { client, failures: Failures::default() }
    }

    /// Executes a command whose keys have the hash tag `tag`. A write may take effect more than
    /// once.
    ///
    /// # Errors
    /// Fails if the command is rejected or does not succeed within [`RETRY_TIME_MAX`].
    pub async fn call(&mut self, tag: &str, words: &[Vec<u8>]) -> Result<Value> {
        let began = Instant::now();
        let name = String::from_utf8_lossy(&words[0]);
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();

        loop {
            let (why, unknown) = match self.client.attempt(tag.as_bytes(), &words).await {
                Answer::Done(reply) => return Ok(reply),
                Answer::Refused(why) => bail!("{name} was rejected: {why}"),
                Answer::NotDone(why) => (why, 0),
                Answer::Unknown(why) => (why, 1),
            };

            let waited = began.elapsed();
            ensure!(waited < RETRY_TIME_MAX, "{name} did not finish within {waited:.0?}: {why}");
            self.failures.add(Failures { count: 1, unknown, example: Some(why) });
            sleep(RETRY_PAUSE).await;
        }
    }
}

impl Failures {
    /// Adds `other`'s failures to this summary.
    pub fn add(&mut self, other: Failures) {
        self.count += other.count;
        self.unknown += other.unknown;
        self.example = self.example.take().or(other.example);
    }
}
