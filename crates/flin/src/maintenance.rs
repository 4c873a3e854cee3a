//! The background threads of a database. Each has one job, so that a long collection or flush holds
//! up no sync.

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

/// The time between two syncs while the log grows quickly. A writer that fills a segment has to
/// sync what is left of it.
const BUSY_INTERVAL: Duration = Duration::from_millis(2);
/// So many bytes between two syncs are quick.
const BUSY_BYTES: u32 = 512 << 10;

/// The size of the log at which the engine is flushed and the log truncated. It limits how much is
/// applied again when the database is opened.
pub(crate) const LOG_BYTES_MAX: u64 = 128 << 20;

/// The size of the log above which opening truncates it. Each process that ends without closing the
/// database leaves a segment.
const OPENED_LOG_BYTES_MAX: u64 = 1 << 20;

/// The background threads. Dropping it ends them, and makes everything durable.
pub(crate) struct Maintenance {
    database: Arc<Database>,
    is_closing: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Maintenance {
    /// Starts the threads for `database`.
    pub fn start(database: Arc<Database>) -> Result<Self> {
        // A database that cannot be tidied up can still be read.
        if let Err(error) = tidy_after_opening(&database) {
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

    /// Repeats `job`, which returns the time until its next run. The last run is when the database
    /// is being closed.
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
            // The thread has logged its errors itself.
            let _ = thread.join();
        }
        if let Err(error) = self.database.sync() {
            warn!(%error, "the last writes to an embedded database may not be durable");
        } else if let Err(error) = tidy_before_closing(&self.database) {
            warn!(%error, "an embedded database was closed without freeing its unused space");
        }
    }
}

/// Does the work that the last process has left, if that ended without closing the database.
fn tidy_after_opening(database: &Database) -> Result<()> {
    database.follow_system_clock()?;
    if !database.is_written()? {
        return Ok(());
    }

    if database.values.log.size_bytes() > OPENED_LOG_BYTES_MAX {
        database.checkpoint()?;
    }
    // This process may not close the database either, so the result must be durable now.
    if Collector::catch_up(database)? {
        database.checkpoint()?;
    }
    Ok(())
}

fn tidy_before_closing(database: &Database) -> Result<()> {
    if !database.is_written()? {
        return Ok(());
    }

    // The collector cannot free the segment that the log is writing.
    database.empty_log()?;

    let last_index = database.last_index();
    Collector::catch_up(database)?;
    let has_moved_values = database.last_index() != last_index;
    if has_moved_values { database.empty_log() } else { Ok(()) }
}

/// Logs an error of the maintenance, and stops the database unless a retry may succeed. If the log
/// cannot be truncated, further writes would fill the disk.
fn report(database: &Database, error: Error) {
    if let Error::TryLater(_) = error {
        warn!(%error, "maintenance of an embedded database has to wait");
    } else {
        warn!(%error, "an embedded database stops");
        database.stop(error);
    }
}
