//! The names of everything that the operator creates for a FlinCluster: objects, labels,
//! annotations, keys and ports.

use std::collections::BTreeMap;

/// The Redis protocol port for all clients.
pub const PORT_RESP: i32 = 6380;
/// The gRPC port, for clients and administration.
pub const PORT_GRPC: i32 = 6381;
/// The HTTP port, for health checks and metrics.
pub const PORT_HTTP: i32 = 6382;
/// The port for traffic between nodes.
pub const PORT_PEER: i32 = 6383;
/// The Redis protocol port for Redis Cluster clients.
pub const PORT_CLUSTER: i32 = 6384;

/// The label that holds the FlinCluster's name. It is part of every selector.
pub const LABEL_CLUSTER: &str = "flin.io/cluster";
/// The label on a Flin resource that holds the class of the operator that manages it.
pub const LABEL_OPERATOR_CLASS: &str = "flin.io/operator-class";
/// The label on a FlinBackup that holds the name of its FlinBackupSchedule.
pub const LABEL_BACKUP_SCHEDULE: &str = "flin.io/backup-schedule";
/// The label that a StatefulSet sets on each pod to the pod's name.
pub const LABEL_POD_NAME: &str = "statefulset.kubernetes.io/pod-name";
/// The label that holds a Kubernetes node's zone. Kubernetes 1.35 and later copy it to the pods.
pub const LABEL_ZONE: &str = "topology.kubernetes.io/zone";
/// The label on a Secret that holds the name of its FlinUser.
pub const LABEL_USER: &str = "flin.io/user";
/// The label that identifies the metrics Service.
pub const LABEL_METRICS: &str = "flin.io/metrics";
/// The label that names an object's manager.
pub const LABEL_MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// The operator's name as the manager of objects, used in labels and as the field manager for
/// server-side apply.
pub const OPERATOR: &str = "flin-operator";

/// The annotation on a FlinCluster and its volume claims that holds the cluster id.
pub const ANNOTATION_CLUSTER_ID: &str = "flin.io/cluster-id";
/// The annotation on a volume claim that holds the cluster's partition count.
pub const ANNOTATION_PARTITIONS: &str = "flin.io/partitions";
/// The annotation on a volume claim that holds the cluster's initial replication factor.
pub const ANNOTATION_REPLICATION_FACTOR: &str = "flin.io/replication-factor";

/// The annotation that holds a pod's revision, which is a hash of the image, resources, settings
/// and scheduling. The StatefulSet's pod template carries the desired revision.
pub const ANNOTATION_REVISION: &str = "flin.io/revision";

/// The annotation that holds a pod's entry in [`ADVERTISE_FILE`]. Changing it makes the kubelet
/// update the file immediately.
pub const ANNOTATION_ADVERTISE: &str = "flin.io/advertise";
/// The annotation that holds the namespace in which a FlinCluster last ran.
pub const ANNOTATION_NAMESPACE: &str = "flin.io/cluster-namespace";
/// The annotation that an administrator sets to make a copied FlinCluster independent. Its value is
/// the copy's namespace, so that a copy of the copy does not inherit the consent.
pub const ANNOTATION_INDEPENDENT: &str = "flin.io/independent";

/// The annotations that stop Argo CD from deleting an object, and from reporting its application as
/// out of sync because the object is not in Git.
pub const ARGO_CD_KEEP: [(&str, &str); 2] = [
    ("argocd.argoproj.io/compare-options", "IgnoreExtraneous"),
    ("argocd.argoproj.io/sync-options", "Prune=false,Delete=false"),
];

/// The finalizer on a FlinUser, and on a FlinQueue or FlinTopic whose data is deleted with it.
pub const FINALIZER: &str = "flin.io/delete-data";

/// The Secret key that holds the client password.
pub const SECRET_CLIENT_PASSWORD: &str = "client-password";
/// The Secret key that holds the peer secret.
pub const SECRET_PEER_SECRET: &str = "peer-secret";
/// The key in the internal Secret that holds the operator's password.
pub const SECRET_OPERATOR_PASSWORD: &str = "operator-password";
/// The key in the internal Secret that holds the metrics password.
pub const SECRET_METRICS_PASSWORD: &str = "metrics-password";

/// The key of the bootstrap file in the bootstrap ConfigMap, which is also its file name.
pub const BOOTSTRAP_FILE: &str = "cluster.json";
/// The key in the bootstrap ConfigMap that holds the nodes' zones and external addresses.
pub const ADVERTISE_FILE: &str = "advertise.json";
/// The name of the container that runs the node.
pub const CONTAINER_NODE: &str = "node";
/// The key of the configuration file in the settings ConfigMap, which is also its file name.
pub const CONFIG_FILE: &str = "flin.toml";

/// Returns the name of the StatefulSet. The client Service, PodDisruptionBudget and ServiceAccount
/// have the same name.
pub fn statefulset(cluster: &str) -> String {
    cluster.to_owned()
}

/// Returns the name of the pod with the given ordinal.
pub fn pod(cluster: &str, ordinal: u32) -> String {
    format!("{cluster}-{ordinal}")
}

/// Returns the name of the ConfigMap that lists the FlinBackups that have applied their retention.
pub fn backup_history(cluster: &str) -> String {
    format!("{cluster}-backup-history")
}

/// Returns the name of the headless Service, which gives each pod a DNS name.
pub fn headless_service(cluster: &str) -> String {
    format!("{cluster}-nodes")
}

/// Returns the name of the Service that routes to the node that leads the most partitions.
pub fn leader_service(cluster: &str) -> String {
    format!("{cluster}-leader")
}

/// Returns the name of the Service that routes external traffic to the pod with the given ordinal.
pub fn external_service(cluster: &str, ordinal: u32) -> String {
    format!("{cluster}-{ordinal}-external")
}

/// Returns the ordinal of an external Service, or `None` for any other Service.
pub fn external_service_ordinal(cluster: &str, service: &str) -> Option<u32> {
    pod_ordinal(cluster, service.strip_suffix("-external")?)
}

/// Returns the name of the Secret that holds the generated passwords.
pub fn secret(cluster: &str) -> String {
    format!("{cluster}-auth")
}

/// Returns the name of the Secret that only the operator and the nodes need. It holds the
/// operator's password, the nodes' certificate and the CA.
pub fn internal_secret(cluster: &str) -> String {
    format!("{cluster}-internal")
}

/// Returns the name of the Secret whose `ca.crt` key holds the CA certificates that clients must
/// trust.
pub fn ca_secret(cluster: &str) -> String {
    format!("{cluster}-ca")
}

/// Returns the name of the metrics Service, and of the Secret that holds the metrics credentials.
pub fn metrics(cluster: &str) -> String {
    format!("{cluster}-metrics")
}

/// Returns a DNS name for a Service that resolves from any namespace.
pub fn service_host(service: &str, namespace: &str) -> String {
    format!("{service}.{namespace}.svc")
}

/// Returns the name of the ConfigMap that holds the bootstrap file.
pub fn bootstrap_config_map(cluster: &str) -> String {
    format!("{cluster}-bootstrap")
}

/// Returns the name of the ConfigMap that holds the node settings.
pub fn config_map(cluster: &str) -> String {
    format!("{cluster}-config")
}

/// Returns the name of the volume claim for the pod with the given ordinal.
pub fn volume_claim(cluster: &str, ordinal: u32) -> String {
    format!("data-{cluster}-{ordinal}")
}

/// Returns a pod's ordinal, or `None` if the pod belongs to another cluster.
pub fn pod_ordinal(cluster: &str, pod: &str) -> Option<u32> {
    ordinal(pod.strip_prefix(cluster)?)
}

/// Returns a volume claim's ordinal, or `None` if the claim belongs to another cluster.
pub fn volume_claim_ordinal(cluster: &str, claim: &str) -> Option<u32> {
    ordinal(claim.strip_prefix("data-")?.strip_prefix(cluster)?)
}

/// Parses the ordinal in a suffix such as `-7`.
fn ordinal(suffix: &str) -> Option<u32> {
    let ordinal = suffix.strip_prefix('-')?;
    let canonical = ordinal == "0" || !ordinal.starts_with(['0', '+']);
    ordinal.parse().ok().filter(|_| canonical)
}

/// Returns the DNS name of the pod with the given ordinal.
pub fn pod_host(cluster: &str, namespace: &str, ordinal: u32, cluster_domain: &str) -> String {
    host(&pod(cluster, ordinal), cluster, namespace, cluster_domain)
}

/// Returns the DNS name of a pod.
pub fn host(pod: &str, cluster: &str, namespace: &str, cluster_domain: &str) -> String {
    format!("{pod}.{}.{namespace}.svc.{cluster_domain}", headless_service(cluster))
}

/// Extracts the namespace from a pod's DNS name.
pub fn namespace_of_pod_host(host: &str) -> Option<&str> {
    let mut labels = host.split(['.', ':']).skip(2);
    labels.next().filter(|_| labels.next() == Some("svc"))
}

/// Returns the labels that select a cluster's pods. They must never change, because a StatefulSet's
/// selector is immutable.
pub fn selector(cluster: &str) -> BTreeMap<String, String> {
    [
        ("app.kubernetes.io/name", "flin"),
        ("app.kubernetes.io/instance", cluster),
        ("app.kubernetes.io/component", "node"),
        (LABEL_CLUSTER, cluster),
    ]
    .map(|(key, value)| (key.to_owned(), value.to_owned()))
    .into()
}

/// Returns the selector in the form `key=value,...`, for the scale subresource.
pub fn selector_string(cluster: &str) -> String {
    let pairs: Vec<_> = selector(cluster).iter().map(|(k, v)| format!("{k}={v}")).collect();
    pairs.join(",")
}

/// Returns the labels that are set on all of a cluster's objects.
pub fn labels(cluster: &str) -> BTreeMap<String, String> {
    let mut labels = selector(cluster);
    labels.insert(LABEL_MANAGED_BY.to_owned(), OPERATOR.to_owned());
    labels
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claims_of_other_clusters_have_no_ordinal() {
        assert_eq!(volume_claim_ordinal("demo", "data-demo-0"), Some(0));
        assert_eq!(volume_claim_ordinal("demo", "data-demo-12"), Some(12));
        for other in ["data-demo-2-0", "data-dem-0", "data-demo-", "data-demo-01", "data-demo-+1"] {
            assert_eq!(volume_claim_ordinal("demo", other), None, "{other}");
        }
    }

    #[test]
    fn names_derived_from_the_longest_cluster_name_fit_into_labels() {
        let longest = "a".repeat(40);
        // A StatefulSet labels its pods with a revision, which consists of its name, '-' and up to
        // ten characters.
        assert!(statefulset(&longest).len() + 11 <= 63);
        assert!(pod(&longest, 99).len() <= 63);
        assert!(headless_service(&longest).len() <= 63);
    }
}
