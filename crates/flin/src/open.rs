//! Opening a database.

use std::path::Path;
use std::sync::Arc;

use flin_engine::data_dir::EmbeddedDir;
use flin_engine::disk::RealDisk;
use flin_engine::log::{LogOptions, SharedLog};
use flin_engine::rocks::{RocksEngine, RocksOptions};
use flin_engine::table::{Table, TableOptions};

use crate::clock::Clock;
use crate::database::{self, Database, Dependencies};
use crate::error::{Error, Result};
use crate::handle::Flin;
use crate::maintenance::{LOG_BYTES_MAX, Maintenance};
use crate::options::{Durability, Options};

impl Flin {
    /// Opens the database in the directory `path`, or creates it. All acknowledged writes are
    /// there, however the last process ended. See [`Options`] for less durable, faster writes.
    ///
    /// # Errors
    /// [`Error::TryLater`] if the database is open already, in this process or another;
    /// [`Error::Unusable`] if the directory has other files, or a damaged database.
    pub fn open(path: impl AsRef<Path>) -> Result<Flin> {
        Options::new().open(path)
    }
}

impl Options {
    /// Opens the database in the directory `path`, or creates it.
    ///
    /// # Errors
    /// As [`Flin::open`].
    pub fn open(self, path: impl AsRef<Path>) -> Result<Flin> {
        let dependencies = open_files(path.as_ref(), &self)?;
        let database = Arc::new(Database::open(dependencies, self.durability)?);
        let maintenance = Maintenance::start(database.clone(), self.durability)?;
        Ok(Flin::new(maintenance, database))
    }
}

/// Opens the log and the engine in `path`.
fn open_files(path: &Path, options: &Options) -> Result<Dependencies> {
    let directory = EmbeddedDir::open(path)?;
    let log_options = LogOptions {
        budget_bytes: LOG_BYTES_MAX,
        // The log is read only when the database is opened.
        cache_bytes: 0,
        // Preallocated segments make syncs cheaper, but with relaxed durability no write waits for a sync.
        prefill: options.durability == Durability::Fsync,
        ..LogOptions::default()
    };
    let log = SharedLog::open(RealDisk, &directory.log_dir(), log_options);
    let log = log.map_err(Error::of_opened_log)?;
    if !database::exists(&log) {
        // The log of a database is created before the first file of the engine.
        if !directory.is_without_state()? {
            let path = directory.path().display();
            return Err(Error::unusable(format!("the log in {path} was removed; restore it")));
        }
        database::create(&log).map_err(Error::of_opened_log)?;
    }
    // One half is for blocks of RocksDB, the other for records.
    let cache_bytes = options.cache_bytes / 2;
    let rocks_options = RocksOptions { block_cache_bytes: cache_bytes, ..RocksOptions::default() };
    let table_options = TableOptions::beside_rocksdb(rocks_options.write_buffer_bytes, cache_bytes);
    let engine = RocksEngine::open(directory.state_dir(), rocks_options);
    let engine = Table::with_flusher(engine.map_err(Error::of_opened_engine)?, table_options);
    let engine = engine.map_err(Error::unusable)?;
    Ok(Dependencies {
        engine: Box::new(engine),
        log: Box::new(log),
        clock: Clock::system(),
        directory: Some(directory),
    })
}
