//! Tests for member defects and `flin cluster reset-time`.

use flin_proto::admin::{Cluster, Defect, Member};
use serde_json::{Value, json};

use crate::upgrade::serve;
use crate::{answer, command};

const TIME_AHEAD: &str = "the time of partitions on demo-0 is ahead";

/// Starts a single-node cluster whose time is ahead, and returns the node's address.
fn start_node_with_time_ahead() -> String {
    let defects = vec![Defect { reason: "TimeAhead".into(), message: TIME_AHEAD.into() }];
    serve(Cluster {
        cluster_id: "00000000-0000-0000-0000-000000000007".into(),
        formed: true,
        meta_led: true,
        partitions: 64,
        members: vec![Member { node_id: 1, alive: true, defects, ..Member::default() }],
        ..Cluster::default()
    })
}

#[test]
fn defect_makes_the_cluster_unhealthy() {
    let status = format!("--address {} cluster status", start_node_with_time_ahead());
    let output = command(&status).output().unwrap();
    assert_eq!(output.status.code(), Some(10));
    assert!(String::from_utf8(output.stdout).unwrap().contains(TIME_AHEAD));

    let output = command(&format!("{status} -o json")).output().unwrap();
    assert_eq!(output.status.code(), Some(10));
    let json: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(json["healthy"], false);
    assert_eq!(json["problems"], json!([TIME_AHEAD]));
}

#[test]
fn time_reset_is_idempotent() {
    let reset = format!("--address {} cluster reset-time", start_node_with_time_ahead());
    let done = answer(&reset);
    assert!(done.contains("64 partitions was set back; it was up to 1 d 0 h ahead"), "{done}");
    assert_eq!(answer(&reset), "nothing to reset: no partition's time is ahead\n");
}

#[test]
fn machine_readable_output_shows_how_far_the_time_was_ahead() {
    let done =
        answer(&format!("--address {} cluster reset-time -o json", start_node_with_time_ahead()));
    let done: Value = serde_json::from_str(&done).unwrap();
    assert_eq!(done, json!({"partitions": 64, "aheadMs": 86_400_000}));
}
