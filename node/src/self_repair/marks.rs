//! Keeps the defects of a node in its data directory, so that a restart does not hide them.

use std::sync::Arc;
use std::time::Duration;

use flin_engine::data_dir::{DataDir, DataDirError, Mark};
use flin_groups::routing::cluster_view::ClusterView;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::error;

/// The pause before a mark is written again, for example on a full disk.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Takes over the defects that earlier processes have found in `directory`.
pub(crate) fn load_marks(directory: &DataDir, view: &ClusterView) -> Result<(), DataDirError> {
    if let Some(cause) = directory.marked(Mark::Damaged)? {
        view.defects.note_damage(&cause);
    }
    if directory.marked(Mark::Differs)?.is_some() {
        view.defects.note_difference();
    }
    Ok(())
}

/// Makes the marks of `directory` follow the defects of this node.
pub(crate) async fn save_marks(directory: Arc<DataDir>, view: Arc<ClusterView>) {
    let damaged = async {
        loop {
            let own = view.defects.until(|own| !own.damage.is_empty()).await;
            keep_saving(&directory, Mark::Damaged, Some(own.damage)).await;

            view.defects.until(|own| own.damage.is_empty()).await;
            keep_saving(&directory, Mark::Damaged, None).await;
        }
    };
    let differs = async {
        view.defects.until(|own| own.differs).await;
        keep_saving(&directory, Mark::Differs, Some("see the log of the node".to_owned())).await;
    };
    tokio::join!(damaged, differs);
}

async fn keep_saving(directory: &Arc<DataDir>, mark: Mark, cause: Option<String>) {
    while !save_mark(directory.clone(), mark, cause.clone()).await {
        sleep(RETRY_PAUSE).await;
    }
}

/// Writes a mark with its `cause`, or removes it if there is none. Returns whether that worked.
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
