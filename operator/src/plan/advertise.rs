//! Plans the values that nodes advertise but cannot discover themselves: their address outside
//! Kubernetes, and their zone if their pod has no zone label. A Kubernetes node without a zone
//! counts as a zone of its own. Nodes read both values from a file while they are running.

use std::collections::BTreeMap;

use flin_crds::{ExternalAccess, ServiceType, names};
use k8s_openapi::api::core::v1::Service;

use super::input::PlanInput;
use crate::observe::{Advertised, host_and_port, published_advertisements};
use crate::units::join_names;

/// The plan for what the nodes advertise.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Advertisements {
    /// The contents of the file, keyed by node name.
    pub nodes: BTreeMap<String, Advertised>,
    /// The external addresses to record in the status, keyed by node name. Certificates take their
    /// host names from the status.
    pub addresses: BTreeMap<String, String>,
    /// The nodes whose external address is not in the file yet.
    pending: Vec<String>,
}

impl Advertisements {
    /// Describes which nodes are still waiting for their external address.
    pub fn progress(&self) -> Option<String> {
        let names = join_names(&self.pending);
        (!self.pending.is_empty()).then(|| format!("waiting for the external address of {names}"))
    }
}

pub(super) fn plan(input: PlanInput<'_>, replicas: u32) -> Advertisements {
    let PlanInput { cluster, observed, .. } = input;
    let published = observed.bootstrap_config.as_ref().and_then(published_advertisements);
    let mut published = published.unwrap_or_default();
    let mut plan = Advertisements::default();

    for ordinal in 0..replicas {
        let name = names::pod(&cluster.name, ordinal);
        let pod = observed.pods.iter().find(|pod| pod.ordinal == ordinal);
        let machine = pod.and_then(|pod| observed.machines.get(pod.machine.as_ref()?));

        // Start from the published values, so that a node whose pod is restarting neither falls
        // back to its internal address nor loses its zone.
        let Advertised { mut client_address, zone } = published.remove(&name).unwrap_or_default();
        let zone = match pod.and_then(|pod| Some((pod.has_zone, pod.machine.clone()?))) {
            Some((true, _)) => None,
            Some((false, machine_name)) => {
                machine.and_then(|known| known.zone.clone()).or(Some(machine_name))
            }
            None => zone,
        };

        let mut upcoming = None;
        match &cluster.spec.external_access {
            _ if cluster.spec.paused => {}
            None => client_address = None,
            Some(access) => {
                let public_ip = machine.and_then(|machine| machine.external_ip.clone());
                let machine_ip = public_ip.or_else(|| pod?.host_ip.clone());
                let service = observed.external_services.get(&ordinal);
                let found = service.and_then(|service| address(access, &name, service, machine_ip));
                upcoming = found.as_ref().map(|(host, port)| host_and_port(host, *port));
                // Advertise a host only after it is in the status, and therefore in the
                // certificate.
                if found.is_some_and(|(host, _)| cluster.external_hosts.contains(&host)) {
                    client_address.clone_from(&upcoming);
                } else {
                    plan.pending.push(name.clone());
                }
            }
        }

        plan.addresses
            .extend(upcoming.or(client_address.clone()).map(|endpoint| (name.clone(), endpoint)));
        plan.nodes.insert(name, Advertised { client_address, zone });
    }

    plan.nodes.retain(|_, advertised| *advertised != Advertised::default());
    plan
}

/// Returns the host and port at which clients can reach `service`, once Kubernetes has assigned
/// them.
fn address(
    access: &ExternalAccess,
    node: &str,
    service: &Service,
    machine_ip: Option<String>,
) -> Option<(String, i32)> {
    let port = service.spec.as_ref()?.ports.as_ref()?.first()?;
    let named =
        access.host.as_ref().map(|host| host.replace(ExternalAccess::NODE_PLACEHOLDER, node));

    let (host, port) = match access.type_ {
        ServiceType::ClusterIP => (named, port.port),
        ServiceType::NodePort => (named.or(machine_ip), port.node_port?),
        ServiceType::LoadBalancer => {
            let balancer = service.status.as_ref()?.load_balancer.as_ref()?;
            let ingress = balancer.ingress.as_ref()?.first()?.clone();
            (named.or(ingress.hostname).or(ingress.ip), port.port)
        }
    };
    Some((host?, port))
}
