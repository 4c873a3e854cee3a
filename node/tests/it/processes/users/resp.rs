//! Tests the permissions of Redis clients.

use flin_commands::acl::PasswordHash;

use super::{PASSWORD, expect, log_in, set_user, wait_for_reply, with_user};
use crate::resp::wire::shown;

#[tokio::test]
#[ignore = "needs running nodes"]
async fn permissions_are_enforced_in_transactions_scripts_and_pipelines() {
    let (_cluster, mut admin, mut ada) = with_user("role:write ~a* &a").await;
    let script = r#"ACL WHOAMI => "ada"
        SET a 1 => OK
        MSET a 2 b 2 => -NOPERM User ada has no permissions to access the 'b' key
        FLUSHALL => -NOPERM User ada has no permissions to run the 'flushall' command
        SORT a1 GET b* => -NOPERM
        SUBSCRIBE a b => -NOPERM
        EVAL "return redis.call('get', 'a')" 0 => "1"
        EVAL "return redis.call('set', 'b', 1)" 0 => -ERR ACL failure in script
        EVAL "return redis.call('publish', 'b', 1)" 0 => -ERR ACL failure in script
        EVAL "return {redis.acl_check_cmd('get', 'a'), redis.acl_check_cmd('get', 'b')}" 0 => [:1 nil]
        MULTI => OK
        SET b 3 => -NOPERM
        EXEC => -EXECABORT
        MULTI => OK
        SET a 4 => QUEUED
        INCR a => QUEUED"#;
    expect(&mut ada, script).await;

    set_user(&mut admin, "ada -incr").await;
    expect(&mut ada, "EXEC => -NOPERM").await;
    let script_then_login = "EVAL \"return redis.call('set', 'b', 1)\" 0\r\nAUTH default any";
    assert!(ada.query(script_then_login).await.starts_with("-ERR ACL failure"));
    expect(&mut admin, r#"MGET a b => ["1" nil]"#).await;
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn waiting_clients_get_nothing_after_they_lose_permission() {
    let (_cluster, mut admin, mut ada) = with_user("role:write &a &b").await;
    for request in ["BLPOP a 0", "Q.TAKE a WAIT 50000", "XREAD BLOCK 0 STREAMS a $"] {
        set_user(&mut admin, "ada ~a").await;
        ada.send(format!("{request}\r\n")).await;
        wait_for_reply(&mut admin, "CLIENT LIST", "flags=b").await;
        set_user(&mut admin, "ada resetkeys").await;
        assert!(shown(&ada.reply().await.unwrap()).starts_with("-NOPERM"), "{request}");
    }
    ada.query("SUBSCRIBE a").await;
    set_user(&mut admin, "ada resetchannels &a").await;
    expect(&mut ada, r#"PING => ["pong""#).await;
    set_user(&mut admin, "ada resetchannels").await;
    assert_eq!(ada.reply().await, None);
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn monitor_needs_permission_and_is_disconnected_without_it() {
    let (_cluster, mut admin, mut ada) = with_user("role:write ~a*").await;
    expect(&mut ada, "MONITOR => -NOPERM User ada has no permissions to run").await;
    set_user(&mut admin, "ada +monitor").await;
    expect(&mut ada, "MONITOR => -NOPERM MONITOR needs the right to read all keys").await;
    set_user(&mut admin, "ada allkeys").await;
    expect(&mut ada, "MONITOR => OK").await;
    set_user(&mut admin, "ada >hunter2 -monitor").await;
    admin.query("SET a secret").await;
    assert_eq!(ada.reply().await, None);
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn export_needs_read_permission_on_all_keys() {
    let (_cluster, mut admin, mut ada) = with_user("role:read ~a*").await;
    expect(&mut ada, "EXPORT 0 => -NOPERM EXPORT needs the right to read all keys").await;
    expect(&mut ada, "EVAL_RO \"return redis.call('export', '0')\" 0 => -ERR").await;
    set_user(&mut admin, "ada allkeys").await;
    expect(&mut ada, r#"EXPORT 0 => ["1:" []]"#).await;
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn users_are_described_and_bad_changes_rejected() {
    let (_cluster, mut admin, _) = with_user("role:read").await;
    let script = r#"ACL SETUSER bob nopass %R~a &b +get (+set ~c) => OK
        ACL SETUSER bob on +nonsense => -ERR Error in ACL SETUSER modifier '+nonsense'
        ACL GETUSER bob => ["flags" ["off" "nopass"] "passwords" [] "commands" "-@all +get" "keys" "%R~a" "channels" "&b" "selectors" [["commands" "-@all +set" "keys" "~c" "channels" ""]]]
        AUTH bob any => -WRONGPASS
        ACL SETUSER flin-operator off => -ERR The user 'flin-operator' is built in
        ACL SETUSER "a b" => -ERR Usernames
        ACL DELUSER ada default => -ERR The 'default' user
        CLIENT KILL USER nobody => :0
        FLUSHALL => OK
        ACL USERS => ["ada" "bob" "default"]
        ACL DELUSER ada bob nobody => :2
        ACL LIST => ["user default on nopass ~* &* +@all"]
        COMMAND GETKEYSANDFLAGS SORT a STORE b => [["a" [RO access]] ["b" [OW update]]]"#;
    expect(&mut admin, script).await;

    assert_eq!(admin.query("ACL GENPASS 9").await.trim_matches('"').len(), 3);
    let mut reply = String::new();
    for number in 0..18 {
        reply = admin.query(&format!("ACL SETUSER u{number} ~{}", "k".repeat(30_000))).await;
    }
    assert!(reply.contains("delete users first"), "{reply}");
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn rejections_are_logged_and_counted_without_secrets() {
    let (cluster, mut admin, _) = with_user("role:read ~a").await;
    let mut ada = log_in(&cluster, 0, "ada", PASSWORD).await;
    let script = "AUTH s3cret ada => -WRONGPASS
        HELLO 2 AUTH ada s3cret2 => -WRONGPASS
        SET a s3cret => -NOPERM
        GET b => -NOPERM
        GET b => -NOPERM";
    expect(&mut ada, script).await;

    let script = r#"ACL LOG 1 => [["count" :2 "reason" "key" "context" "toplevel" "object" "b" "username" "ada"
        ACL LOG RESET => OK
        ACL LOG => []
        FLUSHALL => OK"#;
    expect(&mut admin, script).await;

    assert_eq!(cluster.metric(0, r#"flin_auth_refusals_total{reason="key"}"#).await, 2.0);
    assert_eq!(cluster.metric(0, "flin_auth_logins_total").await, 2.0);
    cluster.wait_for_log(0, r#""action":"flushall""#).await;
    let log = cluster.log(0);
    for kind in ["login", "login_refused", "request_refused"] {
        assert!(log.contains(&format!(r#""audit":"{kind}","user":"ada""#)), "{kind}: {log}");
    }
    assert!(log.contains(r#""action":"set ada""#), "{log}");
    let hash = PasswordHash::of(PASSWORD.as_bytes()).to_string();
    assert!(!log.contains(PASSWORD) && !log.contains(&hash), "{log}");
}
