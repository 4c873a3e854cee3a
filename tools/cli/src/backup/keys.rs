//! `flin backup restore --db N --match PATTERN`, which copies some keys into a live cluster.

use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use flin_backup::{Extract, Selection, Until, WantedKeys};
use flin_commands::Standalone;
use flin_data::database::Database;
use flin_migrate::{Archive, Monitor, Outcome, Recovery};
use flin_resp::Value;
use serde::Serialize;

use super::PROGRESS_INTERVAL;
use super::job::BackupJob;
use super::options::KeyRestore;
use super::report::{Report, rfc_3339};
use crate::data::Data;
use crate::failure::{Failure, Result};
use crate::migration::{as_target, flin_endpoint};
use crate::output::{Printable, key_value_table, print_item};
use crate::progress::ProgressLine;
use crate::units::pluralize;

/// The number of keys with each outcome.
#[derive(Debug, Default, Serialize)]
pub(super) struct RestoredKeys {
    time: String,
    backup: String,
    dry_run: bool,
    added: u64,
    replaced: u64,
    existing: u64,
    expired: u64,
    queues_and_topics: u64,
    /// The number of keys, or parts of keys, that could not be written.
    pub omitted: u64,
}

/// A key that was skipped, or that a dry run would change.
#[derive(Serialize)]
struct KeyOutcome {
    outcome: &'static str,
    /// The key's database in the cluster.
    database: u64,
    key: Data,
}

impl BackupJob {
    pub(super) fn restore_keys(
        &self,
        backups: &Selection,
        until: Until,
        options: &KeyRestore,
        scratch: &Path,
    ) -> Result<Report> {
        let selection = options.selection.selection()?;
        selection.require_flin_source()?;

        // Connect first, because reading the backup can take long.
        let target = flin_endpoint(&self.target, options.resp_address.as_ref())?;
        let monitor = Monitor::new(|notice| ProgressLine::interrupt(&format!("flin: {notice}")));
        let mut recovery = Recovery::connect(&as_target(target, selection.clone()), &monitor)?;
        recovery.replace = options.replace;
        recovery.is_dry_run = options.dry_run;

        let is_wanted = |key: &[u8]| {
            let database = Database::of(key);
            database != Database::SYSTEM
                && selection.contains(database.number().into(), Database::name_of(key))
        };
        let wanted = WantedKeys::Matching(&is_wanted);
        let extract = self.repository.extract(backups, until, wanted, scratch)?;

        let mut restored = RestoredKeys {
            time: rfc_3339(extract.time.0),
            backup: extract.backup.name.clone(),
            dry_run: options.dry_run,
            ..RestoredKeys::default()
        };
        let mut line = ProgressLine::new();
        let mut shown_at = Instant::now();
        let mut keys = 0;
        self.read_extract(&extract, |archive| {
            recovery.run(archive, |key, outcome| {
                if let Some(outcome) = restored.count(outcome) {
                    let database = selection.target_of(key.database);
                    let item = KeyOutcome { outcome, database, key: Data(key.name.clone()) };
                    // A closed output must not abort a restore.
                    drop(print_item(&item, self.output));
                }

                keys += 1;
                if !options.dry_run && shown_at.elapsed() >= PROGRESS_INTERVAL {
                    line.show(&format!("copying: {}", pluralize(keys, "key")));
                    shown_at = Instant::now();
                }
            })
        })?;

        if keys == 0 {
            let message = format!("the database had no keys at {}\ncheck --db", restored.time);
            return Err(Failure::Invalid(message));
        }
        restored.omitted = monitor.progress().omitted;
        Ok(Report::RestoredKeys(restored))
    }

    /// Lets `work` run commands on the keys of `extract`, until the job is cancelled.
    pub(super) fn read_extract<T>(
        &self,
        extract: &Extract<'_>,
        work: impl FnOnce(Archive<'_>) -> Result<T, flin_migrate::Error>,
    ) -> Result<T> {
        let check_cancelled = || self.repository.progress.pause(Duration::ZERO);
        let commands = Standalone::new(extract.time);
        let call = |database: u64, request: &[Bytes]| {
            if check_cancelled().is_err() {
                return Value::error("CANCELLED");
            }
            let database = Database::new(database.cast_signed()).expect("it has been checked");
            commands.read(extract.rows(), &extract.state, database, request)
        };

        let result = work(Archive { call: &call, time_ms: extract.time.0 });
        check_cancelled()?;
        Ok(result?)
    }
}

impl RestoredKeys {
    /// Counts a key, and returns the words for its outcome if the key is to be listed.
    fn count(&mut self, outcome: Outcome) -> Option<&'static str> {
        let (counter, words) = match outcome {
            Outcome::Added => (&mut self.added, self.dry_run.then_some("would add")),
            Outcome::Replaced => (&mut self.replaced, self.dry_run.then_some("would replace")),
            Outcome::Exists => (&mut self.existing, None),
            Outcome::Expired => (&mut self.expired, Some("skipped, expired")),
            Outcome::QueueOrTopic => (&mut self.queues_and_topics, Some("skipped, queue or topic")),
            Outcome::Failed => return None,
        };
        *counter += 1;
        words
    }
}

impl Printable for RestoredKeys {
    fn table(&self) -> String {
        let [added, replaced] =
            if self.dry_run { ["Would add", "Would replace"] } else { ["Added", "Replaced"] };
        key_value_table(&[
            ("Keys as of", format!("{} (backup {})", self.time, self.backup)),
            (added, self.added.to_string()),
            (replaced, self.replaced.to_string()),
            ("Kept, because they exist", self.existing.to_string()),
            ("Skipped, expired since", self.expired.to_string()),
            ("Skipped, queues and topics", self.queues_and_topics.to_string()),
            ("Not carried over", self.omitted.to_string()),
        ])
    }
}

impl Printable for KeyOutcome {
    fn table(&self) -> String {
        format!("{}: {} in database {}\n", self.outcome, self.key, self.database)
    }
}
