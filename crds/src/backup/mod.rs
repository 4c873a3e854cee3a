//! The backup types: the FlinBackup and FlinBackupSchedule resources, and the FlinCluster fields
//! for restores and standbys.

mod restore;
mod schedule;
mod single;
mod standby;
mod status;
mod store;

pub use restore::{BootstrapSpec, RestoreFrom};
pub use schedule::{
    FlinBackupSchedule, FlinBackupScheduleSpec, FlinBackupScheduleStatus, LogArchive,
};
pub use single::{FlinBackup, FlinBackupSpec, FlinBackupStatus};
pub use standby::{Demotion, Promotion, StandbyPhase, StandbySpec, StandbyStatus};
pub use status::{BackupSummary, TransferPhase, TransferProgress, TransferStatus};
pub use store::{AzureStore, BackupStore, GcsStore, Retention, S3Store, VolumeStore};
