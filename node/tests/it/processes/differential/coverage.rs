//! Checks that Flin supports every Redis command and option, or that docs/reference/commands.md
//! explains why it does not.

use std::collections::BTreeSet;

use flin_resp::{Protocol, Value};

use super::connection::Connection;
use super::server::RedisServer;
use super::words;
use crate::resp::ports::proxy;

fn field<'a>(map: &'a Value, name: &'static str) -> Option<&'a Value> {
    let Value::Map(fields) = map else { panic!("{map:?} is not a map") };
    fields.iter().find(|(known, _)| *known == Value::text(name)).map(|(_, value)| value)
}

fn upper_case(name: &Value) -> String {
    let Value::Bulk(name) = name else { panic!("{name:?} is not a name") };
    String::from_utf8_lossy(name).to_uppercase().replace('|', " ")
}

fn options(docs: &Value) -> Vec<String> {
    let mut found: Vec<_> = field(docs, "token").map(upper_case).into_iter().collect();
    if let Some(Value::Array(arguments)) = field(docs, "arguments") {
        found.extend(arguments.iter().flat_map(options));
    }
    found
}

/// Returns the names of all commands, subcommands and options, such as `SET`, `SET NX`,
/// `CLIENT KILL` and `CLIENT KILL ID`.
fn names(commands: &Value) -> BTreeSet<String> {
    let Value::Map(commands) = commands else { panic!("{commands:?} is not a map") };
    let mut found = BTreeSet::new();
    for (name, docs) in commands.iter().filter(|(_, docs)| field(docs, "module").is_none()) {
        let name = upper_case(name);
        found.extend(options(docs).iter().map(|option| format!("{name} {option}")));
        found.extend(field(docs, "subcommands").into_iter().flat_map(names));
        found.insert(name);
    }
    found
}

async fn documented(mut server: Connection) -> BTreeSet<String> {
    server.set_protocol(Protocol::Resp3).await;
    names(&server.query(&words("COMMAND DOCS")).await)
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn every_command_and_option_of_redis_is_supported_or_listed_as_missing() {
    let (server, (_cluster, port)) = tokio::join!(RedisServer::start(), proxy());
    let redis = documented(server.connect().await).await;
    let lacking = &redis - &documented(Connection::tcp(&port.address.to_string()).await).await;

    let page = include_str!("../../../../../docs/reference/commands.md");
    let rows = page.split_once("## Not supported").unwrap().1.lines();
    let cells = rows.filter_map(|row| row.split('|').nth(1));
    let listed: Vec<_> = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect();
    let is_listed =
        |name: &str| listed.iter().any(|row| format!("{name} ").starts_with(&format!("{row} ")));

    let unlisted: Vec<_> = lacking.iter().filter(|name| !is_listed(name)).collect();
    assert!(unlisted.is_empty(), "neither supported nor listed: {unlisted:?}");
    let outdated: Vec<_> = listed.iter().filter(|name| !lacking.contains(**name)).collect();
    assert!(outdated.is_empty(), "listed, but not missing: {outdated:?}");
}
