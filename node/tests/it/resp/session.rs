use flin_commands::Mode;

use super::ports::{open_with, password, proxy, proxy_with};
use super::wire::{Wire, converse};
use crate::test_cluster::{Layout, TestCluster};

#[tokio::test]
async fn nothing_is_executed_before_authentication() {
    // Use a follower, so that any key access is visible as a forwarded request.
    let cluster = TestCluster::start(Layout::ONE_GROUP).await;
    let port =
        open_with(&cluster, 2, Mode::Proxy, |options| options.auth = password("secret")).await;
    converse(
        port.address,
        "
        GET a => -NOAUTH Authentication required.
        PING => -NOAUTH Authentication required.
        NONSENSE => -NOAUTH Authentication required.
        FLUSHALL => -NOAUTH Authentication required.
        AUTH wrong => -WRONGPASS invalid username-password pair or user is disabled.
        AUTH other secret => -WRONGPASS invalid username-password pair or user is disabled.
        PING => -NOAUTH Authentication required.
        AUTH secret => OK
        PING => PONG
        RESET => RESET
        PING => -NOAUTH Authentication required.
        AUTH default secret => OK
        PING => PONG
        ",
    )
    .await;
    assert_eq!(cluster.network.forwarded_requests(), 0);
    assert_eq!(port.stats.wrong_passwords.get(), 2);

    let mut wire = Wire::connect(port.address).await;
    assert!(wire.query("HELLO 3").await.starts_with("-NOAUTH HELLO must be called"));
    assert!(wire.query("HELLO 3 AUTH default wrong").await.starts_with("-WRONGPASS"));
    let greeting = wire.query("HELLO 3 AUTH default secret SETNAME me").await;
    assert!(greeting.starts_with("{\"server\": \"flin\""), "{greeting}");
    assert!(greeting.contains("\"proto\": :3"), "{greeting}");
    assert_eq!(wire.query("CLIENT GETNAME").await, "\"me\"");
}

#[tokio::test]
async fn an_unauthenticated_client_may_not_send_much() {
    let (_cluster, port) = proxy_with(|options| options.auth = password("secret")).await;
    let mut wire = Wire::connect(port.address).await;
    assert_eq!(
        wire.query("*2\r\n$4\r\nAUTH\r\n$1000000").await,
        "-ERR Protocol error: request too big: an argument exceeds 16384 bytes; split the value"
    );
    assert_eq!(wire.reply().await, None);

    // Requests that follow a correct password in the same packet count as authenticated.
    let mut wire = Wire::connect(port.address).await;
    let value = "x".repeat(100_000);
    wire.send(format!("AUTH secret\r\n*3\r\n$3\r\nSET\r\n$1\r\na\r\n$100000\r\n{value}\r\n")).await;
    assert_eq!(wire.query("STRLEN a").await, "OK");
    assert_eq!(super::wire::shown(&wire.reply().await.unwrap()), "OK");
    assert_eq!(super::wire::shown(&wire.reply().await.unwrap()), ":100000");
}

#[tokio::test]
async fn auth_without_a_configured_password_gets_an_explanatory_error() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    assert!(
        wire.query("AUTH x").await.starts_with("-ERR AUTH <password> called without any password")
    );
    assert_eq!(wire.query("AUTH default x").await, "OK");
    assert!(wire.query("HELLO 4").await.starts_with("-NOPROTO"));
    assert!(wire.query("HELLO x").await.starts_with("-ERR Protocol version is not an integer"));
    assert!(wire.query("HELLO 2 FROB").await.starts_with("-ERR Syntax error in HELLO"));
}

#[tokio::test]
async fn hello_switches_the_connection_to_resp3() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.send("GET a\r\nHELLO 3\r\nGET a\r\nCONFIG GET max_*\r\nHELLO 2\r\nCONFIG GET max_*\r\n")
        .await;
    let mut shown = Vec::new();
    for _ in 0..6 {
        shown.push(super::wire::shown(&wire.reply().await.unwrap()));
    }
    assert_eq!(shown[3], "{\"max_request_bytes\": \"32MiB\"}");
    assert_eq!(shown[5], "[\"max_request_bytes\" \"32MiB\"]");
    assert!(shown[1].starts_with('{') && shown[4].starts_with('['));
}

#[tokio::test]
async fn client_commands_identify_list_and_kill_connections() {
    let (_cluster, port) = proxy().await;
    let mut one = Wire::connect(port.address).await;
    let mut two = Wire::connect(port.address).await;
    assert_eq!(one.query("CLIENT ID").await, ":1");
    assert_eq!(two.query("CLIENT ID").await, ":2");
    assert_eq!(one.query("CLIENT SETNAME worker-1").await, "OK");
    assert!(one.query("CLIENT SETNAME \"a b\"").await.starts_with("-ERR Client names cannot"));
    assert_eq!(one.query("CLIENT SETINFO LIB-NAME redis-py").await, "OK");

    let list = two.query("CLIENT LIST").await;
    assert!(list.contains("id=1 ") && list.contains("id=2 "), "{list}");
    assert!(list.contains("name=worker-1 ") && list.contains("lib-name=redis-py"), "{list}");
    assert!(!two.query("CLIENT LIST ID 1").await.contains("id=2 "));
    assert_eq!(two.query("CLIENT KILL ID 1").await, ":1");
    assert_eq!(one.reply().await, None);

    assert_eq!(two.query("CLIENT NO-EVICT on").await, "OK");
    assert!(
        two.query("CLIENT FROB")
            .await
            .starts_with("-ERR unknown subcommand 'FROB'. Try CLIENT HELP.")
    );
    assert!(
        two.query("CLIENT SETNAME")
            .await
            .starts_with("-ERR wrong number of arguments for 'client|setname'")
    );
}

#[tokio::test]
async fn connection_is_unordered_from_its_request_until_reset() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    for (request, reply, shown) in [
        ("CLIENT UNORDERED maybe", "-ERR syntax", "unordered=0"),
        ("CLIENT UNORDERED on", "OK", "unordered=1"),
        ("CLIENT UNORDERED OFF", "OK", "unordered=0"),
        ("CLIENT UNORDERED ON", "OK", "unordered=1"),
        ("RESET", "RESET", "unordered=0"),
    ] {
        assert!(wire.query(request).await.starts_with(reply), "{request}");
        assert!(wire.query("CLIENT INFO").await.contains(shown), "{request}");
    }

    assert_eq!(wire.query("MULTI").await, "OK");
    assert!(wire.query("CLIENT UNORDERED ON").await.starts_with("-ERR"));
    assert!(wire.query("EXEC").await.starts_with("-EXECABORT"));
}

#[tokio::test]
async fn quit_answers_earlier_requests_and_closes_the_connection() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    wire.send("SET a 1\r\nQUIT\r\nSET a 2\r\n").await;
    assert_eq!(super::wire::shown(&wire.reply().await.unwrap()), "OK");
    assert_eq!(super::wire::shown(&wire.reply().await.unwrap()), "OK");
    assert_eq!(wire.reply().await, None);
    converse(port.address, "GET a => \"1\"").await;
}

#[tokio::test]
async fn the_node_describes_itself() {
    let (_cluster, port) = proxy().await;
    converse(
        port.address,
        r#"
        PING hello => "hello"
        ECHO "a b" => "a b"
        SELECT 0 => OK
        SELECT 16 => -ERR DB index is out of range
        TIME => ["1700000000" "0"]
        CONFIG GET nothing => []
        COMMAND GETKEYS MSET a 1 b 2 => ["a" "b"]
        COMMAND GETKEYS PING => -ERR The command has no key arguments
        COMMAND INFO get nonsense => [["get" :2 [readonly fast] :1 :1 :1 [@string @read @fast] [] [["flags" [RO] "begin_search" ["type" "index" "spec" ["index" :1]] "find_keys" ["type" "range" "spec" ["lastkey" :0 "keystep" :1 "limit" :0]]]] []] nil]
        "#,
    )
    .await;

    let mut wire = Wire::connect(port.address).await;
    let info = wire.query("INFO").await;
    for part in
        ["# Server", "redis_mode:standalone", "loading:0", "cluster_enabled:0", "partitions:8"]
    {
        assert!(info.contains(part), "{part} is not in {info}");
    }
    assert!(!wire.query("INFO server").await.contains("# Clients"));
    assert!(wire.query("INFO commandstats").await.contains("cmdstat_echo:calls=1,usec="));
    assert!(
        wire.query("CONFIG SET a b").await.starts_with("-ERR CONFIG SET is not supported: change")
    );

    let count = format!(":{}", flin_commands::Command::all().len());
    assert_eq!(wire.query("COMMAND COUNT").await, count);
    assert!(wire.query("COMMAND DOCS get").await.contains("Returns the value of a key."));
    assert!(wire.query("COMMAND").await.len() > 1000);
}

#[tokio::test]
async fn command_docs_describe_arguments() {
    let (_cluster, port) = proxy().await;
    let mut wire = Wire::connect(port.address).await;
    let push = wire.query("COMMAND DOCS q.push").await;
    for part in [
        r#""arguments" [["name" "key" "type" "key" "key_spec_index" :0] ["name" "payload" "type" "oneof""#,
        r#"["name" "ms" "type" "string" "token" "DELAY" "flags" [optional]]"#,
        r#"["name" "payload" "type" "string" "token" "VALUES" "flags" [multiple]]"#,
    ] {
        assert!(push.contains(part), "{part} is not in {push}");
    }
    assert!(wire.query("COMMAND DOCS").await.contains(r#""token" "SKIPME""#));
}
