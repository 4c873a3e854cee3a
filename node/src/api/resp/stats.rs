//! Statistics of the RESP ports, for metrics and INFO. All counters are monotonic, except for the
//! number of open connections.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use flin_commands::{Command, Flag};
use flin_dispatch::transaction::TransactionMetrics;
use flin_storage::mutex::lock;
use prometheus_client::metrics::counter::Counter;

use super::clients::{ConnectionInfo, Connections};
use super::diagnostics::activity::Activity;
use super::diagnostics::slow_log::SlowLog;
use super::pause::Pause;

/// The upper bounds of the latency buckets, in microseconds. The last bucket is unbounded.
pub const LATENCY_BOUNDS_US: [u64; 14] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 5_000_000,
];

/// Limits on the tracked error codes, since scripts can make up arbitrary codes. Codes beyond these
/// limits are counted as `ERR`.
const ERROR_CODES_MAX: usize = 128;
const ERROR_CODE_BYTES_MAX: usize = 32;

/// Returns the latency at the quantile `permille` / 1000, or 0 if there were no calls. Interpolates
/// within a bucket, like Prometheus's `histogram_quantile`, but never exceeds the longest latency,
/// `max_us`.
pub(crate) fn percentile_us(buckets: &[u64], permille: u64, max_us: u64) -> u64 {
    let mut rank = (buckets.iter().sum::<u64>() * permille).div_ceil(1_000);
    let mut lower = 0;
    for (&count, bound) in buckets.iter().zip(LATENCY_BOUNDS_US.into_iter().chain([u64::MAX])) {
        if rank <= count {
            let upper = bound.min(max_us).max(lower);
            return lower + (upper - lower) * rank / count.max(1);
        }
        rank -= count;
        lower = bound;
    }
    unreachable!("the rank is at most the number of calls")
}

/// The counters of a node's RESP ports.
#[derive(Debug, Default)]
pub struct Stats {
    connections: AtomicU64,
    /// The total number of accepted connections.
    pub connections_accepted: Counter,
    /// The number of connections rejected because of the connection limit.
    pub connections_refused: Counter,
    commands: CountsByCommand,
    /// The number of requests for unknown commands.
    pub unknown_commands: Counter,
    /// The number of connections closed for sending invalid RESP or an oversized request.
    pub protocol_errors: Counter,
    /// The number of failed authentication attempts.
    pub wrong_passwords: Counter,
    /// The number of bytes received.
    pub input_bytes: Counter,
    /// The number of bytes sent.
    pub output_bytes: Counter,
    latency: Histogram,
    pub(crate) transactions: TransactionMetrics,
    pub(crate) slow_log: SlowLog,
    pub(super) activity: Activity,
    pub(super) pause: Pause,
    /// The number of error replies by error code, which is the reply's first word.
    error_codes: Mutex<BTreeMap<String, u64>>,
    /// The clients of each port.
    ports: Mutex<Vec<Weak<Connections>>>,
}

/// Per-command counters, indexed by position in the command table.
#[derive(Debug)]
struct CountsByCommand(Vec<Counts>);

impl Default for CountsByCommand {
    fn default() -> Self {
        CountsByCommand(Command::all().iter().map(|_| Counts::default()).collect())
    }
}

#[derive(Debug, Default)]
struct Counts {
    /// The latency histogram. Its buckets add up to the number of calls.
    latency: Histogram,
    errors: AtomicU64,
}

#[derive(Debug, Default)]
struct Histogram {
    buckets: [AtomicU64; LATENCY_BOUNDS_US.len() + 1],
    sum_us: AtomicU64,
    /// The longest latency before and after the last call of [`Stats::take_recent_max_us`].
    earlier_max_us: AtomicU64,
    recent_max_us: AtomicU64,
}

impl Histogram {
    fn observe(&self, latency: Latency) {
        self.buckets[latency.bucket].fetch_add(1, Relaxed);
        self.sum_us.fetch_add(latency.us, Relaxed);
        if latency.us > self.recent_max_us.load(Relaxed) {
            self.recent_max_us.fetch_max(latency.us, Relaxed);
        }
    }

    fn counts(&self) -> LatencyCounts {
        LatencyCounts {
            buckets: std::array::from_fn(|index| self.buckets[index].load(Relaxed)),
            sum_us: self.sum_us.load(Relaxed),
            max_us: self.earlier_max_us.load(Relaxed).max(self.recent_max_us.load(Relaxed)),
        }
    }
}

/// A duration and its histogram bucket. The bucket is looked up once for all commands in a
/// pipeline.
#[derive(Clone, Copy, Debug)]
pub(super) struct Latency {
    us: u64,
    bucket: usize,
}

impl Latency {
    pub(super) fn new(time: Duration) -> Self {
        let us = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        Latency { us, bucket: LATENCY_BOUNDS_US.partition_point(|bound| *bound < us) }
    }
}

/// The call, error and latency statistics of one command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommandCounts {
    /// The command name in lowercase.
    pub name: &'static str,
    /// The total number of calls.
    pub calls: u64,
    /// The number of calls that returned an error.
    pub errors: u64,
    /// The latency of the calls, measured until their pipeline's replies were ready.
    pub latency: LatencyCounts,
}

/// A latency histogram for pipelines or commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LatencyCounts {
    /// The number of observations in each bucket. A bucket covers durations above the previous
    /// bound in [`LATENCY_BOUNDS_US`], up to and including the bound at its own index. The last
    /// bucket counts all longer durations.
    pub buckets: [u64; LATENCY_BOUNDS_US.len() + 1],
    /// The sum of all durations, in microseconds.
    pub sum_us: u64,
    /// The longest duration, in microseconds.
    pub max_us: u64,
}

impl Stats {
    /// Returns the number of open connections.
    pub fn connections(&self) -> u64 {
        self.connections.load(Relaxed)
    }

    /// Returns the statistics of every command in the table, including unused commands, ordered by
    /// name.
    pub fn commands(&self) -> impl Iterator<Item = CommandCounts> + '_ {
        Command::all().iter().zip(&self.commands.0).map(|(command, counts)| {
            let latency = counts.latency.counts();
            let calls = latency.buckets.iter().sum();
            let errors = counts.errors.load(Relaxed);
            CommandCounts { name: command.name, calls, errors, latency }
        })
    }

    /// Returns the longest latency of a command that cannot block since this was last called.
    pub(crate) fn take_recent_max_us(&self) -> u64 {
        let mut max_us = 0;
        for (command, Counts { latency, .. }) in Command::all().iter().zip(&self.commands.0) {
            let recent_us = latency.recent_max_us.swap(0, Relaxed);
            latency.earlier_max_us.fetch_max(recent_us, Relaxed);
            if !command.has(Flag::Blocking) {
                max_us = max_us.max(recent_us);
            }
        }
        max_us
    }

    /// Returns the pipeline latency, measured from decoding to replying and including encoding.
    pub fn latency(&self) -> LatencyCounts {
        self.latency.counts()
    }

    /// Registers a new port and returns its empty client list.
    pub(super) fn add_port(&self) -> Arc<Connections> {
        let connections = Arc::default();
        lock(&self.ports).push(Arc::downgrade(&connections));
        connections
    }

    /// Returns the clients of all ports.
    pub(super) fn clients(&self) -> Vec<Arc<ConnectionInfo>> {
        let ports = lock(&self.ports);
        ports.iter().filter_map(Weak::upgrade).flat_map(|port| port.cards()).collect()
    }

    /// Counts an accepted connection and returns a unique id for it.
    pub(super) fn connection_opened(&self) -> u64 {
        self.connections.fetch_add(1, Relaxed);
        self.connections_accepted.inc() + 1
    }

    pub(super) fn connection_closed(&self) {
        self.connections.fetch_sub(1, Relaxed);
    }

    /// Counts a request. `position` is its command's index in the command table.
    pub(super) fn called(&self, position: usize, failed: bool, latency: Latency) {
        let counts = &self.commands.0[position];
        counts.latency.observe(latency);
        if failed {
            counts.errors.fetch_add(1, Relaxed);
        }
    }

    /// Counts an error reply with the given `text`.
    pub(super) fn record_error_reply(&self, text: &[u8]) {
        let mut codes = lock(&self.error_codes);
        let word = text.split(u8::is_ascii_whitespace).next().unwrap_or_default();
        let code = str::from_utf8(word).ok().filter(|code| {
            (1..=ERROR_CODE_BYTES_MAX).contains(&code.len())
                && word.iter().all(u8::is_ascii_uppercase)
                && (codes.len() < ERROR_CODES_MAX || codes.contains_key(*code))
        });
        *codes.entry(code.unwrap_or("ERR").to_owned()).or_default() += 1;
    }

    pub(super) fn error_codes(&self) -> BTreeMap<String, u64> {
        lock(&self.error_codes).clone()
    }

    pub(super) fn record_pipeline_latency(&self, time: Duration) {
        self.latency.observe(Latency::new(time));
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text::encode;

    use super::*;
    use crate::metrics::Metrics;

    #[test]
    fn only_commands_that_were_called_have_a_latency() {
        let metrics = Metrics::new(1 << 20);
        let get = Command::position(b"get").unwrap();
        for ms in [100, 400] {
            metrics.resp.called(get, false, Latency::new(Duration::from_millis(ms)));
        }
        let mut text = String::new();
        encode(&mut text, &metrics.registry).unwrap();
        for line in [
            "flin_front_command_calls_total{command=\"get\"} 2\n",
            "flin_front_command_seconds_count{command=\"get\"} 2\n",
            "flin_front_command_seconds_sum{command=\"get\"} 0.5\n",
        ] {
            assert!(text.contains(line), "{line} is not in\n{text}");
        }
        assert_eq!(text.matches("flin_front_command_seconds_count").count(), 1);
    }
}
