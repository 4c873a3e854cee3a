//! Tests client-side caching with keys that are written through other nodes.

use super::cluster::Cluster;
use super::settled;
use crate::resp::wire::{Wire, shown};

const FLUSH: &str = r#">["invalidate" nil]"#;
/// The scripts of a lock. The first one writes before it reads, and the second one reads first.
const ACQUIRE: &str = r#""redis.call('SET',KEYS[1],1);return redis.call('GET',KEYS[1])""#;
const EXTEND: &str = r#""redis.call('GET',KEYS[1]);return redis.call('EXPIRE',KEYS[1],99)""#;

async fn connect(cluster: &Cluster, node: usize) -> Wire {
    Wire::connect(cluster.resp_address(node).parse().expect("an address")).await
}

async fn next(wire: &mut Wire) -> String {
    shown(&wire.reply().await.expect("a message"))
}

/// Runs a scenario in which `K` stands for `key`, and returns the first mismatch as an error. A
/// leader change can also cause a mismatch.
async fn run_scenario(cluster: &Cluster, scenario: &str, key: &str) -> Result<(), String> {
    let mut cache = connect(cluster, 1).await;
    let mut writer = connect(cluster, 0).await;
    cache.query("HELLO 3").await;

    let scenario = scenario.replace("ACQUIRE", ACQUIRE).replace("EXTEND", EXTEND);
    for step in scenario.replace(" K", &format!(" {key}")).split(" | ") {
        let (reply, expected) = match step.split_once(' ') {
            Some(("told", "all")) => (next(&mut cache).await, Some(FLUSH.to_owned())),
            Some(("told", key)) => {
                (next(&mut cache).await, Some(format!(r#">["invalidate" ["{key}"]]"#)))
            }
            Some(("other", request)) => (writer.query(request).await, None),
            _ => (cache.query(step).await, None),
        };
        if expected.map_or(reply.starts_with(['-', '>']), |expected| reply != expected) {
            return Err(format!("{step}: {reply}"));
        }
    }
    Ok(())
}

/// The scenarios, one per line. All keys that start with `K` are in the same partition, so their
/// invalidations arrive in order.
const SCENARIOS: &str = "\
    CLIENT TRACKING ON | MGET Ka Kb | other SET Ka 1 | told Ka | other SET Ka 2 | other INCR Kb | told Kb
    CLIENT TRACKING ON | GET K | SET K 1 | told K | GET K | other MSET K 2 a 1 b 1 c 1 | told K
    CLIENT TRACKING ON | JSON.SET K $ [1] | JSON.GET K | other JSON.ARRAPPEND K $ 2 | told K
    CLIENT TRACKING ON | SELECT 1 | GET K | SET K 1 | told K
    CLIENT TRACKING ON OPTIN | GET Ka | CLIENT CACHING YES | MULTI | GET Kb | EXEC | GET Kc | other MSET Ka 1 Kc 1 Kb 1 | told Kb
    CLIENT TRACKING ON OPTOUT | CLIENT CACHING NO | GET Ka | GET Kb | other MSET Ka 1 Kb 1 | told Kb
    CLIENT TRACKING ON BCAST PREFIX Kb | other MSET Ka 1 Kb1 1 Kc 1 | told Kb1 | other DEL Kb1 | told Kb1
    CLIENT TRACKING ON BCAST PREFIX K NOLOOP | SET K 1 | PING | other SET K 2 | told K
    CLIENT TRACKING ON NOLOOP | GET K | SET K 1 PX 1 | told K
    CLIENT TRACKING ON NOLOOP | HSET K a 1 b 1 | HGETALL K | HPEXPIRE K 1 FIELDS 1 a | told K
    CLIENT TRACKING ON NOLOOP | GET K | SET K 1 | EVAL EXTEND 1 K | EVAL EXTEND 1 K | PING | other DEL K | told K
    CLIENT TRACKING ON NOLOOP | GET Ka | GET Kb | DEL Ka Kb | MSET Ka 1 Kb 1 | PING | other DEL Kb | told Kb
    CLIENT TRACKING ON | EVAL ACQUIRE 1 K | PING | EVAL EXTEND 1 K | told K | PING | other DEL K | told K
    CLIENT TRACKING ON | GET K | EVAL ACQUIRE 1 K | told K
    CLIENT TRACKING ON | other SET K 1 | EVAL EXTEND 1 K | told K
    CLIENT TRACKING ON | GET K | CLIENT TRACKING OFF | CLIENT TRACKING ON | SET K 1 | PING
    CLIENT TRACKING ON | GET K | other FLUSHALL | told all";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn clients_are_notified_of_the_keys_that_their_mode_selects() {
    let cluster = Cluster::start(3, 4, &[]).await;
    cluster.ready().await;
    cluster.wait_for(0, |answer| settled(answer, 3)).await;
    for (number, scenario) in SCENARIOS.lines().enumerate() {
        let mut failures = Vec::new();
        while let Err(failure) =
            run_scenario(&cluster, scenario.trim(), &format!("{{{number}.{}}}", failures.len()))
                .await
        {
            failures.push(failure);
            assert!(failures.len() < 10, "{scenario}: {failures:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn receiver_of_a_redirect_is_told_to_flush_when_its_node_is_cut_off() {
    let mut cluster = Cluster::start(3, 4, &[]).await;
    cluster.ready().await;
    let mut receiver = connect(&cluster, 1).await;
    let mut cache = connect(&cluster, 1).await;
    let request =
        format!("CLIENT TRACKING ON BCAST REDIRECT {}", &receiver.query("CLIENT ID").await[1..]);
    receiver.query("SUBSCRIBE __redis__:invalidate").await;
    assert!(connect(&cluster, 2).await.query(&request).await.ends_with("does not exist"));
    assert_eq!(cache.query(&request).await, "OK");
    [0, 2].into_iter().for_each(|node| cluster.kill(node));
    assert_eq!(next(&mut receiver).await, r#"["message" "__redis__:invalidate" nil]"#);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn user_tracks_only_its_own_keys_for_its_own_connections() {
    let cluster = Cluster::start(1, 1, &[]).await;
    cluster.ready().await;
    let mut admin = connect(&cluster, 0).await;
    let mut user = connect(&cluster, 0).await;
    assert_eq!(admin.query("ACL SETUSER ada on nopass +@all ~ada:* ~b").await, "OK");
    assert_eq!(user.query("AUTH ada any").await, "OK");
    let redirect = format!("REDIRECT {}", &admin.query("CLIENT ID").await[1..]);
    for options in ["BCAST", "BCAST PREFIX b", &redirect] {
        let reply = user.query(&format!("CLIENT TRACKING ON {options}")).await;
        assert!(reply.starts_with("-NOPERM"), "{options}: {reply}");
    }
    assert_eq!(user.query("CLIENT TRACKING ON BCAST PREFIX ada:").await, "OK");
    assert_eq!(admin.query("ACL SETUSER ada resetkeys").await, "OK");
    assert_eq!(user.reply().await, None);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn noloop_never_hides_another_clients_write_that_races_with_a_script() {
    const READ_THEN_TOUCH: &str =
        r#"EVAL "redis.call('EXPIRE',KEYS[1],999);return redis.call('GET',KEYS[1])" 1 k"#;

    let cluster = Cluster::start(3, 4, &[]).await;
    cluster.ready().await;
    let mut cache = connect(&cluster, 1).await;
    let mut writer = connect(&cluster, 0).await;
    cache.query("HELLO 3").await;
    cache.query("CLIENT TRACKING ON NOLOOP").await;

    for round in 0..100 {
        let write = format!("SET k {round}");
        let script = async {
            cache.send(format!("{READ_THEN_TOUCH}\r\n")).await;
            loop {
                match next(&mut cache).await {
                    earlier if earlier.starts_with('>') => {}
                    reply => break reply,
                }
            }
        };
        let (cached, _) = tokio::join!(script, writer.query(&write));

        if cached != format!("\"{round}\"") {
            assert!(next(&mut cache).await.starts_with(r#">["invalidate""#), "round {round}");
        }
    }
}
