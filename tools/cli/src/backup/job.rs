//! The implementation of each backup command. All functions here are blocking.

use std::path::Path;
use std::time::{Duration, Instant};

use flin_backup::{Arbiter, Archiver, Error, GrpcCluster, Repository, Selection, Until};
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::options::{Keep, KeyRestore, Options, Task};
use super::report::{Backup, Report, Standby, describe_users, excerpt, rfc_3339};
use crate::connection::{AuthInterceptor, AuthenticatedChannel, Connection, Target};
use crate::failure::{Failure, Result};
use crate::output::{Format, print_item};

/// The minimum pause between two archive rounds, each of which writes an object.
const PAUSE_MS_MIN: u64 = 100;
/// The combined timeout for connecting and making the first call.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest interval between two archive rounds while a standby is waiting to take over, because
/// clients have no service until the standby has read two more rounds.
const SWITCHOVER_INTERVAL_MS: u64 = 1_000;

/// A backup command and everything that it needs to run.
pub(super) struct BackupJob {
    pub options: Options,
    pub repository: Repository,
    pub target: Target,
    pub output: Format,
    /// The last state that a follower or a promotion has printed.
    pub standby: watch::Sender<Option<Standby>>,
}

impl BackupJob {
    pub fn run(&self) -> Result<Report> {
        let BackupJob { options, repository, .. } = self;
        Ok(match &options.task {
            Task::Create { name, if_not_exists, keep } => {
                self.create(name.as_deref(), *if_not_exists, keep)?
            }
            Task::Archive { every_ms } => self.archive(*every_ms)?,
            Task::Watch { name, every_ms } => self.watch(name, *every_ms)?,
            Task::List => self.list()?,
            Task::Verify { name } => Report::Verified(Backup::new(
                repository.verify(&options.selection(name.as_ref()))?,
                None,
            )),
            Task::Restore { follow: true, scratch, .. } => self.follow(&scratch.dir())?,
            Task::Promote(promotion) => self.promote(promotion)?,
            Task::History(history) => self.history(history)?,
            Task::Restore { name, time, keys, scratch, .. } => {
                let selection = options.selection(name.as_ref());
                let until = time.unwrap_or(selection.default_until());
                self.restore(&selection, until, keys, &scratch.dir())?
            }
            Task::Prune(keep) => {
                let retention = keep.retention().ok_or_else(|| {
                    Failure::Invalid(
                        "specify which backups to keep, with --keep or --keep-for".into(),
                    )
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

    fn restore(
        &self,
        selection: &Selection,
        until: Until,
        keys: &KeyRestore,
        scratch: &Path,
    ) -> Result<Report> {
        // Check the store first, so that a wrong path is reported even without a cluster.
        self.repository.store.check_exists()?;
        if !keys.selection.selection()?.is_everything() {
            return self.restore_keys(selection, until, keys, scratch);
        }
        if keys.replace || keys.dry_run {
            let message =
                "--replace and --dry-run need --db or --match; for all keys, give --match '*'";
            return Err(Failure::Invalid(message.into()));
        }

        let restored = self.repository.restore(selection, until, &self.connect()?, scratch)?;
        describe_users(restored.users.as_ref()).iter().for_each(|line| eprintln!("{line}"));
        Ok(restored.into())
    }

    pub fn connect(&self) -> Result<GrpcCluster<AuthInterceptor>> {
        Ok(GrpcCluster::new(self.open_channel()?, Handle::current()))
    }

    /// Opens a new connection for `cluster`. The old connection may point to a host that is gone,
    /// or the CA file may have changed.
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

    /// Connects and makes one call, so that a wrong address or password fails immediately. Later
    /// calls are retried for a minute.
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
                    reason: "it is not responding".into(),
                })
            },
        )
    }

    /// Creates a backup and prunes old backups. The command succeeds even if pruning fails, for
    /// example in a bucket that locks its objects.
    fn create(&self, name: Option<&str>, if_not_exists: bool, keep: &Keep) -> Result<Report> {
        let created = self.repository.create(&self.connect()?, name)?;
        if created.existed && !if_not_exists {
            let message = format!(
                "no backup was taken, because the backup {} already exists, with the data as of \
                 {}: choose another name, or leave out --name",
                created.backup.name,
                rfc_3339(created.backup.time_ms)
            );
            return Err(Error::Refused(message).into());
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
                Some(excerpt(&error))
            }
        };

        let data = Backup::new(created.backup, None);
        Ok(Report::Created { data, existed: created.existed, prune_error })
    }

    fn archive(&self, every_ms: u64) -> Result<Report> {
        let cluster = self.connect()?;
        let mut archiver = Archiver::new(&self.repository, &cluster);
        let mut arbiter = Arbiter::new(&self.repository, &cluster);
        let mut archived_until = None;
        loop {
            let started = Instant::now();

            // Grant a takeover first, so that this round archives the source's consent.
            let every_ms = match archiver.cluster_id().map(|id| arbiter.round(id)) {
                Some(Ok(true)) => every_ms.min(SWITCHOVER_INTERVAL_MS),
                Some(Ok(false)) | None => every_ms,
                Some(Err(error)) => {
                    eprintln!("flin: cannot check whether a standby wants to take over: {error}");
                    every_ms
                }
            };

            match archiver.round(|reason| eprintln!("making a full backup: {reason}")) {
                Ok(time_ms) => {
                    archived_until = Some(rfc_3339(time_ms));
                    print_item(
                        &Report::Archived { archived_until: archived_until.clone() },
                        self.output,
                    )?;
                }
                Err(Error::Cancelled) => {}
                // Exit, because the current secrets are only loaded when the process starts.
                Err(error @ Error::Denied(_)) => return Err(error.into()),
                Err(error @ Error::Unavailable(_)) => {
                    eprintln!("flin: {error}; trying again");
                    self.reconnect(&cluster)?;
                }
                Err(error) if error.is_transient() => eprintln!("flin: {error}; trying again"),
                Err(error) => return Err(error.into()),
            }

            let pause_ms = every_ms.saturating_sub(started.elapsed().as_millis() as u64);
            let pause = Duration::from_millis(pause_ms.max(PAUSE_MS_MIN));
            if archiver.wait(pause).is_err() {
                return Ok(Report::Archived { archived_until });
            }
        }
    }

    /// Periodically reports whether the backup `name` exists. If the store is permanently
    /// unreadable, the backup is unusable too, so it is reported as missing.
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
