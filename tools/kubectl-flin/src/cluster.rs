//! A FlinCluster and the objects that belong to it.

use anyhow::{Result, bail, ensure};
use jiff::Timestamp;
use serde_json::{Value, json};

use crate::json::{name, names, text};
use crate::kubectl::Kubectl;

/// The resource types that refer to a cluster through `spec.cluster`.
pub(crate) const DEPENDENTS: [&str; 5] =
    ["flinqueues", "flintopics", "flinusers", "flinbackupschedules", "flinbackups"];

pub(crate) struct Cluster {
    pub(crate) kubectl: Kubectl,
    pub(crate) name: String,
    pub(crate) namespace: String,
    pub(crate) object: Value,
}

impl Cluster {
    /// Finds the cluster with this name or, if no name is given, the only cluster in the namespace.
    pub(crate) fn find(kubectl: Kubectl, wanted: Option<String>) -> Result<Self> {
        let all = kubectl.list(&["flinclusters"])?;
        ensure!(
            !all.is_empty(),
            "the namespace has no FlinCluster: choose another with --namespace"
        );
        let object = choose(&all, "FlinCluster", wanted.as_deref())?.clone();
        let namespace = text(&object, "/metadata/namespace");
        Ok(Self { kubectl, name: name(&object), namespace, object })
    }

    /// Returns the objects that the operator created for this cluster, including backup pods.
    pub(crate) fn owned(&self, resource: &str) -> Result<Vec<Value>> {
        let selector = format!(
            "--selector=app.kubernetes.io/name=flin,app.kubernetes.io/instance={}",
            self.name
        );
        self.kubectl.list(&[resource, &selector])
    }

    /// Returns the workloads that create this cluster's pods. They are matched by pod template,
    /// because that is the only place where backup workloads name the cluster.
    pub(crate) fn workloads(&self, resource: &str) -> Result<Vec<Value>> {
        let selector = "--selector=app.kubernetes.io/managed-by=flin-operator";
        let mut objects = self.kubectl.list(&[resource, selector])?;
        objects.retain(|object| {
            object["spec"]["template"]["metadata"]["labels"]["app.kubernetes.io/instance"]
                == self.name
        });
        Ok(objects)
    }

    pub(crate) fn node_pods(&self) -> Result<Vec<Value>> {
        let mut pods = self.owned("pods")?;
        pods.retain(|pod| pod["metadata"]["labels"]["app.kubernetes.io/component"] == "node");
        Ok(pods)
    }

    /// Returns this cluster's objects of one of the resource types in [`DEPENDENTS`].
    pub(crate) fn dependents(&self, resource: &str) -> Result<Vec<Value>> {
        let mut objects = self.kubectl.list(&[resource])?;
        objects.retain(|object| object["spec"]["cluster"] == self.name);
        Ok(objects)
    }

    /// Asks the operator to perform a rolling restart.
    pub(crate) fn restart(&self) -> Result<String> {
        let Self { name, namespace, .. } = self;
        for field in ["paused", "hibernated"] {
            ensure!(
                self.object["spec"][field] != true,
                "{name} is {field}: set spec.{field} to false"
            );
        }

        let patch =
            format!("--patch={}", json!({"spec": {"restartedAt": Timestamp::now().to_string()}}));
        let output = "--output=jsonpath={.spec.restartedAt}";
        let arguments = ["patch", "flinclusters", name, "--type=merge", &patch, output];
        let stored = self.kubectl.output(&arguments)?;
        ensure!(
            !stored.is_empty(),
            "FlinClusters have no spec.restartedAt yet: upgrade the operator"
        );

        Ok(format!(
            "The nodes of {name} will restart one at a time. To wait for it:\n  kubectl wait -n \
             {namespace} flin/{name} --for=condition=Ready --timeout=30m"
        ))
    }
}

/// Returns the object named `wanted` or, if no name is given, the only object.
pub(crate) fn choose<'a>(all: &'a [Value], kind: &str, wanted: Option<&str>) -> Result<&'a Value> {
    match (all, wanted) {
        ([only], None) => Ok(only),
        (_, None) => bail!("specify a {kind}, one of: {}", names(all)),
        (_, Some(wanted)) => match all.iter().find(|object| name(object) == wanted) {
            Some(object) => Ok(object),
            None => bail!("there is no {kind} {wanted}, only: {}", names(all)),
        },
    }
}
