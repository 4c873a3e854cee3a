//! Keeps the log within its size budget, and records where the log ends.

use std::sync::Arc;
use std::time::Duration;

use flin_engine::disk::RealDisk;
use flin_engine::log::SharedLog;
use flin_groups::raft::log_compaction::flush;
use flin_groups::{Groups, Input};
use flin_storage::engine::{Engine, EngineError};
use flin_storage::log::Log;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::{error, info};

use super::disk_space;
use crate::settings::Settings;

/// The interval between log compactions when the log grows slowly.
const INTERVAL: Duration = Duration::from_secs(1);
/// How often the log's growth is checked between compactions. One second of fast writes can exceed
/// a small budget several times over.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The default value of `log_budget_bytes`.
const DEFAULT_BYTES: u64 = 512 << 20;

/// Lowers the default budget to fit the data volume. Otherwise the log alone could fill a small
/// volume.
pub(super) fn fit_log_budget(settings: &mut Settings) {
    let Ok(disk) = disk_space::measure(&settings.data_dir) else { return };
    let budget =
        budget_for_volume(settings.log_budget_bytes, settings.log_segment_bytes, disk.total);
    if budget < settings.log_budget_bytes {
        info!(volume = disk.total, budget, "lowered log_budget_bytes: the data volume is small");
        settings.log_budget_bytes = budget;
    }
}

fn budget_for_volume(setting: u64, segment_bytes: u64, volume_bytes: u64) -> u64 {
    if setting != DEFAULT_BYTES || volume_bytes == 0 {
        return setting;
    }
    setting.min((volume_bytes / 8).max(4 * segment_bytes))
}

/// Flushes the engine whenever old log entries are not yet durable in it, and tells the worker
/// which entries it may drop. Returns on the first failure, because a node that cannot flush would
/// fill its disk.
pub(super) async fn enforce_log_budget(
    engine: Arc<dyn Engine>,
    log: Arc<dyn Log>,
    budget_bytes: u64,
    groups: Groups,
    stop: CancellationToken,
) -> Result<(), EngineError> {
    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            () = wait_until_compaction_due(&*log, budget_bytes) => {}
        }

        let engine = engine.clone();
        let log = log.clone();
        let groups = groups.clone();
        let flushed = tokio::task::spawn_blocking(move || {
            if let Some(durable) = flush(&*engine, &*log, budget_bytes)? {
                groups.send_blocking(Input::Durable(durable));
            }
            Ok(())
        });

        match flushed.await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => return Err(error),
            Err(error) if error.is_panic() => crate::panics::report("log compaction"),
            Err(error) => error!(%error, "the engine flush was cancelled"),
        }
    }
}

/// Periodically records how far the log is durable. This lets the node detect that its log was
/// replaced by an older copy, unless the copy was taken after the last such record.
pub(super) async fn mark_log_end(log: Arc<SharedLog<RealDisk>>) {
    loop {
        sleep(CHECK_INTERVAL).await;
        if !log.is_end_marked() {
            let log = log.clone();
            let _ = tokio::task::spawn_blocking(move || log.mark_end()).await;
        }
    }
}

/// Waits until the interval has elapsed or the log has grown by 25% of its budget.
async fn wait_until_compaction_due(log: &dyn Log, budget_bytes: u64) {
    let due = Instant::now() + INTERVAL;
    let due_bytes = log.size_bytes() + budget_bytes / 4;
    while Instant::now() < due && log.size_bytes() <= due_bytes {
        sleep(CHECK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Given;

    #[test]
    fn default_budget_is_an_eighth_of_a_small_volume_and_any_other_is_kept() {
        let mut given = Given::default();
        given.flag("node_name", "n1");
        given.flag("allow_no_auth", "true");
        let default = Settings::load(&given).unwrap().log_budget_bytes;
        let mib = |setting, volume: u64| budget_for_volume(setting, 16 << 20, volume << 20) >> 20;
        assert_eq!(
            [100, 974, 4_096, 100_000].map(|volume_mib| mib(default, volume_mib)),
            [64, 121, 512, 512]
        );
        assert_eq!(mib(400 << 20, 974), 400);
    }
}
