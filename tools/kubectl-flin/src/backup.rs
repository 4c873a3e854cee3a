//! The `kubectl flin backup` command, which starts a one-off backup.

use anyhow::{Result, ensure};
use serde_json::json;

use crate::cluster::{Cluster, choose};

const LABEL_CLASS: &str = "flin.io/operator-class";

/// Creates a FlinBackup with a schedule's store and pod template. The backup has no retention
/// policy, so it does not delete other backups.
pub(crate) fn start(cluster: &Cluster, schedule: Option<String>) -> Result<String> {
    let Cluster { name, namespace, .. } = cluster;
    let schedules = cluster.dependents("flinbackupschedules")?;
    ensure!(
        !schedules.is_empty(),
        "{name} has no FlinBackupSchedule that says where to store backups: create one, or a \
         FlinBackup"
    );
    let schedule = choose(&schedules, "--schedule", schedule.as_deref())?;

    let mut backup = json!({
        "apiVersion": "flin.io/v1alpha1",
        "kind": "FlinBackup",
        "metadata": {"generateName": format!("{name}-")},
        "spec": {"cluster": name, "store": schedule["spec"]["store"]},
    });
    for field in ["podTemplate", "deadlineSeconds"] {
        if let Some(value) = schedule["spec"].get(field) {
            backup["spec"][field] = value.clone();
        }
    }
    if let Some(class) = schedule["metadata"]["labels"].get(LABEL_CLASS) {
        backup["metadata"]["labels"] = json!({LABEL_CLASS: class});
    }

    let created = cluster.kubectl.create(&backup)?;
    Ok(format!("Created {created}. To follow it:\n  kubectl get -n {namespace} {created} --watch"))
}
