//! Builds the pod that runs `flin backup`. The pod uses the same image, user and scheduling
//! constraints as the Flin nodes.

use std::collections::BTreeMap;

use flin_crds::{BackupStore, FlinCluster, Quantity as Amount, names};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{
    Affinity, Container, EmptyDirVolumeSource, EnvVar, EnvVarSource, PodAffinity, PodSpec,
    PodTemplateSpec, ResourceRequirements, SecretKeySelector, ServiceAccountTokenProjection,
    Volume, VolumeProjection,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::core::ObjectMeta;
use kube::{Resource, ResourceExt};
use sha2::{Digest, Sha256};

use super::store::{DIRECTORY_STORE, OPTIONAL_KEY, StoreAccess};
use crate::apply;
use crate::desired::SerializeError;
use crate::object_parts::{
    claim_volume, env_var_from, mount, projected_volume, same_host_affinity_term, string_map,
    variable,
};
use crate::pod_template::PodPatch;
use crate::tls::connect_pod;

pub(super) const CONTAINER: &str = "flin";
/// The pod label that holds the name of the pod's Job or Deployment.
pub(super) const LABEL_TASK: &str = "flin.io/backup-task";
/// The pod label that holds a hash of the name of the store's volume claim.
const LABEL_VOLUME: &str = "flin.io/backup-volume";

/// The label that excludes an object from Velero backups. Velero would restore a Job or a log
/// archive Deployment without its owner, and the operator would never stop it.
const LABEL_VELERO_EXCLUDE: (&str, &str) = ("velero.io/exclude-from-backup", "true");

/// The label that makes Azure's webhook add the ServiceAccount's client id and tenant to a pod.
const LABEL_AZURE_IDENTITY: (&str, &str) = ("azure.workload.identity/use", "true");
pub(super) const VOLUME_AZURE_TOKEN: &str = "flin-azure-token";
pub(super) const DIRECTORY_AZURE_TOKEN: &str = "/etc/flin/azure";

pub(super) const DIRECTORY_SCRATCH: &str = "/scratch";
/// The key of the passphrase in the encryption Secret.
pub(super) const KEY_PASSPHRASE: &str = "passphrase";

const CPU_REQUEST_MILLIS: u128 = 50;
const CPU_LIMIT_MILLIS_MAX: u128 = 1000;
const SCRATCH_REQUEST: &str = "1Gi";
const SCRATCH_LIMIT: &str = "20Gi";

/// The work that a pod performs.
pub(super) struct Task<'a> {
    /// The name of the pod's Job or Deployment.
    pub(super) name: &'a str,
    pub(super) store: &'a BackupStore,
    /// The arguments to `flin backup`.
    pub(super) arguments: Vec<String>,
    pub(super) patch: Option<&'a PodPatch>,
    /// The scratch volume, which only restores and standbys have.
    pub(super) scratch: Option<Scratch<'a>>,
}

/// The volume for the log that a pod downloads. It is either a volume claim or `size` bytes of the
/// Kubernetes node's disk.
pub(super) struct Scratch<'a> {
    pub(super) claim_name: Option<&'a str>,
    pub(super) size: Option<&'a Amount>,
}

pub(super) struct PodBuilder {
    pub(super) cluster: FlinCluster,
    node_pod: PodSpec,
    node: Container,
}

impl PodBuilder {
    pub(super) fn new(cluster: &FlinCluster, nodes: &StatefulSet) -> Option<Self> {
        // Until a pass has filled in the status, it does not say whether the pod must use TLS.
        cluster.status.as_ref()?.scale.as_ref()?;

        let node_pod = nodes.spec.template.spec.clone()?;
        let node = node_pod
            .containers
            .iter()
            .find(|container| container.name == names::CONTAINER_NODE)?
            .clone();
        Some(Self { cluster: cluster.clone(), node_pod, node })
    }

    pub(super) fn build(&self, task: Task<'_>) -> apply::Result<PodTemplateSpec> {
        let nodes = self.node_pod.clone();
        let store = task.store;
        let account = StoreAccess::new(store).service_account.cloned();
        let mut pod = PodSpec {
            containers: vec![self.container(store, task.arguments)],
            service_account_name: account.or(nodes.service_account_name),
            automount_service_account_token: Some(false),
            enable_service_links: Some(false),
            security_context: nodes.security_context,
            image_pull_secrets: nodes.image_pull_secrets,
            node_selector: nodes.node_selector,
            tolerations: nodes.tolerations,
            ..PodSpec::default()
        };

        let mut labels = string_map([
            ("app.kubernetes.io/name", "flin"),
            ("app.kubernetes.io/component", "backup"),
            ("app.kubernetes.io/instance", &self.cluster.name_any()),
            (LABEL_TASK, task.name),
            LABEL_VELERO_EXCLUDE,
        ]);

        if let Some(scratch) = &task.scratch {
            mount_scratch(&mut pod, scratch);
        }
        if let Some(volume) = &store.volume {
            labels.extend(mount_store(&mut pod, &volume.claim_name));
        }
        if store.azure.as_ref().is_some_and(|azure| azure.service_account_name.is_some()) {
            mount_azure_token(&mut pod);
            labels.extend(string_map([LABEL_AZURE_IDENTITY]));
        }
        connect_pod(&mut pod, &self.cluster);

        let metadata = ObjectMeta { labels: Some(labels), ..ObjectMeta::default() };
        let template = PodTemplateSpec { metadata: Some(metadata), spec: Some(pod) };
        let Some(patch) = task.patch else { return Ok(template) };
        Ok(patch.apply(&template).map_err(|source| SerializeError { what: "a pod", source })?)
    }

    fn container(&self, store: &BackupStore, arguments: Vec<String>) -> Container {
        Container {
            name: CONTAINER.to_owned(),
            image: self.node.image.clone(),
            image_pull_policy: self.node.image_pull_policy.clone(),
            command: Some(["flin", "--output=json", "backup"].map(String::from).into()),
            args: Some(arguments),
            env: Some(environment(store)),
            resources: Some(self.resources()),
            security_context: self.node.security_context.clone(),
            termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
            ..Container::default()
        }
    }

    /// Returns the container's resources. The container gets a CPU limit whenever the Flin nodes
    /// have one, so that a quota that admits the nodes also admits this pod.
    fn resources(&self) -> ResourceRequirements {
        let node_limit =
            self.node.resources.as_ref().and_then(|all| all.limits.as_ref()?.get("cpu"));
        let cpu_limit = node_limit.map(|limit| {
            let millis = Amount::from(limit.0.as_str()).thousandths();
            millis.unwrap_or(CPU_LIMIT_MILLIS_MAX).clamp(CPU_REQUEST_MILLIS, CPU_LIMIT_MILLIS_MAX)
        });
        let cpu = |millis: u128| amount("cpu", &format!("{millis}m"));
        ResourceRequirements {
            requests: Some([cpu(CPU_REQUEST_MILLIS), amount("memory", "128Mi")].into()),
            limits: Some(cpu_limit.map(cpu).into_iter().chain([amount("memory", "1Gi")]).collect()),
            ..ResourceRequirements::default()
        }
    }
}

/// Returns the metadata for a Job or Deployment that is deleted along with `owner`.
pub(super) fn task_metadata(owner: &impl Resource<DynamicType = ()>, name: &str) -> ObjectMeta {
    let mut metadata = owned_metadata(owner, name);
    metadata.labels.get_or_insert_default().extend(string_map([LABEL_VELERO_EXCLUDE]));
    metadata
}

/// Returns the metadata for an object that is deleted along with `owner`.
pub(super) fn owned_metadata(owner: &impl Resource<DynamicType = ()>, name: &str) -> ObjectMeta {
    ObjectMeta {
        name: Some(name.to_owned()),
        namespace: owner.namespace(),
        labels: Some(string_map([(names::LABEL_MANAGED_BY, names::OPERATOR)])),
        owner_references: owner.controller_owner_ref(&()).map(|owner| vec![owner]),
        ..ObjectMeta::default()
    }
}

/// Returns a name derived from `owner`'s UID, so that it differs from the names used by any earlier
/// resource with the same name.
pub(super) fn unique_name(owner: &impl Resource, infix: &str) -> String {
    format!("{}{infix}-{}", owner.name_any(), short_hash(&owner.uid().unwrap_or_default()))
}

pub(super) fn short_hash(text: &str) -> String {
    hex::encode(&Sha256::digest(text)[..4])
}

fn environment(store: &BackupStore) -> Vec<EnvVar> {
    let access = StoreAccess::new(store);
    let location = format!("{}/{}", access.root, store.path.as_deref().unwrap_or_default());
    let mut variables = vec![
        variable("FLIN_BACKUP_STORE", location.trim_end_matches('/')),
        variable("FLIN_BACKUP_RESULT_FILE", "/dev/termination-log"),
    ];
    variables.extend(store.bytes_per_second.iter().map(|rate| variable("FLIN_BACKUP_RATE", rate)));
    let passphrase = |name: &String| secret("FLIN_BACKUP_KEY", name, KEY_PASSPHRASE);
    variables.extend(store.encryption_secret_name.iter().map(passphrase));

    if let Some(credentials) = access.secret {
        variables.extend(credentials.keys.iter().map(|key| secret(key, credentials.name, key)));
    }
    if access.service_account.is_some() {
        variables.push(variable("FLIN_BACKUP_AMBIENT_CREDENTIALS", "true"));
    }
    for (name, value) in access.settings {
        variables.extend(value.map(|value| variable(name, value)));
    }
    variables
}

fn amount(name: &str, amount: &str) -> (String, Quantity) {
    (name.to_owned(), Quantity(amount.to_owned()))
}

fn secret(name: &str, secret: &str, key: &str) -> EnvVar {
    let selector = SecretKeySelector {
        name: secret.to_owned(),
        key: key.to_owned(),
        optional: Some(key == OPTIONAL_KEY),
    };
    env_var_from(name, EnvVarSource { secret_key_ref: Some(selector), ..EnvVarSource::default() })
}

fn mount_scratch(pod: &mut PodSpec, scratch: &Scratch<'_>) {
    let container = &mut pod.containers[0];
    container.env.get_or_insert_default().push(variable("FLIN_BACKUP_SCRATCH", DIRECTORY_SCRATCH));
    if let Some(claim) = scratch.claim_name {
        return add_volume(pod, DIRECTORY_SCRATCH, claim_volume(claim));
    }

    let size = scratch.size.map(Amount::as_str);
    let request = size.unwrap_or(SCRATCH_REQUEST);
    let limit = size.unwrap_or(SCRATCH_LIMIT);
    let resources = container.resources.get_or_insert_default();
    resources.requests.get_or_insert_default().extend([amount("ephemeral-storage", request)]);
    resources.limits.get_or_insert_default().extend([amount("ephemeral-storage", limit)]);

    let size_limit = Some(Quantity(limit.to_owned()));
    let empty_dir = Some(EmptyDirVolumeSource { size_limit, ..Default::default() });
    add_volume(pod, DIRECTORY_SCRATCH, Volume { empty_dir, ..Volume::default() });
}

/// Mounts the store's volume. Most volumes can be attached to only one Kubernetes node at a time,
/// so pods that share a claim are scheduled on the same node. Returns the label that the pod
/// affinity matches.
fn mount_store(pod: &mut PodSpec, claim: &str) -> BTreeMap<String, String> {
    add_volume(pod, DIRECTORY_STORE, claim_volume(claim));
    let label = string_map([(LABEL_VOLUME, &short_hash(claim))]);
    let same_machine = same_host_affinity_term(label.clone());
    let pod_affinity = Some(PodAffinity {
        required_during_scheduling_ignored_during_execution: Some(vec![same_machine]),
        ..PodAffinity::default()
    });
    pod.affinity = Some(Affinity { pod_affinity, ..Affinity::default() });
    label
}

/// Mounts a ServiceAccount token that only Microsoft Entra accepts. Azure's webhook would add such
/// a token too, but if the webhook is missing, a pod without a token would silently use the
/// identity of its Kubernetes node.
fn mount_azure_token(pod: &mut PodSpec) {
    let token = ServiceAccountTokenProjection {
        audience: Some("api://AzureADTokenExchange".to_owned()),
        expiration_seconds: Some(3600),
        path: "token".to_owned(),
        ..ServiceAccountTokenProjection::default()
    };
    let file =
        variable("AZURE_FEDERATED_TOKEN_FILE", format!("{DIRECTORY_AZURE_TOKEN}/{}", token.path));
    let source = VolumeProjection { service_account_token: Some(token), ..Default::default() };
    let volume = projected_volume(VOLUME_AZURE_TOKEN, vec![source], None);
    pod.volumes.get_or_insert_default().push(volume);

    let container = &mut pod.containers[0];
    container.env.get_or_insert_default().push(file);
    container.volume_mounts.get_or_insert_default().push(mount(
        VOLUME_AZURE_TOKEN,
        DIRECTORY_AZURE_TOKEN,
        true,
    ));
}

fn add_volume(pod: &mut PodSpec, directory: &str, volume: Volume) {
    let name = directory.trim_start_matches('/');
    pod.volumes.get_or_insert_default().push(Volume { name: name.to_owned(), ..volume });
    pod.containers[0].volume_mounts.get_or_insert_default().push(mount(name, directory, false));
}
