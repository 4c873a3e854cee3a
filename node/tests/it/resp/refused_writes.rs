//! Tests that a command that writes to several partitions of a Raft group has no effect if one of
//! the partitions rejects it.

use super::ports::proxy;
use super::wire::converse;
use crate::test_cluster::key_in;

const REFUSED: &str = "-ERR a queue with several shards cannot expire or be replaced: remove it \
                       with Q.DELETE, or use PERSIST before you add shards";

/// Runs `conversation` for several commands that each span three partitions and are rejected by the
/// second. Checks that the keys in the other two partitions are unchanged.
async fn assert_has_no_effect(conversation: impl Fn(&str) -> String) {
    let (_cluster, port) = proxy().await;
    // The partitions are visited in ascending order.
    let [first, queue, last] = [0, 1, 2].map(key_in);
    let setup = format!(
        "
        MSET {first} old {last} old => OK
        Q.CONFIG {queue} shards 2 => OK
        "
    );
    converse(port.address, &setup).await;

    for command in [
        format!("DEL {first} {queue} {last}"),
        format!("UNLINK {first} {queue} {last}"),
        format!("MSET {first} new {queue} new {last} new"),
    ] {
        let check = format!(r#"MGET {first} {last} => ["old" "old"]"#);
        converse(port.address, &format!("{}\n{check}", conversation(&command))).await;
    }
}

#[tokio::test]
async fn plain_command_has_no_effect() {
    assert_has_no_effect(|command| format!("{command} => {REFUSED}")).await;
}

#[tokio::test]
async fn rejected_command_rolls_back_the_whole_transaction() {
    assert_has_no_effect(|command| {
        format!(
            r#"
            MULTI => OK
            INCR n => QUEUED
            {command} => QUEUED
            INCR n => QUEUED
            EXEC => {REFUSED}
            EXISTS n => :0
            "#
        )
    })
    .await;
}

#[tokio::test]
async fn rejected_command_rolls_back_the_whole_script() {
    let script = "return {redis.call('INCR', KEYS[1]), redis.pcall(unpack(ARGV)), \
                  redis.call('INCR', KEYS[1])}";
    assert_has_no_effect(|command| {
        format!(
            r#"
            EVAL "{script}" 1 n {command} => {REFUSED}
            EXISTS n => :0
            "#
        )
    })
    .await;
}
