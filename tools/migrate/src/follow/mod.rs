//! Follows a source until the cut-over, by loading its snapshot, replaying its writes, and
//! recopying the keys whose writes could not be replayed (docs/internals/migration-design.md).

mod expiry;
mod recopy;
mod replay;
mod stale;
mod translate;

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use flin_rdb::{Event, Key, request};

use crate::client::{Client, info_field};
use crate::endpoint::Endpoint;
use crate::error::{Error, Result};
use crate::load::{Target, load};
use crate::monitor::{Monitor, SourceProgress, Stage};
use crate::source::health::check_link;
use crate::source::replication::Replica;
use crate::source::scan::now_ms;
use expiry::Expiries;
use replay::{Replayer, database_number};
use stale::StaleKeys;

/// How long the selected keys must receive no writes before their writers count as stopped.
const QUIET_PERIOD: Duration = Duration::from_secs(1);
/// How often to query the source's replication offset.
const LAG_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The state shared by the followers of all of a source's shards.
pub(crate) struct Followers<'a> {
    target: &'a Target,
    monitor: &'a Monitor,
    shards: usize,
    /// The number of shards that are ready for the cut-over.
    complete: AtomicUsize,
}

impl<'a> Followers<'a> {
    pub(crate) fn new(target: &'a Target, shards: usize, monitor: &'a Monitor) -> Self {
        Self { target, monitor, shards, complete: AtomicUsize::new(0) }
    }

    /// Follows one shard until the target has all data from all shards.
    pub(crate) fn follow(&self, source: &Endpoint) -> Result {
        let mut replica = Replica::start(source, true)?;
        self.monitor.set_source_stage(&source.address, Stage::Copying);
        let mut replayer = self.load_snapshot(source, &mut replica)?;

        let mut written_at = Instant::now();
        let mut is_complete = false;
        while !is_complete || self.complete.load(SeqCst) < self.shards {
            let may_complete = !is_complete
                && self.monitor.is_cutting_over()
                && written_at.elapsed() >= QUIET_PERIOD;
            if may_complete {
                recopy::copy_all(&mut replayer, self.monitor)?;
            } else if !is_complete {
                recopy::copy_due(&mut replayer)?;
            }

            let was_complete = is_complete;
            // The recopied keys are only valid if the source received no writes in the meantime.
            if self.catch_up(&mut replica, &mut replayer)? {
                written_at = Instant::now();
                is_complete = false;
            } else {
                is_complete |= may_complete;
            }
            replayer.stale.settle();

            match (was_complete, is_complete) {
                (false, true) => _ = self.complete.fetch_add(1, SeqCst),
                // If all shards were already ready for the cut-over, the other followers may have
                // stopped, so it is too late to resume.
                (true, false) if self.complete.fetch_sub(1, SeqCst) == self.shards => {
                    return Err(Error::Diverged(
                        "it was written to during the cut-over".to_owned(),
                    ));
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn load_snapshot(&self, source: &Endpoint, replica: &mut Replica) -> Result<Replayer> {
        let stale = Mutex::new(StaleKeys::default());
        let mark = |key: &Key| {
            stale.lock().unwrap_or_else(PoisonError::into_inner).insert(key.database, &key.name)
        };
        let mut database = 0;
        let mut expiries = Expiries::default();

        load(&self.target.endpoint, self.monitor, &mark, |emit| {
            replica.read_snapshot(|event| {
                match &event {
                    // A source that is itself a replica does not start its write stream with
                    // `SELECT`.
                    Event::Property(name, value) if name == "repl-stream-db" => {
                        database = database_number(Some(value))?
                    }
                    Event::Library(_) => return Ok(()),
                    event => expiries.record_copy(event),
                }
                emit(event)
            })
        })?;

        let mut target = Client::unordered(&self.target.endpoint);
        Ok(Replayer {
            source: Client::lazy(source),
            target_lead_ms: target.clock_lead_ms()?,
            target,
            expiries,
            stale: stale.into_inner().unwrap_or_else(PoisonError::into_inner),
            database,
            owns_target: self.shards == 1
                && !self.target.replace
                && self.target.endpoint.selection.is_everything(),
        })
    }

    /// Replays at least all writes that the source has executed so far. Returns whether they
    /// included client writes or made any keys stale.
    fn catch_up(&self, replica: &mut Replica, replayer: &mut Replayer) -> Result<bool> {
        let asked_ms = now_ms().cast_signed();
        let info = replayer.source.text(request!["INFO", "replication"])?;
        if self.monitor.is_cutting_over() {
            // A replica that has lost its link looks idle, even while its primary receives writes.
            check_link(&replayer.source.endpoint, &info)?;
        }
        let goal: u64 = info_field(&info, "master_repl_offset")
            .and_then(|text| text.parse().ok())
            .ok_or_else(|| Error::Diverged("its INFO has no replication offset".to_owned()))?;

        let start = Instant::now();
        let mut has_changed = false;
        while replica.offset < goal || start.elapsed() < LAG_POLL_INTERVAL {
            self.monitor.check_aborted()?;
            let replayed = replayer.replay(replica.next_writes()?)?;
            has_changed |= replayed.has_client_writes || replayed.has_failures;
            if let Some((database, name)) = &replayed.last_written {
                self.monitor.set_last_written_key(*database, name);
            }

            let stage =
                if self.monitor.is_cutting_over() { Stage::Draining } else { Stage::Following };
            let lag_bytes = goal.saturating_sub(replica.offset);
            self.monitor.update(|progress| progress.writes += replayed.writes);
            let progress = SourceProgress { stage, lag_bytes, stale_keys: replayer.stale.count() };
            self.monitor.set_source(&replayer.source.endpoint.address, progress);
        }

        replayer.expiries.prune(asked_ms);
        Ok(has_changed)
    }
}
