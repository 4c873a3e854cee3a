//! The Services that lead from outside to single nodes.

use std::collections::BTreeMap;

use flin_crds::names;
use k8s_openapi::api::core::v1::Service;
use kube::ResourceExt;

use super::{Error, Source, list, read as read_object};
use crate::validate::ValidatedCluster;

/// Reads them by ordinal, also those of other owners that have a name which the cluster needs.
pub(super) async fn read(
    at: Source<'_>,
    cluster: &ValidatedCluster,
) -> Result<BTreeMap<u32, Service>, Error> {
    let ordinal =
        |service: &Service| names::external_service_ordinal(&cluster.name, &service.name_any());
    let labelled = list::<Service>(at, "Services", Some(&cluster.name)).await?;
    let mut services: BTreeMap<_, _> =
        labelled.into_iter().filter_map(|service| Some((ordinal(&service)?, service))).collect();
    if cluster.external_access.is_none() {
        return Ok(services);
    }
    for ordinal in 0..cluster.replicas.max(cluster.recorded.replicas) {
        if !services.contains_key(&ordinal) {
            let name = names::external_service(&cluster.name, ordinal);
            let found = read_object(at, "Service", name).await?;
            services.extend(found.map(|service| (ordinal, service)));
        }
    }
    Ok(services)
}
