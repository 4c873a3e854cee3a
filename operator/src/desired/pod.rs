//! Builds the pod template. The pod has a single unprivileged container, which runs the node.

use std::collections::BTreeMap;

use flin_crds::{Quantity as Amount, Resources, TlsMode, names};
use flin_tls::{
    CA_FILE, CERTIFICATE_FILE, KEY_FILE, MODE_FILE, PUBLIC_CERTIFICATE_FILE, PUBLIC_KEY_FILE,
};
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
    LABEL_HOSTNAME, env_var_from, label_selector, mount, projected_volume, same_host_affinity_term,
    string_map, variable,
};
use crate::plan::DesiredState;
use crate::pod_config::PodConfig;
use crate::secrets::projection;
use crate::validate::ValidatedCluster;

/// The name of the data volume, which is also the prefix of the claim names.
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

/// The node's user and group id, matching its image. Its volumes get the same group.
const USER_ID: i64 = 65532;
/// How long a node may take to transfer its leaderships and shut down.
const TERMINATION_GRACE_SECONDS: i64 = 30;
/// The mode of files that are mounted from a ConfigMap.
const CONFIG_FILE_MODE: i32 = 0o444;
/// The mode of files that are mounted from a Secret, which only the node's group can read.
const SECRET_FILE_MODE: i32 = 0o440;

pub(super) fn template(cluster: &ValidatedCluster, state: &DesiredState) -> PodTemplateSpec {
    let pod_config = &state.pod_config;
    let scheduling = &pod_config.scheduling;
    let requires_tls = matches!(state.tls_mode, TlsMode::Internal | TlsMode::Required);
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
            // The environment variables for a Service named "flin" would look like node settings.
            enable_service_links: Some(false),
            termination_grace_period_seconds: Some(TERMINATION_GRACE_SECONDS),
            security_context: Some(pod_security(state.sets_user_ids.then_some(USER_ID))),
            containers: vec![container(cluster, pod_config)],
            volumes: Some(volumes(cluster, requires_tls)),
            affinity: Some(host_anti_affinity(cluster)),
            topology_spread_constraints: Some(vec![
                topology_spread_constraint(cluster, names::LABEL_ZONE),
                topology_spread_constraint(cluster, LABEL_HOSTNAME),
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
        // Give a node ten minutes at startup to recover a large log. After startup, restart it if
        // it does not respond for a minute.
        startup_probe: Some(Probe { failure_threshold: Some(300), ..probe("/healthz", 2, 2) }),
        liveness_probe: Some(Probe { failure_threshold: Some(6), ..probe("/healthz", 10, 5) }),
        readiness_probe: Some(Probe { failure_threshold: Some(2), ..probe("/readyz", 2, 2) }),
        security_context: Some(container_security()),
        // If a node cannot use its data directory, its last log line explains why. This policy lets
        // the status report that line.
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

    // `$(...)` expands to a variable that is defined earlier. A pod that is restored into another
    // namespace therefore gets different addresses, which tells the node that it is a copy.
    let namespace = "$(POD_NAMESPACE)";
    let host = names::host("$(FLIN_NODE_NAME)", name, namespace, &defaults.cluster_domain);

    // The trailing dot makes the name absolute. Otherwise, a name with fewer than five dots is
    // tried in every search domain first, which may exceed the node's timeout.
    let service = names::service_host(&names::headless_service(name), namespace);
    let nodes = format!("{service}.{}.", defaults.cluster_domain.trim_end_matches('.'));

    let client = names::SECRET_CLIENT_PASSWORD;
    let peer = names::SECRET_PEER_SECRET;
    vec![
        field_env_var("FLIN_NODE_NAME", "metadata.name"),
        field_env_var("POD_NAMESPACE", "metadata.namespace"),
        // Kubernetes 1.35 and later copy this label from the Kubernetes node to its pods. On older
        // versions the value is empty, and the node reads its zone from a file next to the
        // bootstrap file.
        field_env_var("FLIN_ZONE", "metadata.labels['topology.kubernetes.io/zone']"),
        variable("FLIN_ADVERTISED_PEER_ADDRESS", format!("{host}:{}", names::PORT_PEER)),
        variable("FLIN_ADVERTISED_CLIENT_ADDRESS", format!("{host}:{}", names::PORT_CLUSTER)),
        // The initial members may have been removed, so use a name that resolves to all current
        // nodes, whether or not they are ready.
        variable("FLIN_JOIN_ADDRESS", format!("{nodes}:{}", names::PORT_PEER)),
        variable("FLIN_CONFIG_FILE", format!("{DIRECTORY_CONFIG}/{}", names::CONFIG_FILE)),
        variable("FLIN_DATA_DIR", DIRECTORY_DATA),
        variable("FLIN_BOOTSTRAP_FILE", format!("{DIRECTORY_BOOTSTRAP}/{}", names::BOOTSTRAP_FILE)),
        variable("FLIN_CLIENT_PASSWORD_FILE", format!("{DIRECTORY_SECRETS}/{client}")),
        variable("FLIN_PEER_SECRET_FILE", format!("{DIRECTORY_SECRETS}/{peer}")),
        cpu_request(),
    ]
}

/// Returns an environment variable that holds a field of the pod.
fn field_env_var(name: &str, path: &str) -> EnvVar {
    let selector =
        ObjectFieldSelector { api_version: Some("v1".to_owned()), field_path: path.to_owned() };
    env_var_from(name, EnvVarSource { field_ref: Some(selector), ..EnvVarSource::default() })
}

/// Returns the environment variable with the CPU request, which determines the default for
/// `event_loops`. Its name has no `FLIN_` prefix, because older nodes reject unknown variables with
/// that prefix.
fn cpu_request() -> EnvVar {
    let selector = ResourceFieldSelector {
        resource: "requests.cpu".to_owned(),
        divisor: Some(Quantity("1".to_owned())),
        container_name: None,
    };
    let source = EnvVarSource { resource_field_ref: Some(selector), ..EnvVarSource::default() };
    env_var_from("POD_CPU_REQUEST", source)
}

/// Returns the variables that make nodes listen on IPv6, if the platform uses it. Nodes listen on
/// IPv4 by default, whereas an IPv6 socket accepts both.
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
    let user_keys = [names::SECRET_CLIENT_PASSWORD, names::SECRET_PEER_SECRET];
    let operator_keys = [names::SECRET_OPERATOR_PASSWORD, names::SECRET_METRICS_PASSWORD];
    let passwords = vec![
        projection(cluster.passwords.secret_name(), &user_keys, false),
        projection(&internal, &operator_keys, true),
    ];

    // A node has no TLS without these files, so a pod that requires TLS must not start without
    // them.
    let tls =
        projection(&internal, &[CERTIFICATE_FILE, KEY_FILE, CA_FILE, MODE_FILE], !requires_tls);
    let public = projection(&internal, &[PUBLIC_CERTIFICATE_FILE, PUBLIC_KEY_FILE], true);

    vec![
        config_map(VOLUME_BOOTSTRAP, names::bootstrap_config_map(&cluster.name)),
        config_map(VOLUME_CONFIG, names::config_map(&cluster.name)),
        // Every pod mounts the password and certificate volumes, so that TLS can be enabled without
        // a restart. Nodes find the files at their default paths, and older nodes ignore the files
        // that they do not know.
        projected_volume(VOLUME_SECRETS, passwords, Some(SECRET_FILE_MODE)),
        projected_volume(VOLUME_TLS, vec![tls, public], Some(SECRET_FILE_MODE)),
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

/// Returns an affinity that prefers a separate host for each node, so that losing a host affects
/// only one node. Nodes share hosts if there are too few hosts.
fn host_anti_affinity(cluster: &ValidatedCluster) -> Affinity {
    let pod_affinity_term = same_host_affinity_term(names::selector(&cluster.name));
    let preference = WeightedPodAffinityTerm { weight: 100, pod_affinity_term };
    let pod_anti_affinity = Some(PodAntiAffinity {
        preferred_during_scheduling_ignored_during_execution: Some(vec![preference]),
        ..PodAntiAffinity::default()
    });
    Affinity { pod_anti_affinity, ..Affinity::default() }
}

fn topology_spread_constraint(
    cluster: &ValidatedCluster,
    topology_key: &str,
) -> TopologySpreadConstraint {
    TopologySpreadConstraint {
        max_skew: 1,
        topology_key: topology_key.to_owned(),
        when_unsatisfiable: "ScheduleAnyway".to_owned(),
        label_selector: Some(label_selector(names::selector(&cluster.name))),
        ..TopologySpreadConstraint::default()
    }
}

/// Returns the pod's annotations, which hold its revision and tell Prometheus where to scrape it.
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
