//! The clients beside the moves. Each write has a new key, so that no later write can hide its
//! loss.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::client::{Login, Mode, Target};
use crate::load::bulk::{Failures, Kind, RetryingClient, Series};
use crate::load::closed_loop::{ClosedLoop, Requester, Response};

const VALUE_BYTES: usize = 16;
/// Longer than a node waits for a write, so that its own error is seen.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Longer waits are printed with their time, to be looked up in the logs of the nodes.
const NOTABLE_WAIT: Duration = Duration::from_millis(400);

/// Clients that write without a pause while they are measured.
pub(super) struct Writers(Vec<Writer>);

/// What the writers noticed in some time.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Writes {
    pub(super) per_second: f64,
    /// The latencies include the retries of a write.
    pub(super) p99_us: u64,
    pub(super) longest_us: u64,
    /// Attempts that failed, and the error of one of them.
    pub(super) failed: u64,
    pub(super) error: Option<String>,
}

struct Writer {
    client: RetryingClient,
    acknowledged: Series,
}

/// The way to a cluster without passwords.
pub(super) fn target(address: &str, mode: Mode) -> Arc<Target> {
    let address = address.to_owned();
    Arc::new(Target { address, login: Login::default(), mode, timeout: REQUEST_TIMEOUT })
}

impl Writers {
    /// Every other client sends each write to the leader of its key, and the rest send all to
    /// `address`.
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

    /// Writes while `work` blocks this thread. The clients run on the thread of the runtime.
    ///
    /// # Errors
    /// Those of `work`, and when a write is refused or fails for minutes.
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
        self.0.iter_mut().for_each(|it| failures.add(std::mem::take(&mut it.client.failures)));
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

    /// Every write that was acknowledged.
    pub(super) fn acknowledged(self) -> Vec<Series> {
        self.0.into_iter().map(|writer| writer.acknowledged).collect()
    }
}

impl Writes {
    /// Adds the failures and the longest wait of a later time. Rate and percentile stay.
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
