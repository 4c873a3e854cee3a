//! The spec and status types for a FlinCluster's TLS and metrics endpoint.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::defaults::number;

/// The TLS settings.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new("!has(self.secretName) || !has(self.extraNames)")
        .message("tls.extraNames is for the operator's certificate: with tls.secretName, add the \
                  names to your own")
)]
#[serde(rename_all = "camelCase")]
pub struct Tls {
    /// `Internal` uses TLS between nodes and from the operator, and lets clients choose. `Required`
    /// accepts only TLS. `Optional` accepts both on every port, and gives FlinUsers a TLS URL.
    /// `"Off"` accepts only plaintext, and must be quoted in YAML.
    pub mode: TlsMode,

    /// The name of a Secret with `tls.crt`, `tls.key` and `ca.crt`, as written by cert-manager. By
    /// default, the operator issues and renews the certificate with its own CA.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,

    /// The name of a Secret with `tls.crt` and `tls.key` for public names, such as one from an ACME
    /// issuer. Clients that connect by one of those names receive this certificate, and all other
    /// connections are unaffected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub public_secret_name: Option<String>,

    /// Additional DNS names and IP addresses for the operator-issued certificate, such as a load
    /// balancer's.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 32),
        inner(length(max = 253), regex(pattern = r"^(\*\.)?[-a-z0-9.:]+$"))
    )]
    pub extra_names: Vec<String>,

    /// Increase this to replace the operator's CA.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub ca_generation: i32,

    /// How long a new CA is published to clients before the nodes use it, in seconds.
    #[serde(default = "number::<DEFAULT_CA_GRACE_SECONDS>")]
    #[schemars(range(min = 0, max = 1209600))]
    pub ca_grace_seconds: i32,
}

impl Default for Tls {
    fn default() -> Self {
        Self {
            mode: TlsMode::Internal,
            secret_name: None,
            public_secret_name: None,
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
    /// Plaintext only.
    #[default]
    Off,
    /// Plaintext and TLS.
    Optional,
    /// TLS only between nodes, and both plaintext and TLS for clients.
    Internal,
    /// TLS only.
    Required,
}

impl TlsMode {
    /// Returns whether a spec with this mode tells applications and Prometheus to use TLS.
    pub fn is_for_applications(self) -> bool {
        matches!(self, Self::Optional | Self::Required)
    }
}

/// The metrics endpoint of the nodes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MetricsEndpoint {
    /// Whether port 6382 requires credentials (except for the health checks) and is omitted
    /// from the client Service. The credentials are in the Secret `<name>-metrics`.
    pub authentication: bool,
}

/// The TLS configuration given to the nodes. The TLSReady condition shows whether all nodes use it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TlsStatus {
    /// The current mode. It moves toward the spec's mode in steps.
    pub mode: TlsMode,

    /// Whether all nodes accept TLS. Once they do, the operator and its pods use only TLS.
    #[serde(default)]
    pub available: bool,

    /// When the nodes' certificate expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_expires_at: Option<Time>,

    /// When the CA expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_expires_at: Option<Time>,

    /// When the certificate from `spec.tls.publicSecretName` expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_certificate_expires_at: Option<Time>,

    /// The names that the certificate from `spec.tls.publicSecretName` covers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub public_names: Vec<String>,
}
