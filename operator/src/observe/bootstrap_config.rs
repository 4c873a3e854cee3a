//! Reads the bootstrap ConfigMap as it is currently published to the nodes.

use std::collections::BTreeMap;

use flin_crds::{Bootstrap, BootstrapPhase, names};
use k8s_openapi::api::core::v1::ConfigMap;
use serde::{Deserialize, Serialize};

/// The values that a node is told to advertise.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Advertised {
    /// The node's address for Redis Cluster clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_address: Option<String>,
    /// The node's zone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
}

/// Returns the parsed bootstrap file, or `None` if it cannot be read.
pub fn published_bootstrap(config: &ConfigMap) -> Option<Bootstrap> {
    serde_json::from_str(config.data.as_ref()?.get(names::BOOTSTRAP_FILE)?).ok()
}

/// Returns the phase in the bootstrap file, or `None` if it cannot be read.
pub fn published_phase(config: &ConfigMap) -> Option<BootstrapPhase> {
    published_bootstrap(config).map(|bootstrap| bootstrap.phase)
}

/// Returns the values that the nodes are told to advertise, keyed by node name.
pub fn published_advertisements(config: &ConfigMap) -> Option<BTreeMap<String, Advertised>> {
    serde_json::from_str(config.data.as_ref()?.get(names::ADVERTISE_FILE)?).ok()
}
