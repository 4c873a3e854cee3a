//! Validates a FlinCluster. The API server has already checked it against the schema, but the rules
//! that the operator relies on are checked again because the FlinCluster may predate the current
//! schema.

use std::collections::BTreeSet;

use flin_crds::{
    Auth, Bootstrap, BootstrapPhase, FlinCluster, FlinClusterSpec, FlinClusterStatus, Maintenance,
    Quantity, Rebalance, RolloutStatus, ScaleStatus, Tls, TlsMode, UpgradeStatus, names, reason,
};
use flin_proto::admin::RebalanceSettings;
use flin_settings::KeyFamilies;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::{Resource, ResourceExt};
use serde_json::json;

use crate::annotations;
use crate::platform::Platform;
use crate::pod_config::{PodConfig, VolumeTemplate};
use crate::pod_template::PodPatch;
use crate::rejection::Rejection;

/// The defaults that come from the operator's settings.
#[derive(Clone, Debug)]
pub struct Defaults {
    /// The node image to use if the spec names none.
    pub node_image: String,
    /// The DNS domain of the Kubernetes cluster.
    pub cluster_domain: String,
    /// The properties of the Kubernetes cluster that pods must conform to.
    pub platform: Platform,
}

/// A FlinCluster with a valid spec, together with the state that its status records.
#[derive(Clone, Debug)]
pub struct ValidatedCluster {
    /// The name of the FlinCluster.
    pub name: String,
    /// The namespace of the FlinCluster.
    pub namespace: String,
    /// Whether an administrator has allowed the cluster to run even though it is a copy from
    /// another namespace.
    pub is_independent: bool,
    /// The namespace in which the cluster last ran, according to the FlinCluster's annotation.
    pub annotated_namespace: Option<String>,
    /// The owner reference for the objects that the operator creates for this cluster.
    pub owner: OwnerReference,
    /// The spec, for the fields that need no conversion.
    pub spec: FlinClusterSpec,
    /// The defaults from the operator's settings.
    pub defaults: Defaults,
    /// The number of nodes, from `spec.replicas`.
    pub replicas: u32,
    /// The number of replicas of each partition, from `spec.replicationFactor`.
    pub replication_factor: u32,
    /// The number of partitions, from `spec.partitions`.
    pub partitions: u32,
    /// The number of Raft groups, from `spec.raftGroups`.
    pub raft_groups: Option<u32>,
    /// The parts of the spec that the pod template is built from.
    pub pod_config: PodConfig,
    /// The template for the volume claims.
    pub volume: VolumeTemplate,
    /// The settings for replica moves, from `spec.rebalance`.
    pub rebalance: RebalanceSettings,
    /// The hosts of the external addresses in the status.
    pub external_hosts: BTreeSet<String>,
    /// The Secret that holds the passwords.
    pub passwords: PasswordSource,
    /// The TLS settings, from `spec.tls` or by default.
    pub tls: Tls,
    /// The cluster id from the FlinCluster's annotation.
    pub annotated_id: Option<String>,
    /// The bootstrap record, from `status.bootstrap`.
    pub bootstrap: Option<Bootstrap>,
    /// The changes that are in progress according to the status.
    pub recorded: RecordedProgress,
    /// The spec as JSON, for `status.lastValidSpec`.
    pub spec_json: String,
    /// Why the current spec was rejected. If this is set, the other fields describe the last valid
    /// spec.
    pub rejection: Option<Rejection>,
}

impl ValidatedCluster {
    /// Returns whether the status records the cluster as formed.
    pub fn is_formed(&self) -> bool {
        self.bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.phase == BootstrapPhase::Formed)
    }

    /// Returns the DNS name of the headless Service, including the Kubernetes cluster's domain.
    pub fn nodes_host(&self) -> String {
        let service = names::service_host(&names::headless_service(&self.name), &self.namespace);
        format!("{service}.{}", self.defaults.cluster_domain.trim_end_matches('.'))
    }

    /// Returns whether this FlinCluster may take over the volumes and objects of the cluster with
    /// the given id.
    pub fn may_adopt(&self, cluster_id: Option<&str>) -> bool {
        self.spec.adopt || (cluster_id.is_some() && cluster_id == self.annotated_id.as_deref())
    }
}

/// Changes that earlier passes started and recorded in the status.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordedProgress {
    /// The number of nodes after the last pass, or 0 if no pass has run yet.
    pub replicas: u32,
    /// The progress of a change to the number of nodes or the replication factor.
    pub scale: ScaleStatus,
    /// The progress of the rollout.
    pub rollout: RolloutStatus,
    /// The feature level, and any upgrade that has not been finalized yet.
    pub upgrade: UpgradeStatus,
    /// The oldest version that any node was running when the nodes last reported.
    pub version: Option<String>,
    /// Whether the API server rejected an object.
    pub was_refused: bool,
    /// Whether the API server rejected a node's pod or volume claim.
    pub was_pod_refused: bool,
    /// The node that is in maintenance.
    pub maintenance: Option<String>,
    /// The nodes' TLS mode.
    pub tls_mode: TlsMode,
}

impl RecordedProgress {
    fn of(status: &FlinClusterStatus) -> Self {
        let has_reason =
            |reason| status.conditions.iter().any(|condition| condition.reason == reason);
        Self {
            replicas: u32::try_from(status.replicas).unwrap_or_default(),
            scale: status.scale.clone().unwrap_or_default(),
            rollout: status.rollout.clone().unwrap_or_default(),
            was_refused: has_reason(reason::REFUSED_BY_KUBERNETES),
            was_pod_refused: has_reason(reason::POD_REFUSED),
            maintenance: status.node_in_maintenance.clone(),
            upgrade: status.upgrade.clone().unwrap_or_default(),
            version: status.version.clone(),
            tls_mode: status.tls_mode(),
        }
    }
}

/// Which Secret holds the passwords, and who creates it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PasswordSource {
    /// The operator creates the named Secret with random passwords.
    Generated(String),
    /// The user provides the named Secret.
    Given(String),
}

impl PasswordSource {
    /// Returns the password source for a cluster with the given `spec.auth`.
    pub fn of(cluster: &str, auth: Option<&Auth>) -> Self {
        match auth {
            Some(Auth { secret_name }) => Self::Given(secret_name.clone()),
            None => Self::Generated(names::secret(cluster)),
        }
    }

    /// Returns the name of the Secret.
    pub fn secret_name(&self) -> &str {
        match self {
            Self::Generated(name) | Self::Given(name) => name,
        }
    }
}

/// Why a FlinCluster is invalid. The message is shown in its status.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSpec(String);

/// Validates a FlinCluster.
///
/// # Errors
/// Returns [`InvalidSpec`] for the first rule that the spec violates.
pub fn validate(
    cluster: &FlinCluster,
    defaults: &Defaults,
) -> Result<ValidatedCluster, InvalidSpec> {
    let spec = &cluster.spec;
    let missing = |field| InvalidSpec(format!("the FlinCluster has no {field}"));
    let name = cluster.metadata.name.clone().ok_or_else(|| missing("name"))?;
    let namespace = cluster.namespace().ok_or_else(|| missing("namespace"))?;
    let owner = cluster.controller_owner_ref(&()).ok_or_else(|| missing("uid"))?;

    let replicas = in_range("replicas", spec.replicas, 1, 100)?;
    let partitions = in_range("partitions", spec.partitions, 1, 1024)?;
    let raft_groups =
        spec.raft_groups.map(|count| in_range("raftGroups", count, 1, partitions)).transpose()?;
    let factor = spec.replication_factor;
    if ![1, 3, 5].contains(&factor) {
        return Err(InvalidSpec(format!("replicationFactor is {factor}, which is not 1, 3 or 5")));
    }
    if spec.replicas < factor {
        let message =
            format!("replicas is {replicas}, which is less than replicationFactor {factor}");
        return Err(InvalidSpec(message));
    }

    check_initial_data(cluster)?;

    let finalize_after = spec.upgrade.finalize_after_seconds;
    in_range("upgrade.finalizeAfterSeconds", finalize_after, 0, 31_536_000)?;

    let text_of = |key| spec.config.get(key).map(ToString::to_string);
    flin_settings::check_spec(|setting| text_of(setting.key))
        .map_err(|refused| InvalidSpec(format!("config: {refused}")))?;

    annotations::check_cluster(spec).map_err(InvalidSpec)?;

    let passwords = PasswordSource::of(&name, spec.auth.as_ref());
    if let Some(Maintenance { node }) = &spec.maintenance
        && names::pod_ordinal(&name, node).is_none_or(|ordinal| ordinal >= replicas)
    {
        let message =
            format!("maintenance.node is {node:?}, which is not the name of a pod of this cluster");
        return Err(InvalidSpec(message));
    }

    let pod_patch = spec.pod_template.as_ref().map_or(Ok(None), PodPatch::parse);
    let pod_config = PodConfig {
        image: spec.image.clone().unwrap_or_else(|| defaults.node_image.clone()),
        resources: spec.resources.clone(),
        config: spec.config.clone(),
        scheduling: spec.scheduling.clone(),
        http_auth: false,
        key_families: key_families(cluster)?.map(|families| families.to_string()),
        pod_template: pod_patch.map_err(InvalidSpec)?,
        restarted_at: spec.restarted_at.clone(),
        rollout_restarted_at: None,
    };

    Ok(ValidatedCluster {
        is_independent: cluster.annotations().get(names::ANNOTATION_INDEPENDENT)
            == Some(&namespace),
        name,
        namespace,
        owner,
        spec: spec.clone(),
        defaults: defaults.clone(),
        replicas,
        replication_factor: factor.unsigned_abs(),
        partitions,
        raft_groups,
        pod_config,
        volume: VolumeTemplate {
            size: spec.storage.size.clone(),
            class: spec.storage.storage_class_name.clone(),
        },
        rebalance: rebalance(&spec.rebalance)?,
        external_hosts: cluster.external_hosts(),
        passwords,
        tls: spec.tls.clone().unwrap_or_default(),
        annotated_namespace: cluster.annotations().get(names::ANNOTATION_NAMESPACE).cloned(),
        annotated_id: cluster.annotations().get(names::ANNOTATION_CLUSTER_ID).cloned(),
        bootstrap: cluster.status.as_ref().and_then(|status| status.bootstrap.clone()),
        recorded: cluster.status.as_ref().map(RecordedProgress::of).unwrap_or_default(),
        spec_json: json!(spec).to_string(),
        rejection: None,
    })
}

/// Rejects a spec that would both restore a backup and load a standby. `restoreFrom` has no effect
/// on a cluster that was restored or formed earlier, so such a cluster can become a standby.
fn check_initial_data(cluster: &FlinCluster) -> Result<(), InvalidSpec> {
    let existed_before = cluster.status.as_ref().is_some_and(|status| {
        let phase = status.bootstrap.as_ref().map(|bootstrap| bootstrap.phase);
        phase == Some(BootstrapPhase::Formed) && status.restore.is_none()
    });
    if cluster.spec.standby.is_none() || !cluster.is_restoring() || existed_before {
        return Ok(());
    }

    let message = "standby excludes bootstrap.restoreFrom, because a standby loads its source's \
        newest backup itself: remove one of the two";
    Err(InvalidSpec(message.to_owned()))
}

/// Parses `spec.keyFamilies` and checks that it matches the cluster's actual key families, because
/// nodes would not start with different ones.
fn key_families(cluster: &FlinCluster) -> Result<Option<KeyFamilies>, InvalidSpec> {
    let Some(patterns) = &cluster.spec.key_families else { return Ok(None) };
    let wanted =
        KeyFamilies::new(patterns).map_err(|error| InvalidSpec(format!("keyFamilies: {error}")))?;

    match cluster.status.as_ref().and_then(|status| status.key_families.as_ref()) {
        Some(actual) if *actual != wanted.patterns() => Err(InvalidSpec(format!(
            "keyFamilies is {patterns:?}, but the cluster has {actual:?}, which cannot be changed: \
             remove the field, or restore a backup into a new cluster"
        ))),
        _ => Ok(Some(wanted)),
    }
}

/// Validates the FlinCluster's last valid spec, as a fallback after the current spec failed with
/// `rejection`. Returns `None` if there is no such spec or the cluster is not formed.
///
/// Fields that protect data or pause the operator are still taken from the current spec, because a
/// user who sets `storage.retain` may delete the cluster next.
pub fn last_valid(
    cluster: &FlinCluster,
    defaults: &Defaults,
    rejection: Rejection,
) -> Option<ValidatedCluster> {
    let recorded = cluster.status.as_ref()?.last_valid_spec.as_ref()?;
    let earlier = FlinCluster { spec: serde_json::from_str(recorded).ok()?, ..cluster.clone() };
    let mut validated =
        ValidatedCluster { rejection: Some(rejection), ..validate(&earlier, defaults).ok()? };

    let spec = &mut validated.spec;
    let current = &cluster.spec;
    spec.paused = current.paused;
    spec.deletion_protection = current.deletion_protection;
    spec.storage.retain = current.storage.retain;
    spec.storage.on_scale_down = current.storage.on_scale_down;

    validated.is_formed().then_some(validated)
}

fn rebalance(wanted: &Rebalance) -> Result<RebalanceSettings, InvalidSpec> {
    let field = "rebalance.bytesPerSecond";
    let bytes_per_second = match &wanted.bytes_per_second {
        None => 0,
        Some(pace) => Quantity::from(pace.as_str()).units().ok_or_else(|| {
            InvalidSpec(format!("{field} is {pace:?}, which is not a quantity such as 1Gi"))
        })?,
    };

    let replace_after =
        in_range("rebalance.replaceAfterSeconds", wanted.replace_after_seconds, 0, 31_536_000)?;

    Ok(RebalanceSettings {
        paused: wanted.paused,
        max_moves: in_range("rebalance.maxMoves", wanted.max_moves, 1, 64)?,
        bytes_per_second,
        replace_after_seconds: u64::from(replace_after),
    })
}

fn in_range(field: &str, value: i32, min: u32, max: u32) -> Result<u32, InvalidSpec> {
    let invalid =
        || InvalidSpec(format!("{field} is {value}, which is not between {min} and {max}"));
    u32::try_from(value).ok().filter(|value| (min..=max).contains(value)).ok_or_else(invalid)
}
