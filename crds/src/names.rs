//! The names of everything that the operator creates for a FlinCluster: objects, labels,
//! annotations, keys and ports.

use std::collections::BTreeMap;

/// The port of the Redis protocol for any client.
pub const PORT_RESP: i32 = 6380;
/// The port of gRPC, for clients and administration.
pub const PORT_GRPC: i32 = 6381;
/// The port of HTTP: health and metrics.
pub const PORT_HTTP: i32 = 6382;
/// The port for other nodes.
pub const PORT_PEER: i32 = 6383;
/// The port of the Redis protocol for Redis Cluster clients.
pub const PORT_CLUSTER: i32 = 6384;

/// The label with the name of the FlinCluster; part of every selector.
pub const LABEL_CLUSTER: &str = "flin.io/cluster";
/// The label of a Flin resource with the class of the operator that manages it.
pub const LABEL_OPERATOR_CLASS: &str = "flin.io/operator-class";
/// The label of a FlinBackup with the name of its FlinBackupSchedule.
pub const LABEL_BACKUP_SCHEDULE: &str = "flin.io/backup-schedule";
/// The label that a StatefulSet gives each pod, with its name.
pub const LABEL_POD_NAME: &str = "statefulset.kubernetes.io/pod-name";
/// The label of a machine with its zone. Since 1.35 Kubernetes copies it to the pods.
pub const LABEL_ZONE: &str = "topology.kubernetes.io/zone";
/// The label of a Secret with the name of its FlinUser.
pub const LABEL_USER: &str = "flin.io/user";
/// The label of the Service for metrics.
pub const LABEL_METRICS: &str = "flin.io/metrics";
/// The label with the manager of an object.
pub const LABEL_MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// The operator as manager of objects, in labels and as field manager of server-side apply.
pub const OPERATOR: &str = "flin-operator";

/// The annotation of a FlinCluster and of its volume claims with the id of the cluster.
pub const ANNOTATION_CLUSTER_ID: &str = "flin.io/cluster-id";
/// The annotation of a volume claim with the number of partitions of that cluster.
pub const ANNOTATION_PARTITIONS: &str = "flin.io/partitions";
/// The annotation of a volume claim with the first replication factor of that cluster.
pub const ANNOTATION_REPLICATION_FACTOR: &str = "flin.io/replication-factor";

/// The annotation of a pod with its revision: a hash of image, resources, settings and scheduling.
/// The pod template of the StatefulSet has the desired revision.
pub const ANNOTATION_REVISION: &str = "flin.io/revision";

/// The annotation of a pod with its entry of [`ADVERTISE_FILE`]. A change of it makes the kubelet
/// update the file at once.
pub const ANNOTATION_ADVERTISE: &str = "flin.io/advertise";
/// The annotation with the namespace in which the cluster of a FlinCluster has last run.
pub const ANNOTATION_NAMESPACE: &str = "flin.io/cluster-namespace";
/// The annotation by which a person makes a copied FlinCluster independent. Its value is the
/// namespace of the copy, so that a further copy does not inherit the consent.
pub const ANNOTATION_INDEPENDENT: &str = "flin.io/independent";

/// The finalizer of a FlinQueue or FlinTopic whose data is deleted with it, and of a FlinUser.
pub const FINALIZER: &str = "flin.io/delete-data";

/// The key of the Secret with the password of clients.
pub const SECRET_CLIENT_PASSWORD: &str = "client-password";
/// The key of the Secret with the secret of the nodes.
pub const SECRET_PEER_SECRET: &str = "peer-secret";
/// The key of the internal Secret with the password of the operator.
pub const SECRET_OPERATOR_PASSWORD: &str = "operator-password";
/// The key of the internal Secret with the password for metrics.
pub const SECRET_METRICS_PASSWORD: &str = "metrics-password";

/// The key of the bootstrap ConfigMap, and so the name of the file.
pub const BOOTSTRAP_FILE: &str = "cluster.json";
/// The key of the bootstrap ConfigMap with the zones and external addresses of the nodes.
pub const ADVERTISE_FILE: &str = "advertise.json";
/// The container of a pod that runs the node.
pub const CONTAINER_NODE: &str = "node";
/// The key of the settings ConfigMap, and so the name of the file.
pub const CONFIG_FILE: &str = "flin.toml";

/// The StatefulSet. The client Service, PodDisruptionBudget and ServiceAccount have the same name.
pub fn statefulset(cluster: &str) -> String {
    cluster.to_owned()
}

/// The pod with this ordinal.
pub fn pod(cluster: &str, ordinal: u32) -> String {
    format!("{cluster}-{ordinal}")
}

/// The ConfigMap with the names of the FlinBackups that have applied their retention.
pub fn backup_history(cluster: &str) -> String {
    format!("{cluster}-backup-history")
}

/// The headless Service, which gives each pod a DNS name.
pub fn headless_service(cluster: &str) -> String {
    format!("{cluster}-nodes")
}

/// The Service that leads to the node that leads most partitions.
pub fn leader_service(cluster: &str) -> String {
    format!("{cluster}-leader")
}

/// The Service that leads from outside to the pod with this ordinal.
pub fn external_service(cluster: &str, ordinal: u32) -> String {
    format!("{cluster}-{ordinal}-external")
}

/// The ordinal of an external Service; `None` for any other Service.
pub fn external_service_ordinal(cluster: &str, service: &str) -> Option<u32> {
    pod_ordinal(cluster, service.strip_suffix("-external")?)
}

/// The Secret with the generated passwords.
pub fn secret(cluster: &str) -> String {
    format!("{cluster}-auth")
}

/// The Secret that only the operator and the nodes need: its password, their certificate, the CA.
pub fn internal_secret(cluster: &str) -> String {
    format!("{cluster}-internal")
}

/// The Secret with the certificates of the CAs that clients must trust, in the key `ca.crt`.
pub fn ca_secret(cluster: &str) -> String {
    format!("{cluster}-ca")
}

/// The Service for metrics, and the Secret with credentials for them.
pub fn metrics(cluster: &str) -> String {
    format!("{cluster}-metrics")
}

/// The DNS name of a Service, from any namespace.
pub fn service_host(service: &str, namespace: &str) -> String {
    format!("{service}.{namespace}.svc")
}

/// The ConfigMap with the bootstrap file.
pub fn bootstrap_config_map(cluster: &str) -> String {
    format!("{cluster}-bootstrap")
}

/// The ConfigMap with the settings of the nodes.
pub fn config_map(cluster: &str) -> String {
    format!("{cluster}-config")
}

/// The volume claim of the pod with this ordinal.
pub fn volume_claim(cluster: &str, ordinal: u32) -> String {
    format!("data-{cluster}-{ordinal}")
}

/// The ordinal of a pod; `None` if it belongs to another cluster.
pub fn pod_ordinal(cluster: &str, pod: &str) -> Option<u32> {
    ordinal(pod.strip_prefix(cluster)?)
}

/// The ordinal of a volume claim; `None` if it belongs to another cluster.
pub fn volume_claim_ordinal(cluster: &str, claim: &str) -> Option<u32> {
    ordinal(claim.strip_prefix("data-")?.strip_prefix(cluster)?)
}

/// Parses the ordinal in a suffix such as `-7`.
fn ordinal(suffix: &str) -> Option<u32> {
    let ordinal = suffix.strip_prefix('-')?;
    let canonical = ordinal == "0" || !ordinal.starts_with(['0', '+']);
    ordinal.parse().ok().filter(|_| canonical)
}

/// The DNS name of the pod with this ordinal.
pub fn pod_host(cluster: &str, namespace: &str, ordinal: u32, cluster_domain: &str) -> String {
    host(&pod(cluster, ordinal), cluster, namespace, cluster_domain)
}

/// The DNS name of a pod.
pub fn host(pod: &str, cluster: &str, namespace: &str, cluster_domain: &str) -> String {
    format!("{pod}.{}.{namespace}.svc.{cluster_domain}", headless_service(cluster))
}

/// The namespace in the DNS name of a pod.
pub fn namespace_of_pod_host(host: &str) -> Option<&str> {
    let mut labels = host.split(['.', ':']).skip(2);
    labels.next().filter(|_| labels.next() == Some("svc"))
}

/// The labels that select the pods of a cluster. They never change, because the selector of a
/// StatefulSet is immutable.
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

/// The selector as text, for the scale subresource: `key=value,...`.
pub fn selector_string(cluster: &str) -> String {
    let pairs: Vec<_> = selector(cluster).iter().map(|(k, v)| format!("{k}={v}")).collect();
    pairs.join(",")
}

/// The labels of every object of a cluster.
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
    fn names_of_the_longest_cluster_fit_into_labels() {
        let longest = "a".repeat(40);
        // A StatefulSet labels its pods with its revision: its name, '-' and up to ten characters.
        assert!(statefulset(&longest).len() + 11 <= 63);
        assert!(pod(&longest, 99).len() <= 63);
        assert!(headless_service(&longest).len() <= 63);
    }
}
