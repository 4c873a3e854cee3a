//! TLS and the metrics endpoint of a FlinCluster: spec and status.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::defaults::number;

/// TLS on all ports.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new("!has(self.secretName) || !has(self.extraNames)")
        .message("tls.extraNames is for the operator's certificate: with tls.secretName, add the \
                  names to your own")
)]
#[serde(rename_all = "camelCase")]
pub struct Tls {
    /// `Required` accepts only TLS, `Optional` also plain connections, `"Off"` only plain ones.
    /// YAML needs the quotes around the last.
    pub mode: TlsMode,

    /// The name of a Secret with `tls.crt`, `tls.key` and `ca.crt`, as cert-manager writes it. By
    /// default the operator issues and renews the certificate with a CA of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,

    /// More DNS names and IP addresses for the operator's certificate, such as those of a load
    /// balancer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 32),
        inner(length(max = 253), regex(pattern = r"^(\*\.)?[-a-z0-9.:]+$"))
    )]
    pub extra_names: Vec<String>,

    /// Increase it to replace the operator's CA.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub ca_generation: i32,

    /// For how many seconds a new CA is published to clients before the nodes use it.
    #[serde(default = "number::<DEFAULT_CA_GRACE_SECONDS>")]
    #[schemars(range(min = 0, max = 1209600))]
    pub ca_grace_seconds: i32,
}

impl Default for Tls {
    fn default() -> Self {
        Self {
            mode: TlsMode::Off,
            secret_name: None,
            extra_names: Vec::new(),
            ca_generation: 0,
            ca_grace_seconds: DEFAULT_CA_GRACE_SECONDS,
        }
    }
}

const DEFAULT_CA_GRACE_SECONDS: i32 = 604_800;

/// Which connections the nodes accept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TlsMode {
    /// Plain ones.
    #[default]
    Off,
    /// Plain ones and TLS.
    Optional,
    /// TLS.
    Required,
}

/// The metrics endpoint of the nodes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MetricsEndpoint {
    /// Whether port 6382 asks for credentials, except on `/healthz` and `/readyz`, and is left out
    /// of the Service for clients. The Secret `<name>-metrics` has credentials.
    pub authentication: bool,
}

/// What the operator has given to the nodes. The condition TLSReady says whether all use it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TlsStatus {
    /// The mode. It reaches that of the spec step by step.
    pub mode: TlsMode,

    /// Whether all nodes accept TLS, so that backups and the Secrets of users switch to it.
    #[serde(default)]
    pub available: bool,

    /// When the certificate of the nodes expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_expires_at: Option<Time>,

    /// When its CA expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_expires_at: Option<Time>,
}
