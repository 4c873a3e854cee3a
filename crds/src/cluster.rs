//! The FlinCluster resource: its spec fields and the validation rules that relate them.

use std::collections::{BTreeMap, BTreeSet};

use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use crate::backup::{BootstrapSpec, RestoreFrom, StandbyPhase, StandbySpec, TransferPhase};
use crate::defaults::number;
use crate::external_access::ExternalAccess;
use crate::node_settings::NodeSettings;
use crate::spec::{
    Auth, Maintenance, PodTemplate, Rebalance, Resources, Scheduling, SecretAnnotations, Service,
    Storage, Upgrade,
};
use crate::status::FlinClusterStatus;
use crate::tls::{MetricsEndpoint, Tls};

/// The desired state of a Flin cluster.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "flin.io",
    version = "v1alpha1",
    kind = "FlinCluster",
    shortname = "flin",
    namespaced,
    status = "FlinClusterStatus",
    derive = "PartialEq",
    doc = "A Flin cluster: keys, queues and streams, replicated on several nodes.",
    cel,
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    validation = Rule::new("quantity(self.spec.storage.size).compareTo(\
        quantity(oldSelf.spec.storage.size)) >= 0 \
        || (has(oldSelf.status) && has(oldSelf.status.bootstrap) && \
        oldSelf.status.bootstrap.phase == 'Forming') || (has(oldSelf.status) && \
        has(oldSelf.status.storage) && \
        quantity(self.spec.storage.size).compareTo(quantity(oldSelf.status.storage.size)) >= 0)")
        .message("storage.size never shrinks below status.storage.size: a volume cannot be made \
                  smaller"),
    validation = Rule::new("(has(self.spec.storage.storageClassName) == \
        has(oldSelf.spec.storage.storageClassName) && (!has(self.spec.storage.storageClassName) || \
        self.spec.storage.storageClassName == oldSelf.spec.storage.storageClassName)) || \
        (has(oldSelf.status) && has(oldSelf.status.bootstrap) && oldSelf.status.bootstrap.phase == \
        'Forming')")
        .message("storage.storageClassName is fixed: it can only be changed while the phase is \
                  Forming"),
    validation = Rule::new("!has(self.spec.keyFamilies) || !has(oldSelf.status) || \
        !has(oldSelf.status.bootstrap) || (has(oldSelf.spec.keyFamilies) && self.spec.keyFamilies \
        == oldSelf.spec.keyFamilies) || (has(oldSelf.status.keyFamilies) && \
        size(self.spec.keyFamilies) == size(oldSelf.status.keyFamilies) && \
        oldSelf.status.keyFamilies.all(family, family in self.spec.keyFamilies))")
        .message("keyFamilies is fixed when the cluster is created, because keys cannot be \
                  redistributed: to change it, restore a backup into a new cluster"),
    validation = Rule::new("size(self.metadata.name) <= 40")
        .message("the name of a FlinCluster may have at most 40 characters, because names and \
                  labels are derived from it"),
    validation = Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("the name of a FlinCluster must begin with a letter, end with a letter or digit \
                  and have only lower case letters, digits and '-', because Services are named \
                  after it")
)]
#[x_kube(
    validation = Rule::new("self.replicas >= self.replicationFactor")
        .message("replicas must be at least replicationFactor: each partition keeps its replicas \
                  on different nodes")
        .field_path(".replicas"),
    validation = Rule::new("!has(self.raftGroups) || self.raftGroups <= self.partitions")
        .message("raftGroups must be at most partitions: each Raft group owns at least one \
                  partition")
        .field_path(".raftGroups"),
    validation = Rule::new("!self.adopt || !has(self.bootstrap) || \
        !has(self.bootstrap.restoreFrom)")
        .message("adopt excludes bootstrap.restoreFrom: to restore, delete the old volumes; if \
                  their restore was complete, remove restoreFrom"),
    validation = Rule::new("has(self.auth) == has(oldSelf.auth)")
        .message("auth cannot be added or removed once the cluster exists")
)]
#[serde(rename_all = "camelCase")]
pub struct FlinClusterSpec {
    /// The number of nodes (pods), at least `replicationFactor`. Can be changed at any time, even
    /// during another change, and partitions move online. If the data would not fit on fewer nodes,
    /// nothing changes and the Progressing condition explains why.
    #[serde(default = "number::<3>")]
    #[schemars(range(min = 1, max = 100))]
    pub replicas: i32,

    /// The number of replicas of each partition, each on a different node: 1, 3 or 5. An
    /// acknowledged write is on disk on a majority of the replicas. Can be changed at any time, and
    /// replicas are added or removed online.
    #[serde(default = "number::<3>")]
    #[schemars(extend("enum" = [1, 3, 5]))]
    pub replication_factor: i32,

    /// The number of partitions that share the 16384 hash slots. Cannot be changed.
    #[serde(default = "number::<64>")]
    #[schemars(range(min = 1, max = 1024))]
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "partitions is fixed when the cluster is created: keys cannot be redistributed"
    ))]
    pub partitions: i32,

    /// Key prefixes in which one `*` matches a name, such as `bull:*:`. Keys with the same prefix
    /// share a partition, so scripts on them stay fast on any number of nodes. If unset, a new
    /// cluster uses `arq:*:`, `bull:*:` and `rq:*:`, a standby inherits its source's families, and
    /// an existing cluster keeps its own. Cannot be changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16), inner(length(max = 64)))]
    #[x_kube(
        validation = Rule::new(
            "self.all(family, family.matches('^[^*{}, ]*[*][^*{}, ]+$'))"
        ).message(
            "a key family must have exactly one '*' with text after it, as in 'bull:*:', \
             and no braces, commas or spaces"
        )
    )]
    pub key_families: Option<Vec<String>>,

    /// The number of Raft groups that own the partitions, at most `partitions`. If unset, it
    /// follows the node count. Transactions and scripts are faster within one group, while more
    /// groups spread data and writes over more nodes. Can be changed or removed at any time, and
    /// groups are split and merged online.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1024))]
    pub raft_groups: Option<i32>,

    /// The node image. Defaults to the node image of the operator that created the cluster. A
    /// change restarts one node at a time, waiting for each to be ready again. A version that
    /// cannot read the cluster's data is rejected, as reported in the Progressing condition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,

    /// The volume of each node.
    pub storage: Storage,

    /// Resource requests and limits of each node. A change restarts one node at a time.
    #[serde(default)]
    pub resources: Resources,

    /// The Service for clients. Can be changed at any time.
    #[serde(default)]
    pub service: Service,

    /// The Secret that holds the passwords. By default, the operator creates the Secret
    /// `<name>-auth` with random passwords.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth: Option<Auth>,

    /// The TLS settings. If unset, the mode is `Internal`, and no Service can be newly exposed
    /// outside Kubernetes. Can be changed at any time without restarting nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<Tls>,

    /// The metrics endpoint. If unset, a new cluster requires credentials if `tls.mode` is
    /// `Optional` or `Required`, and an existing cluster is left unchanged. A change restarts one
    /// node at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metrics: Option<MetricsEndpoint>,

    /// Node settings. Unset settings use the node's defaults. A change restarts one node at a time.
    #[serde(default, skip_serializing_if = "NodeSettings::is_empty")]
    pub config: NodeSettings,

    /// Constraints on where pods run. Pods are always spread across hosts and zones where possible.
    /// A change restarts one node at a time.
    #[serde(default, skip_serializing_if = "Scheduling::is_empty")]
    pub scheduling: Scheduling,

    /// A strategic merge patch for the pod template, to add labels, annotations, affinity, sidecars
    /// and so on. The node's container is named `node`. A change restarts one node at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<PodTemplate>,

    /// Labels for the StatefulSet, Services, ConfigMaps, Secrets, volume claims and so on. They do
    /// not override the operator's labels. Set pod labels in `podTemplate`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,

    /// Annotations for the generated Secrets. Can be changed or removed at any time.
    #[serde(default, skip_serializing_if = "SecretAnnotations::is_empty")]
    pub secret_annotations: SecretAnnotations,

    /// Gives each node an address for Redis Cluster clients outside Kubernetes. Can be changed at
    /// any time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_access: Option<ExternalAccess>,

    /// Any text, usually a timestamp. A change restarts one node at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub restarted_at: Option<String>,

    /// Whether the operator stops changing the cluster. It still updates the status, the
    /// PodDisruptionBudget, the leader Service, TLS, passwords and volume retention.
    #[serde(default)]
    pub paused: bool,

    /// Whether all pods are stopped. The data remains on the volumes.
    #[serde(default)]
    pub hibernated: bool,

    /// Takes one node out of service for maintenance on its host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maintenance: Option<Maintenance>,

    /// Whether the API server denies deletion of the FlinCluster and its namespace. Requires the
    /// admission policies shipped with the CRDs. The DeletionProtected condition shows whether they
    /// exist.
    #[serde(default)]
    pub deletion_protection: bool,

    /// How replicas are moved between nodes. Can be changed at any time.
    #[serde(default)]
    pub rebalance: Rebalance,

    /// When a node upgrade is finalized. Can be changed at any time.
    #[serde(default)]
    pub upgrade: Upgrade,

    /// Whether to reuse the volumes and data of an earlier cluster with this name. If false, such
    /// volumes stop the cluster from forming (phase FoundExistingData).
    #[serde(default)]
    pub adopt: bool,

    /// The initial data of a new cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<BootstrapSpec>,

    /// Follows the archive of another cluster with the same partition count, and rejects clients
    /// until promoted. Works in a new cluster, or a `demoted` one whose standby has taken over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<StandbySpec>,

    /// Whether the cluster rejects all clients so that its standby can take over without losing
    /// writes. It keeps its data and continues archiving.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub demoted: bool,
}

impl FlinCluster {
    /// Returns the backup that the cluster is initialized from.
    pub fn restore_from(&self) -> Option<&RestoreFrom> {
        self.spec.bootstrap.as_ref()?.restore_from.as_ref()
    }

    /// Returns whether a restore may still be incomplete, in which case nothing else may use the
    /// cluster.
    pub fn is_restoring(&self) -> bool {
        match self.status.as_ref().and_then(|status| status.restore.as_ref()) {
            Some(restore) => {
                !matches!(restore.phase, TransferPhase::Succeeded | TransferPhase::Skipped)
            }
            None => self.restore_from().is_some(),
        }
    }

    /// Returns whether the cluster holds another cluster's data and has not been promoted.
    pub fn is_standby(&self) -> bool {
        let standby = self.status.as_ref().and_then(|status| status.standby.as_ref());
        standby.is_some_and(|status| {
            !matches!(status.phase, StandbyPhase::Pending | StandbyPhase::Promoted)
        })
    }

    /// Returns the DNS names and IP addresses that the nodes advertise through
    /// `spec.externalAccess`.
    pub fn external_hosts(&self) -> BTreeSet<String> {
        let members = self.status.iter().flat_map(|status| &status.members);
        members
            .filter_map(|member| member.external_address.as_ref()?.rsplit_once(':'))
            .map(|(host, _)| host.trim_matches(['[', ']']).to_owned())
            .collect()
    }
}
