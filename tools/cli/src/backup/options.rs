//! The command line of `flin backup`.

use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{Args, Subcommand};
use flin_backup::{
    Folder, Passphrase, Progress, Repository, Retention, S3, Selection, Store, Until, check_name,
};
use jiff::Timestamp;
use tokio::runtime::Handle;

use crate::failure::{Failure, Result};
use crate::input::read_at_most;
use crate::units::{parse_bytes, parse_ms};

const KEY_VARIABLE: &str = "FLIN_BACKUP_KEY";
const KEY_FILE_BYTES_MAX: usize = 4_096;
/// With less, nodes would close a snapshot between two of its pages.
const RATE_MIN: u64 = 1 << 20;
const HEADING: &str = "Options of all backup commands";

/// A command with its store.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// A folder, or s3://BUCKET/PREFIX with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION
    /// and AWS_ENDPOINT_URL
    #[arg(long, global = true, help_heading = HEADING, env = "FLIN_BACKUP_STORE")]
    store: Option<String>,
    /// Get credentials for S3 from the platform if none are set: a web identity, or the instance's
    /// metadata service
    #[arg(long, global = true, help_heading = HEADING, env = "FLIN_BACKUP_AMBIENT_CREDENTIALS")]
    ambient_credentials: bool,
    /// A file with the passphrase of encrypted backups; else the one in FLIN_BACKUP_KEY
    #[arg(long, global = true, help_heading = HEADING, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// The most bytes of keys and values in a second, as in 50MiB
    #[arg(long, global = true, help_heading = HEADING, env = "FLIN_BACKUP_RATE", value_parser = parse_rate)]
    rate: Option<NonZeroU64>,
    /// Whose backups to read or delete, if the store has those of several clusters
    #[arg(long, global = true, help_heading = HEADING, value_name = "ID")]
    pub cluster_id: Option<String>,
    /// Also write the result or the error to this file, as JSON
    #[arg(long, global = true, help_heading = HEADING, env = "FLIN_BACKUP_RESULT_FILE", value_name = "FILE")]
    pub result_file: Option<PathBuf>,
    #[command(subcommand)]
    pub task: Task,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Task {
    /// Make a full backup while the cluster serves clients
    Create {
        /// Its name; nothing is written or deleted if the cluster has a backup of that name. Else
        /// it is named after its time
        #[arg(long, value_parser = parse_name)]
        name: Option<String>,
        #[command(flatten)]
        keep: Keep,
    },
    /// Copy the log to the newest backup until you interrupt it, so that any later time can be
    /// restored
    Archive {
        /// The time from the start of one round to that of the next
        #[arg(long = "every", default_value = "10s", value_name = "TIME", value_parser = parse_ms)]
        every_ms: u64,
    },
    /// List the backups, and the times that they can restore
    List,
    /// Print whether a backup is still in the store, again and again until you interrupt it
    Watch {
        /// The backup
        name: String,
        /// The pause between two looks
        #[arg(long = "every", default_value = "30s", value_name = "TIME", value_parser = parse_ms)]
        every_ms: u64,
    },
    /// Read a backup and its log, and check every object
    Verify {
        /// The backup; else the newest
        name: Option<String>,
    },
    /// Restore keys and users into an empty cluster of any size; an interrupted restore can be
    /// repeated
    Restore {
        /// The backup; else the newest that covers the time
        name: Option<String>,
        /// The time to restore, as in 2026-03-01T12:00:00Z, or `latest`; else that of the backup
        #[arg(long, value_parser = parse_time)]
        time: Option<Until>,
        /// Keep the cluster as a standby of the archive until you interrupt it. It needs as many
        /// partitions as the source
        #[arg(long, conflicts_with_all = ["name", "time"])]
        follow: bool,
        #[command(flatten)]
        scratch: Scratch,
    },
    /// Open a standby for clients, once it has all writes of its source, which
    /// `flin cluster demote` ends
    Promote {
        /// Do not wait for the source. Writes that are not in the archive are lost, or that the
        /// standby lacks if the store is away
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        scratch: Scratch,
    },
    /// Delete old backups with their logs; the newest stays, and so does the last that can be
    /// restored
    Prune(Keep),
    /// Delete a backup with its log
    Delete {
        /// The backup
        name: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Scratch {
    /// A folder with room for the log and the keys that it changes; else the one for temporary
    /// files
    #[arg(long, env = "FLIN_BACKUP_SCRATCH", value_name = "FOLDER")]
    scratch: Option<PathBuf>,
}

impl Scratch {
    pub fn folder(&self) -> PathBuf {
        self.scratch.clone().unwrap_or_else(std::env::temp_dir)
    }
}

#[derive(Debug, Args)]
pub(crate) struct Keep {
    /// Delete all but so many of the newest backups
    #[arg(long, value_name = "COUNT")]
    keep: Option<usize>,
    /// Delete the backups that are not needed to go back so far, as in 7d. With --keep, those stay
    /// that either keeps
    #[arg(long = "keep-for", value_name = "TIME", value_parser = parse_ms)]
    keep_for_ms: Option<u64>,
}

impl Keep {
    /// `None` if no rule is given.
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
        Ok(Repository {
            store: self.open_store(runtime)?,
            passphrase: self.passphrase()?,
            progress,
        })
    }

    pub(super) fn selection(&self, name: Option<&String>) -> Selection {
        Selection { cluster_id: self.cluster_id.clone(), name: name.cloned() }
    }

    fn open_store(&self, runtime: &Handle) -> Result<Arc<dyn Store>> {
        let store = self.store.as_deref().unwrap_or_default();
        let variables = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        match store.split_once("://") {
            Some(("s3", location)) => Ok(Arc::new(S3::new(
                location,
                variables,
                self.ambient_credentials,
                runtime.clone(),
            )?)),
            None if !store.is_empty() && !store.starts_with("s3:") => {
                Ok(Arc::new(Folder::new(store)))
            }
            _ => Err(Failure::Invalid(
                "name a folder or s3://BUCKET/PREFIX with --store or FLIN_BACKUP_STORE".into(),
            )),
        }
    }

    /// An empty variable is an error: whoever has set it expects encryption.
    fn passphrase(&self) -> Result<Option<Passphrase>> {
        let bytes = match (&self.key_file, std::env::var_os(KEY_VARIABLE)) {
            (Some(path), _) => read_key_file(path)
                .map_err(|source| Failure::Input { name: path.display().to_string(), source })?,
            (None, Some(value)) => value.into_encoded_bytes(),
            (None, None) => return Ok(None),
        };
        Ok(Some(Passphrase::new(str::from_utf8(&bytes).unwrap_or_default())?))
    }
}

fn read_key_file(path: &Path) -> std::io::Result<Vec<u8>> {
    read_at_most(std::fs::File::open(path)?, KEY_FILE_BYTES_MAX, "a key")
}

fn parse_name(text: &str) -> flin_backup::Result<String> {
    check_name(text).map(|()| text.to_owned())
}

fn parse_rate(text: &str) -> Result<NonZeroU64, String> {
    NonZeroU64::new(parse_bytes(text)?)
        .filter(|rate| rate.get() >= RATE_MIN)
        .ok_or_else(|| "the least rate is 1MiB".into())
}

fn parse_time(text: &str) -> Result<Until, &'static str> {
    if text == "latest" {
        return Ok(Until::Latest);
    }
    let ms = text.parse::<Timestamp>().ok().and_then(|time| time.as_millisecond().try_into().ok());
    ms.map(Until::Time).ok_or("give `latest`, or a time with its zone, as in 2026-03-01T12:00:00Z")
}
