//! The commands and subcommands that rules can refer to, and their categories, such as `@read`.

use std::sync::LazyLock;

use bytes::Bytes;

use crate::{Command, CommandCategory, Flag};

/// One list for each command in the command table, which contains the command itself followed by
/// its subcommands.
static FAMILIES: LazyLock<Vec<Vec<CommandInfo>>> = LazyLock::new(|| {
    let mut count = 0;
    let mut describe = |command: &'static Command, container: Option<&'static Command>| {
        let prefix = container.map(|container| format!("{}|", container.name));
        count += 1;
        CommandInfo {
            name: prefix.unwrap_or_default() + command.name,
            command,
            container,
            categories: categories_of(command, container),
            index: count - 1,
        }
    };

    let family = |command: &'static Command| {
        let mut family = vec![describe(command, None)];
        family.extend(command.subcommands.iter().map(|sub| describe(sub, Some(command))));
        family
    };
    Command::all().iter().map(family).collect()
});

/// A command or subcommand.
#[derive(Debug)]
pub struct CommandInfo {
    /// The full name, such as `get` or `config|set`.
    pub name: String,
    /// The entry in the command table.
    pub command: &'static Command,
    /// The parent command, if this is a subcommand.
    pub container: Option<&'static Command>,
    /// The command's categories, without the `@` prefix.
    pub categories: Vec<&'static str>,
    /// The command's position in [`CommandInfo::all`].
    pub(super) index: usize,
}

impl CommandInfo {
    /// Returns all commands and subcommands.
    pub fn all() -> impl Iterator<Item = &'static CommandInfo> {
        FAMILIES.iter().flatten()
    }

    /// Returns the subcommand that `request` invokes, or the command itself if no subcommand
    /// matches.
    pub fn of(request: &[Bytes]) -> Option<&'static CommandInfo> {
        let (command, subcommands) = family(request.first()?)?.split_first()?;
        Some(request.get(1).and_then(|name| find(subcommands, name)).unwrap_or(command))
    }
}

/// Returns the command called `name`, followed by its subcommands.
pub(super) fn family(name: &[u8]) -> Option<&'static [CommandInfo]> {
    Some(&FAMILIES[Command::position(name)?])
}

/// Finds the subcommand called `name`, ignoring case.
pub(super) fn find<'a>(subcommands: &'a [CommandInfo], name: &[u8]) -> Option<&'a CommandInfo> {
    subcommands.iter().find(|info| info.command.name.as_bytes().eq_ignore_ascii_case(name))
}

/// The names of all categories, with Redis's categories first and Flin's own last.
pub const CATEGORIES: [&str; 24] = [
    "keyspace",
    "read",
    "write",
    "set",
    "sortedset",
    "list",
    "hash",
    "string",
    "bitmap",
    "hyperloglog",
    "geo",
    "stream",
    "pubsub",
    "admin",
    "fast",
    "slow",
    "blocking",
    "dangerous",
    "connection",
    "transaction",
    "scripting",
    "json",
    "queue",
    "topic",
];

/// Returns the categories of a command, or of a subcommand of `container`. They are derived from
/// the command's group and flags, with the same exceptions as in Redis.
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
        _ => category_for_group(command.category).into_iter().collect(),
    };

    // A script's reads and writes are checked individually as the script performs them.
    if command.category != CommandCategory::Scripting || container.is_some() {
        categories.extend(command.flags.iter().flat_map(|flag| categories_for_flag(*flag)));
    }

    let is_fast = command.has(Flag::Fast) || matches!(family, "dbsize" | "move" | "renamenx");
    categories.push(if is_fast { "fast" } else { "slow" });
    categories
}

fn categories_for_flag(flag: Flag) -> &'static [&'static str] {
    match flag {
        Flag::Write => &["write"],
        Flag::ReadOnly => &["read"],
        Flag::Admin => &["admin", "dangerous"],
        Flag::Blocking => &["blocking"],
        _ => &[],
    }
}

fn category_for_group(group: CommandCategory) -> Option<&'static str> {
    match group {
        CommandCategory::Generic => Some("keyspace"),
        CommandCategory::SortedSet => Some("sortedset"),
        CommandCategory::Transactions => Some("transaction"),
        CommandCategory::Server | CommandCategory::Cluster => None,
        group => Some(group.name()),
    }
}
