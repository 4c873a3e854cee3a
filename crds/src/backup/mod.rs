//! Backups: the resources FlinBackup and FlinBackupSchedule, and the restore of a FlinCluster.

mod restore;
mod schedule;
mod single;
mod status;
mod store;

pub use restore::{BootstrapSpec, RestoreFrom};
pub use schedule::{
    FlinBackupSchedule, FlinBackupScheduleSpec, FlinBackupScheduleStatus, LogArchive,
};
pub use single::{FlinBackup, FlinBackupSpec, FlinBackupStatus};
pub use status::{BackupSummary, TransferPhase, TransferProgress, TransferStatus};
pub use store::{BackupStore, Retention, S3Store, VolumeStore};
