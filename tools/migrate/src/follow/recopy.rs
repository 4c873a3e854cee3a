//! Recopies stale keys. Small keys are copied while the source is being followed, and the rest at
//! the cut-over.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::replay::Replayer;
use crate::client::{SCAN_COUNT, request_per_key};
use crate::error::Result;
use crate::load::load;
use crate::monitor::Monitor;
use crate::source::scan::{self, Description, PIPELINE_BYTES, ReadMode};

/// How long one call to [`copy_due`] keeps starting new batches. The replay is paused during the
/// call.
const COPY_TIME_LIMIT: Duration = Duration::from_millis(250);
/// The maximum total size of the values in one batch.
const BATCH_BYTES_MAX: u64 = 32 << 20;

/// Recopies some of the keys that are due. A key that cannot be copied stays stale and is not
/// reported, because the source may delete it before the cut-over.
pub(super) fn copy_due(replayer: &mut Replayer) -> Result {
    let start = Instant::now();
    let silent = Monitor::default();
    while start.elapsed() < COPY_TIME_LIMIT {
        let due = replayer.stale.take_due(SCAN_COUNT);
        if due.is_empty() {
            break;
        }

        for (database, mut names) in due {
            let keys = scan::describe(&mut replayer.source, database, &names)?;
            let mut bytes = 0;
            let (small, large): (Vec<_>, Vec<_>) = keys.into_iter().partition(|key| {
                key.bytes <= PIPELINE_BYTES && {
                    bytes += key.bytes;
                    bytes <= BATCH_BYTES_MAX
                }
            });

            let large: HashSet<_> = large.into_iter().map(|key| key.name).collect();
            large.iter().for_each(|name| replayer.stale.insert(database, name));
            names.retain(|name| !large.contains(name));
            copy(replayer, database, &names, small, &silent)?;
        }
    }
    Ok(())
}

/// Recopies all stale keys and the function libraries.
pub(super) fn copy_all(replayer: &mut Replayer, monitor: &Monitor) -> Result {
    for (database, names) in replayer.stale.take_all() {
        for names in names.chunks(SCAN_COUNT) {
            let keys = scan::describe(&mut replayer.source, database, names)?;
            copy(replayer, database, names, keys, monitor)?;
        }
    }
    load(&replayer.target.endpoint, monitor, &|_| {}, |emit| {
        scan::read_libraries(&mut replayer.source, emit)
    })
}

/// Replaces the keys `names` in the target. `keys` describes the subset that still exists in the
/// source.
fn copy(
    replayer: &mut Replayer,
    database: u64,
    names: &[Bytes],
    keys: Vec<Description>,
    monitor: &Monitor,
) -> Result {
    // Ignore error replies, because if the target rejects the deletion of a key, it cannot have
    // that key.
    replayer.target.pipeline(database, &request_per_key("DEL", names))?;
    load(&replayer.target.endpoint, monitor, &|_| {}, |write| {
        let emit = &mut |event| {
            replayer.expiries.record_copy(&event);
            write(event)
        };
        scan::read_described(&mut replayer.source, database, keys, ReadMode::Dump, emit)
    })?;

    for name in names.iter().filter(|name| monitor.is_omitted(database, name)) {
        replayer.stale.insert(database, name);
    }
    Ok(())
}
