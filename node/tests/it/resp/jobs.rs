//! Tests the queue features of feature level 5 with waiting workers, shards, transactions and
//! pipelines. The state machine's rules are tested in `flin-data`.

use std::time::Duration;

use tokio::time::timeout;

use super::ports::{Port, follower, proxy};
use super::shards::ports;
use super::wire::{Wire, shown};
use crate::test_cluster::Layout;

/// The time for which a worker must stay blocked before a test wakes it.
const BLOCKED_FOR: Duration = Duration::from_millis(100);

/// Starts a take that waits longer than any test, and checks that it gets nothing at first.
async fn blocked_worker(port: &Port) -> Wire {
    let mut worker = Wire::connect(port.address).await;
    worker.send("Q.TAKE jobs WAIT 600000 ONCE worker 1\r\n").await;
    assert!(timeout(BLOCKED_FOR, worker.reply()).await.is_err(), "the take does not wait");
    worker
}

async fn assert_receives(mut worker: Wire, payload: &str) {
    let taken = shown(&worker.reply().await.expect("a reply"));
    assert!(taken.contains(&format!("\"{payload}\"")), "{taken}");
}

fn receipt(taken: &str) -> &str {
    taken.split('"').nth(1).expect("a receipt")
}

#[tokio::test]
async fn waiting_worker_is_woken_when_the_queue_is_resumed() {
    for port in ports().await {
        let mut wire = Wire::connect(port.address).await;
        wire.check_pipeline("Q.CONFIG jobs paused 1 => OK \n Q.PUSH jobs held => :*").await;
        let worker = blocked_worker(&port).await;

        assert_eq!(wire.query("Q.CONFIG jobs paused 0").await, "OK");
        assert_receives(worker, "held").await;
    }
}

#[tokio::test]
async fn waiting_worker_is_woken_when_a_lease_under_the_limit_ends() {
    for port in ports().await {
        let mut wire = Wire::connect(port.address).await;
        wire.query("Q.CONFIG jobs max-leased 1").await;
        wire.query("Q.PUSH jobs VALUES first second").await;
        let taken = wire.query("Q.TAKE jobs COUNT 2 VISIBLE 600000").await;
        let worker = blocked_worker(&port).await;

        assert_eq!(wire.query(&format!("Q.ACK jobs {}", receipt(&taken))).await, ":1");
        assert_receives(worker, "second").await;
    }
}

#[tokio::test]
async fn waiting_worker_receives_the_job_of_a_tick() {
    for (cluster, port) in [proxy().await, follower(Layout::ONE_GROUP).await] {
        let mut wire = Wire::connect(port.address).await;
        let worker = blocked_worker(&port).await;
        let configure = "Q.CONFIG jobs schedule @daily schedule-payload report";
        assert_eq!(wire.query(configure).await, "OK");

        cluster.clock.advance_ms(24 * 60 * 60 * 1000);
        assert_receives(worker, "report").await;
    }
}

#[tokio::test]
async fn retried_take_finds_its_leases_in_any_shard() {
    for port in ports().await {
        let mut wire = Wire::connect(port.address).await;
        wire.query("Q.CONFIG jobs shards 4").await;

        for sequence in 1..=8 {
            wire.query(&format!("Q.PUSH jobs GROUP {sequence} VALUES a")).await;
            let take = format!("Q.TAKE jobs ONCE worker {sequence}");
            let lost = wire.query(&take).await;
            assert!(lost.ends_with(":30000 :0]]"), "{lost}");
            assert_eq!(wire.query(&format!("{take} RETRY")).await, lost);
        }
    }
}

#[tokio::test]
async fn unique_ids_hold_in_pipelines_transactions_and_scripts() {
    let script = "return redis.call('Q.ADD', KEYS[1], 'ID', 'a', 'UNIQUE', 'PAYLOAD', 4)[1][2]";
    for port in ports().await {
        let mut wire = Wire::connect(port.address).await;
        for shards in [1, 4] {
            wire.check_pipeline(&format!(
                r#"Q.CONFIG jobs shards {shards} => OK
                Q.ADD jobs ID a UNIQUE PAYLOAD 1 => [[:*
                Q.ADD jobs ID a UNIQUE PAYLOAD 2 ID b UNIQUE PAYLOAD 2 => [[:*
                MULTI => OK
                Q.ADD jobs ID a REPLACE PAYLOAD 3 => QUEUED
                Q.CANCEL jobs b => QUEUED
                EXEC => [[[:*
                EVAL "{script}" 1 jobs => "duplicate"
                Q.FIND jobs b => nil
                Q.LEN jobs => ["ready" :1 "leased" :0 "delayed" :0 "dead" :0]"#
            ))
            .await;

            assert!(wire.query("Q.FIND jobs a").await.contains(r#""payload" "3""#));
            assert_eq!(wire.query("Q.CANCEL jobs a").await, ":1");
        }
    }
}

#[tokio::test]
async fn redrive_finds_a_reason_behind_any_number_of_other_dead_letters() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    assert_eq!(wire.query("Q.CONFIG jobs max-deliveries 1").await, "OK");

    for (count, reason) in [(1_000, "other"); 11].into_iter().chain([(3, "timeout")]) {
        wire.query(&format!("Q.ADD jobs{}", " PAYLOAD x".repeat(count))).await;
        let taken = wire.query("Q.TAKE jobs COUNT 1000").await;
        let receipts: Vec<_> =
            taken.split('"').skip(1).step_by(2).filter(|word| *word != "x").collect();
        let nack = format!("Q.NACK jobs REASON {reason} RECEIPTS {}", receipts.join(" "));
        assert_eq!(wire.query(&nack).await, format!(":{count}"));
    }

    wire.check_pipeline(
        "Q.REDRIVE jobs COUNT 2 REASON timeout => :2
         Q.REDRIVE jobs REASON timeout => :1
         Q.REDRIVE jobs REASON timeout => :0",
    )
    .await;
}

#[tokio::test]
async fn shards_are_not_added_while_a_replacement_could_miss_a_job() {
    // Without a deduplication window, the job goes straight to the id index.
    for window_ms in [300_000, 0] {
        let (_cluster, port) = proxy().await;
        let mut wire = Wire::connect(port.address).await;
        wire.check_pipeline(&format!(
            r#"Q.CONFIG jobs deduplication-ms {window_ms} => OK
            Q.PUSH jobs ID a VALUES 1 => [:*
            Q.CONFIG jobs shards 4 => -ERR shards cannot be added*
            Q.PURGE jobs => :1
            Q.CONFIG jobs shards 4 => OK"#
        ))
        .await;
    }
}
