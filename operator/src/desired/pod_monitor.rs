//! Builds the PodMonitor, which tells the Prometheus Operator how to scrape the nodes.

use std::collections::BTreeMap;

use flin_crds::names;
use k8s_openapi::NamespaceResourceScope;
use kube::core::{ObjectMeta, TypeMeta};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::metadata;
use crate::validate::ValidatedCluster;

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct PodMonitor {
    #[serde(flatten)]
    types: TypeMeta,
    metadata: ObjectMeta,
    spec: Value,
}

/// The security that the nodes' HTTP port requires.
#[derive(Clone, Copy)]
pub(crate) struct ScrapeSecurity {
    pub(crate) tls: bool,
    pub(crate) password: bool,
}

pub(crate) fn pod_monitor(
    cluster: &ValidatedCluster,
    labels: &BTreeMap<String, String>,
    security: ScrapeSecurity,
) -> PodMonitor {
    let secret = |key| json!({"name": names::metrics(&cluster.name), "key": key});
    let mut endpoint = json!({
        "port": "http",
        "relabelings": [
            // A sidecar may have a port with the same name.
            {
                "action": "keep",
                "sourceLabels": ["__meta_kubernetes_pod_container_name"],
                "regex": names::CONTAINER_NODE,
            },
            {"action": "replace", "targetLabel": "flin_cluster", "replacement": cluster.name},
            // Unlike its address, a pod's name survives a restart.
            {
                "action": "replace",
                "targetLabel": "instance",
                "sourceLabels": ["__meta_kubernetes_pod_name"],
            },
        ],
    });

    if security.tls {
        let host = names::service_host(&cluster.name, &cluster.namespace);
        endpoint["scheme"] = "https".into();
        endpoint["tlsConfig"] =
            json!({"ca": {"secret": secret(flin_tls::CA_FILE)}, "serverName": host});
    }
    if security.password {
        endpoint["basicAuth"] =
            json!({"username": secret("username"), "password": secret("password")});
    }

    let mut metadata = metadata(cluster, names::metrics(&cluster.name));
    metadata.labels.get_or_insert_default().extend(labels.clone());
    let selector = json!({"matchLabels": names::selector(&cluster.name)});
    let spec = json!({"selector": selector, "podMetricsEndpoints": [endpoint]});
    PodMonitor { types: TypeMeta::resource::<PodMonitor>(), metadata, spec }
}

impl k8s_openapi::Resource for PodMonitor {
    const API_VERSION: &str = "monitoring.coreos.com/v1";
    const GROUP: &str = "monitoring.coreos.com";
    const KIND: &str = "PodMonitor";
    const VERSION: &str = "v1";
    const URL_PATH_SEGMENT: &str = "podmonitors";
    type Scope = NamespaceResourceScope;
}

impl k8s_openapi::Metadata for PodMonitor {
    type Ty = ObjectMeta;

    fn metadata(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn metadata_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}
