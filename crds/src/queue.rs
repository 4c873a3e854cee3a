//! The FlinQueue resource.

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::collection::{CollectionStatus, SECONDS_MAX};
use crate::defaults::number;
use crate::spec::RetainPolicy;

/// The default of [`FlinQueueSpec::retry_delay_seconds`].
const DEFAULT_RETRY_DELAY_SECONDS: i32 = 1;

/// The desired state of a queue. Unset fields use their defaults.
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
        .message("dropOldest needs a maxLength"),
    validation = Rule::new("self.maxLeased == 0 || self.maxLeased >= self.shards")
        .message("maxLeased must be 0 or at least shards, because the shards divide it evenly")
)]
#[serde(rename_all = "camelCase")]
pub struct FlinQueueSpec {
    /// The queue's FlinCluster, in the same namespace. Cannot be changed.
    #[schemars(length(min = 1, max = 40))]
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "cluster is fixed: a queue does not move to another cluster"
    ))]
    pub cluster: String,

    /// The queue's key. Defaults to the FlinQueue's name. Cannot be changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub queue: Option<String>,

    /// The number of partitions that the queue is spread over, for higher throughput. Messages are
    /// ordered within each shard. Can be increased but not decreased.
    #[serde(default = "number::<1>")]
    #[schemars(range(min = 1, max = 32))]
    #[x_kube(validation = Rule::new("self >= oldSelf").message(
        "shards can grow but not shrink, because they may hold messages"
    ))]
    pub shards: i32,

    /// The number of deliveries after which an unacknowledged message becomes a dead letter, or 0
    /// for never.
    #[serde(default = "number::<16>")]
    #[schemars(range(min = 0))]
    pub max_deliveries: i32,

    /// The default lease duration in seconds.
    #[serde(default = "number::<30>")]
    #[schemars(range(min = 1, max = SECONDS_MAX))]
    pub visibility_seconds: i32,

    /// The default message time to live in seconds, or 0 for no limit.
    #[serde(default)]
    #[schemars(range(min = 0, max = SECONDS_MAX))]
    pub retention_seconds: i32,

    /// The maximum number of messages, excluding dead letters, or 0 for no limit.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub max_length: i64,

    /// How a new message is handled at `maxLength`. `false` rejects it, and `true` drops the oldest
    /// lowest-priority message instead.
    #[serde(default)]
    pub drop_oldest: bool,

    /// How long the queue remembers a message's deduplication id, in seconds.
    #[serde(default = "number::<300>")]
    #[schemars(range(min = 0, max = SECONDS_MAX))]
    pub deduplication_seconds: i32,

    /// The retry delay in seconds after a message's first failed delivery. It doubles with each
    /// further failure.
    #[serde(default = "number::<DEFAULT_RETRY_DELAY_SECONDS>")]
    #[schemars(range(min = 0, max = SECONDS_MAX))]
    pub retry_delay_seconds: i32,

    /// The maximum retry delay in seconds.
    #[serde(default = "number::<900>")]
    #[schemars(range(min = 0, max = SECONDS_MAX))]
    pub retry_delay_max_seconds: i32,

    /// Whether consumers receive no messages. Producers can still push. While this field is unset,
    /// the queue can be paused and resumed by other means. Removing `paused: true` resumes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<bool>,

    /// The maximum number of messages that are leased at the same time across all consumers, or 0
    /// for no limit. Each shard gets an equal share, rounded down.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub max_leased: i32,

    /// How long dead letters are kept, in seconds, or 0 for no limit.
    #[serde(default)]
    #[schemars(range(min = 0, max = SECONDS_MAX))]
    pub dead_letter_retention_seconds: i32,

    /// The default time limit of each delivery in seconds, or 0 for no limit. A lease is never
    /// extended beyond this limit.
    #[serde(default)]
    #[schemars(range(min = 0, max = SECONDS_MAX))]
    pub timeout_seconds: i32,

    /// Pushes a message periodically.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<QueueSchedule>,

    /// What happens to the queue when the FlinQueue is deleted. `Retain` keeps it in the cluster,
    /// and `Delete` deletes it with all its messages.
    #[serde(default)]
    pub deletion_policy: RetainPolicy,
}

/// A message that a queue pushes to itself periodically.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct QueueSchedule {
    /// A cron expression in UTC, such as `*/5 * * * *` or `@daily`. It has five fields, or six with
    /// leading seconds.
    #[schemars(length(min = 1, max = 256), regex(pattern = r"\S"))]
    pub cron: String,

    /// The message's payload, at most 64 KiB.
    #[serde(default)]
    #[schemars(length(max = 65_536))]
    pub payload: String,
}

/// The observed state of a queue.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FlinQueueStatus {
    /// The status fields shared by queues and topics.
    #[serde(flatten)]
    pub collection: CollectionStatus,

    /// The message counts as of the last reconcile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub messages: Option<MessagesStatus>,

    /// Whether `spec.paused` has paused the queue. If so, the operator resumes the queue when that
    /// field is removed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused_by_spec: bool,
}

/// A queue's message counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MessagesStatus {
    /// Messages waiting for delivery.
    pub ready: i64,

    /// Messages leased by consumers.
    pub leased: i64,

    /// Messages scheduled for later delivery.
    pub delayed: i64,

    /// Dead letters, which have reached `maxDeliveries`.
    pub dead: i64,
}
