//! The columns that `kubectl get` prints for each resource.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceColumnDefinition as Column;

pub(crate) fn clusters() -> Vec<Column> {
    vec![
        string("Ready", ".status.ready", "Ready and desired nodes, such as 3/3"),
        integer("Replicas", ".spec.replicas", "Desired nodes"),
        integer("Partitions", ".spec.partitions", "Partitions"),
        string("Phase", ".status.phase", "State of the cluster"),
        string(
            "Scale",
            ".status.scale.phase",
            "Phase of a change to the number of nodes or replicas",
        ),
        string("Version", ".status.version", "Lowest version that any node runs"),
        integer("Groups", ".status.raftGroups.count", "Raft groups that own the partitions"),
        condition(
            "Status",
            "Ready",
            "reason",
            "Reason for the Ready condition; Settled when the condition is true",
        ),
        age(),
        date("Lag", ".status.standby.followedUntil", "How far a standby is behind its source"),
        message("Message", "Available"),
        message("Progress", "Progressing"),
    ]
}

pub(crate) fn queues() -> Vec<Column> {
    vec![
        ready("Whether the queue matches its spec"),
        string("Cluster", ".spec.cluster", "FlinCluster of the queue"),
        integer("Waiting", ".status.messages.ready", "Messages that are waiting for a consumer"),
        integer("Leased", ".status.messages.leased", "Messages that are leased by consumers"),
        integer("Delayed", ".status.messages.delayed", "Messages scheduled for later delivery"),
        integer("Dead", ".status.messages.dead", "Messages that reached maxDeliveries"),
        age(),
        message("Message", "Ready"),
    ]
}

pub(crate) fn topics() -> Vec<Column> {
    vec![
        ready("Whether the topic matches its spec"),
        string("Cluster", ".spec.cluster", "FlinCluster of the topic"),
        integer("Shards", ".spec.shards", "Number of shards"),
        integer("Entries", ".status.entries", "Entries in all shards"),
        integer("Bytes", ".status.bytes", "Approximate size of the entries in bytes"),
        integer("Lag", ".status.lag", "Entries that the slowest consumer group has yet to read"),
        age(),
        message("Message", "Ready"),
    ]
}

pub(crate) fn users() -> Vec<Column> {
    vec![
        ready("Whether the user matches its spec"),
        string("Cluster", ".spec.cluster", "FlinCluster of the user"),
        string("Access", ".spec.access", "Role of the user"),
        string("Secret", ".status.secretName", "Secret that holds the user's credentials"),
        age(),
        message("Message", "Ready"),
    ]
}

pub(crate) fn backups() -> Vec<Column> {
    vec![
        string("Cluster", ".spec.cluster", "FlinCluster that is backed up"),
        string("Phase", ".status.phase", "State of the backup"),
        string("Backup", ".status.backup.name", "Name of the backup in the store"),
        integer("Bytes", ".status.backup.storedBytes", "Size of the backup in the store"),
        age(),
        wide(string("Message", ".status.message", "Progress, or the reason for a failure")),
    ]
}

pub(crate) fn schedules() -> Vec<Column> {
    vec![
        ready("Whether backups are running successfully"),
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
    wide(condition(name, type_, "message", &format!("Message of the {type_} condition")))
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
