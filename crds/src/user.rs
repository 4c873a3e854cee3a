//! The resource FlinUser.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The desired state of a user. It logs in with the name of the FlinUser.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "flin.io",
    version = "v1alpha1",
    kind = "FlinUser",
    namespaced,
    status = "FlinUserStatus",
    derive = "PartialEq",
    doc = "A user of a FlinCluster, with its rights and a Secret for applications.",
    cel,
    validation = Rule::new("size(self.metadata.name) <= 63")
        .message("the name of a FlinUser may have at most 63 characters, because it becomes a \
                  label"),
    validation = Rule::new("!(self.metadata.name in ['default', 'flin-operator', 'flin-metrics'])")
        .message("the users default, flin-operator and flin-metrics are built in: choose another \
                  name")
)]
#[x_kube(
    validation = Rule::new("has(self.access) || has(self.rules)")
        .message("a user needs rights: set access to read, write or admin, or give rules"),
    validation = Rule::new("has(self.secretName) == has(oldSelf.secretName) && \
        (!has(self.secretName) || self.secretName == oldSelf.secretName)")
        .message("secretName is fixed when the user is created")
)]
#[serde(rename_all = "camelCase")]
pub struct FlinUserSpec {
    /// The FlinCluster of the user, in the same namespace. It cannot be changed.
    #[schemars(length(min = 1, max = 40))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("cluster is fixed: a user does not move to another cluster"))]
    pub cluster: String,

    /// Which commands it may use: `read`, `write` (which includes reading) or `admin`. Without it,
    /// only those of `rules`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<Access>,

    /// Glob patterns of the keys, queues and topics that it may use. An empty list allows none.
    #[serde(default = "everything")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 1024)))]
    pub keys: Vec<String>,

    /// Glob patterns of the channels that it may use. An empty list allows none.
    #[serde(default = "everything")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 1024)))]
    pub channels: Vec<String>,

    /// ACL rules as in Redis, which are applied last, for example `-flushdb`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 1024)))]
    pub rules: Vec<String>,

    /// The Secret that the operator creates, with `host`, `port`, `username`, `password`, `url`
    /// and, with TLS, `ca.crt`. The default is the name of the FlinUser. It cannot be changed. If
    /// `password.secretKeyRef` has the same name, `-credentials` is appended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub secret_name: Option<String>,

    /// The source and the rotation of the password.
    #[serde(default)]
    pub password: PasswordRotation,
}

fn everything() -> Vec<String> {
    vec!["*".to_owned()]
}

/// The role of a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Access {
    /// It reads data.
    Read,
    /// It reads and changes data.
    Write,
    /// It may use every command.
    Admin,
}

/// The source and the rotation of a password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct PasswordRotation {
    /// An existing Secret with the password, which the operator only reads. A change of it begins a
    /// rotation. Without it, the operator generates the password.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret_key_ref: Option<PasswordSecretKey>,

    /// Increase it to get a new password. A rotation waits until the one before has ended. It has
    /// no effect with `secretKeyRef`.
    #[schemars(range(min = 0))]
    pub generation: i32,

    /// For how many seconds after a rotation the previous password is valid, too. Then the
    /// connections that used it are closed.
    #[schemars(range(min = 0, max = 31536000))]
    pub grace_seconds: i32,
}

impl Default for PasswordRotation {
    fn default() -> Self {
        Self { secret_key_ref: None, generation: 0, grace_seconds: 86_400 }
    }
}

/// The key of a Secret that holds a password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PasswordSecretKey {
    /// The name of the Secret, in the same namespace.
    #[schemars(length(max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub name: String,

    /// The key. Line breaks at the end of its value are not a part of the password.
    #[serde(default = "password_key")]
    #[schemars(length(max = 253), regex(pattern = r"^[-._a-zA-Z0-9]+$"))]
    pub key: String,
}

fn password_key() -> String {
    "password".to_owned()
}

/// The observed state of a user.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FlinUserStatus {
    /// The generation of the spec that the status is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// The condition Ready.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,

    /// The Secret with its credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_name: Option<String>,

    /// The generation of the password in the Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_generation: Option<i32>,

    /// Until when the previous password is valid; absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_password_expires_at: Option<Time>,
}
