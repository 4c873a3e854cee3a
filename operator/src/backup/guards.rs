//! Defines what `podTemplate` must not change in a backup, log archive or restore pod.

use flin_crds::PodTemplate;
use serde_json::Value;

use super::pod::{CONTAINER, DIRECTORY_AZURE_TOKEN, DIRECTORY_SCRATCH, VOLUME_AZURE_TOKEN};
use super::store::{CREDENTIAL_KEYS, DIRECTORY_STORE};
use crate::pod_template::PodPatch;
use crate::pod_template::guards::{check_mounts, check_unset, check_volumes, elements, name};

/// The pod fields that cannot be set, each with the reason.
const POD_FIELDS: [(&str, &str); 4] = [
    ("restartPolicy", "the operator handles retries"),
    ("activeDeadlineSeconds", "use deadlineSeconds"),
    ("enableServiceLinks", "`flin backup` would mistake the Service variables for its options"),
    ("ephemeralContainers", "use kubectl debug"),
];
/// The container fields that cannot be set, each with the reason.
const CONTAINER_FIELDS: [(&str, &str); 4] = [
    ("image", "the Job uses the same image as the nodes"),
    ("command", "the operator sets it"),
    ("args", "the operator sets them"),
    ("terminationMessagePath", "the operator reads the result there"),
];
/// The environment variables that select the cluster, store and passphrase. If they differed from
/// the spec, the status would describe backups that a restore cannot find.
const VARIABLES: [&str; 15] = [
    "FLIN_ADDRESS",
    "FLIN_USER",
    "FLIN_PASSWORD",
    "FLIN_CLIENT_PASSWORD_FILE",
    "FLIN_CA_FILE",
    "FLIN_BACKUP_STORE",
    "FLIN_BACKUP_KEY",
    "FLIN_BACKUP_SCRATCH",
    "FLIN_BACKUP_RESULT_FILE",
    "AWS_ENDPOINT",
    "AWS_ENDPOINT_URL",
    "AWS_ENDPOINT_URL_S3",
    "GOOGLE_BASE_URL",
    "AZURE_STORAGE_ACCOUNT_NAME",
    "AZURE_STORAGE_ENDPOINT",
];
const VOLUMES: [&str; 4] = ["backups", "scratch", "credentials", VOLUME_AZURE_TOKEN];
const DIRECTORIES: [&str; 4] =
    [DIRECTORY_STORE, DIRECTORY_SCRATCH, DIRECTORY_AZURE_TOKEN, "/etc/flin/credentials"];

/// Parses and validates a patch. The error names the first field that is unknown, malformed or
/// protected.
pub(super) fn parse(template: Option<&PodTemplate>) -> Result<Option<PodPatch>, String> {
    template.map_or(Ok(None), |template| PodPatch::parse_with(template, check_pod))
}

fn check_pod(pod: &Value) -> Result<(), String> {
    check_unset(pod, &POD_FIELDS)?;
    check_volumes(pod, &VOLUMES)?;
    elements(&pod["containers"]).try_for_each(|container| {
        let checked = check_container(container);
        checked.map_err(|problem| format!("containers[{}].{problem}", name(container)))
    })
}

fn check_container(container: &Value) -> Result<(), String> {
    if name(container) != CONTAINER {
        return Err(format!(
            "name must be {CONTAINER}: put a sidecar into initContainers with restartPolicy \
             Always, so that it stops with the Job"
        ));
    }
    check_unset(container, &CONTAINER_FIELDS)?;
    let is_protected = |variable: &&str| {
        VARIABLES.contains(variable) || CREDENTIAL_KEYS.iter().any(|keys| keys.contains(variable))
    };
    if let Some(variable) = elements(&container["env"]).map(name).find(is_protected) {
        return Err(format!("env[{variable}] cannot be set: it is derived from cluster and store"));
    }
    check_mounts(container, &DIRECTORIES)
}
