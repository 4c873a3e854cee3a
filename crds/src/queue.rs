//! The resource FlinQueue.

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::collection::{CollectionStatus, SECONDS_MAX};
use crate::defaults::number;
use crate::spec::RetainPolicy;

/// The desired state of a queue. Fields without a value have their defaults.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "flin.io",
    version = "v1alpha1",
    kind = "FlinQueue",
    shortname = "fq",
    namespaced,
    status = "FlinQueueStatus",
    derive = "PartialEq",
    doc = "A queue of a FlinCluster: messages that are leased and acknowledged.",
    cel
)]
#[x_kube(
    validation = Rule::new("has(self.queue) == has(oldSelf.queue) && (!has(self.queue) || \
        self.queue == oldSelf.queue)")
        .message("queue is fixed: make another FlinQueue for another queue"),
    validation = Rule::new("!self.dropOldest || self.maxLength > 0")
        .message("dropOldest needs a maxLength")
)]
#[serde(rename_all = "camelCase")]
pub struct FlinQueueSpec {
    /// The FlinCluster of the queue, in the same namespace. It cannot be changed.
    #[schemars(length(min = 1, max = 40))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("cluster is fixed: a queue does not move to another cluster"))]
    pub cluster: String,

    /// The key of the queue. The default is the name of the FlinQueue. It cannot be changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub queue: Option<String>,

    /// The number of partitions that the queue is spread over, for a higher throughput. Messages
    /// are ordered within each shard. It can be increased, but not decreased.
    #[serde(default = "number::<1>")]
    #[schemars(range(min = 1, max = 32))]
    #[x_kube(validation = Rule::new("self >= oldSelf").message("shards can grow but not shrink, because they may hold messages"))]
    pub shards: i32,

    /// The number of deliveries after which an unacknowledged message is dead; 0 for never.
    #[serde(default = "number::<16>")]
    #[schemars(range(min = 0))]
    pub max_deliveries: i32,

    /// The default length of a lease in seconds.
    #[serde(default = "number::<30>")]
    #[schemars(range(min = 1, max = SECONDS_MAX))]
    pub visibility_seconds: i32,

    /// The default time to live of messages in seconds; 0 for no limit.
    #[serde(default)]
    #[schemars(range(min = 0, max = SECONDS_MAX))]
    pub retention_seconds: i32,

    /// The highest number of messages, without dead ones; 0 for no limit.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub max_length: i64,

    /// What happens to a new message beyond `maxLength`: `false` rejects it, `true` drops the
    /// oldest message of the lowest priority for it.
    #[serde(default)]
    pub drop_oldest: bool,

    /// For how many seconds the queue remembers the deduplication id of a message.
    #[serde(default = "number::<300>")]
    #[schemars(range(min = 0, max = SECONDS_MAX))]
    pub deduplication_seconds: i32,

    /// The delay in seconds after the first delivery of a message has failed. It doubles with each
    /// further one.
    #[serde(default)]
    #[schemars(range(min = 0, max = SECONDS_MAX))]
    pub retry_delay_seconds: i32,

    /// The longest such delay in seconds.
    #[serde(default = "number::<900>")]
    #[schemars(range(min = 0, max = SECONDS_MAX))]
    pub retry_delay_max_seconds: i32,

    /// What happens to the queue when the FlinQueue is deleted: `Retain` keeps it in the cluster,
    /// `Delete` deletes it with all its messages.
    #[serde(default)]
    pub deletion_policy: RetainPolicy,
}

/// The observed state of a queue.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FlinQueueStatus {
    /// The status that queues and topics have in common.
    #[serde(flatten)]
    pub collection: CollectionStatus,

    /// The numbers of messages after the last reconcile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub messages: Option<MessagesStatus>,
}

/// The numbers of messages of a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MessagesStatus {
    /// Waiting messages.
    pub ready: i64,

    /// Messages that are leased by consumers.
    pub leased: i64,

    /// Messages that are delivered later.
    pub delayed: i64,

    /// Dead messages, which reached `maxDeliveries`.
    pub dead: i64,
}
