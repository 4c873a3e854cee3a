//! Checks that every command has a row or an exemption.
//!
//! The benchmarks do not link the product, so the commands come from `docs/reference/commands.md`.
//! That page is generated from the command table, and a test of `flin-commands` keeps it current.

use super::rows::select;

/// The sections of the page whose commands need no row, each with the reason.
const EXEMPT_SECTIONS: [(&str, &str); 3] = [
    ("Connection", "they only use the state of connections"),
    ("Server", "they are for administration"),
    ("Cluster", "they describe the topology, and the Redis server is not in cluster mode"),
];

/// The other commands that need no row, each with the reason. A name covers its subcommands.
const EXEMPT_COMMANDS: [(&[&str], &str); 3] = [
    (
        &["SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE", "UNSUBSCRIBE", "PUNSUBSCRIBE", "SUNSUBSCRIBE"],
        "they change the mode of the connection, and do not have exactly one reply",
    ),
    (&["PUBSUB"], "it only inspects subscriptions"),
    (&["FUNCTION", "SCRIPT FLUSH", "SCRIPT KILL"], "they are for administration"),
];

/// Returns the section and the name of every command and subcommand, except for `HELP`.
fn commands() -> Vec<(&'static str, String)> {
    let page = include_str!("../../../../docs/reference/commands.md");
    let mut commands = Vec::new();

    for section in page.split("\n## ") {
        let Some((title, table)) = section.split_once("\n\n| command | scope |") else { continue };
        let mut container = None;
        for line in table.lines().filter_map(|line| line.strip_prefix("| `")) {
            let mut words = line.split([' ', '`']);
            let first = words.next().unwrap();
            let second = words.next().unwrap();

            // A command's subcommands follow its own line.
            if second == "subcommand" {
                container = Some(first);
            } else if container != Some(first) {
                commands.push((title, first.to_owned()));
            } else if second != "HELP" {
                commands.push((title, format!("{first} {second}")));
            }
        }
    }
    commands
}

fn starts_with_words(text: &str, words: &str) -> bool {
    text.strip_prefix(words).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
}

#[test]
fn every_command_has_a_row_or_an_exemption() {
    let rows = select("").unwrap().into_iter().flat_map(|family| family.rows);
    let measured: Vec<_> = rows.flat_map(|row| row.measured).collect();
    let exempt: Vec<_> = EXEMPT_COMMANDS.iter().flat_map(|(names, _)| *names).collect();

    let mut missing = commands();
    missing.retain(|(section, _)| EXEMPT_SECTIONS.iter().all(|(exempt, _)| exempt != section));
    missing.retain(|(_, name)| !exempt.iter().any(|exempt| starts_with_words(name, exempt)));
    missing.retain(|(_, name)| !measured.iter().any(|row| starts_with_words(row.text, name)));
    assert!(missing.is_empty(), "add rows to bench/src/loopback/commands/rows.txt: {missing:?}");
}

#[test]
fn every_exemption_names_something_on_the_page() {
    let commands = commands();
    for (exempt, _) in EXEMPT_SECTIONS {
        assert!(commands.iter().any(|(section, _)| *section == exempt), "{exempt}");
    }
    for exempt in EXEMPT_COMMANDS.iter().flat_map(|(names, _)| *names) {
        assert!(commands.iter().any(|(_, name)| starts_with_words(name, exempt)), "{exempt}");
    }
}

/// Otherwise a change to the page's layout could hide commands from the other tests.
#[test]
fn every_measured_command_is_found_on_the_page() {
    let commands = commands();
    let rows = select("").unwrap().into_iter().flat_map(|family| family.rows);
    for command in rows.flat_map(|row| row.measured) {
        let text = command.text;
        assert!(commands.iter().any(|(_, name)| starts_with_words(text, name)), "{text}");
    }
}
