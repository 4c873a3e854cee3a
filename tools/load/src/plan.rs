//! The plan for a run, which describes the workload and the servers to send it to.

use std::time::Duration;

use flin_tls::Connector;

use crate::key_chooser::KeyDistribution;
use crate::versions::HEADER_BYTES;

/// The maximum value size, which is a Flin node's default limit.
pub const VALUE_BYTES_MAX: usize = 16 << 20;

/// The maximum number of keys that can be verified. Each key uses 12 bytes of memory.
const VERIFIED_KEYS_MAX: u64 = 100_000_000;

/// A workload and the servers to send it to.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The servers, as `host:port`. Connections are spread across them. In cluster mode, they are
    /// only used to fetch the topology.
    pub servers: Vec<String>,
    /// Whether to look up the leaders of all hash slots, and send each request to the leader for
    /// its key.
    pub cluster: bool,
    /// The connector, which determines whether connections use TLS and which CAs they trust.
    pub connector: Connector,
    /// The user for `AUTH`, or `None` for the default user.
    pub user: Option<String>,
    /// The password for `AUTH`.
    pub password: Option<String>,
    /// The total number of connections across all threads.
    pub connections: usize,
    /// The maximum number of requests in flight on each connection.
    pub pipeline: usize,
    /// Whether connections send `CLIENT UNORDERED ON`. A server that rejects it is used anyway, so
    /// that the same plan can run against Redis and older versions of Flin.
    pub unordered: bool,
    /// The number of threads.
    pub threads: usize,
    /// The percentage of requests that are reads.
    pub reads_percent: u32,
    /// The key prefix. A key consists of the prefix followed by the key's number.
    pub prefix: String,
    /// The number of keys.
    pub keys: u64,
    /// How keys are chosen.
    pub distribution: KeyDistribution,
    /// The size of each value.
    pub value_bytes: usize,
    /// The total requests per second across all connections (open loop). If `None`, each connection
    /// sends more requests once it has received its responses (closed loop).
    pub rate: Option<u32>,
    /// Whether to write every key once before the measured stage.
    pub fill: bool,
    /// How long the workload runs before it is measured.
    pub warm_up: Duration,
    /// The condition that ends the run.
    pub end: End,
    /// Whether to verify the values that are read.
    pub verify: bool,
    /// How long to wait for a response before closing the connection.
    pub timeout: Duration,
}

/// The condition that ends a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// End after this duration, once all in-flight requests have responses.
    After(Duration),
    /// End after this many requests.
    Requests(u64),
}

/// The stages of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Writes every key once.
    Fill,
    /// Runs the workload without measuring it.
    WarmUp,
    /// Runs and measures the workload.
    Measure,
}

impl Plan {
    /// Returns the condition that ends a stage, unless the stage finishes earlier. The fill stage
    /// finishes as soon as every key has been written.
    pub(crate) fn end_of(&self, stage: Stage) -> End {
        match stage {
            Stage::Fill => End::Requests(u64::MAX),
            Stage::WarmUp => End::After(self.warm_up),
            Stage::Measure => self.end,
        }
    }

    /// Returns the request that authenticates a connection, if there is a password.
    pub(crate) fn auth(&self) -> Option<Vec<&str>> {
        let password = self.password.as_deref()?;
        Some(["AUTH"].into_iter().chain(self.user.as_deref()).chain([password]).collect())
    }

    /// Checks that the plan is consistent.
    ///
    /// # Errors
    /// Returns a message that explains what to change.
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.servers.is_empty() {
            return Err("there are no servers".into());
        }
        if self.threads == 0 || self.connections < self.threads {
            return Err(format!(
                "{} connections are too few for {} threads: each thread needs one",
                self.connections, self.threads
            ));
        }

        if self.verify {
            self.check_verify_options()?;
        }
        if self.prefix.contains(['{', '}']) || self.prefix.chars().any(char::is_control) {
            return Err(
                "the key prefix contains braces, which would put all keys into one hash slot, or \
                 control characters"
                    .into(),
            );
        }
        Ok(())
    }

    fn check_verify_options(&self) -> Result<(), String> {
        let in_flight = (self.connections * self.pipeline) as u64;
        if self.reads_percent == 0 {
            return Err("only reads can be verified, and the workload has none".into());
        }
        if self.value_bytes < HEADER_BYTES {
            return Err(format!(
                "verified values contain a key, version and checksum, which take {HEADER_BYTES} \
                 bytes; {} bytes are not enough",
                self.value_bytes
            ));
        }

        // A key can only have one write in flight, so there must be enough keys for most attempts
        // to find an idle key.
        if self.keys < 2 * in_flight || self.keys > VERIFIED_KEYS_MAX {
            return Err(format!(
                "with {in_flight} requests in flight, {} to {VERIFIED_KEYS_MAX} keys can be \
                 verified, not {}",
                2 * in_flight,
                self.keys
            ));
        }
        Ok(())
    }
}
