//! The categories of commands, such as `@read`.

use flin_commands::{Command, Flag, Group};

/// The names of all categories: those of Redis, then Flin's own.
#[rustfmt::skip]
pub const CATEGORIES: [&str; 23] = [
    "keyspace", "read", "write", "set", "sortedset", "list", "hash", "string", "bitmap", "hyperloglog", "geo", "stream",
    "pubsub", "admin", "fast", "slow", "blocking", "dangerous", "connection", "transaction", "scripting", "queue", "topic",
];

/// The categories of a command, or of a subcommand of `container`. They follow from its group and flags, with the exceptions
/// that Redis makes.
pub fn categories_of(command: &Command, container: Option<&Command>) -> Vec<&'static str> {
    let family = container.unwrap_or(command).name;
    if !command.subcommands.is_empty() && family != "command" {
        return vec!["slow"];
    }
    let mut categories = match (family, command.name) {
        ("config" | "pubsub" | "slowlog" | "latency", "help") => return vec!["slow"],
        ("asking" | "command" | "readonly" | "readwrite" | "wait" | "waitaof", _) => {
            vec!["connection"]
        }
        ("dbsize", _) => vec!["keyspace"],
        ("flushall" | "flushdb" | "keys" | "restore" | "swapdb", _) => {
            vec!["keyspace", "dangerous"]
        }
        ("info", _) => vec!["dangerous"],
        ("lastsave" | "role", _) => vec!["admin", "dangerous"],
        ("sort" | "sort_ro", _) => vec!["set", "sortedset", "list", "dangerous"],
        _ => Vec::from_iter(of_group(command.group)),
    };
    // What a script reads and writes is checked when it does.
    if command.group != Group::Scripting || container.is_some() {
        categories.extend(command.flags.iter().flat_map(|flag| of_flag(*flag)));
    }
    let is_fast = command.has(Flag::Fast) || matches!(family, "dbsize" | "move" | "renamenx");
    categories.push(if is_fast { "fast" } else { "slow" });
    categories
}

fn of_flag(flag: Flag) -> &'static [&'static str] {
    match flag {
        Flag::Write => &["write"],
        Flag::ReadOnly => &["read"],
        Flag::Admin => &["admin", "dangerous"],
        Flag::Blocking => &["blocking"],
        _ => &[],
    }
}

fn of_group(group: Group) -> Option<&'static str> {
    match group {
        Group::Generic => Some("keyspace"),
        Group::SortedSet => Some("sortedset"),
        Group::Transactions => Some("transaction"),
        Group::Server | Group::Cluster => None,
        group => Some(group.name()),
    }
}
