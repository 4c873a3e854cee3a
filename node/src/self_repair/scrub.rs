//! Reads all rows and log entries again and again, slowly, so that damage is found while other replicas are intact.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use flin_groups::routing::cluster_view::ClusterView;
use flin_storage::engine::Engine;
use flin_storage::ids::GroupId;
use flin_storage::log::{Log, LogError};
use prometheus_client::metrics::counter::Counter;
use tokio::time::sleep;
use tracing::warn;

use super::detection::note_damage;
use crate::error_chain::error_chain;

/// The pause before each pass. A node that has just started has other things to do.
const PAUSE: Duration = Duration::from_secs(30);
/// What is read at once.
const STEP_BYTES: usize = 1 << 20;

type Failure = Box<dyn Error + Send + Sync>;

/// The files of a node, and where to report on them.
pub(crate) struct Scrubber {
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) log: Arc<dyn Log>,
    pub(crate) bytes_per_second: u64,
    pub(crate) cluster_view: Arc<ClusterView>,
    pub(crate) passes: Counter,
}

impl Scrubber {
    /// Runs until it finds damage.
    pub(crate) async fn run(self) {
        loop {
            sleep(PAUSE).await;
            match self.pass().await {
                Ok(()) => drop(self.passes.inc()),
                Err(error) if note_damage(&self.cluster_view, &*error) => return,
                Err(error) => warn!(error = error_chain(&*error), "cannot check the files"),
            }
        }
    }

    async fn pass(&self) -> Result<(), Failure> {
        let mut next = Some(Vec::new());
        while let Some(from) = next {
            let engine = self.engine.clone();
            next = self.step(move || Ok(engine.scrub(&from, STEP_BYTES)?)).await?;
        }
        for (group, _) in self.log.groups() {
            self.read_log(group).await?;
        }
        Ok(())
    }

    /// Reads the entries that a group has now, as far as they stay.
    async fn read_log(&self, group: GroupId) -> Result<(), Failure> {
        let (mut from, end) = (self.log.first_index(group), self.log.last_index(group).next());
        while from < end {
            let log = self.log.clone();
            let read = move || match log.entries(group, from, end, STEP_BYTES as u64) {
                Ok(entries) => Ok(entries.last().map_or(end, |last| last.index.next())),
                Err(LogError::Compacted { .. } | LogError::Unavailable { .. }) => Ok(end),
                Err(error) => Err(error.into()),
            };
            from = self.step(read).await?;
        }
        Ok(())
    }

    /// Reads after the pause that keeps the rate. A failure counts only if it repeats: it may cost the node its data.
    async fn step<T: Send + 'static>(
        &self,
        read: impl Fn() -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        sleep(Duration::from_secs_f64(STEP_BYTES as f64 / self.bytes_per_second as f64)).await;
        tokio::task::spawn_blocking(move || read().or_else(|_| read())).await?
    }
}
