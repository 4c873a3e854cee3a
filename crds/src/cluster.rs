//! The resource FlinCluster: the fields of its spec, and the rules between them.

use std::collections::{BTreeMap, BTreeSet};

use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use crate::backup::{BootstrapSpec, RestoreFrom, StandbyPhase, StandbySpec, TransferPhase};
use crate::defaults::number;
use crate::external_access::ExternalAccess;
use crate::node_settings::NodeSettings;
use crate::spec::{
    Auth, Maintenance, PodTemplate, Rebalance, Resources, Scheduling, Service, Storage, Upgrade,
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
    validation = Rule::new("quantity(self.spec.storage.size).compareTo(quantity(oldSelf.spec.storage.size)) \
        >= 0 || (has(oldSelf.status) && has(oldSelf.status.bootstrap) && \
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
    /// The number of nodes (pods), at least `replicationFactor`. It can be changed at any time,
    /// also during another change: partitions move while clients are served. If the data does not
    /// fit on fewer nodes, the condition Progressing says so and nothing changes.
    #[serde(default = "number::<3>")]
    #[schemars(range(min = 1, max = 100))]
    pub replicas: i32,

    /// The number of replicas of each partition, on different nodes: 1, 3 or 5. An acknowledged
    /// write is on the disks of a majority of them. It can be changed at any time; replicas are
    /// added or removed while clients are served.
    #[serde(default = "number::<3>")]
    #[schemars(extend("enum" = [1, 3, 5]))]
    pub replication_factor: i32,

    /// The number of partitions that share the 16384 hash slots. It cannot be changed.
    #[serde(default = "number::<64>")]
    #[schemars(range(min = 1, max = 1024))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("partitions is fixed when the cluster is created: keys cannot be redistributed"))]
    pub partitions: i32,

    /// Prefixes of keys in which one `*` stands for a name, such as `bull:*:`. All keys with the
    /// same prefix share a partition, so scripts on them stay fast on any number of nodes. Without
    /// this field a new cluster gets `bull:*:`, a standby takes the families of its source, and an
    /// existing cluster keeps what it has. They cannot be changed, and need version 0.5.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16), inner(length(max = 64)))]
    #[x_kube(validation = Rule::new("self.all(family, family.matches('^[^*{}, ]*[*][^*{}, ]+$'))").message("a key family must have exactly one '*' with text after it, as in 'bull:*:', and no braces, commas or spaces"))]
    pub key_families: Option<Vec<String>>,

    /// The number of Raft groups that own the partitions, at most `partitions`. Without it, the
    /// number follows the nodes. Transactions and scripts within one group are faster; more groups
    /// spread data and writes over more nodes. It can be changed or removed at any time: groups are
    /// split and merged while clients are served.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1024))]
    pub raft_groups: Option<i32>,

    /// The image of the nodes. The default is the node image of the operator that created the
    /// cluster. A change restarts one node at a time, each after the previous one is ready again. A
    /// version that cannot read the data of the cluster is rejected in the condition Progressing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,

    /// The volume of each node.
    pub storage: Storage,

    /// Resource requests and limits of each node. A change restarts one node at a time.
    #[serde(default)]
    pub resources: Resources,

    /// The Service for clients. It can be changed at any time.
    #[serde(default)]
    pub service: Service,

    /// The Secret with the passwords. By default the operator creates the Secret `<name>-auth` with
    /// random passwords.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth: Option<Auth>,

    /// TLS on all ports; off by default. It can be changed at any time, and no node is restarted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<Tls>,

    /// The metrics endpoint. Without this field, a new cluster asks for credentials if it has TLS,
    /// and an existing one stays as it is. A change restarts one node at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metrics: Option<MetricsEndpoint>,

    /// Settings of the nodes. Settings without a value have the default of the node. A change
    /// restarts one node at a time.
    #[serde(default, skip_serializing_if = "NodeSettings::is_empty")]
    pub config: NodeSettings,

    /// Constraints on where pods run. Pods are always spread over hosts and zones as far as
    /// possible. A change restarts one node at a time.
    #[serde(default, skip_serializing_if = "Scheduling::is_empty")]
    pub scheduling: Scheduling,

    /// A strategic merge patch of the pod template: labels, annotations, affinity, sidecars and so
    /// on. The container of the node is named `node`. A change restarts one node at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<PodTemplate>,

    /// Labels for the StatefulSet, Services, ConfigMaps, Secrets, volume claims and so on. They do
    /// not replace those of the operator. Pods get theirs from `podTemplate`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,

    /// An address for each node, for Redis Cluster clients outside of Kubernetes. It can be changed
    /// at any time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_access: Option<ExternalAccess>,

    /// Any text, by convention the time. A change restarts one node at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub restarted_at: Option<String>,

    /// Whether the operator leaves the cluster as it is. It still updates the status, the
    /// PodDisruptionBudget, the Service for the leader, TLS, passwords and the retention of
    /// volumes.
    #[serde(default)]
    pub paused: bool,

    /// Whether all pods are stopped. The volumes keep the data.
    #[serde(default)]
    pub hibernated: bool,

    /// Takes one node out of service, for work on its machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maintenance: Option<Maintenance>,

    /// Whether the API server refuses to delete the FlinCluster and its namespace. It needs the
    /// admission policies that come with the definitions; the condition DeletionProtected says
    /// whether they exist.
    #[serde(default)]
    pub deletion_protection: bool,

    /// How replicas are moved between nodes. It can be changed at any time.
    #[serde(default)]
    pub rebalance: Rebalance,

    /// When an upgrade of the nodes is finalized. It can be changed at any time.
    #[serde(default)]
    pub upgrade: Upgrade,

    /// Use the volumes of an earlier cluster with this name, with their data. Without it, such
    /// volumes keep the cluster from forming (phase FoundExistingData).
    #[serde(default)]
    pub adopt: bool,

    /// The first data of a new cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<BootstrapSpec>,

    /// Follow the archive of another cluster with as many partitions, and refuse clients until a
    /// promotion. It works in a new cluster, and in a `demoted` one whose standby has taken over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<StandbySpec>,

    /// Whether the cluster refuses all clients, so that its standby can take over without losing a
    /// write. It keeps its data, and its archive goes on.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub demoted: bool,
}

impl FlinCluster {
    /// The backup that the cluster begins with.
    pub fn restore_from(&self) -> Option<&RestoreFrom> {
        self.spec.bootstrap.as_ref()?.restore_from.as_ref()
    }

    /// Whether a restore may be incomplete, so that nobody else may use the cluster.
    pub fn is_restoring(&self) -> bool {
        match self.status.as_ref().and_then(|status| status.restore.as_ref()) {
            Some(restore) => {
                !matches!(restore.phase, TransferPhase::Succeeded | TransferPhase::Skipped)
            }
            None => self.restore_from().is_some(),
        }
    }

    /// Whether it has the data of another cluster, and is not promoted.
    pub fn is_standby(&self) -> bool {
        let standby = self.status.as_ref().and_then(|status| status.standby.as_ref());
        standby
            .is_some_and(|it| !matches!(it.phase, StandbyPhase::Pending | StandbyPhase::Promoted))
    }

    /// The DNS names and IP addresses that the nodes advertise by `spec.externalAccess`.
    pub fn external_hosts(&self) -> BTreeSet<String> {
        let members = self.status.iter().flat_map(|status| &status.members);
        members
            .filter_map(|member| member.external_address.as_ref()?.rsplit_once(':'))
            .map(|(host, _)| host.trim_matches(['[', ']']).to_owned())
            .collect()
    }
}
