//! The FlinTopic resource.

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::collection::{CollectionStatus, SECONDS_MAX};
use crate::spec::RetainPolicy;

/// The desired state of a topic. Unset fields use their defaults.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "flin.io",
    version = "v1alpha1",
    kind = "FlinTopic",
    shortname = "ft",
    namespaced,
    status = "FlinTopicStatus",
    derive = "PartialEq",
    doc = "A topic of a FlinCluster: a stream in several shards, with consumer groups.",
    cel
)]
#[x_kube(
    validation = Rule::new("has(self.topic) == has(oldSelf.topic) && (!has(self.topic) || \
        self.topic == oldSelf.topic)")
        .message("topic is fixed: make another FlinTopic for another topic")
)]
#[serde(rename_all = "camelCase")]
pub struct FlinTopicSpec {
    /// The topic's FlinCluster, in the same namespace. Cannot be changed.
    #[schemars(length(min = 1, max = 40))]
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "cluster is fixed: a topic does not move to another cluster"
    ))]
    pub cluster: String,

    /// The topic's key. Defaults to the FlinTopic's name. Cannot be changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub topic: Option<String>,

    /// The number of shards, which limits how many members of a consumer group can read
    /// concurrently. Cannot be changed.
    #[schemars(range(min = 1, max = 256))]
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "shards is fixed: entries with the same key must stay in the same shard"
    ))]
    pub shards: i32,

    /// The approximate number of entries that each shard keeps, or 0 for no limit.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub max_length: i64,

    /// The approximate size in bytes of the entries that each shard keeps, or 0 for no limit.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub max_bytes: i64,

    /// How long entries are kept in seconds, or 0 for no limit.
    #[serde(default)]
    #[schemars(range(min = 0, max = SECONDS_MAX))]
    pub retention_seconds: i32,

    /// Whether each shard keeps only the latest entry for each key. Entries without a key are kept.
    #[serde(default)]
    pub compact: bool,

    /// What happens to the topic when the FlinTopic is deleted. `Retain` keeps it in the cluster,
    /// and `Delete` deletes it with all its entries and groups.
    #[serde(default)]
    pub deletion_policy: RetainPolicy,
}

/// The observed state of a topic.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FlinTopicStatus {
    /// The status fields shared by queues and topics.
    #[serde(flatten)]
    pub collection: CollectionStatus,

    /// The number of entries in all shards as of the last reconcile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entries: Option<i64>,

    /// The entries' approximate size in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<i64>,

    /// The number of unread entries for the slowest group. Absent if there are no groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<i64>,

    /// The first 100 consumer groups, by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub groups: Vec<GroupStatus>,
}

/// A consumer group of a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GroupStatus {
    /// The group's name.
    pub name: String,

    /// The number of members.
    pub members: i32,

    /// The number of entries left to read.
    pub lag: i64,
}
