//! The clients that write while replicas move. Every write uses a new key, so that a later write
//! cannot hide a lost one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use flin_bench::client::{Login, Mode, Target};
use flin_bench::load::bulk::{Failures, Kind, RetryingClient, Series};
use flin_bench::load::closed_loop::{ClosedLoop, Requester, Response};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

const VALUE_BYTES: usize = 16;
/// The client's timeout. It is longer than a node's write timeout, so that the client sees the
/// node's own error.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Waits longer than this are printed with a timestamp, so that they can be looked up in the nodes'
/// logs.
const NOTABLE_WAIT: Duration = Duration::from_millis(400);

/// Clients that write continuously while they are being measured.
pub(super) struct Writers(Vec<Writer>);

/// What the writers observed during a period.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Writes {
    pub(super) per_second: f64,
    /// The 99th percentile latency. Latencies include a write's retries.
    pub(super) p99_us: u64,
    pub(super) longest_us: u64,
    /// The number of failed attempts. `error` holds an example.
    pub(super) failed: u64,
    pub(super) error: Option<String>,
}

struct Writer {
    client: RetryingClient,
    acknowledged: Series,
}

/// Returns the target for a cluster without passwords.
pub(super) fn target(address: &str, mode: Mode) -> Arc<Target> {
    let address = address.to_owned();
    Arc::new(Target { address, login: Login::default(), mode, timeout: REQUEST_TIMEOUT })
}

impl Writers {
    /// Creates the writers. Half of them send each write to its key's leader, and the other half
    /// send all writes to `address`.
    pub(super) fn new(address: &str, connections: u32) -> Self {
        let targets = [Mode::Cluster, Mode::Plain].map(|mode| target(address, mode));
        let topology = Arc::default();
        let writer = |at: u32| Writer {
            client: RetryingClient::new(&targets[at as usize % 2], &topology),
            acknowledged: Series {
                kind: Kind::Strings,
                name: format!("w{at}"),
                count: 0,
                value_bytes: VALUE_BYTES,
            },
        };
        Self((0..connections).map(writer).collect())
    }

    /// Writes while `work` blocks this thread. The clients run on the runtime's thread.
    ///
    /// # Errors
    /// Fails if `work` fails, or if a write is rejected or keeps failing for minutes.
    pub(super) fn during<T>(&mut self, work: impl FnOnce() -> Result<T>) -> Result<(T, Writes)> {
        let runtime = Handle::current();
        let (running, ended) = oneshot::channel::<()>();
        let measured = async { ended.await.unwrap_or_default() };
        let clients = std::mem::take(&mut self.0);
        let writing = runtime.spawn(ClosedLoop::default().run_until(clients, measured));
        let value = work().inspect_err(|_| writing.abort())?;
        drop(running);
        let (outcome, clients) = runtime.block_on(writing)??;
        self.0 = clients;

        let mut failures = Failures::default();
        self.0
            .iter_mut()
            .for_each(|writer| failures.add(std::mem::take(&mut writer.client.failures)));
        let latency_ns = &outcome.measurements.writes.latency_ns;
        let writes = Writes {
            per_second: outcome.per_second(),
            p99_us: latency_ns.value_at_quantile(0.99) / 1_000,
            longest_us: latency_ns.max() / 1_000,
            failed: failures.count,
            error: failures.example,
        };
        Ok((value, writes))
    }

    /// Returns all acknowledged writes.
    pub(super) fn acknowledged(self) -> Vec<Series> {
        self.0.into_iter().map(|writer| writer.acknowledged).collect()
    }
}

impl Writes {
    /// Merges in the failures and the longest wait of a later period. The rate and the percentile
    /// are unchanged.
    pub(super) fn add_worst(&mut self, later: Writes) {
        self.longest_us = self.longest_us.max(later.longest_us);
        self.failed += later.failed;
        self.error = self.error.take().or(later.error);
    }
}

impl Requester for Writer {
    type Error = anyhow::Error;

    async fn request(&mut self) -> Result<Response> {
        let series = &self.acknowledged;
        let number = self.acknowledged.count;
        let words = [b"SET".to_vec(), series.key(number), series.value(number)];
        let began = Instant::now();
        self.client.call(series.tag(number), &words).await?;

        if began.elapsed() > NOTABLE_WAIT {
            println!(
                "    {} waited {:.0?} until {}",
                series.name,
                began.elapsed(),
                Timestamp::now()
            );
        }
        self.acknowledged.count += 1;
        Ok(Response::Written)
    }
}
