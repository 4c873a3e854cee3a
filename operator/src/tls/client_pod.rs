//! Configures the `flin` client in an operator-created pod to connect to its cluster.

use flin_crds::{FlinCluster, names};
use flin_tls::CA_FILE;
use k8s_openapi::api::core::v1::PodSpec;
use kube::ResourceExt;

use crate::object_parts::{mount, projected_volume, variable};
use crate::requests::namespace_of;
use crate::secrets::projection;

const VOLUME: &str = "credentials";
const DIRECTORY: &str = "/etc/flin/credentials";

/// Gives all containers the cluster's address, its CA and the operator's login. The operator's own
/// user is used because, unlike `default`, users cannot restrict it or change its password.
pub fn connect_pod(pod: &mut PodSpec, cluster: &FlinCluster) {
    let name = cluster.name_any();
    // Use the headless Service, because the client Service has no endpoints during a restore.
    let host = names::service_host(&names::headless_service(&name), namespace_of(cluster));
    let password = names::SECRET_OPERATOR_PASSWORD;
    let mut sources = vec![projection(&names::internal_secret(&name), &[password], false)];
    let mut variables = vec![
        variable("FLIN_ADDRESS", format!("{host}:{}", names::PORT_GRPC)),
        variable("FLIN_USER", names::OPERATOR),
        variable("FLIN_CLIENT_PASSWORD_FILE", format!("{DIRECTORY}/{password}")),
    ];

    if cluster.status.iter().flat_map(|status| &status.tls).any(|tls| tls.available) {
        sources.push(projection(&names::ca_secret(&name), &[CA_FILE], false));
        variables.push(variable("FLIN_CA_FILE", format!("{DIRECTORY}/{CA_FILE}")));
    }

    pod.volumes.get_or_insert_default().push(projected_volume(VOLUME, sources, None));
    for container in &mut pod.containers {
        container.env.get_or_insert_default().extend(variables.iter().cloned());
        container.volume_mounts.get_or_insert_default().push(mount(VOLUME, DIRECTORY, true));
    }
}
