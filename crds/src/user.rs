//! The FlinUser resource.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The desired state of a user. The username is the FlinUser's name.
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
    /// The user's FlinCluster, in the same namespace. Cannot be changed.
    #[schemars(length(min = 1, max = 40))]
    #[x_kube(validation = Rule::new("self == oldSelf").message(
        "cluster is fixed: a user does not move to another cluster"
    ))]
    pub cluster: String,

    /// The commands the user may run: `read`, `write` (includes reading) or `admin`. If unset, only
    /// `rules` grant commands.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<Access>,

    /// Glob patterns for the keys, queues and topics the user may access. An empty list allows
    /// none.
    #[serde(default = "everything")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 1024)))]
    pub keys: Vec<String>,

    /// Glob patterns for the channels the user may access. An empty list allows none.
    #[serde(default = "everything")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 1024)))]
    pub channels: Vec<String>,

    /// Redis-style ACL rules, such as `-flushdb`. They are applied last.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 1024)))]
    pub rules: Vec<String>,

    /// The Secret that the operator creates, containing `host`, `port`, `username`, `password`,
    /// `url` and, if the URL uses TLS, `ca.crt`. Defaults to the FlinUser's name. Cannot be
    /// changed. If `password.secretKeyRef` has the same name, `-credentials` is appended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub secret_name: Option<String>,

    /// Annotations for the user's Secret. Can be changed or removed at any time.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub secret_annotations: BTreeMap<String, String>,

    /// The password's source and rotation.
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
    /// May read data.
    Read,
    /// May read and change data.
    Write,
    /// May run every command.
    Admin,
}

/// A password's source and rotation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct PasswordRotation {
    /// An existing Secret that holds the password. The operator only reads it, and changing it
    /// starts a rotation. If unset, the operator generates the password.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret_key_ref: Option<PasswordSecretKey>,

    /// Increase this to generate a new password. A rotation waits for the previous one to finish.
    /// Has no effect with `secretKeyRef`.
    #[schemars(range(min = 0))]
    pub generation: i32,

    /// How long the previous password stays valid after a rotation, in seconds. Connections that
    /// used it are then closed.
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

    /// The key. Trailing line breaks in its value are not part of the password.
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
    /// The spec generation that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// The Ready condition.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,

    /// The Secret with the user's credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_name: Option<String>,

    /// The generation of the password in the Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_generation: Option<i32>,

    /// When the previous password expires. Absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_password_expires_at: Option<Time>,
}
