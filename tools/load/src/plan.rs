//! The plan of a run: the workload and its target.

use std::time::Duration;

use flin_tls::Connector;

use crate::key_chooser::KeyDistribution;
use crate::versions::STAMP_BYTES;

/// The longest value, which is the default limit of a Flin node.
pub const VALUE_BYTES_MAX: usize = 16 << 20;

/// The largest number of keys that can be verified: each takes twelve bytes.
const VERIFIED_KEYS_MAX: u64 = 100_000_000;

/// A workload and its target.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The servers as `host:port`. Connections are distributed over them; in a cluster they are
    /// only used to get the topology.
    pub servers: Vec<String>,
    /// Whether to get the leaders of all hash slots, and to send each request to the leader of its
    /// key.
    pub cluster: bool,
    /// Whether connections have TLS, and which CAs they trust.
    pub connector: Connector,
    /// The user for AUTH; `None`: the default user.
    pub user: Option<String>,
    /// The password for AUTH.
    pub password: Option<String>,
    /// The number of connections of all threads.
    pub connections: usize,
    /// The largest number of requests in flight on each connection.
    pub pipeline: usize,
    /// The number of threads.
    pub threads: usize,
    /// The share of reads.
    pub reads_percent: u32,
    /// The prefix of keys, which is followed by their number.
    pub prefix: String,
    /// The number of keys.
    pub keys: u64,
    /// How keys are chosen.
    pub distribution: KeyDistribution,
    /// The length of values.
    pub value_bytes: usize,
    /// Requests per second of all connections (open loop). `None`: each connection sends when it
    /// has its responses (closed loop).
    pub rate: Option<u32>,
    /// Whether to write every key once before the measured stage.
    pub fill: bool,
    /// How long the workload runs before it is measured.
    pub warm_up: Duration,
    /// When the run ends.
    pub end: End,
    /// Whether to verify the values that are read.
    pub verify: bool,
    /// How long to wait for a response before the connection is closed.
    pub timeout: Duration,
}

/// When a run ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// After this time, once all requests in flight have responses.
    After(Duration),
    /// After this many requests.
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
    /// When a stage ends at the latest. The fill ends earlier, once every key is written.
    pub(crate) fn end_of(&self, stage: Stage) -> End {
        match stage {
            Stage::Fill => End::Requests(u64::MAX),
            Stage::WarmUp => End::After(self.warm_up),
            Stage::Measure => self.end,
        }
    }

    /// The request that authenticates a connection, if there is a password.
    pub(crate) fn auth(&self) -> Option<Vec<&str>> {
        let password = self.password.as_deref()?;
        Some(["AUTH"].into_iter().chain(self.user.as_deref()).chain([password]).collect())
    }

    /// Checks that the plan is consistent.
    ///
    /// # Errors
    /// What to change.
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
            self.check_verified()?;
        }
        if self.prefix.contains(['{', '}']) || self.prefix.chars().any(char::is_control) {
            return Err(
                "the prefix of keys has braces, which would put all keys into one hash slot, or \
                          control characters"
                    .into(),
            );
        }
        Ok(())
    }

    fn check_verified(&self) -> Result<(), String> {
        let in_flight = (self.connections * self.pipeline) as u64;
        if self.reads_percent == 0 {
            return Err("only reads are verified, and the workload has none".into());
        }
        if self.value_bytes < STAMP_BYTES {
            return Err(format!(
                "verified values contain key, version and checksum, which takes {STAMP_BYTES} \
                 bytes; {} are too few",
                self.value_bytes
            ));
        }
        // Each key can have one write in flight, and most attempts must find a key without one.
        if self.keys < 2 * in_flight || self.keys > VERIFIED_KEYS_MAX {
            return Err(format!(
                "with {in_flight} requests in flight {} to {VERIFIED_KEYS_MAX} keys can be \
                 verified, not {}",
                2 * in_flight,
                self.keys
            ));
        }
        Ok(())
    }
}
