//! Persists a node's defects as marks in its data directory, so that a restart does not hide them.

use std::sync::Arc;
use std::time::Duration;

use flin_engine::data_dir::{DataDir, DataDirError, Mark};
use flin_groups::routing::cluster_view::ClusterView;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::error;

/// The delay before retrying a failed write of a mark, for example on a full disk.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Loads the defects that earlier processes recorded in `directory`.
pub(crate) fn load_marks(directory: &DataDir, view: &ClusterView) -> Result<(), DataDirError> {
    if let Some(cause) = directory.mark_cause(Mark::Damaged)? {
        view.defects.record_corruption(&cause);
    }
    if directory.mark_cause(Mark::Differs)?.is_some() {
        view.defects.record_divergence();
    }
    Ok(())
}

/// Keeps the marks in `directory` in sync with this node's defects.
pub(crate) async fn save_marks(directory: Arc<DataDir>, view: Arc<ClusterView>) {
    let damaged = async {
        loop {
            let own = view.defects.until(|own| !own.damage.is_empty()).await;
            save_mark_with_retries(&directory, Mark::Damaged, Some(own.damage)).await;

            view.defects.until(|own| own.damage.is_empty()).await;
            save_mark_with_retries(&directory, Mark::Damaged, None).await;
        }
    };
    let differs = async {
        view.defects.until(|own| own.differs).await;
        save_mark_with_retries(
            &directory,
            Mark::Differs,
            Some("see the log of the node".to_owned()),
        )
        .await;
    };
    tokio::join!(damaged, differs);
}

async fn save_mark_with_retries(directory: &Arc<DataDir>, mark: Mark, cause: Option<String>) {
    while !save_mark(directory.clone(), mark, cause.clone()).await {
        sleep(RETRY_PAUSE).await;
    }
}

/// Writes a mark with its `cause`, or removes the mark if `cause` is `None`. Returns whether the
/// operation succeeded.
pub(crate) async fn save_mark(directory: Arc<DataDir>, mark: Mark, cause: Option<String>) -> bool {
    let save = move || match cause {
        Some(cause) => directory.mark(mark, &cause),
        None => directory.unmark(mark),
    };

    let saved = spawn_blocking(save).await;
    if let Ok(Err(error)) = &saved {
        error!(%error, "cannot mark the data directory");
    }
    matches!(saved, Ok(Ok(())))
}
