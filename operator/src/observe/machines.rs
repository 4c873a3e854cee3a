//! Reads the Kubernetes nodes that the pods run on, when the pods themselves do not provide the
//! zone or address.

use std::collections::{BTreeMap, BTreeSet};

use flin_crds::{ServiceType, names};
use futures::future::try_join_all;
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt;

use super::pods::Pod;
use super::{Observer, Result, read_if_allowed};

/// A Kubernetes node that a pod runs on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Machine {
    /// The Kubernetes node's zone.
    pub zone: Option<String>,
    /// The Kubernetes node's public IP address.
    pub external_ip: Option<String>,
}

impl Observer<'_> {
    pub(super) async fn machines(&self, pods: &[Pod]) -> Result<BTreeMap<String, Machine>> {
        let access = self.cluster.spec.external_access.as_ref();
        let needs_address = access.is_some_and(|external| {
            external.type_ == ServiceType::NodePort && external.host.is_none()
        });
        let needed = pods.iter().filter(|pod| needs_address || !pod.has_zone);
        let needed: BTreeSet<_> = needed.filter_map(|pod| pod.machine.as_deref()).collect();
        let reads = needed.into_iter().map(|name| read_if_allowed::<Node>(self.client, name));
        let machines = try_join_all(reads).await?.into_iter().flatten();
        Ok(machines.map(|machine| (machine.name_any(), parse(machine))).collect())
    }
}

fn parse(machine: Node) -> Machine {
    let zone = machine.labels().get(names::LABEL_ZONE).cloned();
    let addresses = machine.status.and_then(|status| status.addresses).unwrap_or_default();
    let external = addresses.into_iter().find(|address| address.type_ == "ExternalIP");
    Machine { zone, external_ip: external.map(|address| address.address) }
}
