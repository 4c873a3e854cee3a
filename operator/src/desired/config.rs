//! Builds the ConfigMap with the settings that the nodes read at startup.

use flin_crds::{NodeSettings, names};
use k8s_openapi::api::core::v1::ConfigMap;
use serde::Serialize;
use serde_json::json;

use super::metadata;
use crate::plan::DesiredState;
use crate::pod_config::HTTP_AUTH_SETTING;
use crate::validate::ValidatedCluster;

pub(super) fn config(cluster: &ValidatedCluster, state: &DesiredState) -> ConfigMap {
    let mut file = toml(&state.pod_config.config);
    if state.pod_config.http_auth {
        file.push_str(HTTP_AUTH_SETTING);
    }
    if let Some(families) = &state.pod_config.key_families {
        file.push_str(&toml_line("key_families", families));
    }

    ConfigMap {
        metadata: metadata(cluster, names::config_map(&cluster.name)),
        data: Some([(names::CONFIG_FILE.to_owned(), file)].into()),
        ..ConfigMap::default()
    }
}

/// Renders the configuration file. It contains only the settings from the spec, because the node
/// has defaults for the rest.
fn toml(settings: &NodeSettings) -> String {
    let mut text = String::from("# Written by flin-operator from spec.config.\n");
    text.extend(settings.iter().map(|(key, value)| toml_line(key, value)));
    text
}

/// Renders one setting. The JSON form of a number, boolean or simple string is also valid TOML.
fn toml_line(key: &str, value: impl Serialize) -> String {
    format!("{key} = {}\n", json!(value))
}
