//! The pod template. The pod has one container, which runs a node without privileges.

use std::collections::BTreeMap;

use flin_crds::{Quantity as Amount, Resources, names};
use flin_tls::{CA_FILE, CERTIFICATE_FILE, KEY_FILE, MODE_FILE};
use k8s_openapi::api::core::v1::{
    Affinity, Capabilities, ConfigMapVolumeSource, Container, ContainerPort, EnvVar, EnvVarSource,
    HTTPGetAction, LocalObjectReference, ObjectFieldSelector, PodAntiAffinity, PodSecurityContext,
    PodSpec, PodTemplateSpec, Probe, ResourceFieldSelector, ResourceRequirements, SeccompProfile,
    SecurityContext, TopologySpreadConstraint, Volume, WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::core::ObjectMeta;

use super::PORTS;
use crate::object_parts::{
    LABEL_HOSTNAME, label_selector, machines_of, mount, projected_volume, string_map, variable,
    variable_from,
};
use crate::plan::DesiredState;
use crate::pod_config::PodConfig;
use crate::secrets::projection;
use crate::validate::ValidatedCluster;

/// The name of the data volume, and the prefix of the names of the claims.
pub(super) const VOLUME_DATA: &str = "data";
const VOLUME_BOOTSTRAP: &str = "bootstrap";
const VOLUME_CONFIG: &str = "config";
const VOLUME_SECRETS: &str = "secrets";
const VOLUME_TLS: &str = "tls";

const DIRECTORY_DATA: &str = "/var/lib/flin";
const DIRECTORY_BOOTSTRAP: &str = "/etc/flin/bootstrap";
const DIRECTORY_CONFIG: &str = "/etc/flin/config";
const DIRECTORY_SECRETS: &str = "/etc/flin/secrets";
const DIRECTORY_TLS: &str = "/etc/flin/tls";

/// The user and group of the node, as in its image. Its volumes get the same group.
const USER: i64 = 65532;
/// How long a node may take to hand its leaderships over and stop.
const TERMINATION_GRACE_SECONDS: i64 = 30;
/// The mode of files from a ConfigMap.
const CONFIG_FILE_MODE: i32 = 0o444;
/// Readable for the node's group only.
const SECRET_FILE_MODE: i32 = 0o440;

pub(super) fn template(cluster: &ValidatedCluster, state: &DesiredState) -> PodTemplateSpec {
    let pod_config = &state.pod_config;
    let scheduling = &pod_config.scheduling;
    let reference = |name: &String| LocalObjectReference { name: name.clone() };
    let pull_secrets: Vec<_> = scheduling.image_pull_secrets.iter().map(reference).collect();
    PodTemplateSpec {
        metadata: Some(ObjectMeta {
            labels: Some(names::labels(&cluster.name)),
            annotations: Some(annotations(pod_config)),
            ..ObjectMeta::default()
        }),
        spec: Some(PodSpec {
            service_account_name: Some(cluster.name.clone()),
            automount_service_account_token: Some(false),
            // The variables for a Service named "flin" would look like settings of the node.
            enable_service_links: Some(false),
            termination_grace_period_seconds: Some(TERMINATION_GRACE_SECONDS),
            security_context: Some(pod_security(state.sets_user_ids.then_some(USER))),
            containers: vec![container(cluster, pod_config)],
            volumes: Some(volumes(cluster, state.requires_tls)),
            affinity: Some(host_anti_affinity(cluster)),
            topology_spread_constraints: Some(vec![
                spread(cluster, names::LABEL_ZONE),
                spread(cluster, LABEL_HOSTNAME),
            ]),
            node_selector: Some(scheduling.node_selector.clone()).filter(|all| !all.is_empty()),
            tolerations: Some(scheduling.tolerations.clone()).filter(|all| !all.is_empty()),
            priority_class_name: scheduling.priority_class_name.clone(),
            image_pull_secrets: (!pull_secrets.is_empty()).then_some(pull_secrets),
            ..PodSpec::default()
        }),
    }
}

fn container(cluster: &ValidatedCluster, pod_config: &PodConfig) -> Container {
    let port = |(name, number): (&str, i32)| ContainerPort {
        name: Some(name.to_owned()),
        container_port: number,
        protocol: Some("TCP".to_owned()),
        ..ContainerPort::default()
    };
    Container {
        name: names::CONTAINER_NODE.to_owned(),
        image: Some(pod_config.image.clone()),
        image_pull_policy: Some("IfNotPresent".to_owned()),
        args: Some(vec!["server".to_owned()]),
        env: Some([environment(cluster), listen_addresses(cluster)].concat()),
        ports: Some(PORTS.map(port).into()),
        resources: resources(&pod_config.resources),
        // A node may take ten minutes to recover a large log. After that it is restarted if it does
        // not respond for a minute.
        startup_probe: Some(Probe { failure_threshold: Some(300), ..probe("/healthz", 2, 2) }),
        liveness_probe: Some(Probe { failure_threshold: Some(6), ..probe("/healthz", 10, 5) }),
        readiness_probe: Some(Probe { failure_threshold: Some(2), ..probe("/readyz", 2, 2) }),
        security_context: Some(container_security()),
        // The last line of the log says why a node cannot use its data directory; the status
        // repeats it.
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        volume_mounts: Some(vec![
            mount(VOLUME_DATA, DIRECTORY_DATA, false),
            mount(VOLUME_BOOTSTRAP, DIRECTORY_BOOTSTRAP, true),
            mount(VOLUME_CONFIG, DIRECTORY_CONFIG, true),
            mount(VOLUME_SECRETS, DIRECTORY_SECRETS, true),
            mount(VOLUME_TLS, DIRECTORY_TLS, true),
        ]),
        ..Container::default()
    }
}

fn environment(cluster: &ValidatedCluster) -> Vec<EnvVar> {
    let ValidatedCluster { name, defaults, .. } = cluster;
    // `$(...)` refers to a variable that is defined before. A pod that is restored into another
    // namespace so gets addresses of its own, by which the node knows that it is a copy.
    let namespace = "$(POD_NAMESPACE)";
    let host = names::host("$(FLIN_NODE_NAME)", name, namespace, &defaults.cluster_domain);
    // The dot at the end makes the name absolute. Names with fewer than five dots are tried in
    // every search domain first, which may take longer than the timeout of the node.
    let service = names::service_host(&names::headless_service(name), namespace);
    let nodes = format!("{service}.{}.", defaults.cluster_domain.trim_end_matches('.'));
    let client = names::SECRET_CLIENT_PASSWORD;
    let peer = names::SECRET_PEER_SECRET;
    vec![
        field("FLIN_NODE_NAME", "metadata.name"),
        field("POD_NAMESPACE", "metadata.namespace"),
        // Kubernetes copies this label from the machine to its pods since 1.35. Before that it is
        // empty, and the node finds its zone beside the bootstrap file.
        field("FLIN_ZONE", "metadata.labels['topology.kubernetes.io/zone']"),
        variable("FLIN_ADVERTISED_PEER_ADDRESS", format!("{host}:{}", names::PORT_PEER)),
        variable("FLIN_ADVERTISED_CLIENT_ADDRESS", format!("{host}:{}", names::PORT_CLUSTER)),
        // The first members may have been removed; this name resolves to the current nodes, ready
        // or not.
        variable("FLIN_JOIN_ADDRESS", format!("{nodes}:{}", names::PORT_PEER)),
        variable("FLIN_CONFIG_FILE", format!("{DIRECTORY_CONFIG}/{}", names::CONFIG_FILE)),
        variable("FLIN_DATA_DIR", DIRECTORY_DATA),
        variable("FLIN_BOOTSTRAP_FILE", format!("{DIRECTORY_BOOTSTRAP}/{}", names::BOOTSTRAP_FILE)),
        variable("FLIN_CLIENT_PASSWORD_FILE", format!("{DIRECTORY_SECRETS}/{client}")),
        variable("FLIN_PEER_SECRET_FILE", format!("{DIRECTORY_SECRETS}/{peer}")),
        cpu_request(),
    ]
}

/// A variable with a field of the pod.
fn field(name: &str, path: &str) -> EnvVar {
    let selector =
        ObjectFieldSelector { api_version: Some("v1".to_owned()), field_path: path.to_owned() };
    variable_from(name, EnvVarSource { field_ref: Some(selector), ..EnvVarSource::default() })
}

/// The default of `event_loops` follows it. Older nodes refuse unknown variables that begin with
/// `FLIN_`.
fn cpu_request() -> EnvVar {
    let selector = ResourceFieldSelector {
        resource: "requests.cpu".to_owned(),
        divisor: Some(Quantity("1".to_owned())),
        container_name: None,
    };
    let source = EnvVarSource { resource_field_ref: Some(selector), ..EnvVarSource::default() };
    variable_from("POD_CPU_REQUEST", source)
}

/// Nodes listen on IPv4 by default. A socket for IPv6 accepts both.
fn listen_addresses(cluster: &ValidatedCluster) -> Vec<EnvVar> {
    let ports = [
        ("FLIN_RESP_ADDRESS", names::PORT_RESP),
        ("FLIN_GRPC_ADDRESS", names::PORT_GRPC),
        ("FLIN_HTTP_ADDRESS", names::PORT_HTTP),
        ("FLIN_PEER_ADDRESS", names::PORT_PEER),
        ("FLIN_CLUSTER_RESP_ADDRESS", names::PORT_CLUSTER),
    ];
    let ports = ports.into_iter().filter(|_| cluster.defaults.platform.ipv6);
    ports.map(|(name, port)| variable(name, format!("[::]:{port}"))).collect()
}

fn probe(path: &str, period_seconds: i32, timeout_seconds: i32) -> Probe {
    Probe {
        http_get: Some(HTTPGetAction {
            path: Some(path.to_owned()),
            port: IntOrString::String("http".to_owned()),
            scheme: Some("HTTP".to_owned()),
            ..HTTPGetAction::default()
        }),
        period_seconds: Some(period_seconds),
        timeout_seconds: Some(timeout_seconds),
        success_threshold: Some(1),
        ..Probe::default()
    }
}

fn volumes(cluster: &ValidatedCluster, requires_tls: bool) -> Vec<Volume> {
    let config_map = |volume: &str, name: String| Volume {
        name: volume.to_owned(),
        config_map: Some(ConfigMapVolumeSource {
            name,
            default_mode: Some(CONFIG_FILE_MODE),
            ..ConfigMapVolumeSource::default()
        }),
        ..Volume::default()
    };
    let internal = names::internal_secret(&cluster.name);
    let of_user = [names::SECRET_CLIENT_PASSWORD, names::SECRET_PEER_SECRET];
    let of_operator = [names::SECRET_OPERATOR_PASSWORD, names::SECRET_METRICS_PASSWORD];
    let passwords = vec![
        projection(cluster.passwords.secret_name(), &of_user, false),
        projection(&internal, &of_operator, true),
    ];
    // Without these files a node has no TLS, so a pod that requires it does not start without them.
    let tls =
        projection(&internal, &[CERTIFICATE_FILE, KEY_FILE, CA_FILE, MODE_FILE], !requires_tls);
    vec![
        config_map(VOLUME_BOOTSTRAP, names::bootstrap_config_map(&cluster.name)),
        config_map(VOLUME_CONFIG, names::config_map(&cluster.name)),
        // Every pod has the volumes with passwords and certificates, so that TLS is switched on
        // without a restart. Nodes find the files by their default paths, and those of 0.1.0
        // ignore them.
        projected_volume(VOLUME_SECRETS, passwords, Some(SECRET_FILE_MODE)),
        projected_volume(VOLUME_TLS, vec![tls], Some(SECRET_FILE_MODE)),
    ]
}

fn pod_security(id: Option<i64>) -> PodSecurityContext {
    PodSecurityContext {
        run_as_non_root: Some(true),
        run_as_user: id,
        run_as_group: id,
        fs_group: id,
        fs_group_change_policy: Some("OnRootMismatch".to_owned()),
        seccomp_profile: Some(SeccompProfile {
            type_: "RuntimeDefault".to_owned(),
            localhost_profile: None,
        }),
        ..PodSecurityContext::default()
    }
}

fn container_security() -> SecurityContext {
    SecurityContext {
        allow_privilege_escalation: Some(false),
        read_only_root_filesystem: Some(true),
        capabilities: Some(Capabilities { drop: Some(vec!["ALL".to_owned()]), add: None }),
        ..SecurityContext::default()
    }
}

/// Prefers different hosts, so that the loss of a host affects one node. Nodes share hosts if there
/// are too few.
fn host_anti_affinity(cluster: &ValidatedCluster) -> Affinity {
    let pod_affinity_term = machines_of(names::selector(&cluster.name));
    let preference = WeightedPodAffinityTerm { weight: 100, pod_affinity_term };
    let pod_anti_affinity = Some(PodAntiAffinity {
        preferred_during_scheduling_ignored_during_execution: Some(vec![preference]),
        ..PodAntiAffinity::default()
    });
    Affinity { pod_anti_affinity, ..Affinity::default() }
}

fn spread(cluster: &ValidatedCluster, topology_key: &str) -> TopologySpreadConstraint {
    TopologySpreadConstraint {
        max_skew: 1,
        topology_key: topology_key.to_owned(),
        when_unsatisfiable: "ScheduleAnyway".to_owned(),
        label_selector: Some(label_selector(names::selector(&cluster.name))),
        ..TopologySpreadConstraint::default()
    }
}

/// The revision of the pod, and where Prometheus scrapes it.
fn annotations(pod_config: &PodConfig) -> BTreeMap<String, String> {
    string_map([
        (names::ANNOTATION_REVISION, &pod_config.revision()),
        ("prometheus.io/scrape", if pod_config.http_auth { "false" } else { "true" }),
        ("prometheus.io/port", &names::PORT_HTTP.to_string()),
        ("prometheus.io/path", "/metrics"),
    ])
}

fn resources(resources: &Resources) -> Option<ResourceRequirements> {
    let quantity =
        |(name, amount): (&String, &Amount)| (name.clone(), Quantity(amount.as_str().to_owned()));
    let [requests, limits] = [&resources.requests, &resources.limits]
        .map(|amounts| (!amounts.is_empty()).then(|| amounts.iter().map(quantity).collect()));
    let requirements = ResourceRequirements { requests, limits, claims: None };
    (requirements != ResourceRequirements::default()).then_some(requirements)
}
