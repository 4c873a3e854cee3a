//! Shuts a node down by transferring its leaderships and then draining its connections.

use std::io;
use std::time::Duration;

use flin_groups::clock::Clock;
use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::{Groups, Input};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{info, warn};

/// How often the remaining leaderships are counted.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// How long the node keeps serving after it has transferred its leaderships. Peers may still
/// forward requests to it, and Kubernetes may still send it new clients because kube-proxy only
/// updates its rules once per second.
const LEADERSHIP_TRANSFER_TIME: Duration = Duration::from_millis(1_200);
/// How long connections may take to close.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

/// The shutdown signals. A signal that arrives after [`Signals::listen`] is kept for the next call
/// to [`Signals::received`].
pub(crate) struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    pub(crate) fn listen() -> io::Result<Self> {
        let terminate = signal(SignalKind::terminate())?;
        let interrupt = signal(SignalKind::interrupt())?;
        Ok(Signals { terminate, interrupt })
    }

    /// Runs `work` to completion, unless a signal arrives first.
    pub(crate) async fn unless_received<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            signal = self.received() => {
                info!(signal, "stopping");
                None
            }
            done = work => Some(done),
        }
    }

    /// Waits for a signal and returns its name.
    pub(super) async fn received(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        }
    }
}

/// Transfers all leaderships. Gives up after `grace`, or when no other node is available to take
/// them.
pub(super) async fn transfer_leaderships(
    groups: &Groups,
    cluster_view: &ClusterView,
    clock: &dyn Clock,
    grace: Duration,
) {
    let deadline = Instant::now() + grace;
    let _ = groups.send(Input::StepDown { undo: false });

    loop {
        let led = cluster_view.leaderships();
        if led == 0 {
            info!("transferred all leaderships");
            tokio::time::sleep(LEADERSHIP_TRANSFER_TIME).await;
            return;
        }

        // Nodes that are down or also stopping do not accept leaderships.
        if Instant::now() >= deadline || !cluster_view.has_available_peers(clock.monotonic_ms()) {
            warn!(led, "stopping while still leading some groups; they will elect new leaders");
            return;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Stops all tasks and waits for them to exit, for at most [`DRAIN_TIMEOUT`].
pub(super) async fn drain(tasks: &TaskTracker, stop: &CancellationToken) {
    tasks.close();
    stop.cancel();
    if tokio::time::timeout(DRAIN_TIMEOUT, tasks.wait()).await.is_err() {
        warn!("some connections did not close in time");
    }
}
