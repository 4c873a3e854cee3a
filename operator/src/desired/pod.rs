//! The pod template. The pod has one container, which runs a node without privileges.

use std::collections::BTreeMap;

use flin_crds::{Quantity as Amount, Resources, names};
use flin_tls::{CA_FILE, CERTIFICATE_FILE, KEY_FILE, MODE_FILE};
use k8s_openapi::api::core::v1::{
    Affinity, Capabilities, ConfigMapVolumeSource, Container, ContainerPort, EnvVar, EnvVarSource,
    HTTPGetAction, LocalObjectReference, ObjectFieldSelector, PodAffinityTerm, PodAntiAffinity,
    PodSecurityContext, PodSpec, PodTemplateSpec, Probe, ProjectedVolumeSource,
    ResourceFieldSelector, ResourceRequirements, SeccompProfile, SecurityContext,
    TopologySpreadConstraint, Volume, VolumeMount, VolumeProjection, WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::core::ObjectMeta;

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
    let pull_secrets: Vec<_> = scheduling
        .image_pull_secrets
        .iter()
        .map(|name| LocalObjectReference { name: name.clone() })
        .collect();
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
                spread(cluster, "kubernetes.io/hostname"),
            ]),
            node_selector: non_empty(&scheduling.node_selector),
            tolerations: (!scheduling.tolerations.is_empty())
                .then(|| scheduling.tolerations.clone()),
            priority_class_name: scheduling.priority_class_name.clone(),
            image_pull_secrets: (!pull_secrets.is_empty()).then_some(pull_secrets),
            ..PodSpec::default()
        }),
    }
}

fn container(cluster: &ValidatedCluster, pod_config: &PodConfig) -> Container {
    let port = |name: &str, number| ContainerPort {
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
        ports: Some(vec![
            port("resp", names::PORT_RESP),
            port("grpc", names::PORT_GRPC),
            port("http", names::PORT_HTTP),
            port("peer", names::PORT_PEER),
            port("cluster", names::PORT_CLUSTER),
        ]),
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
    let field = |name: &str, path: &str| EnvVar {
        name: name.to_owned(),
        value_from: Some(EnvVarSource {
            field_ref: Some(ObjectFieldSelector {
                api_version: Some("v1".to_owned()),
                field_path: path.to_owned(),
            }),
            ..EnvVarSource::default()
        }),
        ..EnvVar::default()
    };
    // `$(...)` refers to a variable that is defined before.
    let host = names::host(
        "$(FLIN_NODE_NAME)",
        &cluster.name,
        &cluster.namespace,
        &cluster.cluster_domain,
    );
    let nodes = names::headless_service(&cluster.name);
    // The dot at the end makes the name absolute. Names with fewer than five dots are tried in
    // every search domain first, which may take longer than the timeout of the node.
    let domain = cluster.cluster_domain.trim_end_matches('.');
    let nodes = format!("{nodes}.{}.svc.{domain}.", cluster.namespace);
    let (client, peer) = (names::SECRET_CLIENT_PASSWORD, names::SECRET_PEER_SECRET);
    vec![
        field("FLIN_NODE_NAME", "metadata.name"),
        // Kubernetes copies this label from the machine to its pods since 1.35. Before that it is
        // empty, and the node finds its zone beside the bootstrap file.
        field("FLIN_ZONE", "metadata.labels['topology.kubernetes.io/zone']"),
        text("FLIN_ADVERTISED_PEER_ADDRESS", format!("{host}:{}", names::PORT_PEER)),
        text("FLIN_ADVERTISED_CLIENT_ADDRESS", format!("{host}:{}", names::PORT_CLUSTER)),
        // The first members may have been removed; this name resolves to the current nodes, ready
        // or not.
        text("FLIN_JOIN_ADDRESS", format!("{nodes}:{}", names::PORT_PEER)),
        text("FLIN_CONFIG_FILE", format!("{DIRECTORY_CONFIG}/{}", names::CONFIG_FILE)),
        text("FLIN_DATA_DIR", DIRECTORY_DATA.to_owned()),
        text("FLIN_BOOTSTRAP_FILE", format!("{DIRECTORY_BOOTSTRAP}/{}", names::BOOTSTRAP_FILE)),
        text("FLIN_CLIENT_PASSWORD_FILE", format!("{DIRECTORY_SECRETS}/{client}")),
        text("FLIN_PEER_SECRET_FILE", format!("{DIRECTORY_SECRETS}/{peer}")),
        cpu_request(),
    ]
}

/// The default of `event_loops` follows it. Older nodes refuse unknown variables that begin with `FLIN_`.
fn cpu_request() -> EnvVar {
    let selector = ResourceFieldSelector {
        resource: "requests.cpu".to_owned(),
        divisor: Some(Quantity("1".to_owned())),
        container_name: None,
    };
    let source = EnvVarSource { resource_field_ref: Some(selector), ..EnvVarSource::default() };
    EnvVar { name: "POD_CPU_REQUEST".to_owned(), value: None, value_from: Some(source) }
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
    let ports = ports.into_iter().filter(|_| cluster.platform.ipv6);
    ports.map(|(name, port)| text(name, format!("[::]:{port}"))).collect()
}

fn text(name: &str, value: String) -> EnvVar {
    EnvVar { name: name.to_owned(), value: Some(value), ..EnvVar::default() }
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
    vec![
        config_map(VOLUME_BOOTSTRAP, names::bootstrap_config_map(&cluster.name)),
        config_map(VOLUME_CONFIG, names::config_map(&cluster.name)),
        // Every pod has the volumes with passwords and certificates, so that TLS is switched on
        // without a restart. Nodes find the files by their default paths, and those of 0.1.0
        // ignore them.
        passwords_volume(cluster),
        tls_volume(cluster, requires_tls),
    ]
}

fn passwords_volume(cluster: &ValidatedCluster) -> Volume {
    let of_user = [names::SECRET_CLIENT_PASSWORD, names::SECRET_PEER_SECRET];
    let internal = [names::SECRET_OPERATOR_PASSWORD, names::SECRET_METRICS_PASSWORD];
    let sources = vec![
        projection(cluster.passwords.secret_name(), &of_user, false),
        projection(&names::internal_secret(&cluster.name), &internal, true),
    ];
    projected_volume(VOLUME_SECRETS, sources)
}

/// Without these files a node has no TLS, so a pod that requires it does not start without them.
fn tls_volume(cluster: &ValidatedCluster, is_required: bool) -> Volume {
    let files = [CERTIFICATE_FILE, KEY_FILE, CA_FILE, MODE_FILE];
    projected_volume(
        VOLUME_TLS,
        vec![projection(&names::internal_secret(&cluster.name), &files, !is_required)],
    )
}

fn projected_volume(name: &str, sources: Vec<VolumeProjection>) -> Volume {
    let projected = ProjectedVolumeSource {
        default_mode: Some(SECRET_FILE_MODE),
        sources: Some(sources),
        ..Default::default()
    };
    Volume { name: name.to_owned(), projected: Some(projected), ..Volume::default() }
}

fn mount(volume: &str, path: &str, read_only: bool) -> VolumeMount {
    VolumeMount {
        name: volume.to_owned(),
        mount_path: path.to_owned(),
        read_only: read_only.then_some(true),
        ..VolumeMount::default()
    }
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
            ..SeccompProfile::default()
        }),
        ..PodSecurityContext::default()
    }
}

fn container_security() -> SecurityContext {
    SecurityContext {
        allow_privilege_escalation: Some(false),
        read_only_root_filesystem: Some(true),
        capabilities: Some(Capabilities {
            drop: Some(vec!["ALL".to_owned()]),
            ..Capabilities::default()
        }),
        ..SecurityContext::default()
    }
}

/// Prefers different hosts, so that the loss of a host affects one node. Nodes share hosts if there
/// are too few.
fn host_anti_affinity(cluster: &ValidatedCluster) -> Affinity {
    Affinity {
        pod_anti_affinity: Some(PodAntiAffinity {
            preferred_during_scheduling_ignored_during_execution: Some(vec![
                WeightedPodAffinityTerm {
                    weight: 100,
                    pod_affinity_term: PodAffinityTerm {
                        topology_key: "kubernetes.io/hostname".to_owned(),
                        label_selector: Some(selector(cluster)),
                        ..PodAffinityTerm::default()
                    },
                },
            ]),
            ..PodAntiAffinity::default()
        }),
        ..Affinity::default()
    }
}

fn spread(cluster: &ValidatedCluster, topology_key: &str) -> TopologySpreadConstraint {
    TopologySpreadConstraint {
        max_skew: 1,
        topology_key: topology_key.to_owned(),
        when_unsatisfiable: "ScheduleAnyway".to_owned(),
        label_selector: Some(selector(cluster)),
        ..TopologySpreadConstraint::default()
    }
}

fn selector(cluster: &ValidatedCluster) -> LabelSelector {
    LabelSelector { match_labels: Some(names::selector(&cluster.name)), ..LabelSelector::default() }
}

/// The revision of the pod, and where Prometheus scrapes it.
fn annotations(pod_config: &PodConfig) -> BTreeMap<String, String> {
    let (port, revision) = (names::PORT_HTTP.to_string(), pod_config.revision());
    [
        (names::ANNOTATION_REVISION, revision.as_str()),
        ("prometheus.io/scrape", if pod_config.http_auth { "false" } else { "true" }),
        ("prometheus.io/port", port.as_str()),
        ("prometheus.io/path", "/metrics"),
    ]
    .map(|(key, value)| (key.to_owned(), value.to_owned()))
    .into()
}

fn resources(resources: &Resources) -> Option<ResourceRequirements> {
    let quantities = |amounts: &BTreeMap<String, Amount>| {
        let pairs = amounts
            .iter()
            .map(|(name, amount)| (name.clone(), Quantity(amount.as_str().to_owned())));
        (!amounts.is_empty()).then(|| pairs.collect())
    };
    let requests = quantities(&resources.requests);
    let limits = quantities(&resources.limits);
    (requests.is_some() || limits.is_some()).then_some(ResourceRequirements {
        requests,
        limits,
        ..ResourceRequirements::default()
    })
}

fn non_empty(map: &BTreeMap<String, String>) -> Option<BTreeMap<String, String>> {
    (!map.is_empty()).then(|| map.clone())
}
