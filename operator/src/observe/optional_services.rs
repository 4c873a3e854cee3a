//! Reads the Services that only some clusters have: the external per-node Services and the leader
//! Service.

use std::collections::BTreeMap;

use flin_crds::names;
use k8s_openapi::api::core::v1::Service;
use kube::ResourceExt;

use super::{Observer, Result, list, read};

type ByOrdinal = BTreeMap<u32, Service>;

impl Observer<'_> {
    /// Reads the external Services, keyed by ordinal, and the leader Service. Services with other
    /// owners are included if they occupy a name that the cluster needs.
    pub(super) async fn optional_services(&self) -> Result<(ByOrdinal, Option<Service>)> {
        let labelled = list::<Service>(self.source(), "Services", Some(self.label())).await?;
        let leader = self.leader_service(&labelled).await?;
        Ok((self.external_services(labelled).await?, leader))
    }

    async fn leader_service(&self, labelled: &[Service]) -> Result<Option<Service>> {
        let name = names::leader_service(&self.cluster.name);
        let is_ours = |service: &&Service| {
            let mut owners = service.owner_references().iter();
            service.name_any() == name && owners.any(|owner| owner.uid == self.cluster.owner.uid)
        };
        match labelled.iter().find(is_ours) {
            None if self.cluster.spec.service.leader => read(self.source(), name).await,
            ours => Ok(ours.cloned()),
        }
    }

    async fn external_services(&self, labelled: Vec<Service>) -> Result<ByOrdinal> {
        let cluster = self.cluster;
        let ordinal =
            |service: &Service| names::external_service_ordinal(&cluster.name, &service.name_any());
        let external =
            labelled.into_iter().filter_map(|service| Some((ordinal(&service)?, service)));
        let mut services: ByOrdinal = external.collect();
        if cluster.spec.external_access.is_none() {
            return Ok(services);
        }

        // Also look for unlabelled Services that occupy the names that the cluster needs.
        for ordinal in 0..cluster.replicas.max(cluster.recorded.replicas) {
            if !services.contains_key(&ordinal) {
                let name = names::external_service(&cluster.name, ordinal);
                let found = read(self.source(), name).await?;
                services.extend(found.map(|service| (ordinal, service)));
            }
        }
        Ok(services)
    }
}
