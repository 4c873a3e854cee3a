//! Tests that the JSON output is stable, including its field names, their order and where it
//! contains `null`. A new version may add fields.

use flin_proto::admin::member::State;
use flin_proto::admin::{Cluster, Handover, Member, RaftGroup, Rebalance, RebalanceSettings};

use crate::answer;
use crate::upgrade::serve;

const REBALANCE: &str = r#"{
    "balanced": false, "moving": 1, "replicasLeft": 2, "bytesLeft": 3, "handoversLeft": 4,
    "secondsLeft": null, "replicasMoved": 5, "bytesMoved": 6, "blocked": "", "stalled": "",
    "transfers": [],
    "settings": {"paused": true, "maxMoves": 7, "bytesPerSecond": 0, "replaceAfterSeconds": 600}
}"#;

const RAFT_GROUPS: &str = r#"
    "count": 1, "fixed": null, "wanted": 2,
    "handovers": [{"id": 9, "source": 1, "target": 2, "partitions": [1], "isMerge": false}],
    "splits": 0, "merges": 0, "spanningPerSecond": 0, "transactionsPerSecond": 0,
    "tiedPartitions": [], "lastScaleUp": null, "hints": []"#;

const QUEUE_SETTINGS: &str = r#"
    "maxDeliveries": 0, "visibilityMs": 0, "retentionMs": 0, "maxLength": 5, "dropOldest": false,
    "deduplicationMs": 0, "shards": 0, "retryDelayMs": 0, "retryDelayMaxMs": 0, "paused": false,
    "maxLeased": 0, "deadRetentionMs": 0, "timeoutMs": 0, "schedule": "", "schedulePayload": "",
    "nextTickMs": null"#;

/// Checks the JSON that `flin` prints for `line`, ignoring whitespace.
fn assert_json(line: &str, expected: &str) {
    let compact = |json: &str| json.split_whitespace().collect::<String>();
    assert_eq!(compact(&answer(&format!("{line} -o json"))), compact(expected), "{line}");
}

/// Starts a single-node cluster that is splitting its Raft group, and returns the arguments for
/// running `flin cluster TASK` against it.
fn cluster(task: &str) -> String {
    let member = Member {
        node_id: 1,
        name: "demo-0".into(),
        state: State::Draining.into(),
        alive: true,
        replicas: 2,
        leaders: 3,
        holds: 4,
        data_bytes: 5,
        disk_total_bytes: 6,
        disk_free_bytes: 7,
        peer_address: "demo-0:6383".into(),
        client_address: "demo-0:6384".into(),
        ..Member::default()
    };
    let settings = RebalanceSettings {
        paused: true,
        max_moves: 7,
        bytes_per_second: 0,
        replace_after_seconds: 600,
    };
    let rebalance = Rebalance {
        settings: Some(settings),
        moving: 1,
        replicas_left: 2,
        bytes_left: 3,
        handovers_left: 4,
        replicas_moved: 5,
        bytes_moved: 6,
        ..Rebalance::default()
    };
    let group = RaftGroup { id: 1, partitions: vec![0, 1], nodes: vec![1], ..RaftGroup::default() };
    let split = Handover { id: 9, source: 1, target: 2, partitions: vec![1], is_merge: false };

    let address = serve(Cluster {
        cluster_id: "demo".into(),
        formed: true,
        meta_led: true,
        revision: 8,
        partitions: 2,
        replication_factor: 1,
        feature_level: 3,
        members: vec![member],
        rebalance: Some(rebalance),
        raft_groups: vec![group],
        wanted_raft_groups: 2,
        handovers: vec![split],
        ..Cluster::default()
    });
    format!("--address {address} cluster {task}")
}

#[test]
fn status_json_is_stable() {
    let expected = format!(
        r#"{{
            "clusterId": "demo", "healthy": true, "problems": [], "formed": true, "role": null, "revision": 8,
            "members": 1, "membersAlive": 1, "versions": {{}}, "featureLevel": 3,
            "oldestVersion": null, "partitions": 2, "keyFamilies": [], "replicationFactor": 1,
            "leaderless": 0,
            "underReplicated": 0, "metaLeader": null, "metaLed": true,
            "rebalance": {REBALANCE}, "raftGroups": {{{RAFT_GROUPS}}}, "zones": []
        }}"#
    );
    assert_json(&cluster("status"), &expected);
    assert_json(&cluster("rebalance"), REBALANCE);
}

#[test]
fn members_json_is_stable() {
    let expected = r#"[{
        "nodeId": 1, "name": "demo-0", "state": "draining", "alive": true, "zone": "",
        "replicas": 2, "leaders": 3, "holds": 4, "dataBytes": 5, "diskTotalBytes": 6,
        "diskFreeBytes": 7, "diskIsShort": false, "peerAddress": "demo-0:6383",
        "clientAddress": "demo-0:6384", "version": null, "featureLevel": null, "defects": []
    }]"#;
    assert_json(&cluster("members"), expected);
}

#[test]
fn partitions_and_raft_groups_json_is_stable() {
    let expected = r#"[{
        "partition": 0, "firstSlot": 0, "lastSlot": 16383, "leader": null, "term": 0, "nodes": [],
        "healthy": 0, "bytes": 0, "adding": 2, "removing": null, "raftGroup": 1
    }]"#;
    assert_json(&cluster("partitions"), expected);

    let group = r#"{
        "id": 1, "partitions": [0, 1], "leader": null, "nodes": [1], "healthy": 0, "bytes": 0
    }"#;
    assert_json(&cluster("raft-groups"), &format!(r#"{{{RAFT_GROUPS}, "groups": [{group}]}}"#));
}

#[test]
fn queues_json_is_stable() {
    assert_json("queue config pinned --max-length 5", &format!("{{{QUEUE_SETTINGS}}}"));

    answer("queue push pinned a");
    let lengths = r#""ready": 1, "leased": 0, "delayed": 0, "dead": 0"#;
    assert_json("queue status pinned", &format!("{{{lengths}, {QUEUE_SETTINGS}}}"));

    let messages = r#"[{
        "id": 0, "receipt": "", "deliveries": 0, "reason": "", "payload": "a", "headers": {}
    }]"#;
    assert_json("queue peek pinned", messages);

    assert_json("queue push pinned b --id b", r#"{"count": 1, "id": 2, "outcome": "added"}"#);
    let found = r#"{
        "id": 2, "state": "ready", "priority": 0, "deliveries": 0, "untilMs": null, "reason": "",
        "payload": "b", "headers": {}
    }"#;
    assert_json("queue find pinned b", found);
    assert_json("queue pause pinned", r#"{"paused": true}"#);
}

#[test]
fn topics_and_groups_json_is_stable() {
    let topic = r#"{
        "name": "pinned", "maxLength": 0, "retentionMs": 0, "maxBytes": 1024, "compact": false,
        "shards": [{"stream": "pinned[0]", "length": 0, "bytes": 0, "lastId": null}]
    }"#;
    assert_json("topic create pinned --shards 1 --max-bytes 1KiB", topic);

    let group = r#"{
        "name": "billing", "lag": 7,
        "members": [{"name": "worker-1", "shards": 1, "idleMs": 2000}],
        "shards": [{"shard": 0, "owner": "worker-1", "position": null, "lag": 7}]
    }"#;
    assert_json("group show pinned billing", group);
}
