//! Properties of the Kubernetes cluster that affect how pods must be configured.

use std::env;

use kube::Client;

/// The API group of OpenShift's security context constraints.
const OPENSHIFT_SECURITY_GROUP: &str = "security.openshift.io";

/// The properties of the Kubernetes cluster that the operator detects at startup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Platform {
    /// Whether an admission controller assigns user and group ids to pods and rejects any other
    /// ids, as on OpenShift.
    pub assigns_user_ids: bool,
    /// Whether Services get IPv6 addresses by default, or pods have an IPv6 address in addition to
    /// their IPv4 address.
    pub ipv6: bool,
}

impl Platform {
    /// Detects the platform.
    ///
    /// # Errors
    /// Fails if the API server's API groups cannot be listed.
    pub async fn detect(client: &Client) -> Result<Self, kube::Error> {
        let groups = client.list_api_groups().await?.groups;
        Ok(Self {
            assigns_user_ids: groups.iter().any(|group| group.name == OPENSHIFT_SECURITY_GROUP),
            ipv6: ["KUBERNETES_SERVICE_HOST", "POD_IPS"]
                .iter()
                .any(|name| env::var(name).is_ok_and(|ips| ips.contains(':'))),
        })
    }
}
