//! Continuously reads all rows and log entries, so that corruption is found while other replicas
//! are still intact, and so that suspected corruption is either confirmed or ruled out.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use flin_groups::routing::cluster_view::ClusterView;
use flin_membership::fault::Fault;
use flin_storage::engine::Engine;
use flin_storage::ids::{GroupId, LogIndex};
use flin_storage::log::{Log, LogError};
use prometheus_client::metrics::counter::Counter;
use tokio::time::sleep;
use tracing::{error, info, warn};

use super::bad_block::{BadBlockWatch, Verdict};
use crate::error_chain::error_chain;

/// The pause before each regular pass. It keeps the scrubber from competing with a node's startup
/// work.
const PAUSE: Duration = Duration::from_secs(30);

/// The delay before retrying a failed read.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The number of bytes read in one step.
const STEP_BYTES: usize = 1 << 20;

/// The minimum read rate for a pass that checks suspected corruption. The node does not lead any
/// Raft group during such a pass.
const URGENT_BYTES_PER_SECOND: u64 = 256 << 20;

type Failure = Box<dyn Error + Send + Sync>;

/// The scrubber, which holds a node's storage and the handles for reporting results.
pub(crate) struct Scrubber {
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) log: Arc<dyn Log>,
    pub(crate) bytes_per_second: u64,
    pub(crate) cluster_view: Arc<ClusterView>,
    pub(crate) passes: Counter,
    pub(crate) bad_blocks: BadBlockWatch,
}

/// A portion of the data that is read in one call.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    /// The rows starting at this key.
    Rows(Vec<u8>),
    /// A Raft group's log entries from `from` up to, but excluding, `end`.
    Entries { group: GroupId, from: LogIndex, end: LogIndex },
}

/// The outcome of a pass.
enum Pass {
    Clean,
    Damaged(Step),
    /// The pass was cut short by an error that says nothing about the state of the data.
    Aborted,
}

impl Scrubber {
    /// Runs passes until one finds corruption, and returns the step that failed.
    pub(crate) async fn find_damage(&mut self) -> Step {
        let cluster_view = self.cluster_view.clone();
        let defects = &cluster_view.defects;
        loop {
            let regular = async {
                sleep(PAUSE).await;
                self.pass(self.bytes_per_second).await
            };
            let pass = tokio::select! {
                biased;
                _ = defects.until(|own| !own.damage.is_empty()) => None,
                pass = regular => Some(pass),
            };

            // Suspected corruption can only be ruled out by a pass that started after it was
            // reported.
            let is_urgent = pass.is_none();
            let pass = match pass {
                Some(pass) => pass,
                None => self.pass(self.bytes_per_second.max(URGENT_BYTES_PER_SECOND)).await,
            };

            match pass {
                Pass::Damaged(step) => return step,
                Pass::Aborted => sleep(PAUSE).await,
                Pass::Clean if is_urgent => {
                    info!("all data is readable: the node is no longer damaged");
                    defects.clear_damage();
                    self.passes.inc();
                }
                Pass::Clean => drop(self.passes.inc()),
            }
        }
    }

    /// Rereads a step that failed earlier, and returns whether its data is still corrupted.
    pub(crate) async fn is_corrupted(&mut self, step: &Step) -> bool {
        matches!(self.read_until_certain(step).await, Err(Pass::Damaged(_)))
    }

    async fn pass(&mut self, bytes_per_second: u64) -> Pass {
        let pause = Duration::from_secs_f64(STEP_BYTES as f64 / bytes_per_second as f64);
        let entries = self.log.groups().into_iter().map(|(group, _)| Step::Entries {
            group,
            from: self.log.first_index(group),
            end: self.log.last_index(group).next(),
        });
        let mut steps: Vec<_> = entries.chain([Step::Rows(Vec::new())]).collect();

        while let Some(step) = steps.pop() {
            sleep(pause).await;
            match self.read_until_certain(&step).await {
                Ok(next) => steps.extend(next),
                Err(pass) => return pass,
            }
        }
        Pass::Clean
    }

    /// Retries a step until it succeeds or corruption is confirmed. Returns the next step.
    async fn read_until_certain(&mut self, step: &Step) -> Result<Option<Step>, Pass> {
        let mut last_fault = None;
        loop {
            let error = match self.read(step.clone()).await {
                Ok(next) => {
                    self.bad_blocks.forget();
                    return Ok(next);
                }
                Err(error) => error,
            };

            let fault = Fault::of(&*error);
            let cause = error_chain(&*error);
            let is_damaged = match fault {
                Some(Fault::Corruption) => last_fault == fault,
                Some(Fault::Transient) => self.bad_blocks.check(&cause).await == Verdict::Bad,
                None => false,
            };
            if is_damaged {
                report_corruption(&self.cluster_view, &cause);
                return Err(Pass::Damaged(step.clone()));
            }

            if fault.is_none() || fault != last_fault {
                warn!(error = cause, "cannot check the files");
            }
            last_fault = Some(fault.ok_or(Pass::Aborted)?);
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn read(&self, step: Step) -> Result<Option<Step>, Failure> {
        let engine = self.engine.clone();
        let log = self.log.clone();
        let read = move || match step {
            Step::Rows(from) => Ok(engine.scrub(&from, STEP_BYTES)?.map(Step::Rows)),
            Step::Entries { group, from, end } => {
                // The log may have been compacted since the pass began.
                let from = from.max(log.first_index(group));
                if from >= end {
                    return Ok(None);
                }

                match log.entries(group, from, end, STEP_BYTES as u64) {
                    Ok(entries) => {
                        let next = entries.last().map(|last| last.index.next());
                        Ok(next.map(|from| Step::Entries { group, from, end }))
                    }
                    Err(LogError::Compacted { .. } | LogError::Unavailable { .. }) => Ok(None),
                    Err(error) => Err(error.into()),
                }
            }
        };
        tokio::task::spawn_blocking(read).await?
    }
}

/// Reports `error` to the cluster if it indicates corruption. The scrubber then verifies the data
/// immediately.
pub(crate) fn note_corruption(cluster_view: &ClusterView, error: &(dyn Error + 'static)) {
    if Fault::of(error) == Some(Fault::Corruption) {
        report_corruption(cluster_view, &error_chain(error));
    }
}

fn report_corruption(cluster_view: &ClusterView, cause: &str) {
    if cluster_view.defects.own().damage.is_empty() {
        error!(cause, "a file is damaged: transferring all leaderships until the node is repaired");
        cluster_view.defects.record_corruption(cause);
    }
}
