//! The work of each command. It blocks.

use std::time::{Duration, Instant};

use flin_backup::{Archiver, Error, GrpcCluster, Repository};
use tokio::runtime::Handle;

use super::options::{Keep, Options, Task};
use super::report::{Backup, Report, describe_users, rfc_3339};
use crate::connection::{AuthInterceptor, AuthenticatedChannel, Connection, Target};
use crate::failure::{Failure, Result};
use crate::output::{Format, print_item};

/// The least pause between two rounds of the archive. Each writes an object.
const PAUSE_MS_MIN: u64 = 100;
/// How long a connection and its first call may take together.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// The result has to fit into the termination message of a pod, which has 4 KiB.
const PRUNE_ERROR_CHARS_MAX: usize = 600;

/// A command with all that it needs.
pub(super) struct Job {
    pub options: Options,
    pub repository: Repository,
    pub target: Target,
    pub output: Format,
}

impl Job {
    pub fn run(&self) -> Result<Report> {
        let Job { options, repository, .. } = self;
        Ok(match &options.task {
            Task::Create { name, keep } => self.create(name.as_deref(), keep)?,
            Task::Archive { every_ms } => self.archive(*every_ms)?,
            Task::Watch { name, every_ms } => self.watch(name, *every_ms)?,
            Task::List => self.list()?,
            Task::Verify { name } => Report::Verified(Backup::new(
                repository.verify(&options.selection(name.as_ref()))?,
                None,
            )),
            Task::Restore { follow: true, scratch, .. } => self.follow(&scratch.folder())?,
            Task::Promote { force, scratch } => self.promote(*force, &scratch.folder())?,
            Task::Restore { name, time, scratch, .. } => {
                let selection = options.selection(name.as_ref());
                let scratch = scratch.folder();
                // A wrong path is found without a cluster.
                repository.store.check_exists()?;
                let restored = repository.restore(
                    &selection,
                    time.unwrap_or_default(),
                    &self.connect()?,
                    &scratch,
                )?;
                describe_users(restored.users.as_ref()).iter().for_each(|line| eprintln!("{line}"));
                restored.into()
            }
            Task::Prune(keep) => {
                let retention = keep.retention().ok_or_else(|| {
                    Failure::Invalid("say what stays, with --keep or --keep-for".into())
                })?;
                Report::Deleted {
                    deleted: repository.prune(options.cluster_id.clone(), retention)?,
                }
            }
            Task::Delete { name } => {
                let existed = repository.delete(options.cluster_id.clone(), name)?;
                Report::Deleted {
                    deleted: existed.then(|| name.clone()).into_iter().collect::<Vec<_>>(),
                }
            }
        })
    }

    pub fn connect(&self) -> Result<GrpcCluster<AuthInterceptor>> {
        Ok(GrpcCluster::new(self.open_channel()?, Handle::current()))
    }

    /// The connection may lead to a machine that is gone, or the file of CAs may have changed.
    pub fn reconnect(&self, cluster: &GrpcCluster<AuthInterceptor>) -> Result<()> {
        match self.open_channel() {
            Ok(channel) => cluster.set_channel(channel),
            Err(failure @ Failure::Password { .. }) => {
                return Err(Error::Denied(failure.to_string()).into());
            }
            Err(failure) => failure.report(),
        }
        Ok(())
    }

    /// Finds a wrong address or password at once; later calls are repeated for a minute.
    fn open_channel(&self) -> Result<AuthenticatedChannel> {
        let open = async {
            let connection = Connection::open(&self.target).await?;
            match connection.cluster().await {
                Ok(_) => Ok(connection.channel()),
                Err(failure) => Err(connection.explain(failure).await),
            }
        };
        Handle::current().block_on(tokio::time::timeout(CONNECT_TIMEOUT, open)).unwrap_or_else(
            |_| {
                Err(Failure::Connect {
                    address: self.target.address().into(),
                    reason: "it does not answer".into(),
                })
            },
        )
    }

    /// The backup counts also if old ones cannot be deleted, as in a bucket that locks them.
    fn create(&self, name: Option<&str>, keep: &Keep) -> Result<Report> {
        let created = self.repository.create(&self.connect()?, name)?;
        if !created.existed && created.backup.users.is_none() {
            eprintln!("flin: the backup has no users, because the node has version 0.2.0");
        }
        let pruned =
            keep.retention().map(|retention| self.repository.prune_after(&created, retention));
        let prune_error = match pruned.unwrap_or(Ok(Vec::new())) {
            Ok(names) => {
                names.iter().for_each(|name| eprintln!("deleted the old backup {name}"));
                None
            }
            Err(error) => {
                eprintln!("flin: the backup is complete, but old ones were not deleted: {error}");
                Some(error.to_string().chars().take(PRUNE_ERROR_CHARS_MAX).collect())
            }
        };
        let data = Backup::new(created.backup, None);
        Ok(Report::Created { data, existed: created.existed, prune_error })
    }

    fn archive(&self, every_ms: u64) -> Result<Report> {
        let cluster = self.connect()?;
        let mut archiver = Archiver::new(&self.repository, &cluster);
        let mut archived_until = None;
        loop {
            let begun = Instant::now();
            match archiver.round(|reason| eprintln!("making a full backup: {reason}")) {
                Ok(time_ms) => {
                    archived_until = Some(rfc_3339(time_ms));
                    print_item(
                        &Report::Archived { archived_until: archived_until.clone() },
                        self.output,
                    )?;
                }
                Err(Error::Cancelled) => {}
                // Only a new process gets the current secrets.
                Err(error @ Error::Denied(_)) => return Err(error.into()),
                Err(error @ Error::Unavailable(_)) => {
                    eprintln!("flin: {error}; trying again");
                    self.reconnect(&cluster)?;
                }
                Err(error) if error.is_transient() => eprintln!("flin: {error}; trying again"),
                Err(error) => return Err(error.into()),
            }
            let pause_ms = every_ms.saturating_sub(begun.elapsed().as_millis() as u64);
            let pause = Duration::from_millis(pause_ms.max(PAUSE_MS_MIN));
            if self.repository.progress.pause(pause).is_err() {
                return Ok(Report::Archived { archived_until });
            }
        }
    }

    /// A store that cannot be read for good has no usable backup either.
    fn watch(&self, name: &str, every_ms: u64) -> Result<Report> {
        let report = |exists| Report::Watched { watched: name.to_owned(), exists };
        let mut last = None;
        loop {
            let listed = self.repository.list(&self.options.selection(None));
            let found = match listed.inspect_err(|error| eprintln!("flin: {error}")) {
                Ok(catalog) => Some(catalog.backups.iter().any(|backup| backup.name == name)),
                Err(error) if error.is_transient() || matches!(error, Error::Cancelled) => None,
                Err(_) => Some(false),
            };
            if found.is_some() {
                print_item(&report(found), self.output)?;
                last = found;
            }

            let pause = Duration::from_millis(every_ms.max(PAUSE_MS_MIN));
            if self.repository.progress.pause(pause).is_err() {
                return Ok(report(last));
            }
        }
    }

    fn list(&self) -> Result<Report> {
        let catalog = self.repository.list(&self.options.selection(None))?;
        catalog.unreadable.iter().for_each(|error| eprintln!("flin: {error}"));
        let mut backups = Vec::new();
        for backup in catalog.backups {
            let until_ms = self.repository.restorable_until_ms(&backup)?;
            backups.push(Backup::new(backup, Some(until_ms)));
        }
        Ok(Report::Listed { backups })
    }
}
