//! Observes a cluster's current state: its objects, its pods and the Kubernetes nodes that they run
//! on, its volume claims and the report from its Flin nodes.

mod admission;
mod bootstrap_config;
mod claims;
mod endpoint;
mod machines;
mod obstacle;
mod optional_services;
mod passwords;
mod pods;
mod protection;
mod quota;
mod report;

pub(crate) use admission::try_pod;
pub use bootstrap_config::{
    Advertised, published_advertisements, published_bootstrap, published_phase,
};
pub use claims::VolumeClaim;
pub use endpoint::{ClusterAccess, find_cluster, read_cluster};
pub use machines::Machine;
pub use obstacle::Obstacle;
pub(crate) use obstacle::last_warning;
pub use passwords::{ObservedPasswords, SecretProblem};
pub use pods::Pod;
pub use protection::Protection;
pub use quota::QuotaUsage;
pub use report::{address, host_and_port};

use std::collections::BTreeMap;
use std::fmt::Debug;

use flin_crds::{BootstrapPhase, names};
use futures::try_join;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, Secret, Service, ServiceAccount};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::ListParams;
use kube::{Api, Client, Resource};
use serde::de::DeserializeOwned;

use crate::nodes::{ClusterEndpoint, Nodes, Report, Role};
use crate::requests::{Namespaced, kind_of};
use crate::validate::ValidatedCluster;

/// The current state of a cluster.
#[derive(Clone, Debug, Default)]
pub struct Observed {
    /// The pods' ServiceAccount.
    pub service_account: Option<ServiceAccount>,
    /// The Service that gives pods their DNS names.
    pub headless_service: Option<Service>,
    /// The Service for clients.
    pub client_service: Option<Service>,
    /// The leader Service.
    pub leader_service: Option<Service>,
    /// The ConfigMap with the nodes' bootstrap file.
    pub bootstrap_config: Option<ConfigMap>,
    /// The ConfigMap with the nodes' settings.
    pub config: Option<ConfigMap>,
    /// The PodDisruptionBudget.
    pub disruption_budget: Option<PodDisruptionBudget>,
    /// The nodes' StatefulSet.
    pub statefulset: Option<StatefulSet>,
    /// The Secret with the passwords.
    pub passwords: ObservedPasswords,
    /// The Secret with the operator's own password and the TLS state.
    pub internal_secret: Option<Secret>,
    /// The StatefulSet's pods, sorted by ordinal.
    pub pods: Vec<Pod>,
    /// The volume claims whose names match this cluster, sorted by ordinal.
    pub claims: Vec<VolumeClaim>,
    /// The StorageClass of the claims that need to grow, if that class does not allow volume
    /// expansion.
    pub fixed_size_class: Option<String>,
    /// The per-node Services, keyed by ordinal.
    pub external_services: BTreeMap<u32, Service>,
    /// The Kubernetes nodes whose zone or address is needed, keyed by name.
    pub machines: BTreeMap<String, Machine>,
    /// The nodes' report, if any node responded.
    pub report: Option<Report>,
    /// The problem that keeps a node from running, if any.
    pub obstacle: Option<Obstacle>,
    /// Whether `spec.deletionProtection` is enforced, or `None` if it is not set.
    pub protection: Option<Protection>,
}

/// The result of a read.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error while reading an object.
#[derive(Debug, thiserror::Error)]
#[error("read {kind} {name}")]
pub struct Error {
    /// The object's kind.
    pub kind: &'static str,
    /// The object's name or, for a list, the owner of the objects.
    pub name: String,
    /// The underlying error.
    pub source: kube::Error,
}

impl Error {
    fn new<K: Resource<DynamicType = ()>>(name: impl Into<String>, source: kube::Error) -> Self {
        Self { kind: kind_of::<K>(), name: name.into(), source }
    }
}

/// Reads the current state of a cluster.
///
/// # Errors
/// Returns an [`Error`] if reading from the API server fails. It is not an error if no node
/// responds. The report is `None` in that case.
pub async fn observe(
    client: &Client,
    nodes: &dyn Nodes,
    cluster: &ValidatedCluster,
) -> Result<Observed> {
    let observer = Observer { client, nodes, cluster };
    let at = observer.source();
    let name = &cluster.name;
    let mut found = Observed::default();

    (found.service_account, found.headless_service, found.client_service) = try_join!(
        read(at, name.clone()),
        read(at, names::headless_service(name)),
        read(at, name.clone()),
    )?;
    (found.bootstrap_config, found.config, found.disruption_budget, found.statefulset) = try_join!(
        read(at, names::bootstrap_config_map(name)),
        read(at, names::config_map(name)),
        read(at, name.clone()),
        read(at, names::statefulset(name)),
    )?;
    ((found.passwords, found.internal_secret), found.pods) = try_join!(
        passwords::read(at, name, &cluster.passwords, cluster.recorded.tls_mode),
        observer.pods(found.statefulset.as_ref())
    )?;
    (found.claims, (found.external_services, found.leader_service), found.machines) = try_join!(
        observer.claims(&found.pods),
        observer.optional_services(),
        observer.machines(&found.pods),
    )?;
    found.fixed_size_class = observer.fixed_size_class(&found.claims).await?;

    if let (Some(bootstrap), Some(credentials)) =
        (&cluster.bootstrap, found.passwords.credentials())
    {
        found.report = report::query(nodes, &bootstrap.cluster_id, credentials, &found.pods).await;
    }
    if let Some(report) = &found.report {
        pods::forget_past_disk_errors(&mut found.pods, report);
    }

    if cluster.spec.deletion_protection {
        found.protection = Some(protection::read(client).await?);
    }
    found.obstacle = observer.obstacle(&found).await?;
    Ok(found)
}

/// A reader that fetches the parts of [`Observed`] for one cluster.
struct Observer<'a> {
    client: &'a Client,
    nodes: &'a dyn Nodes,
    cluster: &'a ValidatedCluster,
}

impl Observer<'_> {
    fn source(&self) -> Source<'_> {
        (self.client, &self.cluster.namespace)
    }

    /// Returns the label that the cluster's objects carry.
    fn label(&self) -> (&str, &str) {
        (names::LABEL_CLUSTER, &self.cluster.name)
    }
}

impl Observed {
    /// Returns the metadata of the existing objects, each with its kind.
    pub fn objects(&self) -> impl Iterator<Item = (&'static str, &ObjectMeta)> {
        fn of<K: Namespaced>(object: Option<&K>) -> Option<(&'static str, &ObjectMeta)> {
            object.map(|object| (kind_of::<K>(), object.meta()))
        }

        [
            of(self.statefulset.as_ref()),
            of(self.client_service.as_ref()),
            of(self.headless_service.as_ref()),
            of(self.leader_service.as_ref()),
            of(self.bootstrap_config.as_ref()),
            of(self.config.as_ref()),
            of(self.disruption_budget.as_ref()),
            of(self.service_account.as_ref()),
        ]
        .into_iter()
        .flatten()
        .chain(self.external_services.values().map(|service| ("Service", &service.metadata)))
    }

    /// Returns the number of pods that the StatefulSet asks for.
    pub fn statefulset_replicas(&self) -> Option<u32> {
        u32::try_from(self.statefulset.as_ref()?.spec.replicas?).ok()
    }

    /// Returns whether the bootstrap file says that the cluster is formed.
    pub fn is_published_as_formed(&self) -> bool {
        self.bootstrap_config.as_ref().and_then(published_phase) == Some(BootstrapPhase::Formed)
    }

    /// Returns whether the named pod is ready.
    pub fn is_ready(&self, name: &str) -> bool {
        self.pods.iter().any(|pod| pod.name == name && pod.ready)
    }

    /// Returns the cluster's role, or `None` if no node has reported it.
    pub fn role(&self) -> Option<Role> {
        self.report.as_ref()?.role
    }

    /// Returns the id of the cluster that this demoted cluster has handed over to.
    pub fn successor(&self) -> Option<&str> {
        self.report.as_ref()?.successor.as_deref().filter(|_| self.role() == Some(Role::Demoted))
    }

    /// Returns the endpoint of the node that sent the report, for sending commands to the cluster
    /// with this id.
    pub fn endpoint(&self, cluster_id: &str) -> Option<ClusterEndpoint> {
        let address = self.report.as_ref()?.address.clone();
        let credentials = self.passwords.credentials()?.clone();
        Some(ClusterEndpoint { address, credentials, cluster_id: cluster_id.to_owned() })
    }

    /// Returns the number of ready pods.
    pub fn ready(&self) -> usize {
        self.pods.iter().filter(|pod| pod.ready).count()
    }
}

/// The client and the namespace to read from.
pub(crate) type Source<'a> = (&'a Client, &'a str);

pub(crate) async fn read<K: Namespaced>(
    (client, namespace): Source<'_>,
    name: String,
) -> Result<Option<K>> {
    let api = Api::<K>::namespaced(client.clone(), namespace);
    api.get_opt(&name).await.map_err(|source| Error::new::<K>(name, source))
}

/// Lists the objects that have the given `label` key and value, or all objects in the namespace if
/// it is `None`.
pub(crate) async fn list<K: Namespaced>(
    (client, namespace): Source<'_>,
    kind: &'static str,
    label: Option<(&str, &str)>,
) -> Result<Vec<K>> {
    let label_selector = label.map(|(key, value)| format!("{key}={value}"));
    let parameters = ListParams { label_selector, ..ListParams::default() };
    let all = Api::<K>::namespaced(client.clone(), namespace).list(&parameters).await;
    let name = format!("of {}", label.map_or(namespace, |(_, value)| value));
    all.map(|all| all.items).map_err(|source| Error { kind, name, source })
}

/// Reads a cluster-scoped object. Returns `None` if the operator only has namespaced permissions.
async fn read_if_allowed<K>(client: &Client, name: &str) -> Result<Option<K>>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned,
{
    match Api::<K>::all(client.clone()).get_opt(name).await {
        Err(kube::Error::Api(status)) if status.is_forbidden() => Ok(None),
        result => result.map_err(|source| Error::new::<K>(name, source)),
    }
}
