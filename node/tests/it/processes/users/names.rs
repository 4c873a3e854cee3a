//! Tests that listings, cursors and notifications omit all forbidden names and nothing else.

use flin_proto::keys::ScanRequest;
use flin_proto::keys::keys_client::KeysClient;
use serde_json::{Value, json};

use super::{
    PASSWORD, authenticated_request, basic_auth_header, connect, expect, set_user, wait_for_reply,
    with_user,
};
use crate::processes::cluster::Cluster;
use crate::resp::wire::{Wire, shown};

/// Writes the keys `a1`, `a2` and `z:1`, and between them more forbidden keys than fit in one page.
async fn fill(admin: &mut Wire) {
    let script = "for i = 1, 2500 do redis.call('set', 'salary' .. i, 1) end";
    expect(admin, &format!("EVAL \"{script}\" 0 => nil\nMSET a1 1 a2 2 salary:1 3 z:1 4 => OK"))
        .await;
}

async fn console(cluster: &Cluster, name: &str, body: &Value) -> Value {
    let body = body.to_string();
    let authorization = basic_auth_header("ada");
    let request = format!(
        "POST /api/{name} HTTP/1.1\r\nHost: node\r\nConnection: close\r\nAuthorization: \
         {authorization}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let response = cluster.send_http(0, request).await;
    assert!(response.starts_with("HTTP/1.1 200") && !response.contains("salary"), "{response}");
    let (_, body) = response.split_once("\r\n\r\n").expect("a body");
    serde_json::from_str(body).unwrap()
}

async fn next(wire: &mut Wire) -> String {
    shown(&wire.reply().await.expect("it stays connected"))
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn listings_find_the_few_keys_of_a_user() {
    let (_cluster, mut admin, mut ada) = with_user("role:read ~z*").await;
    fill(&mut admin).await;
    let script = r#"KEYS * => ["z:1"]
        RANDOMKEY => "z:1"
        EVAL "local at, all = '0', '' repeat local page = redis.call('scan', at, 'count', 500) at, all = page[1], all .. table.concat(page[2]) until at == '0' return all" 0 => "z:1""#;
    expect(&mut ada, script).await;
    set_user(&mut admin, "ada resetkeys").await;
    expect(&mut ada, "RANDOMKEY => nil").await;
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn ordered_walks_are_complete_and_their_cursors_name_no_forbidden_key() {
    let (cluster, mut admin, _) = with_user("role:read").await;
    fill(&mut admin).await;
    let mut keys = KeysClient::new(cluster.channel(0));
    for patterns in ["~[^s]*", "~a* ~z:*"] {
        set_user(&mut admin, &format!("ada resetkeys {patterns}")).await;
        let mut found = Vec::new();
        let mut next = Some("".into());
        while let Some(from) = next {
            let request = ScanRequest { from, limit: 1, ..ScanRequest::default() };
            let page = keys.scan(authenticated_request("ada", request)).await.unwrap().into_inner();
            assert!(page.pairs.len() <= 1 && !format!("{page:?}").contains("salary"), "{page:?}");
            found.extend(page.pairs.into_iter().map(|pair| pair.key));
            next = page.next;
        }
        assert_eq!(found, ["a1", "a2", "z:1"], "{patterns}");

        let mut found = Vec::new();
        let mut from = json!("");
        while !from.is_null() {
            let request = json!({"prefix": "", "delimiter": ":", "from": from});
            let mut page = console(&cluster, "keys", &request).await;
            found.extend(page["rows"].as_array().unwrap().iter().map(|row| row["name"].clone()));
            from = page["next"].take();
        }
        assert_eq!(found, ["a1", "a2", "z:"], "{patterns}");
    }
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn page_is_the_same_whether_its_range_ends_before_or_after_forbidden_keys() {
    let (cluster, mut admin, _) = with_user("role:read ~[^s]*").await;
    fill(&mut admin).await;
    let mut keys = KeysClient::new(cluster.channel(0));
    for (to, limit) in [("salary", 1), ("salary1\0", 1), ("salary2", 2), ("t", 1_500)] {
        let request = ScanRequest { from: "a2".into(), to: to.into(), limit, ..Default::default() };
        let page = keys.scan(authenticated_request("ada", request)).await.unwrap().into_inner();
        assert_eq!((page.pairs.len(), page.next), (1, None), "{to}");
    }
    let request = ScanRequest { from: "a2".into(), limit: 2, ..Default::default() };
    let page = keys.scan(authenticated_request("ada", request)).await.unwrap().into_inner();
    assert_eq!(page.pairs.into_iter().map(|pair| pair.key).collect::<Vec<_>>(), ["a2", "z:1"]);
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn console_shows_slow_requests_and_rejections_without_forbidden_keys() {
    let cluster = Cluster::start(1, 1, &[("slowlog-threshold-ms", "0")]).await;
    let mut admin = connect(&cluster, 0).await;
    set_user(&mut admin, &format!("ada on >{PASSWORD} +@all ~a*")).await;
    expect(&mut admin, &format!("GET a1 => nil\nGET salary => nil\nAUTH ada {PASSWORD} => OK"))
        .await;
    expect(&mut admin, "GET salary => -NOPERM").await;
    let slow = console(&cluster, "slowlog", &json!({})).await.to_string();
    assert!(slow.contains(r#"["GET","a1"]"#) && slow.contains(r#"["GET","(redacted)"]"#), "{slow}");
    assert_eq!(console(&cluster, "refusals", &json!({})).await, json!([]));
    console(&cluster, "hotkeys", &json!({})).await;
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn monitor_without_all_channels_sees_no_messages() {
    let (_cluster, mut admin, mut ada) = with_user("+get +monitor %R~* &a").await;
    expect(&mut ada, "MONITOR => OK").await;
    let script = r#"PUBLISH salary 1 => :0
        EVAL "return redis.call('publish', 'salary', 1)" 0 => :0
        GET a => nil"#;
    expect(&mut admin, script).await;
    let mut line = next(&mut ada).await;
    assert!(line.ends_with(r#""GET" "a""#), "{line}");
    set_user(&mut admin, "ada allchannels").await;
    admin.query("PUBLISH salary 1").await;
    line = next(&mut ada).await;
    assert!(line.ends_with(r#""PUBLISH" "salary" "1""#), "{line}");
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn notifications_follow_the_permissions_and_the_login_of_their_connection() {
    let (_cluster, mut admin, mut ada) = with_user("role:read ~a ~b &*").await;
    wait_for_reply(&mut admin, "CONFIG SET notify-keyspace-events E$", "OK").await;
    expect(&mut ada, "HELLO 3 => {\nCLIENT TRACKING ON => OK\nGET a => nil").await;
    set_user(&mut admin, "ada resetkeys ~b").await;
    admin.query("SET a 1").await;
    assert_eq!(next(&mut ada).await, r#">["invalidate" nil]"#);

    expect(&mut ada, "CLIENT TRACKING OFF => OK\nSUBSCRIBE __keyevent@0__:set => >").await;
    set_user(&mut admin, "ada resetkeys ~c").await;
    expect(&mut admin, "SET b 1 => OK\nSET c 1 => OK").await;
    assert_eq!(next(&mut ada).await, r#">["message" "__keyevent@0__:set" "c"]"#);

    set_user(&mut admin, "bob on nopass role:read ~d &*").await;
    expect(&mut ada, "AUTH bob any => OK").await;
    expect(&mut admin, "SET c 2 => OK\nSET d 2 => OK").await;
    assert_eq!(next(&mut ada).await, r#">["message" "__keyevent@0__:set" "d"]"#);

    set_user(&mut admin, "eve on nopass role:read").await;
    ada.send("AUTH eve any\r\n").await;
    while let Some(reply) = ada.reply().await {
        assert_eq!(shown(&reply), "OK");
    }
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn running_function_of_another_user_is_shown_without_its_arguments() {
    let (_cluster, mut admin, mut ada) = with_user("+@all ~a").await;
    let library =
        r##""#!lua name=a\nredis.register_function('spin', function() while true do end end)""##;
    expect(&mut admin, &format!("FUNCTION LOAD {library} => \"a\"")).await;
    admin.send("FCALL spin 1 salary 100\r\n").await;
    wait_for_reply(&mut ada, "FUNCTION STATS", r#""command" ["fcall" "spin"]"#).await;
}
