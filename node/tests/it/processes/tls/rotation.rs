//! Tests changing the TLS mode, certificates and secrets while clients are active.

use flin_tls::{Connector, Mode, Pem};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::{Cluster, TIMEOUT, assert_has, certificate, exchange, start};

pub(super) const ALL: [usize; 3] = [0, 1, 2];
/// Enough counters that each client writes to leaders on other nodes.
const COUNTERS: usize = 12;

/// Runs `change` while one client per node increments counters, using a new connection for each
/// pipeline. No request is retried, and every request must get exactly the expected reply.
pub(super) async fn under_load(
    cluster: &Cluster,
    connector: Connector,
    change: impl Future<Output = ()>,
) {
    let done = CancellationToken::new();
    let run = rand::random::<u64>();

    let client = async |node: usize| {
        let counters = (0..COUNTERS).map(|counter| format!("INCR {run}/{node}/{counter}\r\n"));
        let pipeline = counters.collect::<String>() + "QUIT\r\n";
        for count in 1.. {
            let is_last = done.is_cancelled();
            let replies = exchange(&connector, &cluster.resp_address(node), &pipeline).await;
            assert_eq!(replies, format!(":{count}\r\n").repeat(COUNTERS) + "+OK\r\n");
            if is_last {
                return;
            }
        }
    };

    let change = async {
        change.await;
        done.cancel();
    };
    tokio::join!(futures::future::join_all(ALL.map(&client)), change);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn plaintext_cluster_switches_to_required_tls_and_rotates_its_ca_without_errors() {
    let mut cluster = start(3).await;
    let old = certificate();
    let new = certificate();
    under_load(&cluster, Connector::plain(), async {
        cluster.configure(&[0], &old, Mode::Optional).await;
        cluster.configure(&ALL, &old, Mode::Optional).await;
        cluster.wait_for_header(&ALL, "flin-plain-peer-connections: 0").await;
    })
    .await;

    let mut forgotten = Connector::plain().connect(&cluster.resp_address(0)).await.unwrap();
    forgotten.write_all(b"PING\r\n").await.unwrap();
    forgotten.read_exact(&mut [0; 7]).await.unwrap();
    cluster
        .wait_for_series(&cluster.connector(), "flin_plain_connections{port=\"resp\"} 1\n")
        .await;

    let trusting_both = |pem: &Pem| Pem { ca: format!("{}{}", old.ca, new.ca), ..pem.clone() };
    under_load(&cluster, cluster.connector(), async {
        for step in [&old, &trusting_both(&old), &trusting_both(&new), &new] {
            cluster.configure(&ALL, step, Mode::Required).await;
        }
    })
    .await;
    assert_eq!(timeout(TIMEOUT, forgotten.read(&mut [0])).await.unwrap().unwrap(), 0);

    // A node that only has the new CA can connect to the other nodes, and they can connect to it.
    let added = cluster.reserve();
    cluster.set(added, "tls-dir", cluster.files(0).display().to_string());
    cluster.set(added, "peer-secret-file", cluster.write_secret(0, "copy", "old"));
    cluster.launch(added);
    cluster.ready().await;
    cluster.wait_for_log(0, &format!("address={} tls=true", cluster.peer_address(added))).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn node_restarted_with_a_new_peer_secret_stays_connected() {
    let mut cluster = start(3).await;
    cluster.terminate(2).await;
    cluster.write_secret(2, "peer-secret", "new");
    cluster.launch(2);
    cluster.ready().await;
    under_load(&cluster, Connector::plain(), async {
        for node in [0, 1] {
            cluster.write_secret(node, "peer-secret", "new");
            cluster.wait_for_log(node, "a secret has changed").await;
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn old_and_new_passwords_are_both_valid_until_the_grace_period_ends() {
    let mut cluster = start(1).await;
    let address = cluster.resp_address(0);
    let log_in = async |password| {
        exchange(&Connector::plain(), &address, &format!("AUTH {password}\r\nPING\r\nQUIT\r\n"))
            .await
    };
    let restart = async |cluster: &mut Cluster| {
        cluster.terminate(0).await;
        cluster.launch(0);
        super::wait_for_text("WRONGPASS", async || log_in("other").await).await;
    };

    cluster.set(0, "client-password-file", cluster.write_secret(0, "password", "old"));
    restart(&mut cluster).await;
    cluster.write_secret(0, "password", "new");
    super::wait_for_text("+OK\r\n+PONG", async || {
        assert_has(log_in("old").await, "+OK\r\n+PONG");
        log_in("new").await
    })
    .await;

    restart(&mut cluster).await;
    assert_has(log_in("old").await, "+OK\r\n+PONG");
    cluster.set(0, "secret-grace-ms", "0".into());
    restart(&mut cluster).await;
    assert_has(log_in("old").await, "WRONGPASS");

    let mut open = Connector::plain().connect(&address).await.unwrap();
    open.write_all(b"AUTH new\r\n").await.unwrap();
    assert_eq!(open.read_u8().await.unwrap(), b'+');
    cluster.write_secret(0, "password", "newer");
    let closed = timeout(TIMEOUT, open.read_to_end(&mut Vec::new())).await;
    assert!(closed.is_ok(), "a connection outlives its password");
}
