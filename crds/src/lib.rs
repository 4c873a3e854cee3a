//! The custom resources of `flin.io/v1alpha1` ([`FlinCluster`], [`FlinQueue`], [`FlinTopic`],
//! [`FlinUser`], [`FlinBackup`] and [`FlinBackupSchedule`]), and the [`names`] of the objects that
//! the operator creates for them.
//!
//! The validation rules for specs are part of the schema, as bounds and CEL expressions, so the API
//! server enforces them and no webhook is needed. The `flin-crds` binary generates `crds/flin.yaml`
//! from these types, and a test checks that the committed file is up to date.

mod backup;
mod cluster;
mod collection;
mod columns;
mod conditions;
mod defaults;
mod external_access;
mod manifest;
pub mod names;
mod node_settings;
mod quantity;
mod queue;
mod spec;
mod status;
mod tls;
mod topic;
mod user;

pub use backup::{
    AzureStore, BackupStore, BackupSummary, BootstrapSpec, Demotion, FlinBackup,
    FlinBackupSchedule, FlinBackupScheduleSpec, FlinBackupScheduleStatus, FlinBackupSpec,
    FlinBackupStatus, GcsStore, LogArchive, Promotion, RestoreFrom, Retention, S3Store,
    StandbyPhase, StandbySpec, StandbyStatus, TransferPhase, TransferProgress, TransferStatus,
    VolumeStore,
};
pub use cluster::{FlinCluster, FlinClusterSpec};
pub use collection::CollectionStatus;
pub use conditions::{condition, gate, reason};
pub use external_access::ExternalAccess;
pub use manifest::{chart_template, definitions, manifest};
pub use node_settings::{NodeSettings, SettingValue};
pub use quantity::Quantity;
pub use queue::{FlinQueue, FlinQueueSpec, FlinQueueStatus, MessagesStatus, QueueSchedule};
pub use spec::{
    Auth, Maintenance, NodePorts, PodTemplate, Rebalance, Resources, RetainPolicy, Scheduling,
    SecretAnnotations, Service, ServiceType, Storage, TrafficPolicy, Upgrade,
};
pub use status::{
    Bootstrap, BootstrapMember, BootstrapPhase, FlinClusterStatus, MemberStatus, PartitionsStatus,
    Phase, RaftGroupsStatus, RolloutPhase, RolloutStatus, RolloutStep, ScalePhase, ScaleStatus,
    StorageStatus, UpgradeStatus,
};
pub use tls::{MetricsEndpoint, Tls, TlsMode, TlsStatus};
pub use topic::{FlinTopic, FlinTopicSpec, FlinTopicStatus, GroupStatus};
pub use user::{
    Access, FlinUser, FlinUserSpec, FlinUserStatus, PasswordRotation, PasswordSecretKey,
};
