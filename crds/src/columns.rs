//! The columns that `kubectl get` prints for each resource.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceColumnDefinition as Column;

pub(crate) fn clusters() -> Vec<Column> {
    vec![
        string("Ready", ".status.ready", "Ready and desired nodes, as in 3/3"),
        integer("Replicas", ".spec.replicas", "Desired nodes"),
        integer("Partitions", ".spec.partitions", "Partitions"),
        string("Phase", ".status.phase", "State of the cluster"),
        string(
            "Scale",
            ".status.scale.phase",
            "State of a change of the number of nodes or replicas",
        ),
        string("Version", ".status.version", "Version of the nodes; the lowest while they differ"),
        integer("Groups", ".status.raftGroups.count", "Raft groups that own the partitions"),
        condition(
            "Status",
            "Ready",
            "reason",
            "Reason of the condition Ready, which is true with Settled",
        ),
        age(),
        date("Lag", ".status.standby.followedUntil", "How far a standby is behind its source"),
        message("Message", "Available"),
        message("Progress", "Progressing"),
    ]
}

pub(crate) fn queues() -> Vec<Column> {
    vec![
        ready("Whether the queue is as its spec says"),
        string("Cluster", ".spec.cluster", "FlinCluster of the queue"),
        integer("Waiting", ".status.messages.ready", "Messages that are waiting"),
        integer("Leased", ".status.messages.leased", "Messages that are leased by consumers"),
        integer("Delayed", ".status.messages.delayed", "Messages that are delivered later"),
        integer("Dead", ".status.messages.dead", "Messages that reached maxDeliveries"),
        age(),
        message("Message", "Ready"),
    ]
}

pub(crate) fn topics() -> Vec<Column> {
    vec![
        ready("Whether the topic is as its spec says"),
        string("Cluster", ".spec.cluster", "FlinCluster of the topic"),
        integer("Shards", ".spec.shards", "Number of shards"),
        integer("Entries", ".status.entries", "Entries in all shards"),
        integer("Bytes", ".status.bytes", "Approximate size of the entries in bytes"),
        integer("Lag", ".status.lag", "Entries left to read for the slowest group"),
        age(),
        message("Message", "Ready"),
    ]
}

pub(crate) fn users() -> Vec<Column> {
    vec![
        ready("Whether the user is as its spec says"),
        string("Cluster", ".spec.cluster", "FlinCluster of the user"),
        string("Access", ".spec.access", "Role of the user"),
        string("Secret", ".status.secretName", "Secret with its credentials"),
        age(),
        message("Message", "Ready"),
    ]
}

pub(crate) fn backups() -> Vec<Column> {
    vec![
        string("Cluster", ".spec.cluster", "FlinCluster that is backed up"),
        string("Phase", ".status.phase", "State of the backup"),
        string("Backup", ".status.backup.name", "Name in the store"),
        integer("Bytes", ".status.backup.storedBytes", "Size in the store"),
        age(),
        wide(string("Message", ".status.message", "Progress, or the reason of a failure")),
    ]
}

pub(crate) fn schedules() -> Vec<Column> {
    vec![
        ready("Whether backups are made and succeed"),
        string("Cluster", ".spec.cluster", "FlinCluster that is backed up"),
        string("Schedule", ".spec.schedule", "When backups start"),
        column("boolean", "Suspend", ".spec.suspend", "Whether backups are suspended"),
        date("Last-Backup", ".status.lastBackup.time", "Age of the last successful backup"),
        age(),
        message("Message", "Ready"),
    ]
}

fn age() -> Column {
    Column { description: None, ..date("Age", ".metadata.creationTimestamp", "") }
}

fn ready(description: &str) -> Column {
    condition("Ready", "Ready", "status", description)
}

fn message(name: &str, type_: &str) -> Column {
    wide(condition(name, type_, "message", &format!("Message of the condition {type_}")))
}

/// Returns a column that shows one field of the condition with the given type.
fn condition(name: &str, type_: &str, field: &str, description: &str) -> Column {
    string(name, &format!(".status.conditions[?(@.type==\"{type_}\")].{field}"), description)
}

/// Shows a column only with `--output=wide`.
fn wide(column: Column) -> Column {
    Column { priority: Some(1), ..column }
}

fn string(name: &str, path: &str, description: &str) -> Column {
    column("string", name, path, description)
}

fn integer(name: &str, path: &str, description: &str) -> Column {
    column("integer", name, path, description)
}

fn date(name: &str, path: &str, description: &str) -> Column {
    column("date", name, path, description)
}

fn column(type_: &str, name: &str, path: &str, description: &str) -> Column {
    Column {
        type_: type_.to_owned(),
        name: name.to_owned(),
        json_path: path.to_owned(),
        description: Some(description.to_owned()),
        ..Column::default()
    }
}
