//! Publishes how far a standby has followed its source, so that every node can report the lag.

use std::sync::Arc;
use std::time::Duration;

use flin_data::apply::cursor_key;
use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::routing::roles::ClusterRole;
use flin_storage::engine::Engine;
use flin_storage::ids::PartitionId;
use prost::Message;
use tokio::task::block_in_place;

/// The partition that stores the standby's cursor.
const FIRST_PARTITION: PartitionId = PartitionId(0);
const INTERVAL: Duration = Duration::from_millis(500);

/// The only field of the follower process's cursor (`crates/backup/src/standby/cursor.rs`) that a
/// node reads.
#[derive(Message)]
struct CursorTime {
    /// The time of the last round's checkpoint, or 0 before the first round.
    #[prost(uint64, tag = "5")]
    time_ms: u64,
}

/// Keeps the time of the standby's last round in this node's reports for as long as the node leads
/// the partition that stores it.
pub(crate) async fn report_standby_progress(view: Arc<ClusterView>, engine: Arc<dyn Engine>) {
    loop {
        let is_responsible =
            view.topology().leads(FIRST_PARTITION) && view.role().role == ClusterRole::Standby;
        let time_ms = is_responsible.then(|| block_in_place(|| cursor_time_ms(&*engine)));
        view.roles.set_own_followed_until(time_ms.flatten());
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Returns the cursor's time, 0 if there is no cursor, or `None` if the cursor is unreadable.
fn cursor_time_ms(engine: &dyn Engine) -> Option<u64> {
    let cursor = engine.get(&cursor_key(FIRST_PARTITION)).ok()?.unwrap_or_default();
    Some(CursorTime::decode(cursor).ok()?.time_ms)
}
