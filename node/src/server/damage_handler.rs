//! How a node with damaged data starts and ends. [`crate::self_repair`] has the whole picture.

use std::sync::Arc;
use std::time::Duration;

use flin_engine::data_dir::{CLUSTER_STATE_FILE, DataDir, Mark};
use flin_groups::Fatal;
use flin_groups::clock::Clock;
use flin_groups::routing::cluster_view::ClusterView;
use tracing::{error, warn};

use super::identity::run_blocking;
use super::readiness::{Readiness, Stage};
use super::{NodeContext, ServerError};
use crate::cluster::{JoiningNode, load_cached, random_nonce};
use crate::error_chain::error_chain;
use crate::self_repair::{Repair, save_mark};
use crate::transport::handshake::Credentials;

/// How long a node that can run waits for a majority of the others. They may need its vote.
const ELECTION_TIME: Duration = Duration::from_secs(3);
/// How long one waits that cannot run. The others may start later, and its end tells people of the damage.
const WAIT_TIME: Duration = Duration::from_secs(60);

/// Decides what becomes of a data directory that turns out to be damaged.
pub(super) struct DamageHandler {
    directory: Arc<DataDir>,
    /// Or why the node could not join again.
    repair: Result<Repair, String>,
    readiness: Arc<Readiness>,
}

impl DamageHandler {
    pub(super) fn new(directory: Arc<DataDir>, context: &NodeContext) -> Self {
        let NodeContext { settings, bootstrap, readiness, .. } = context;
        let credentials = Credentials::unjoined(bootstrap.genesis.cluster_id, settings);
        let repair = JoiningNode::new(settings, bootstrap)
            .map(|joining| Repair::new(joining, credentials))
            .map_err(|_| "the node knows no way to join its cluster again".to_owned());
        DamageHandler { directory, repair, readiness: readiness.clone() }
    }

    /// Returns once the running node is damaged, and should stop for its repair.
    pub(super) async fn until_repair_is_due(&self, cluster_view: &ClusterView, clock: &dyn Clock) {
        cluster_view.defects.until(|own| !own.damage.is_empty()).await;
        loop {
            match self.possible_repair() {
                Ok(repair) => return repair.until_due(cluster_view, clock).await,
                // The replication factor may be raised.
                Err(_) => clock.sleep(WAIT_TIME).await,
            }
        }
    }

    /// Gives up data that an earlier process has found damaged, if the cluster can do without them.
    ///
    /// # Errors
    /// [`ServerError::Repairing`] then.
    pub(super) async fn before_start(&self) -> Result<(), ServerError> {
        let Some(cause) = self.directory.marked(Mark::Damaged) else { return Ok(()) };
        match self.until_spared(ELECTION_TIME).await {
            Ok(()) => Err(self.retire().await),
            Err(reason) => {
                warn!(cause, reason, "starting with damaged data, which cannot be repaired yet");
                Ok(())
            }
        }
    }

    /// Gives up data that cannot be opened, once the cluster can do without them. Returns why the process ends.
    pub(super) async fn after_failed_start(&self, damage: ServerError) -> ServerError {
        error!(cause = error_chain(&damage), "the data are damaged: the node does not vote");
        match self.until_spared(WAIT_TIME).await {
            Ok(()) => self.retire().await,
            Err(lacking) => ServerError::Damaged { lacking, source: damage.into() },
        }
    }

    /// Marks the data after `damage` has stopped the replicas. Returns why the process ends.
    pub(super) async fn after_failure(&self, damage: ServerError) -> ServerError {
        let mark = match damage {
            ServerError::Fatal(Fatal::LostLog { .. }) => Mark::LogLost,
            _ => Mark::Damaged,
        };
        let cause = error_chain(&damage);
        error!(cause, "the data are damaged: the node stops");
        let is_marked = save_mark(self.directory.clone(), mark, cause).await;
        if is_marked && self.possible_repair().is_ok() { ServerError::Repairing } else { damage }
    }

    async fn until_spared(&self, patience: Duration) -> Result<(), String> {
        let repair = self.possible_repair()?;
        self.readiness.set_stage(Stage::Damaged);
        repair.until_spared(patience).await
    }

    fn possible_repair(&self) -> Result<&Repair, String> {
        let state = load_cached(&self.directory.path().join(CLUSTER_STATE_FILE));
        if state.is_some_and(|state| state.replication_factor == 1) {
            return Err("no other node has a replica of them: restore a backup".into());
        }
        self.repair.as_ref().map_err(String::clone)
    }

    async fn retire(&self) -> ServerError {
        warn!("the other nodes have all data: emptying the data directory, to join as a new node");
        let directory = self.directory.clone();
        let retire = move || Ok(directory.retire_with_nonce(&random_nonce())?);
        run_blocking(retire).await.err().unwrap_or(ServerError::Repairing)
    }
}
