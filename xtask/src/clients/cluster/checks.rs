//! The checks that each library must pass in each state of the cluster.
//!
//! A client that was connected during a change may return errors until it has caught up, but it
//! must never return a wrong result. A client that connects afterwards must work immediately.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};

use super::program::{Program, Transient};

/// The number of keys of each library. No check adds or removes keys, so the total is constant.
pub(super) const KEYS: usize = 600;

/// The number of keys or channels that a check uses, which is enough to reach every leader.
const SAMPLE: usize = 30;

/// How long a client may take to recover from a change.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(20);

/// How long a write may take to reach the replicas, or a message to reach its subscriber.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(4);

const PAUSE: Duration = Duration::from_millis(300);

// The clients of each program. They are separate so that one check does not refresh the topology
// for another. Only `READER` is configured to read from replicas.
const WRITER: &str = "writer";
const READER: &str = "reader";
const SCANNER: &str = "scanner";
const LISTENER: &str = "listener";

/// The libraries that can subscribe to the keyspace events of a whole cluster.
const WITH_EVENTS: [&str; 3] = ["redis-py", "lettuce", "redisson"];

/// The libraries whose subscriptions are single connections that the application has to manage.
const WITHOUT_SHARD_CHANNELS: [&str; 1] = ["jedis"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Check {
    Scan,
    Count,
    ReplicaScan,
    ReplicaCount,
    WriteAndRead,
    ReplicaRead,
    Script,
    Events,
    ShardChannels,
}

impl Check {
    /// The scans and counts come first, because a `MOVED` reply would refresh the topology.
    pub(super) const ALL: [Self; 9] = [
        Self::Scan,
        Self::Count,
        Self::ReplicaScan,
        Self::ReplicaCount,
        Self::WriteAndRead,
        Self::ReplicaRead,
        Self::Script,
        Self::Events,
        Self::ShardChannels,
    ];

    pub(super) fn is_subscription(self) -> bool {
        matches!(self, Self::Events | Self::ShardChannels)
    }
}

/// Runs the checks with one library.
pub(super) struct Checker {
    pub(super) library: &'static str,
    program: Program,
    connected: Vec<&'static str>,
    /// The number of keys of all libraries together.
    total_keys: usize,
    /// A counter that distinguishes each write, script and message from the earlier ones.
    round: usize,
    /// The keys that the unfinished scan has returned so far.
    scanned: Vec<String>,
}

impl Checker {
    pub(super) fn new(library: &'static str, program: Program, total_keys: usize) -> Self {
        Self { library, program, connected: Vec::new(), total_keys, round: 0, scanned: Vec::new() }
    }

    pub(super) fn write_keys(&mut self, seeds: &str) -> Result<()> {
        self.program.run(WRITER, &format!("connect {seeds} primaries"))?;
        self.program.run(WRITER, &format!("set 0 {}", self.names(0..KEYS).join(" ")))?;
        self.program.run(WRITER, "close").map(drop)
    }

    /// Replaces all clients with new ones.
    pub(super) fn reconnect(&mut self, seeds: &str) -> Result<()> {
        while let Some(client) = self.connected.pop() {
            self.program.run(client, "close")?;
        }
        for client in [WRITER, READER, SCANNER, LISTENER] {
            let reads = if client == READER { "replicas" } else { "primaries" };
            self.program.run(client, &format!("connect {seeds} {reads}"))?;
            self.connected.push(client);
        }

        if self.supports(Check::Events) {
            self.program.run(LISTENER, "watch")?;
        }
        if self.supports(Check::ShardChannels) {
            let channels = self.names(0..SAMPLE).join(" ");
            self.program.run(LISTENER, &format!("subscribe {channels}"))?;
        }
        Ok(())
    }

    /// Returns whether the last attempt to connect created all four clients.
    pub(super) fn is_connected(&self) -> bool {
        self.connected.contains(&LISTENER)
    }

    pub(super) fn supports(&self, check: Check) -> bool {
        match check {
            Check::Events => WITH_EVENTS.contains(&self.library),
            Check::ShardChannels => !WITHOUT_SHARD_CHANNELS.contains(&self.library),
            _ => true,
        }
    }

    /// Starts a scan, and leaves it unfinished.
    pub(super) fn start_scan(&mut self) -> Result<()> {
        self.program.run(SCANNER, "scan *")?;
        self.scanned = self.program.run(SCANNER, "next 150")?;
        Ok(())
    }

    /// Finishes the scan, which must either fail or be complete.
    pub(super) fn finish_scan(&mut self) -> Result<()> {
        match self.program.run(SCANNER, "next 1000000") {
            Ok(keys) => self.expect_all_keys(self.scanned.iter().chain(&keys)),
            Err(error) if error.is::<Transient>() => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Repeats a check until the client has recovered from a change.
    pub(super) fn run_until_recovered(&mut self, check: Check) -> Result<()> {
        let deadline = Instant::now() + RECOVERY_TIMEOUT;
        loop {
            // Always allow a retry after an attempt that began in time, however long it took.
            let is_last = Instant::now() >= deadline;
            match self.run(check) {
                Err(error) if error.is::<Transient>() && !is_last => std::thread::sleep(PAUSE),
                result => return result,
            }
        }
    }

    pub(super) fn run(&mut self, check: Check) -> Result<()> {
        self.round += 1;
        match check {
            Check::Scan => self.scan(WRITER),
            Check::Count => self.count(WRITER),
            Check::ReplicaScan => self.scan(READER),
            Check::ReplicaCount => self.count(READER),
            Check::WriteAndRead => self.write_and_read(),
            Check::ReplicaRead => self.read_from_replicas(),
            Check::Script => self.script(),
            Check::Events => self.events(),
            Check::ShardChannels => self.shard_channels(),
        }
    }

    fn scan(&mut self, client: &str) -> Result<()> {
        self.program.run(client, "scan *")?;
        let keys = self.program.run(client, "next 1000000")?;
        self.expect_all_keys(keys.iter())
    }

    fn expect_all_keys<'a>(&self, keys: impl Iterator<Item = &'a String>) -> Result<()> {
        let found = keys.collect::<BTreeSet<_>>().len();
        ensure!(found == self.total_keys, "the scan found {found} of {} keys", self.total_keys);
        Ok(())
    }

    fn count(&mut self, client: &str) -> Result<()> {
        let count: usize = self.program.run(client, "count")?.concat().parse()?;
        ensure!(count == self.total_keys, "counted {count} keys instead of {}", self.total_keys);
        Ok(())
    }

    /// Reads each key right after writing it, which exposes a read from a lagging replica.
    fn write_and_read(&mut self) -> Result<()> {
        for key in self.names(0..SAMPLE) {
            self.program.run(WRITER, &format!("set {} {key}", self.round))?;
            let value = self.program.run(WRITER, &format!("get {key}"))?.concat();
            ensure!(value == self.round.to_string(), "wrote {}, but read {value}", self.round);
        }
        Ok(())
    }

    fn read_from_replicas(&mut self) -> Result<()> {
        let keys = self.names(0..SAMPLE).join(" ");
        self.program.run(WRITER, &format!("set {} {keys}", self.round))?;

        let deadline = Instant::now() + DELIVERY_TIMEOUT;
        loop {
            let is_last = Instant::now() >= deadline;
            let values = self.program.run(READER, &format!("get {keys}"))?;
            if values == vec![self.round.to_string(); SAMPLE] {
                return Ok(());
            }
            ensure!(!is_last, "wrote {}, but still read {values:?}", self.round);
            std::thread::sleep(PAUSE);
        }
    }

    fn script(&mut self) -> Result<()> {
        let keys = self.names(0..SAMPLE);
        let suffix = format!("-{}-{}", self.library, self.round);
        let step = format!("script return(KEYS[1]..'{suffix}') {}", keys.join(" "));
        let replies = self.program.run(WRITER, &step)?;

        let expected: Vec<_> = keys.iter().map(|key| format!("{key}{suffix}")).collect();
        ensure!(replies == expected, "the script returned {replies:?}");
        Ok(())
    }

    fn events(&mut self) -> Result<()> {
        // Use different keys in each round, so that a late event is not mistaken for a duplicate.
        let first = SAMPLE + self.round * SAMPLE % (KEYS - SAMPLE);
        let keys = self.names(first..first + SAMPLE);
        self.program.run(LISTENER, "received")?;
        self.program.run(WRITER, &format!("set {} {}", self.round, keys.join(" ")))?;
        self.expect_each_once(&keys)
    }

    fn shard_channels(&mut self) -> Result<()> {
        let channels = self.names(0..SAMPLE);
        self.program.run(WRITER, &format!("publish {} {}", self.round, channels.join(" ")))?;
        let messages: Vec<_> =
            channels.iter().map(|channel| format!("{channel}={}", self.round)).collect();
        self.expect_each_once(&messages)
    }

    /// Waits for messages. Missing messages are transient, since the client may be resubscribing.
    fn expect_each_once(&mut self, expected: &[String]) -> Result<()> {
        let deadline = Instant::now() + DELIVERY_TIMEOUT;
        let mut received = BTreeSet::new();
        loop {
            // Look once more after the last message has arrived, in case a duplicate follows.
            let is_last = received.len() == expected.len() || Instant::now() >= deadline;
            std::thread::sleep(PAUSE);
            for message in self.program.run(LISTENER, "received")? {
                if expected.contains(&message) && !received.insert(message.clone()) {
                    bail!("received {message} twice");
                }
            }
            if is_last {
                break;
            }
        }

        let summary = format!("received {} of {} messages", received.len(), expected.len());
        ensure!(received.len() == expected.len(), Transient(summary));
        Ok(())
    }

    /// Returns the names of this library's keys or channels.
    fn names(&self, numbers: Range<usize>) -> Vec<String> {
        numbers.map(|number| format!("{}:{number}", self.library)).collect()
    }
}
