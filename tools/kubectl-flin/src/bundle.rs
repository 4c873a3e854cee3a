//! The `kubectl flin bundle` command, which collects diagnostics. It never reads Secrets or sidecar
//! logs.

use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

use anyhow::{Context, Result};
use jiff::Timestamp;
use serde_json::Value;

use crate::cluster::{Cluster, DEPENDENTS};
use crate::json::{items, text};
use crate::{logs, redact, status};

const WORKLOADS: [&str; 3] = ["statefulsets", "deployments", "jobs"];
const OWNED_RESOURCES: [&str; 5] =
    ["pods", "services", "configmaps", "persistentvolumeclaims", "poddisruptionbudgets"];

/// Writes the bundle. A bundle is most needed when something is broken, so if a part cannot be
/// read, its file contains the error instead.
pub(crate) fn write(cluster: &Cluster, dir: Option<PathBuf>) -> Result<String> {
    let time = Timestamp::now().strftime("%Y%m%d-%H%M%S");
    let dir = dir.unwrap_or_else(|| format!("flin-{}-{time}", cluster.name).into());
    let created = fs::DirBuilder::new().mode(0o700).create(&dir);
    created.with_context(|| format!("create the new directory {}", dir.display()))?;
    let mut summary = format!(
        "Wrote {}. Logs may contain the names of keys and users: review them before you share \
         them.",
        dir.display()
    );

    for (file, content) in files(cluster) {
        let content = content.unwrap_or_else(|error| {
            summary += &format!("\n{file} is incomplete: {error:#}");
            format!("{error:#}")
        });
        fs::write(dir.join(&file), redact::urls(&content) + "\n")
            .with_context(|| format!("write {file}"))?;
    }
    Ok(summary)
}

fn files(cluster: &Cluster) -> Vec<(String, Result<String>)> {
    let mut files = vec![
        ("status.txt".to_owned(), Ok(status::tree(cluster))),
        ("logs.txt".to_owned(), logs::merged(cluster, "24h", true)),
        ("kubernetes.txt".to_owned(), cluster.kubectl.output(&["version"])),
    ];

    for view in ["members", "partitions", "rebalance"] {
        files.push((format!("{view}.txt"), ask_node(cluster, view)));
    }

    for (resource, objects) in objects(cluster) {
        let json = objects.map(Value::Array).map(|mut list| {
            redact::object(&mut list);
            format!("{list:#}")
        });
        files.push((format!("{resource}.json"), json));
    }
    files
}

/// Returns the cluster's objects and their events, grouped by resource type.
fn objects(cluster: &Cluster) -> Vec<(&'static str, Result<Vec<Value>>)> {
    let mut lists = vec![("flinclusters", Ok(vec![cluster.object.clone()]))];
    lists.extend(DEPENDENTS.map(|resource| (resource, cluster.dependents(resource))));
    lists.extend(WORKLOADS.map(|resource| (resource, cluster.workloads(resource))));
    lists.extend(OWNED_RESOURCES.map(|resource| (resource, cluster.owned(resource))));

    let is_ours = |event: &Value| {
        let mut objects = lists.iter().flat_map(|(_, list)| list).flatten();
        let involved = &event["involvedObject"];
        objects.any(|object| {
            object["kind"] == involved["kind"] && object["metadata"]["name"] == involved["name"]
        })
    };
    let events =
        cluster.kubectl.list(&["events"]).map(|all| all.into_iter().filter(is_ours).collect());
    lists.push(("events", events));
    lists
}

fn ask_node(cluster: &Cluster, view: &str) -> Result<String> {
    let members = items(&cluster.object, "/status/members");
    let member = members.iter().max_by_key(|member| member["ready"] == true);
    let pod = text(member.context("the cluster has no node")?, "/name");
    cluster.kubectl.output(&["exec", &pod, "-c", "node", "--", "flin", "cluster", view])
}
