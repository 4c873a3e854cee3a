//! A node with damaged files repairs itself: it empties its data directory and joins as a new node (ADR 56).
//!
//! That is what follows the loss of a disk, so Raft stays safe. The danger is to give up data that the cluster still needs. So the
//! directory is emptied only by a process that has not voted for some seconds, and only if a peer then sees a majority that is up
//! to date in every group. Of two damaged nodes at most the one that stopped first can see that.
//!
//! ```text
//! runs and finds damage --> marks its directory, leads nothing, votes on
//!                                    | the others have a majority, or it cannot go on
//!                                    v
//!                                 restarts --> asks its peers --majority--> empties the directory, joins
//!                                                   ^    |
//! cannot open its data -----------------------------+    +--none--> opens its data, or ends if it cannot
//! ```
//!
//! A replica that [differs](Mark::Differs) from its leader is not repaired: the leader may be the wrong one.

mod detection;
pub(crate) mod quorum;
mod scrub;

use std::sync::Arc;
use std::time::Duration;

use flin_engine::data_dir::{DataDir, Mark};
use flin_groups::clock::Clock;
use flin_groups::routing::cluster_view::{ClusterView, LIVENESS_TIMEOUT_MS};
use tokio::time::{Instant, sleep};
use tracing::{error, warn};

pub(crate) use detection::{is_damage, note_damage};
pub(crate) use scrub::Scrubber;

use crate::cluster::JoiningNode;
use crate::transport::handshake::Credentials;

/// After so long no peer counts a node that has stopped: a leader has missed its reports, and has said so in its own.
const SILENCE: Duration = Duration::from_millis(2 * LIVENESS_TIMEOUT_MS + 1_000);
/// For so long the others need a majority before a node stops. By then it has heard of other damaged nodes.
const SETTLING: Duration = Duration::from_secs(5);
const INTERVAL: Duration = Duration::from_millis(500);
/// The pause before a mark is written again, for example on a full disk.
const MARK_RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Asks the peers of a node whether they can do without it.
pub(crate) struct Repair {
    joining: JoiningNode,
    credentials: Credentials,
    started: Instant,
}

impl Repair {
    /// The process has locked its data directory by now. It will join as `joining`.
    pub(crate) fn new(joining: JoiningNode, credentials: Credentials) -> Self {
        Repair { joining, credentials, started: Instant::now() }
    }

    /// Returns once the data directory may be emptied.
    ///
    /// # Errors
    /// Why the cluster cannot do without this node, if that is still so after `patience`.
    pub(crate) async fn until_spared(&self, patience: Duration) -> Result<(), String> {
        let (deadline, mut logged) = (Instant::now() + patience, None);
        loop {
            let is_silent = self.started.elapsed() >= SILENCE;
            match self.joining.ask_for_quorum(&self.credentials).await {
                Ok(()) if is_silent => return Ok(()),
                Ok(()) => {}
                Err(lacking) if Instant::now() >= deadline => return Err(lacking),
                Err(lacking) if logged.as_ref() != Some(&lacking) => {
                    warn!(reason = lacking, "the repair waits for the other nodes");
                    logged = Some(lacking);
                }
                Err(_) => {}
            }
            sleep(INTERVAL).await;
        }
    }

    /// Returns once this node, which runs and is damaged, should stop for its repair.
    pub(crate) async fn until_due(&self, cluster_view: &ClusterView, clock: &dyn Clock) {
        loop {
            until_settled(cluster_view, clock).await;
            // The next process asks only the seeds. If none of them answers, it would come back as it is, again and again.
            if self.joining.ask_for_quorum(&self.credentials).await.is_ok() {
                return;
            }
        }
    }
}

async fn until_settled(cluster_view: &ClusterView, clock: &dyn Clock) {
    let mut settles = Instant::now() + SETTLING;
    while Instant::now() < settles {
        sleep(INTERVAL).await;
        if !quorum::may_stop(cluster_view, clock.monotonic_ms()) {
            settles = Instant::now() + SETTLING;
        }
    }
}

/// Takes over the defects that earlier processes have found in `directory`.
pub(crate) fn load_marks(directory: &DataDir, cluster_view: &ClusterView) {
    if let Some(cause) = directory.marked(Mark::Damaged) {
        cluster_view.defects.note_damage(&cause);
    }
    if directory.marked(Mark::Differs).is_some() {
        cluster_view.defects.note_difference();
    }
}

/// Marks `directory` with the defects that this node finds, so that a restart does not hide them.
pub(crate) async fn save_marks(directory: Arc<DataDir>, cluster_view: Arc<ClusterView>) {
    let damaged = async {
        let own = cluster_view.defects.until(|own| !own.damage.is_empty()).await;
        keep_saving(&directory, Mark::Damaged, own.damage).await;
    };
    let differs = async {
        cluster_view.defects.until(|own| own.differs).await;
        keep_saving(&directory, Mark::Differs, "see the log of the node".to_owned()).await;
    };
    tokio::join!(damaged, differs);
}

async fn keep_saving(directory: &Arc<DataDir>, mark: Mark, cause: String) {
    while !save_mark(directory.clone(), mark, cause.clone()).await {
        sleep(MARK_RETRY_PAUSE).await;
    }
}

/// Returns whether `directory` has the mark now.
pub(crate) async fn save_mark(directory: Arc<DataDir>, mark: Mark, cause: String) -> bool {
    let saved = tokio::task::spawn_blocking(move || directory.mark(mark, &cause)).await;
    if let Ok(Err(error)) = &saved {
        error!(%error, "cannot mark the data directory");
    }
    matches!(saved, Ok(Ok(())))
}
