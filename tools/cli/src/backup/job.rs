//! The work of each command. It blocks.

use std::time::Duration;

use flin_backup::{Archiver, Error, GrpcCluster, Repository, Source};
use tokio::runtime::Handle;

use super::options::{Keep, Options, Task};
use super::report::{Backup, Report, rfc_3339};
use crate::connection::{AuthInterceptor, Connection, Target};
use crate::failure::Failure;
use crate::output::{Format, print_item};

/// The least pause between two rounds of the archive. Each writes an object.
const PAUSE_MS_MIN: u64 = 100;

/// A command with all that it needs.
pub(super) struct Job {
    pub options: Options,
    pub repository: Repository,
    pub target: Target,
    pub output: Format,
}

impl Job {
    pub fn run(&self) -> Result<Report, Failure> {
        let Job { options, repository, .. } = self;
        Ok(match &options.task {
            Task::Create { name, keep } => self.create(name.as_deref(), keep)?,
            Task::Archive { every_ms } => self.archive(&self.connect()?, *every_ms)?,
            Task::List => self.list()?,
            Task::Verify { name } => Report::Verified(Backup::new(
                repository.verify(&options.selection(name.as_ref()))?,
                None,
            )),
            Task::Restore { name, time, scratch } => {
                let (selection, scratch) = (
                    options.selection(name.as_ref()),
                    scratch.clone().unwrap_or_else(std::env::temp_dir),
                );
                repository
                    .restore(&selection, time.unwrap_or_default(), &self.connect()?, &scratch)?
                    .into()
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
                Report::Deleted { deleted: Vec::from_iter(existed.then(|| name.clone())) }
            }
        })
    }

    /// Finds a wrong address or password at once; later calls are repeated for a minute.
    fn connect(&self) -> Result<GrpcCluster<AuthInterceptor>, Failure> {
        Handle::current().block_on(async {
            let connection = Connection::open(&self.target).await?;
            match connection.cluster().await {
                Ok(_) => Ok(GrpcCluster::new(connection.channel(), Handle::current())),
                Err(failure) => Err(connection.explain(failure).await),
            }
        })
    }

    fn create(&self, name: Option<&str>, keep: &Keep) -> Result<Report, Failure> {
        let backup = self.repository.create(&self.connect()?, name)?;
        if let Some(retention) = keep.retention() {
            for name in self.repository.prune(Some(backup.cluster_id.clone()), retention)? {
                eprintln!("deleted the old backup {name}");
            }
        }
        Ok(Report::Created(Backup::new(backup, None)))
    }

    fn archive(&self, cluster: &dyn Source, every_ms: u64) -> Result<Report, Failure> {
        let (mut archiver, mut archived_until) = (Archiver::new(&self.repository, cluster), None);
        loop {
            match archiver.round(|reason| eprintln!("making a full backup: {reason}")) {
                Ok(time_ms) => {
                    archived_until = Some(rfc_3339(time_ms));
                    print_item(
                        &Report::Archived { archived_until: archived_until.clone() },
                        self.output,
                    )?;
                }
                Err(Error::Cancelled) => {}
                Err(error) if error.is_transient() => eprintln!("flin: {error}; trying again"),
                Err(error) => return Err(error.into()),
            }
            if self
                .repository
                .progress
                .pause(Duration::from_millis(every_ms.max(PAUSE_MS_MIN)))
                .is_err()
            {
                return Ok(Report::Archived { archived_until });
            }
        }
    }

    fn list(&self) -> Result<Report, Failure> {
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
