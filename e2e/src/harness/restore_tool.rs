//! Copies a cluster into another namespace, as a restore tool such as Velero does.

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use kube::api::{DeleteParams, ListParams, PostParams};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::flincluster::FlinCluster;
use super::machine::Machine;
use super::namespace::TestNamespace;

/// The collections to copy, in the order that Velero uses. With this order, the StatefulSet creates
/// its pods before the operator sees the copy.
const COLLECTIONS: [&str; 7] = [
    "api/v1/{ns}/persistentvolumeclaims",
    "api/v1/{ns}/secrets",
    "api/v1/{ns}/configmaps",
    "api/v1/{ns}/serviceaccounts",
    "api/v1/{ns}/services",
    "apis/apps/v1/{ns}/statefulsets",
    "apis/flin.io/v1alpha1/{ns}/flinclusters",
];

/// The objects that Kubernetes creates in every namespace.
const BUILT_IN_OBJECTS: [&str; 2] = ["default", "kube-root-ca.crt"];

/// The directory on each Kubernetes node that stores the cloned volumes.
const CLONES: &str = "/var/e2e-clones";

/// Copies the objects in `from` to `to`, without their status, owners and volumes.
///
/// # Errors
/// Fails if the API server rejects an object.
pub(crate) async fn copy_objects(from: &TestNamespace, to: &TestNamespace) -> Result<()> {
    for collection in COLLECTIONS {
        let list = from.kubernetes.get(&from.path(collection), "application/json").await?;
        for object in list["items"].as_array().context("the list has no items")? {
            if !BUILT_IN_OBJECTS.iter().any(|name| object["metadata"]["name"] == *name) {
                to.post(collection, copy_for_restore(object)).await?;
            }
        }
    }
    Ok(())
}

fn copy_for_restore(object: &Value) -> Value {
    let metadata = &object["metadata"];
    let mut annotations = metadata["annotations"].as_object().cloned().unwrap_or_default();
    annotations.retain(|key, _| key.starts_with("flin.io/"));

    let mut copy = object.clone();
    copy["metadata"] =
        json!({"name": metadata["name"], "labels": metadata["labels"], "annotations": annotations});
    copy["status"].take();

    if let Some(spec) = copy.get_mut("spec").and_then(Value::as_object_mut) {
        spec.remove("volumeName");
        spec.remove("clusterIPs");
        spec.retain(|field, value| field != "clusterIP" || value == "None");
    }
    copy.as_object_mut().into_iter().for_each(|fields| fields.retain(|_, value| !value.is_null()));
    copy
}

/// Clones the volumes of the pods of `cluster` one at a time, reserving each clone for the claim
/// with the same name in `to`. Each node is paused while its files are copied, to mimic a disk
/// snapshot.
///
/// # Errors
/// Fails if a volume is not stored on one of the kind cluster's Kubernetes nodes.
pub(crate) async fn clone_volumes(cluster: &FlinCluster, to: &TestNamespace) -> Result<()> {
    let volumes: Api<PersistentVolume> = Api::all(to.kubernetes.client.clone());
    let machines = Machine::workers(&to.kubernetes).await?;

    for pod in cluster.pods().await? {
        let name = pod.name_any();
        let claim = format!("data-{name}");
        let bound = cluster.namespace.api::<PersistentVolumeClaim>().get(&claim).await?.spec;
        let volume = bound.and_then(|spec| spec.volume_name).context("the claim is not bound")?;
        let mut spec = json!(volumes.get(&volume).await?.spec);

        let kind = if spec["local"].is_null() { "hostPath" } else { "local" };
        let source = spec[kind]["path"].as_str().context("the volume has no path")?;
        let machine = machines.iter().find(|machine| machine.hosts(&pod));
        let script = format!(
            "pids=$(grep -lszx FLIN_NODE_NAME={name} /proc/[0-9]*/environ | cut -d/ -f3)
             mkdir -p {CLONES}; rm -rf {CLONES}/{name}
             trap 'kill -CONT $pids' EXIT
             kill -STOP $pids; cp -a {source} {CLONES}/{name}"
        );
        machine.context("the pod is not on a worker")?.run(&script).await?;

        spec[kind]["path"] = json!(format!("{CLONES}/{name}"));
        spec["claimRef"] = json!({"namespace": to.name, "name": claim});
        spec["persistentVolumeReclaimPolicy"] = json!("Retain");
        let metadata =
            json!({"name": format!("{}-{name}", to.name), "labels": {"flin.io/e2e-clone": "true"}});
        let clone = serde_json::from_value(json!({"metadata": metadata, "spec": spec}))?;
        volumes.create(&PostParams::default(), &clone).await.context("create a cloned volume")?;
    }
    Ok(())
}

/// Deletes all cloned volumes. Kubernetes removes each volume once its claim is gone.
///
/// # Errors
/// Fails if the API server or a Kubernetes node does not respond.
pub(crate) async fn remove_cloned_volumes(namespace: &TestNamespace) -> Result<()> {
    let volumes: Api<PersistentVolume> = Api::all(namespace.kubernetes.client.clone());
    let clones = ListParams::default().labels("flin.io/e2e-clone");
    volumes.delete_collection(&DeleteParams::default(), &clones).await?;

    for machine in Machine::workers(&namespace.kubernetes).await? {
        machine.run(&format!("rm -rf {CLONES}")).await?;
    }
    Ok(())
}
