//! Checks the source user's permissions before anything is copied.
//!
//! Each command is tried with harmless arguments, because `ACL DRYRUN` requires admin permissions.
//! `PSYNC` has no harmless form, but it is the first command of a copy anyway.

use bytes::Bytes;
use flin_rdb::commands::{Request, reply};
use flin_resp::Value;

use super::Method;
use crate::client::{Client, info_databases, info_field};
use crate::endpoint::Endpoint;
use crate::error::{ACL_RULES, Result};
use crate::monitor::{Monitor, Notice};

/// The commands that a follower may need, depending on future writes. `TYPE` represents all read
/// commands.
const FOLLOWER_MAY_NEED: [&str; 4] = ["TYPE", "SELECT", "COMMAND GETKEYS", "FUNCTION LIST"];

/// Fails if the user is not allowed to run a command that is required to copy this source.
pub(crate) fn require(source: &Endpoint, method: Method) -> Result {
    let mut client = Client::lazy(source);
    let mut info = |command| -> Result<String> {
        let reply = client.attempt(0, [&probe(command)])?.remove(0);
        Ok(String::from_utf8_lossy(&reply::string(reply).unwrap_or_default()).into_owned())
    };
    // Skip the check for Flin. It is only a source during exports, which need different
    // permissions.
    if info_field(&info("INFO server")?, "flin_version").is_some() {
        return Ok(());
    }

    let commands = required_commands(&info("INFO")?, method);
    describe_denied(&mut client, &commands).map_or(Ok(()), |reason| Err(source.refused(reason)))
}

/// Warns at the start about missing permissions that could otherwise make a follower fail hours
/// later.
pub(crate) fn warn_follower(client: &mut Client, monitor: &Monitor) {
    if let Some(reason) = describe_denied(client, &FOLLOWER_MAY_NEED) {
        monitor.notify(Notice::LacksPermissions(reason));
    }
}

/// Returns the commands that are definitely needed to copy a server with this `INFO`. The
/// comparison's commands are not included, because a copy is complete without the comparison.
fn required_commands(info: &str, method: Method) -> Vec<&'static str> {
    let is_cluster = info_field(info, "cluster_enabled") == Some("1");
    let has_libraries = info_field(info, "number_of_libraries").is_some_and(|count| count != "0");
    let last_database = info_databases(info).max();
    let scans_keys = method == Method::Scan && last_database.is_some();

    let commands = [
        ("PING", true),
        ("INFO", true),
        ("CLUSTER NODES", is_cluster),
        ("CLUSTER INFO", is_cluster),
        ("REPLCONF", method == Method::Follow),
        // A snapshot contains the libraries, but a follower reads them again at the cut-over.
        ("FUNCTION LIST", has_libraries && method != Method::Snapshot),
        ("SCAN", scans_keys),
        ("TYPE", scans_keys),
        ("SELECT", scans_keys && last_database != Some(0)),
    ];
    commands.into_iter().filter_map(|(command, is_needed)| is_needed.then_some(command)).collect()
}

/// Returns a message that lists the commands that the user may not run and explains how to allow
/// them, or `None` if none are denied.
fn describe_denied(client: &mut Client, commands: &[&'static str]) -> Option<String> {
    let probes: Vec<Request> = commands.iter().copied().map(probe).collect();
    // Ignore connection errors. A proxy may close the connection on an unknown command, which says
    // nothing about permissions.
    let replies = client.attempt(0, &probes).ok()?;
    let denied = commands.iter().zip(&replies).filter(|(_, reply)| denies_command(reply));
    let missing: Vec<&str> = denied.map(|(command, _)| *command).collect();

    let user = client.endpoint.user.as_deref().unwrap_or("default".as_bytes()).escape_ascii();
    (!missing.is_empty()).then(|| {
        format!(
            "the user may not run {}\non Redis, allow an import with: ACL SETUSER {user} \
             {ACL_RULES}",
            missing.join(", ")
        )
    })
}

/// Builds a harmless request for `command`. It needs valid arguments, because Redis checks the
/// argument count before permissions.
fn probe(command: &'static str) -> Request {
    let arguments = match command {
        "SELECT" | "SCAN" => "0",
        "TYPE" => "key",
        "REPLCONF" => "capa eof",
        "COMMAND GETKEYS" => "GET key",
        _ => "",
    };
    command.split_whitespace().chain(arguments.split_whitespace()).map(Bytes::from).collect()
}

/// Returns whether the reply denies the command itself. A denied key does not count, because the
/// user's patterns may still match all existing keys.
fn denies_command(reply: &Value) -> bool {
    matches!(
        reply,
        Value::Error(reason) if reason.starts_with("NOPERM ") && reason.contains(" to run ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_permissions_needed_by_the_source_and_method_are_required() {
        let small = "cluster_enabled:0\r\nnumber_of_libraries:0\r\ndb0:keys=1\r\n";
        let large = "number_of_libraries:1\r\ndb0:keys=1\r\ndb1:keys=1\r\n";
        for (info, method, expected) in [
            ("", Method::Scan, "PING, INFO"),
            (large, Method::Snapshot, "PING, INFO"),
            ("cluster_enabled:1", Method::Snapshot, "PING, INFO, CLUSTER NODES, CLUSTER INFO"),
            (small, Method::Follow, "PING, INFO, REPLCONF"),
            (large, Method::Follow, "PING, INFO, REPLCONF, FUNCTION LIST"),
            (small, Method::Scan, "PING, INFO, SCAN, TYPE"),
            (large, Method::Scan, "PING, INFO, FUNCTION LIST, SCAN, TYPE, SELECT"),
        ] {
            assert_eq!(required_commands(info, method).join(", "), expected);
        }
    }

    #[test]
    fn denied_command_is_distinguished_from_a_denied_key_and_an_unknown_command() {
        let replies = [
            "NOPERM this user has no permissions to run the 'type' command",
            "NOPERM User copy has no permissions to run the 'type' command",
            "NOPERM No permissions to access a key",
            "ERR unknown command 'FUNCTION'",
        ];
        let denied = replies.map(|text| denies_command(&Value::error(text)));
        assert_eq!(denied, [true, true, false, false]);
    }

    #[test]
    fn manual_has_the_same_rules() {
        assert!(include_str!("../../../../docs/operate/migration.md").contains(ACL_RULES));
    }
}
