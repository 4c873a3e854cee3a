//! The `kubectl flin status` command, which shows a cluster as a tree.

use serde_json::Value;

use crate::cluster::{Cluster, DEPENDENTS};
use crate::json::{items, name, text};

/// The cells of one output line.
type Row = Vec<String>;

/// Renders the cluster as a tree. A branch that cannot be read shows the error instead.
pub(crate) fn tree(cluster: &Cluster) -> String {
    let object = &cluster.object;
    let pods = cluster.node_pods().unwrap_or_default();
    let mut branches: Vec<(&str, Vec<Row>)> = vec![
        ("conditions", items(object, "/status/conditions").iter().map(condition).collect()),
        (
            "nodes",
            items(object, "/status/members").iter().map(|member| node(member, &pods)).collect(),
        ),
        ("hints", hints(object)),
    ];
    for resource in DEPENDENTS {
        let rows = match cluster.dependents(resource) {
            Ok(objects) => objects.iter().map(dependent).collect(),
            Err(error) => vec![vec![error.to_string()]],
        };
        branches.push((resource.trim_start_matches("flin"), rows));
    }

    branches.retain(|(_, rows)| !rows.is_empty());
    let branches = branches.iter().map(|(title, rows)| branch(title, &align(rows)));
    let title = format!("{}/{}: {}", cluster.namespace, cluster.name, summary(object));
    branch(&title, &branches.collect::<Vec<_>>())
}

fn summary(cluster: &Value) -> String {
    let is_stale = cluster["status"]["observedGeneration"] != cluster["metadata"]["generation"];
    let mut parts = vec![
        text(cluster, "/status/phase"),
        labeled(cluster, "/status/ready", "ready"),
        labeled(cluster, "/status/partitions/total", "partitions"),
        labeled(cluster, "/status/raftGroups/count", "Raft groups"),
        labeled(cluster, "/status/version", "version"),
        labeled(cluster, "/status/tls/mode", "TLS"),
    ];
    parts.extend(is_stale.then(|| "no operator has seen the current spec yet".to_owned()));
    parts.retain(|part| !part.is_empty());
    parts.join(", ")
}

/// Returns the Raft group hints. Splits, merges and an uneven layout are reported by the
/// Rebalancing condition instead.
fn hints(cluster: &Value) -> Vec<Row> {
    let texts =
        ["lastScaleUp", "hint"].map(|field| text(cluster, &format!("/status/raftGroups/{field}")));
    texts.into_iter().filter(|text| !text.is_empty()).map(|text| vec![text]).collect()
}

fn condition(condition: &Value) -> Row {
    ["/type", "/status", "/reason", "/message"].map(|field| text(condition, field)).into()
}

fn node(member: &Value, pods: &[Value]) -> Row {
    let pod = pods.iter().find(|pod| member["name"] == name(pod)).unwrap_or(&Value::Null);
    let container =
        items(pod, "/status/containerStatuses").iter().find(|status| status["name"] == "node");
    vec![
        text(member, "/name"),
        if member["ready"] == true { "ready" } else { "NOT READY" }.to_owned(),
        labeled(member, "/replicas", "replicas"),
        labeled(member, "/leaders", "leaders"),
        labeled(container.unwrap_or(&Value::Null), "/restartCount", "restarts"),
        labeled(pod, "/spec/nodeName", "on"),
        text(member, "/message"),
    ]
}

fn dependent(object: &Value) -> Row {
    let ready = items(object, "/status/conditions").iter().find(|entry| entry["type"] == "Ready");
    let ready = ready.unwrap_or(&Value::Null);
    vec![name(object), text(ready, "/reason"), text(ready, "/message")]
}

fn labeled(object: &Value, pointer: &str, label: &str) -> String {
    let value = text(object, pointer);
    if value.is_empty() { value } else { format!("{label} {value}") }
}

/// Pads the cells so that they line up in columns. All rows must have the same number of cells.
fn align(rows: &[Row]) -> Vec<String> {
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let pad = |(column, cell): (usize, &String)| {
        cell.clone() + &" ".repeat(width(column) + 2 - cell.len())
    };
    let line =
        |row: &Row| row.iter().enumerate().map(pad).collect::<String>().trim_end().to_owned();
    rows.iter().map(line).collect()
}

fn branch(title: &str, children: &[String]) -> String {
    let mut tree = title.to_owned();
    for (index, child) in children.iter().enumerate() {
        let is_last = index + 1 == children.len();
        let (first, next) = if is_last { ("\n└─ ", "\n   ") } else { ("\n├─ ", "\n│  ") };
        tree += first;
        tree += &child.replace('\n', next);
    }
    tree
}
