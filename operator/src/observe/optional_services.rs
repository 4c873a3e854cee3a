//! The Services that only some clusters have: those that lead from outside to single nodes, and the
//! one for the leader.

use std::collections::BTreeMap;

use flin_crds::names;
use k8s_openapi::api::core::v1::Service;
use kube::ResourceExt;

use super::{Error, Source, list, read as read_object};
use crate::validate::ValidatedCluster;

/// Reads the external Services by ordinal, and the one for the leader. Services of other owners are
/// included if they have a name which the cluster needs.
pub(super) async fn read(
    at: Source<'_>,
    cluster: &ValidatedCluster,
) -> Result<(BTreeMap<u32, Service>, Option<Service>), Error> {
    let labelled = list::<Service>(at, "Services", Some(&cluster.name)).await?;
    let leader = read_leader(at, cluster, &labelled).await?;
    Ok((read_external(at, cluster, labelled).await?, leader))
}

async fn read_leader(
    at: Source<'_>,
    cluster: &ValidatedCluster,
    labelled: &[Service],
) -> Result<Option<Service>, Error> {
    let name = names::leader_service(&cluster.name);
    let is_ours = |service: &&Service| {
        service.name_any() == name
            && service.owner_references().iter().any(|owner| owner.uid == cluster.owner.uid)
    };
    match labelled.iter().find(is_ours) {
        None if cluster.service.leader => read_object(at, name).await,
        ours => Ok(ours.cloned()),
    }
}

async fn read_external(
    at: Source<'_>,
    cluster: &ValidatedCluster,
    labelled: Vec<Service>,
) -> Result<BTreeMap<u32, Service>, Error> {
    let ordinal =
        |service: &Service| names::external_service_ordinal(&cluster.name, &service.name_any());
    let mut services: BTreeMap<_, _> =
        labelled.into_iter().filter_map(|service| Some((ordinal(&service)?, service))).collect();
    if cluster.external_access.is_none() {
        return Ok(services);
    }
    for ordinal in 0..cluster.replicas.max(cluster.recorded.replicas) {
        if !services.contains_key(&ordinal) {
            let name = names::external_service(&cluster.name, ordinal);
            let found = read_object(at, name).await?;
            services.extend(found.map(|service| (ordinal, service)));
        }
    }
    Ok(services)
}
