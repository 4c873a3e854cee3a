//! The background threads of a database. Each thread has a single job, so that a long garbage
//! collection or flush never delays a sync.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use flin_storage::log::Log;
use tracing::warn;

use crate::collector::Collector;
use crate::database::Database;
use crate::error::{Error, Result};

/// The time between two runs of a job.
const INTERVAL: Duration = Duration::from_millis(100);

/// The time between two syncs while the log is growing quickly. Frequent syncs help writers,
/// because a writer that fills a segment has to sync whatever is still unsynced in it.
const BUSY_INTERVAL: Duration = Duration::from_millis(2);
/// The log is considered to be growing quickly if this many bytes are written between two syncs.
const BUSY_BYTES: u32 = 512 << 10;

/// The log size at which the engine is flushed and the log is truncated. It limits how much has to
/// be replayed when the database is opened.
pub(crate) const LOG_BYTES_MAX: u64 = 128 << 20;

/// The log size above which the log is truncated when the database is opened. Every process that
/// exits without closing the database leaves a segment behind.
const LOG_BYTES_MAX_AT_OPEN: u64 = 1 << 20;

/// The background threads. Dropping this value stops them and makes all writes durable.
pub(crate) struct Maintenance {
    database: Arc<Database>,
    is_closing: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Maintenance {
    /// Starts the threads for `database`.
    pub fn start(database: Arc<Database>) -> Result<Self> {
        // A failed cleanup does not fail the open, because the database can still be read.
        if let Err(error) = clean_up_after_opening(&database) {
            report(&database, error);
        }

        let mut maintenance =
            Maintenance { database, is_closing: Arc::default(), threads: Vec::new() };
        let mut collector = Collector::new();
        let is_closing = maintenance.is_closing.clone();
        maintenance.repeat("flin-collector", move |database| {
            collector.run(database, &|| is_closing.load(Ordering::Relaxed)).map(|()| INTERVAL)
        })?;

        maintenance.repeat("flin-background", |database| {
            database.check_directory()?;
            let has_removed =
                database.follow_system_clock().and_then(|()| database.remove_expired());
            if database.values.log.size_bytes() > LOG_BYTES_MAX {
                database.checkpoint()?;
            }
            Ok(if has_removed? { Duration::ZERO } else { INTERVAL })
        })?;

        let mut pause = BUSY_INTERVAL;
        maintenance.repeat("flin-sync", move |database| {
            let is_busy = database.values.log.unsynced_bytes() >= BUSY_BYTES;
            pause = if is_busy { BUSY_INTERVAL } else { INTERVAL.min(2 * pause) };
            database.sync().map(|()| pause)
        })?;
        Ok(maintenance)
    }

    /// Spawns a thread that runs `job` repeatedly. The job returns the delay until its next run,
    /// and runs one last time when the database is closed.
    fn repeat(
        &mut self,
        name: &str,
        mut job: impl FnMut(&Database) -> Result<Duration> + Send + 'static,
    ) -> Result<()> {
        let database = self.database.clone();
        let is_closing = self.is_closing.clone();
        let run = move || {
            let mut pause = BUSY_INTERVAL;
            let mut is_last = false;
            while !is_last {
                thread::park_timeout(pause);
                is_last = is_closing.load(Ordering::Relaxed);
                pause = match job(&database) {
                    Ok(pause) => pause,
                    Err(error @ Error::TryLater(_)) => {
                        report(&database, error);
                        INTERVAL
                    }
                    Err(error) => return report(&database, error),
                };
            }
        };

        self.threads
            .push(thread::Builder::new().name(name.to_owned()).spawn(run).map_err(Error::stopped)?);
        Ok(())
    }
}

impl Drop for Maintenance {
    fn drop(&mut self) {
        self.is_closing.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            thread.thread().unpark();
            // The thread has already logged its errors.
            let _ = thread.join();
        }

        if let Err(error) = self.database.sync() {
            warn!(%error, "the last writes to an embedded database may not be durable");
        } else if let Err(error) = clean_up_before_closing(&self.database) {
            warn!(%error, "an embedded database was closed without freeing its unused space");
        }
    }
}

/// Finishes any cleanup that the previous process left undone by exiting without closing the
/// database.
fn clean_up_after_opening(database: &Database) -> Result<()> {
    database.follow_system_clock()?;
    if !database.is_written()? {
        return Ok(());
    }

    if database.values.log.size_bytes() > LOG_BYTES_MAX_AT_OPEN {
        database.checkpoint()?;
    }

    // This process may not close the database either, so the result must be durable now.
    if Collector::catch_up(database)? {
        database.checkpoint()?;
    }
    Ok(())
}

fn clean_up_before_closing(database: &Database) -> Result<()> {
    if !database.is_written()? {
        return Ok(());
    }

    // The collector cannot free the log's active segment.
    database.empty_log()?;

    let last_index = database.last_index();
    Collector::catch_up(database)?;
    let has_moved_values = database.last_index() != last_index;
    if has_moved_values { database.empty_log() } else { Ok(()) }
}

/// Logs a maintenance error, and stops the database unless a retry may succeed. Stopping is
/// necessary because further writes would fill the disk if the log cannot be truncated.
fn report(database: &Database, error: Error) {
    if let Error::TryLater(_) = error {
        warn!(%error, "maintenance of an embedded database was postponed");
    } else {
        warn!(%error, "an embedded database is stopping");
        database.stop(error);
    }
}
