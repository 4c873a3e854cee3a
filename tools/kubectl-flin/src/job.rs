//! Runs `flin backup` in a Job, and shows its output.
//!
//! The Job's pod is a copy of the pod that writes the cluster's backups. It thus has that pod's
//! store, credentials and identity, and no secret passes through this machine.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use signal_hook::consts::{SIGINT, SIGTERM};

use crate::cluster::Cluster;
use crate::json::{items, name, text};
use crate::kubectl::Kubectl;

const CONTAINER: &str = "flin";
/// The label by which the operator finds the pods of its own Jobs and Deployments.
const LABEL_TASK: &str = "flin.io/backup-task";
const SCRATCH_DIRECTORY: &str = "/scratch";
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const START_TIMEOUT: Duration = Duration::from_secs(300);
/// How long a finished Job is kept if this process could not delete it.
const TTL_SECONDS: u32 = 3_600;

/// A Job, which is deleted when this value is dropped.
pub(crate) struct Job<'a> {
    kubectl: &'a Kubectl,
    name: String,
    is_interrupted: Arc<AtomicBool>,
}

impl<'a> Job<'a> {
    /// Starts a Job that runs `flin backup` with the subcommand `task` and its `arguments`.
    pub(crate) fn start(
        cluster: &'a Cluster,
        task: &str,
        arguments: &[String],
        scratch_size: &str,
    ) -> Result<Self> {
        let cluster_id = text(&cluster.object, "/status/bootstrap/clusterId");
        let mut words = vec![task.to_owned(), format!("--cluster-id={cluster_id}")];
        // Kubernetes would replace `$(NAME)` in a key with the pod's variable, such as a password.
        words.extend(arguments.iter().map(|argument| argument.replace('$', "$$")));

        let job = json!({
            "apiVersion": "batch/v1",
            "kind": "Job",
            "metadata": {
                "generateName": format!("{}-{task}-", cluster.name),
                "labels": {"velero.io/exclude-from-backup": "true"},
                "ownerReferences": [{
                    "apiVersion": cluster.object["apiVersion"],
                    "kind": "FlinCluster",
                    "name": cluster.name,
                    "uid": cluster.object["metadata"]["uid"],
                }],
            },
            "spec": {
                "backoffLimit": 0,
                "ttlSecondsAfterFinished": TTL_SECONDS,
                "template": adapt(backup_pod(cluster)?, &words, scratch_size)?,
            },
        });

        let is_interrupted = Arc::new(AtomicBool::new(false));
        for signal in [SIGINT, SIGTERM] {
            signal_hook::flag::register(signal, is_interrupted.clone())?;
        }

        let created = cluster.kubectl.create(&job)?;
        let name = created.rsplit('/').next().unwrap_or_default().to_owned();
        Ok(Job { kubectl: &cluster.kubectl, name, is_interrupted })
    }

    /// Prints the Job's output until it ends, and fails if its command has failed.
    pub(crate) fn follow(&self) -> Result<()> {
        let pod = self.wait_for_start()?;
        let container = format!("--container={CONTAINER}");
        loop {
            let arguments = ["logs", &pod, &container, "--follow"];
            let is_shown = self.kubectl.show(&arguments, &self.is_interrupted)?;

            // The log may end before the status says so, and also ends when its connection breaks.
            for _ in 0..10 {
                self.check_interrupted()?;
                let pod = self.pod()?.context("the pod was deleted: run the command again")?;
                if has_ended(&pod)? {
                    ensure!(is_shown, "the command has succeeded, but its output is incomplete");
                    return Ok(());
                }
                sleep(POLL_INTERVAL);
            }
            eprintln!("The pod's output was interrupted, and starts again from its beginning.");
        }
    }

    /// Waits until the Job's container has started, and returns the name of its pod.
    fn wait_for_start(&self) -> Result<String> {
        let deadline = Instant::now() + START_TIMEOUT;
        let mut shown = String::new();
        loop {
            let pod = self.pod()?.unwrap_or_default();
            let state = container_state(&pod);
            if state.get("running").is_some() || state.get("terminated").is_some() {
                return Ok(name(&pod));
            }
            has_ended(&pod)?;

            let mut obstacle = text(state, "/waiting/message");
            for condition in items(&pod, "/status/conditions") {
                if condition["reason"] == "Unschedulable" {
                    obstacle = text(condition, "/message");
                }
            }
            if !obstacle.is_empty() && obstacle != shown {
                eprintln!("The pod of job/{} is waiting: {obstacle}", self.name);
                shown = obstacle;
            }

            ensure!(
                Instant::now() < deadline,
                "the pod has not started in 5 minutes: see `kubectl events` for the reason"
            );
            self.check_interrupted()?;
            sleep(POLL_INTERVAL);
        }
    }

    fn pod(&self) -> Result<Option<Value>> {
        let selector = format!("--selector=batch.kubernetes.io/job-name={}", self.name);
        Ok(self.kubectl.list(&["pods", &selector])?.pop())
    }

    fn check_interrupted(&self) -> Result<()> {
        ensure!(!self.is_interrupted.load(Relaxed), "interrupted: the command can be run again");
        Ok(())
    }
}

impl Drop for Job<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.kubectl.output(&["delete", "jobs", &self.name, "--wait=false"]) {
            eprintln!("warning: cannot delete job/{}: {error:#}", self.name);
        }
    }
}

/// Returns the pod template of the cluster's log archive or, without one, of its newest backup.
fn backup_pod(cluster: &Cluster) -> Result<Value> {
    for (resource, task) in [("deployments", "archive"), ("jobs", "create")] {
        let mut workloads = cluster.workloads(resource)?;
        workloads.retain(|workload| {
            let containers = items(workload, "/spec/template/spec/containers");
            containers.iter().any(|container| container["args"][0] == task)
        });

        let created = |workload: &Value| text(workload, "/metadata/creationTimestamp");
        if let Some(mut newest) = workloads.into_iter().max_by_key(created) {
            return Ok(newest["spec"]["template"].take());
        }
    }
    bail!(
        "{} has no log archive and no recent backup: create a FlinBackupSchedule with \
         spec.logArchive",
        cluster.name
    )
}

/// Changes a backup's pod `template` so that it runs `flin backup` with `arguments`.
fn adapt(mut template: Value, arguments: &[String], scratch_size: &str) -> Result<Value> {
    if let Some(labels) = template["metadata"]["labels"].as_object_mut() {
        // The other labels stay, because network policies and pod affinities select by them.
        let of_job = ["controller-uid", "job-name"];
        labels.retain(|label, _| {
            label != LABEL_TASK
                && !label.starts_with("batch.kubernetes.io/")
                && !of_job.contains(&label.as_str())
        });
    }

    let pod = &mut template["spec"];
    pod["restartPolicy"] = json!("Never");
    push(&mut pod["volumes"], json!({"name": "scratch", "emptyDir": {"sizeLimit": scratch_size}}));

    let containers = pod["containers"].as_array_mut().into_iter().flatten();
    let container = containers.into_iter().find(|container| container["name"] == CONTAINER);
    let container =
        container.context("the backup pod has no container flin: upgrade the plugin")?;
    container["command"] = json!(["flin", "backup"]);
    container["args"] = json!(arguments);

    // The output may contain values, which must not reach the pod's status.
    container["terminationMessagePolicy"] = json!("File");
    if let Some(variables) = container["env"].as_array_mut() {
        variables.retain(|variable| variable["name"] != "FLIN_BACKUP_RESULT_FILE");
    }

    container["resources"]["requests"]["ephemeral-storage"] = json!("0");
    container["resources"]["limits"]["ephemeral-storage"] = json!(scratch_size);
    push(&mut container["env"], json!({"name": "FLIN_BACKUP_SCRATCH", "value": SCRATCH_DIRECTORY}));
    push(
        &mut container["volumeMounts"],
        json!({"name": "scratch", "mountPath": SCRATCH_DIRECTORY}),
    );
    Ok(template)
}

fn push(array: &mut Value, item: Value) {
    match array.as_array_mut() {
        Some(items) => items.push(item),
        None => *array = json!([item]),
    }
}

fn container_state(pod: &Value) -> &Value {
    let statuses = items(pod, "/status/containerStatuses");
    let status = statuses.iter().find(|status| status["name"] == CONTAINER);
    status.map_or(&Value::Null, |status| &status["state"])
}

/// Returns whether the command in `pod` has succeeded, or an error if it has failed.
fn has_ended(pod: &Value) -> Result<bool> {
    let ending = &container_state(pod)["terminated"];
    if ending["exitCode"] == 0 {
        return Ok(true);
    }

    // An evicted pod has a message, for example that it has used too much disk space.
    let message = text(pod, "/status/message");
    ensure!(message.is_empty(), "{message}");
    ensure!(
        ending.is_null(),
        "flin backup has ended with status {} ({})",
        ending["exitCode"],
        text(ending, "/reason")
    );
    Ok(false)
}
