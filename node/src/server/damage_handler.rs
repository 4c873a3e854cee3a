//! Handles file errors when a node starts and stops. See [`crate::self_repair`] for an overview.

use std::sync::Arc;
use std::time::Duration;

use flin_engine::data_dir::{CLUSTER_STATE_FILE, DataDir, Mark};
use flin_groups::Fatal;
use flin_groups::clock::Clock;
use flin_groups::routing::cluster_view::ClusterView;
use flin_membership::fault::Fault;
use flin_membership::repair::{prove_redundant, wait_until_repair_due};
use tokio::time::{Instant, sleep, timeout};
use tracing::{error, warn};

use super::blocking::run_blocking;
use super::readiness::{Readiness, Stage};
use super::{NodeContext, ServerError};
use crate::error_chain::error_chain;
use crate::peer::cluster::{PeerNetwork, applicant, load_cached, random_nonce};
use crate::self_repair::{BadBlockWatch, Scrubber, Verdict, save_mark};

/// The delay before retrying a failed start or read.
pub(super) const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The delay before restarting a node that will probably fail again.
const RESTART_PAUSE: Duration = Duration::from_secs(3);

/// How long a node that cannot open its data waits for its repair before it exits. It waits because
/// the other nodes may start later, and it exits to alert administrators to the corruption.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(60);

/// How often a running node that is waiting for its repair checks that its data is still corrupted.
const RECHECK_INTERVAL: Duration = Duration::from_secs(30);

/// Decides what happens to a data directory whose files cannot be read.
pub(super) struct DamageHandler {
    directory: Arc<DataDir>,
    network: Arc<PeerNetwork>,
    name: String,
    /// Whether the node has a way to rejoin its cluster.
    can_rejoin: bool,
    readiness: Arc<Readiness>,
    /// The corruption that the previous process found, if any.
    earlier_cause: Option<String>,
}

impl DamageHandler {
    pub(super) fn new(
        directory: Arc<DataDir>,
        network: Arc<PeerNetwork>,
        context: &NodeContext,
    ) -> Self {
        let NodeContext { settings, bootstrap, readiness, .. } = context;
        DamageHandler {
            can_rejoin: applicant(settings, bootstrap, &network).is_ok(),
            earlier_cause: directory.mark_cause(Mark::Damaged).ok().flatten(),
            name: settings.node_name.clone(),
            readiness: readiness.clone(),
            directory,
            network,
        }
    }

    /// Retries `open` until it succeeds or fails permanently.
    ///
    /// # Errors
    /// Returns [`ServerError::Restarting`] if the node has discarded its data.
    pub(super) async fn open<T>(
        &self,
        mut open: impl AsyncFnMut() -> Result<T, ServerError>,
    ) -> Result<T, ServerError> {
        let mut bad_blocks = BadBlockWatch::new(self.directory.path());
        let mut last_fault = None;
        let mut deadline = None;
        let mut last_lacking = None;

        loop {
            let error = match open().await {
                Ok(opened) => return Ok(opened),
                Err(error) => error,
            };
            let Some(fault) = error.fault() else { return Err(error) };
            let cause = error_chain(&error);

            let is_repeated = last_fault.replace(fault) == Some(fault);
            let is_confirmed = match fault {
                Fault::Corruption => is_repeated,
                Fault::Transient => bad_blocks.check(&cause).await == Verdict::Bad,
            };

            if !is_confirmed {
                if !is_repeated {
                    warn!(cause, "cannot open the data; trying again");
                }
                self.readiness.set_stage(Stage::Unreadable(cause));
                deadline = None;
            } else {
                if deadline.is_none() {
                    error!(cause, "the data is damaged: the node does not vote");
                }
                self.readiness.set_stage(Stage::Damaged);
                let deadline = *deadline.get_or_insert_with(|| Instant::now() + REPAIR_TIMEOUT);

                let lacking = self.repair().await?;
                if Instant::now() >= deadline || self.check_repair_is_possible().is_err() {
                    return Err(ServerError::Damaged { lacking, source: error.into() });
                }
                if last_lacking.as_ref() != Some(&lacking) {
                    warn!(reason = lacking, "the repair is waiting for the other nodes");
                }
                last_lacking = Some(lacking);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Waits until the running node has confirmed corruption and should stop for its repair.
    pub(super) async fn until_repair_is_due(
        &self,
        mut scrubber: Scrubber,
        cluster_view: &ClusterView,
        clock: &dyn Clock,
    ) {
        loop {
            let step = scrubber.find_damage().await;
            loop {
                let due = async {
                    // Check again in every round, because the replication factor may be raised
                    // later.
                    if self.check_repair_is_possible().is_err() {
                        std::future::pending().await
                    }
                    wait_until_repair_due(&*self.network, cluster_view, clock).await;
                };
                let is_due = timeout(RECHECK_INTERVAL, due).await.is_ok();

                if !scrubber.is_corrupted(&step).await {
                    break;
                }
                if is_due {
                    return;
                }
            }
        }
    }

    /// Marks the directory if `failure` is corruption, and returns whether it was marked. This is
    /// done before stopping, because stopping takes seconds and the process may be killed in the
    /// meantime.
    pub(super) async fn mark(&self, failure: &ServerError) -> bool {
        if failure.fault() != Some(Fault::Corruption) {
            return false;
        }

        let mark = match failure {
            ServerError::Fatal(Fatal::LostLog { .. }) => Mark::LogLost,
            _ => Mark::Damaged,
        };
        let cause = error_chain(failure);
        error!(cause, "the data is damaged: the node stops");
        save_mark(self.directory.clone(), mark, Some(cause)).await
    }

    /// Decides how the process exits after `failure` has stopped its replicas.
    pub(super) async fn after_stop(&self, failure: ServerError, is_marked: bool) -> ServerError {
        let cause = error_chain(&failure);
        let is_confirmed = match (&failure, failure.fault()) {
            (ServerError::RepairDue, _) => true,
            _ if self.check_repair_is_possible().is_err() => return failure,
            (_, Some(Fault::Corruption)) if is_marked => self.was_found_before(&failure),
            (_, Some(Fault::Transient)) => self.await_disk(&cause).await == Verdict::Bad,
            _ => return failure,
        };

        if is_confirmed {
            self.readiness.set_stage(Stage::Damaged);
            match self.repair().await {
                Ok(lacking) => warn!(reason = lacking, "the node cannot be repaired yet"),
                Err(ended) => return ended,
            }
            sleep(RESTART_PAUSE).await;
        }
        ServerError::Restarting
    }

    /// Returns whether the previous process failed at the same position in the same file.
    fn was_found_before(&self, failure: &ServerError) -> bool {
        let mut root: &dyn std::error::Error = failure;
        while let Some(source) = root.source() {
            root = source;
        }
        self.earlier_cause.as_ref().is_some_and(|earlier| earlier.contains(&root.to_string()))
    }

    /// Waits until the file named in `cause` is readable again or is found to have a bad block.
    async fn await_disk(&self, cause: &str) -> Verdict {
        warn!(cause, "the disk has failed; restarting once it responds");
        self.readiness.set_stage(Stage::Unreadable(cause.to_owned()));

        let mut bad_blocks = BadBlockWatch::new(self.directory.path());
        loop {
            sleep(RETRY_PAUSE).await;
            match bad_blocks.check(cause).await {
                Verdict::Failing => {}
                verdict => return verdict,
            }
        }
    }

    /// Discards the data if the cluster proves that it is not needed. Otherwise, returns a
    /// description of what the cluster lacks. The caller must have just confirmed the corruption
    /// and must not be participating in Raft.
    ///
    /// # Errors
    /// Returns [`ServerError::Restarting`] if the data was discarded.
    async fn repair(&self) -> Result<String, ServerError> {
        if let Err(lacking) = self.check_repair_is_possible() {
            return Ok(lacking);
        }
        if let Err(lacking) = prove_redundant(&*self.network, &self.name).await {
            return Ok(lacking);
        }

        warn!(
            "the other nodes have all the data: emptying the data directory to join as a new \
               node"
        );
        let directory = self.directory.clone();
        run_blocking(move || Ok(directory.retire(&random_nonce())?)).await?;
        Err(ServerError::Restarting)
    }

    fn check_repair_is_possible(&self) -> Result<(), String> {
        let state = load_cached(&self.directory.path().join(CLUSTER_STATE_FILE));
        if state.is_some_and(|state| state.replication_factor == 1) {
            return Err("no other node has a replica of it: restore a backup".into());
        }
        if !self.can_rejoin {
            return Err("the node has no way to rejoin its cluster".into());
        }
        Ok(())
    }
}
