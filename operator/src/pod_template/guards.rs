//! Defines what a pod template patch must not change. These guards prevent mistakes that would cost
//! a node its data or its identity. They are not a replacement for Pod Security admission.

use std::path::Path;

use flin_crds::names;
use serde_json::Value;

use super::merge::DIRECTIVE;

/// The pod fields that cannot be set, each with the reason.
const POD_FIELDS: [(&str, &str); 5] = [
    ("hostname", "nodes find each other by the names of their pods"),
    ("subdomain", "nodes find each other by the names of their pods"),
    ("nodeName", "all replicas would be on one Kubernetes node"),
    ("enableServiceLinks", "the node would mistake the variables for settings"),
    ("ephemeralContainers", "use kubectl debug"),
];
/// The fields of the node container that cannot be set, each with the reason.
const NODE_FIELDS: [(&str, &str); 6] = [
    ("image", "use spec.image"),
    ("resources", "use spec.resources"),
    ("command", "use spec.config for settings"),
    ("args", "use spec.config for settings"),
    ("ports", "Services and other nodes rely on them"),
    ("readinessProbe", "rollouts and the PodDisruptionBudget rely on it"),
];
/// The name suffixes of protected environment variables. These variables hold the node's identity,
/// files and addresses, or settings that must always be the same on all nodes.
const PROTECTED_VARIABLE_SUFFIXES: [&str; 7] =
    ["_NAME", "_DIR", "_FILE", "_ADDRESS", "_AUTH", "_TICKS", "_TICK_MS"];
const VOLUME_DATA: &str = "data";
const VOLUMES: [&str; 5] = [VOLUME_DATA, "bootstrap", "config", "secrets", "tls"];
const DIRECTORIES: [&str; 2] = ["/var/lib/flin", "/etc/flin"];
/// The fields in which a patch may remove values that the operator sets.
const REMOVABLE: [&str; 4] =
    ["securityContext", "affinity", "topologySpreadConstraints", "livenessProbe"];
/// The time that a node needs to transfer its leaderships and shut down.
const TERMINATION_GRACE_SECONDS_MIN: i64 = 30;

/// A function that checks the `spec` of a patch. Its error starts with the path of the offending
/// field.
pub(crate) type PodCheck = fn(&Value) -> Result<(), String>;

/// Checks a patch. The error starts with the path of the offending field.
pub(super) fn check(patch: &Value, check_pod: PodCheck) -> Result<(), String> {
    if let Some(path) = find_forbidden_removal(patch) {
        return Err(format!("{path} removes fields: only {} allow that", REMOVABLE.join(", ")));
    }
    check_metadata(&patch["metadata"]).map_err(|problem| format!("metadata.{problem}"))?;
    check_pod(&patch["spec"]).map_err(|problem| format!("spec.{problem}"))
}

/// Returns the path of the first `null` or directive that is outside the [`REMOVABLE`] fields.
fn find_forbidden_removal(patch: &Value) -> Option<String> {
    let mut guarded = fields(patch).filter(|(key, _)| !REMOVABLE.contains(&key.as_str()));
    let in_field = guarded.find_map(|(key, value)| match value.is_null() || key == DIRECTIVE {
        true => Some(key.clone()),
        false => find_forbidden_removal(value).map(|rest| format!("{key}.{rest}")),
    });
    in_field.or_else(|| elements(patch).find_map(find_forbidden_removal))
}

fn check_metadata(metadata: &Value) -> Result<(), String> {
    let labels = names::labels("");
    for (field, entries) in fields(metadata) {
        if field != "labels" && field != "annotations" {
            return Err(format!("{field} cannot be set: only labels and annotations can"));
        }
        let mut keys = fields(entries).map(|(key, _)| key);
        if let Some(key) = keys.find(|key| key.starts_with("flin.io/") || labels.contains_key(*key))
        {
            return Err(format!("{field}[{key}] cannot be set: it belongs to the operator"));
        }
    }
    Ok(())
}

pub(super) fn check_node_pod(pod: &Value) -> Result<(), String> {
    check_unset(pod, &POD_FIELDS)?;
    let grace = pod["terminationGracePeriodSeconds"].as_i64();
    if grace.is_some_and(|seconds| seconds < TERMINATION_GRACE_SECONDS_MIN) {
        return Err(format!(
            "terminationGracePeriodSeconds must be at least {TERMINATION_GRACE_SECONDS_MIN}: the \
             node needs time to transfer its leaderships"
        ));
    }

    check_volumes(pod, &VOLUMES)?;
    for list in ["containers", "initContainers"] {
        for container in elements(&pod[list]) {
            let checked = match (list, name(container)) {
                ("containers", names::CONTAINER_NODE) => check_node(container),
                _ => check_other_container(container),
            };
            checked.map_err(|problem| format!("{list}[{}].{problem}", name(container)))?;
        }
    }
    Ok(())
}

fn check_node(container: &Value) -> Result<(), String> {
    check_unset(container, &NODE_FIELDS)?;
    for variable in elements(&container["env"]).map(name).filter(|name| name.starts_with("FLIN_")) {
        if PROTECTED_VARIABLE_SUFFIXES.iter().any(|ending| variable.ends_with(ending)) {
            return Err(format!("env[{variable}] cannot be set: the cluster relies on its value"));
        }
    }
    check_mounts(container, &DIRECTORIES)
}

/// Rejects volumes that have the same name as one of the operator's `own` volumes.
pub(crate) fn check_volumes(pod: &Value, own: &[&str]) -> Result<(), String> {
    match elements(&pod["volumes"]).map(name).find(|name| own.contains(name)) {
        Some(name) => Err(format!("volumes[{name}] belongs to the operator: use another name")),
        None => Ok(()),
    }
}

/// Rejects mounts at, above or below any of `directories`.
pub(crate) fn check_mounts(container: &Value, directories: &[&str]) -> Result<(), String> {
    for mount in elements(&container["volumeMounts"]) {
        let written = mount["mountPath"].as_str().unwrap_or_default();
        let path = Path::new("/").join(written);
        let overlaps = |own: &&str| path.starts_with(own) || Path::new(own).starts_with(&path);
        if written.contains("..") || directories.iter().any(overlaps) {
            return Err(format!("volumeMounts[{written}] would hide files in the container"));
        }
    }
    Ok(())
}

fn check_other_container(container: &Value) -> Result<(), String> {
    if container["image"].is_null() {
        let node = names::CONTAINER_NODE;
        return Err(format!("image is missing; the node's container is named {node}"));
    }
    let mut mounts = elements(&container["volumeMounts"]);
    if mounts.any(|mount| name(mount) == VOLUME_DATA && mount["readOnly"] != true) {
        return Err(format!(
            "volumeMounts[{VOLUME_DATA}] needs readOnly: only the node writes its data"
        ));
    }
    Ok(())
}

pub(crate) fn check_unset(object: &Value, protected: &[(&str, &str)]) -> Result<(), String> {
    match protected.iter().find(|(field, _)| object.get(field).is_some()) {
        Some((field, reason)) => Err(format!("{field} cannot be set: {reason}")),
        None => Ok(()),
    }
}

fn fields(map: &Value) -> impl Iterator<Item = (&String, &Value)> {
    map.as_object().into_iter().flatten()
}

pub(crate) fn elements(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub(crate) fn name(element: &Value) -> &str {
    element["name"].as_str().unwrap_or_default()
}
