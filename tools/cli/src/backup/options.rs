//! The command line options for `flin backup`.

use std::num::NonZeroU64;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, Subcommand};
use flin_backup::{
    AbsentStore, Cloud, CloudStore, DirectoryStore, Maker, Passphrase, Progress, Repository,
    Retention, Selection, Store, Until, check_name,
};
use flin_data::database::Database;
use jiff::Timestamp;
use tokio::runtime::Handle;

use crate::data::Data;
use crate::failure::{Failure, Result};
use crate::selection::{SelectionOptions, parse_database};
use crate::units::{parse_bytes, parse_ms};

const KEY_VARIABLE: &str = "FLIN_BACKUP_KEY";
/// The lowest allowed rate limit. At a lower rate, the pause between two page reads would be long
/// enough for the nodes to close the snapshot.
const RATE_MIN: u64 = 1 << 20;
/// How long a forced promotion waits for a silent store, or for a missing object to arrive.
/// Together with the promotion itself, this stays within the documented 30 seconds.
pub(super) const STORE_TIMEOUT: Duration = Duration::from_secs(15);
const HEADING: &str = "Options for all backup commands";

/// A backup command and the store that it operates on.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// The backup store: a directory, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or
    /// az://CONTAINER/PREFIX. S3 is configured with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY,
    /// AWS_REGION and AWS_ENDPOINT_URL, Google Cloud Storage with GOOGLE_APPLICATION_CREDENTIALS,
    /// and Azure Blob Storage with AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY
    #[arg(long, global = true, help_heading = HEADING, env = "FLIN_BACKUP_STORE")]
    store: Option<String>,
    /// If no credentials are set for the store, get them from the platform, using a workload
    /// identity or the instance metadata service
    #[arg(long, global = true, help_heading = HEADING, env = "FLIN_BACKUP_AMBIENT_CREDENTIALS")]
    ambient_credentials: bool,
    /// A file that contains the passphrase for encrypted backups. By default, the passphrase is
    /// read from FLIN_BACKUP_KEY
    #[arg(long, global = true, help_heading = HEADING, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// The maximum number of key and value bytes to transfer per second, such as 50MiB
    #[arg(
        long,
        global = true,
        help_heading = HEADING,
        env = "FLIN_BACKUP_RATE",
        value_parser = parse_rate,
    )]
    rate: Option<NonZeroU64>,
    /// The cluster whose backups to read or delete, if the store contains backups of several
    /// clusters
    #[arg(long, global = true, help_heading = HEADING, value_name = "ID")]
    pub cluster_id: Option<String>,
    /// Also write the result or the error to this file, as JSON
    #[arg(
        long,
        global = true,
        help_heading = HEADING,
        env = "FLIN_BACKUP_RESULT_FILE",
        value_name = "FILE",
    )]
    pub result_file: Option<PathBuf>,
    #[command(subcommand)]
    pub task: Task,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Task {
    /// Take a full backup while the cluster keeps serving clients
    Create {
        /// The backup's name, which by default is based on its time
        #[arg(long, value_parser = parse_name)]
        name: Option<String>,
        /// If the cluster already has a backup with this name, do nothing instead of failing
        #[arg(long, env = "FLIN_BACKUP_IF_NOT_EXISTS")]
        if_not_exists: bool,
        #[command(flatten)]
        keep: Keep,
    },
    /// Continuously append the log to the newest backup until you interrupt it, so that you can
    /// restore to any later point in time
    Archive {
        /// The interval between the starts of two rounds
        #[arg(long = "every", default_value = "10s", value_name = "TIME", value_parser = parse_ms)]
        every_ms: u64,
    },
    /// List the backups and the time ranges that they can restore
    List,
    /// Repeatedly print whether a backup is still in the store, until you interrupt it
    Watch {
        /// The backup
        name: String,
        /// The pause between two checks
        #[arg(long = "every", default_value = "30s", value_name = "TIME", value_parser = parse_ms)]
        every_ms: u64,
    },
    /// Read a backup and its log, and check every object
    Verify {
        /// The backup to verify. Defaults to the newest backup
        name: Option<String>,
    },
    /// List when a key was created, changed, deleted or expired, or show its value at some time
    History(History),
    /// Restore keys and users into an empty cluster of any size. With --db or --match, copy only
    /// those keys, into a cluster that may be in use. An interrupted restore can be retried
    Restore {
        /// The backup to restore. Defaults to the newest backup that covers the requested time
        name: Option<String>,
        /// The point in time to restore, such as 2026-03-01T12:00:00Z, or `latest` for the end of
        /// the archive. Defaults to `latest`, or to the backup's own time if you name a backup
        #[arg(long, value_parser = parse_time)]
        time: Option<Until>,
        /// Run the cluster as a standby that follows the archive until you interrupt it. The
        /// cluster must have the same number of partitions as the source
        #[arg(
            long,
            conflicts_with_all = ["name", "time", "databases", "patterns", "replace", "dry_run"],
        )]
        follow: bool,
        #[command(flatten)]
        keys: KeyRestore,
        #[command(flatten)]
        scratch: Scratch,
    },
    /// Open a standby to clients once it has all writes from its source. Stop writes on the source
    /// with `flin cluster demote`
    Promote(Promotion),
    /// Delete old backups and their logs. The newest backup, the last restorable backup and named
    /// one-off backups are always kept
    Prune(Keep),
    /// Delete a backup and its log
    Delete {
        /// The backup
        name: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct History {
    /// The key
    pub key: Data,
    /// The key's database
    #[arg(long = "db", value_name = "NUMBER", default_value = "0", value_parser = parse_database)]
    pub database: Database,
    /// Show the key's value at this time, such as 2026-03-01T12:00:00Z, or `latest`
    #[arg(long, value_parser = parse_time)]
    pub time: Option<Until>,
    /// List only the changes from this time on, which avoids reading older backups
    #[arg(
        long = "since",
        value_name = "TIME",
        value_parser = parse_unix_ms,
        conflicts_with = "time",
    )]
    pub since_ms: Option<u64>,
    #[command(flatten)]
    pub scratch: Scratch,
}

/// The options for restoring some keys into a live cluster.
#[derive(Debug, Args)]
pub(crate) struct KeyRestore {
    #[command(flatten)]
    pub selection: SelectionOptions,
    /// With --db or --match: also replace the keys that exist. By default, only missing keys are
    /// added
    #[arg(long)]
    pub replace: bool,
    /// With --db or --match: list the keys that would change, and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// With --db or --match: Flin's RESP port. Defaults to the port just below the gRPC port in
    /// --address
    #[arg(long, value_name = "HOST:PORT")]
    pub resp_address: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Promotion {
    /// Do not wait for the source. Writes that are not in the archive are lost. If the store does
    /// not answer for 15 seconds, all writes that the standby has not received are lost
    #[arg(long)]
    pub force: bool,
    /// With --force: do not read the store. All writes that the standby has not received are lost
    #[arg(long, requires = "force")]
    pub skip_store: bool,
    /// Fail if the standby has not been promoted after this time. You can then run the command
    /// again
    #[arg(long = "timeout", default_value = "1h", value_name = "TIME", value_parser = parse_ms)]
    pub timeout_ms: u64,
    #[command(flatten)]
    pub scratch: Scratch,
}

#[derive(Debug, Args)]
pub(crate) struct Scratch {
    /// A directory with enough free space for the log and the keys that it changes. Defaults to the
    /// system's temporary directory
    #[arg(long, env = "FLIN_BACKUP_SCRATCH", value_name = "FOLDER")]
    scratch: Option<PathBuf>,
}

impl Scratch {
    pub fn dir(&self) -> PathBuf {
        self.scratch.clone().unwrap_or_else(std::env::temp_dir)
    }
}

#[derive(Debug, Args)]
pub(crate) struct Keep {
    /// Keep this many of the newest backups, and delete the rest. `create` deletes only backups of
    /// the same series or, without a series, backups that were made with the same retention options
    #[arg(long, value_name = "COUNT")]
    keep: Option<usize>,
    /// Delete the backups that are not needed to restore this far back, such as 7d. If --keep is
    /// also given, a backup is kept if either option keeps it
    #[arg(long = "keep-for", value_name = "TIME", value_parser = parse_ms)]
    keep_for_ms: Option<u64>,
    /// The series that the new backup belongs to, and whose backups are deleted. Give each
    /// recurring job its own series
    #[arg(long, env = "FLIN_BACKUP_SERIES", value_name = "NAME", value_parser = parse_name)]
    series: Option<String>,
}

impl Keep {
    /// Returns the retention policy, or `None` if neither option is given.
    pub fn retention(&self) -> Option<Retention> {
        let now_ms = Timestamp::now().as_millisecond().unsigned_abs();
        let window_ms = self.keep_for_ms;
        (self.keep.is_some() || window_ms.is_some()).then(|| Retention {
            count: self.keep.unwrap_or(0),
            window_ms,
            now_ms,
        })
    }
}

impl Options {
    pub(super) fn repository(&self, runtime: &Handle) -> Result<Repository> {
        let progress = Arc::new(Progress::with_rate(self.rate));
        if matches!(self.task, Task::Promote(Promotion { skip_store: true, .. })) {
            return Ok(Repository { progress, ..Repository::new(AbsentStore) });
        }

        Ok(Repository {
            store: self.open_store(runtime)?,
            passphrase: self.passphrase()?,
            maker: self.maker(),
            progress,
        })
    }

    /// Returns the recurring job that the command belongs to, if any.
    fn maker(&self) -> Option<Maker> {
        let keep = match &self.task {
            Task::Create { keep, .. } if keep.retention().is_some() => keep,
            Task::Create { keep, .. } | Task::Prune(keep) if keep.series.is_some() => keep,
            _ => return None,
        };
        Some(Maker { series: keep.series.clone(), count: keep.keep, window_ms: keep.keep_for_ms })
    }

    pub(super) fn selection(&self, name: Option<&String>) -> Selection {
        Selection { cluster_id: self.cluster_id.clone(), name: name.cloned() }
    }

    fn open_store(&self, runtime: &Handle) -> Result<Arc<dyn Store>> {
        let store = self.store.as_deref().unwrap_or_default();
        let variables = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        let (scheme, rest) = store.split_once(':').unwrap_or_default();
        let is_forced = matches!(self.task, Task::Promote(Promotion { force: true, .. }));
        let silence_limit = is_forced.then_some(STORE_TIMEOUT);

        match (Cloud::from_scheme(scheme), rest.strip_prefix("//")) {
            (Some(cloud), Some(location)) => {
                let ambient = self.ambient_credentials;
                let runtime = runtime.clone();
                let store =
                    CloudStore::new(cloud, location, variables, ambient, silence_limit, runtime)?;
                Ok(Arc::new(store))
            }
            (None, _) if !store.is_empty() && !store.contains("://") => {
                Ok(Arc::new(DirectoryStore::with_silence_limit(store, silence_limit)))
            }
            _ => Err(Failure::Invalid(
                "specify a directory, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or \
                 az://CONTAINER/PREFIX with --store or FLIN_BACKUP_STORE"
                    .into(),
            )),
        }
    }

    /// Reads the passphrase from the key file or the environment. An empty variable is an error,
    /// because a user who sets the variable expects encryption.
    fn passphrase(&self) -> Result<Option<Passphrase>> {
        let text = match (&self.key_file, std::env::var_os(KEY_VARIABLE)) {
            (Some(path), _) => flin_text::read_file(path)
                .map_err(|source| Failure::Input { name: path.display().to_string(), source })?,
            (None, Some(value)) => value.into_string().unwrap_or_default(),
            (None, None) => return Ok(None),
        };
        Ok(Some(Passphrase::new(&text)?))
    }
}

fn parse_name(text: &str) -> flin_backup::Result<String> {
    check_name(text).map(|()| text.to_owned())
}

fn parse_rate(text: &str) -> Result<NonZeroU64, String> {
    NonZeroU64::new(parse_bytes(text)?)
        .filter(|rate| rate.get() >= RATE_MIN)
        .ok_or_else(|| "the minimum rate is 1MiB".into())
}

fn parse_time(text: &str) -> Result<Until, &'static str> {
    if text == "latest" {
        return Ok(Until::Latest);
    }
    parse_unix_ms(text)
        .map(Until::Time)
        .map_err(|_| "give `latest`, or a time with its zone, as in 2026-03-01T12:00:00Z")
}

fn parse_unix_ms(text: &str) -> Result<u64, &'static str> {
    let ms = text.parse::<Timestamp>().ok().and_then(|time| time.as_millisecond().try_into().ok());
    ms.ok_or("give a time with its zone, as in 2026-03-01T12:00:00Z")
}
