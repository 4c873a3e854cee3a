//! Tests for the command table.

use bytes::Bytes;
use flin_commands::Command;

#[test]
fn the_generated_page_is_committed() {
    // Read the path at run time, because several checkouts may share one build.
    let package = std::env::var("CARGO_MANIFEST_DIR").expect("cargo sets the package directory");
    let path = format!("{package}/../../docs/reference/commands.md");
    let committed = std::fs::read_to_string(path).expect("docs/reference/commands.md is committed");
    assert!(
        committed == crate::page::markdown(),
        "docs/reference/commands.md is stale: cargo run -p flin-commands --example commands > \
         docs/reference/commands.md"
    );
}

fn keys(request: &[&'static str]) -> Vec<Bytes> {
    let arguments: Vec<Bytes> =
        request.iter().map(|word| Bytes::from_static(word.as_bytes())).collect();
    Command::find(&arguments[0]).expect("the command exists").keys(&arguments).cloned().collect()
}

#[test]
fn the_table_is_ordered_and_lower_case() {
    assert!(Command::all().windows(2).all(|pair| pair[0].name < pair[1].name));
    assert!(Command::all().iter().all(|command| command.name.len() <= 24));
    assert!(
        Command::all()
            .iter()
            .all(|c| c.name.bytes().all(|b| b.is_ascii_lowercase() || b"._".contains(&b)))
    );
}

#[test]
fn command_lookup_is_case_insensitive() {
    assert_eq!(Command::find(b"GeT").map(|command| command.name), Some("get"));
    assert!(Command::find(b"nonsense").is_none());
    assert!(Command::find(&[b'a'; 1000]).is_none());
    assert!(Command::find(b"").is_none());
}

#[test]
fn key_positions_match_the_command_table() {
    assert_eq!(keys(&["get", "a"]), ["a"]);
    assert_eq!(keys(&["set", "a", "b", "ex", "1"]), ["a"]);
    assert_eq!(keys(&["mget", "a", "b", "c"]), ["a", "b", "c"]);
    assert_eq!(keys(&["mset", "a", "1", "b", "2"]), ["a", "b"]);
    assert_eq!(keys(&["xgroup", "create", "a", "b", "$"]), ["a"]);
    assert_eq!(keys(&["xread", "count", "1", "streams", "a", "b", "0", "0"]), ["a", "b"]);
    let group = ["xreadgroup", "GROUP", "streams", "c", "NOACK", "STREAMS", "a", ">"];
    assert_eq!(keys(&group), ["a"]);
    assert_eq!(keys(&["xread", "block", "streams", "a"]), [""; 0]);
    assert_eq!(keys(&["ping"]), [""; 0]);
    assert_eq!(keys(&["get"]), [""; 0]);
}

#[test]
fn arity_includes_the_command_name() {
    let get = Command::find(b"get").expect("GET exists");
    assert!(get.accepts(2) && !get.accepts(1) && !get.accepts(3));
    let del = Command::find(b"del").expect("DEL exists");
    assert!(del.accepts(2) && del.accepts(9) && !del.accepts(1));
}
