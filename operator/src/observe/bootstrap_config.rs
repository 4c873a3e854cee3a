//! The ConfigMap with the bootstrap file, as nodes read it now.

use std::collections::BTreeMap;

use flin_crds::{Bootstrap, BootstrapPhase, names};
use k8s_openapi::api::core::v1::ConfigMap;
use serde::{Deserialize, Serialize};

/// What a node is told to advertise.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Advertised {
    /// Its address for Redis Cluster clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_address: Option<String>,
    /// Its zone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
}

/// The bootstrap file; `None` if it cannot be read.
pub fn published_bootstrap(config: &ConfigMap) -> Option<Bootstrap> {
    serde_json::from_str(config.data.as_ref()?.get(names::BOOTSTRAP_FILE)?).ok()
}

/// The phase in the bootstrap file; `None` if it cannot be read.
pub fn published_phase(config: &ConfigMap) -> Option<BootstrapPhase> {
    published_bootstrap(config).map(|bootstrap| bootstrap.phase)
}

/// What nodes are told to advertise, by name.
pub fn published_advertisements(config: &ConfigMap) -> Option<BTreeMap<String, Advertised>> {
    serde_json::from_str(config.data.as_ref()?.get(names::ADVERTISE_FILE)?).ok()
}
