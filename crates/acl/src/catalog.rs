//! The commands and subcommands that rules can name, and their categories, such as `@read`.

use std::sync::LazyLock;

use bytes::Bytes;
use flin_commands::{Command, Flag, Group};

/// For each command of the table: the command itself, then its subcommands.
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
        family.extend(command.subcommands.iter().map(|below| describe(below, Some(command))));
        family
    };
    Command::all().iter().map(family).collect()
});

/// A command or subcommand.
#[derive(Debug)]
pub struct CommandInfo {
    /// Such as `get` or `config|set`.
    pub name: String,
    /// Its entry in the table of commands.
    pub command: &'static Command,
    /// The command of which it is a subcommand.
    pub container: Option<&'static Command>,
    /// Its categories, without `@`.
    pub categories: Vec<&'static str>,
    /// Its place in [`CommandInfo::all`].
    pub(crate) index: usize,
}

impl CommandInfo {
    /// Every command and subcommand.
    pub fn all() -> impl Iterator<Item = &'static CommandInfo> {
        FAMILIES.iter().flatten()
    }

    /// The subcommand that `request` names, or else its command.
    pub fn of(request: &[Bytes]) -> Option<&'static CommandInfo> {
        let (command, subcommands) = family(request.first()?)?.split_first()?;
        Some(request.get(1).and_then(|name| find(subcommands, name)).unwrap_or(command))
    }
}

/// The command called `name`, then its subcommands.
pub(crate) fn family(name: &[u8]) -> Option<&'static [CommandInfo]> {
    Some(&FAMILIES[Command::position(name)?])
}

/// The one of `subcommands` that is called `name`.
pub(crate) fn find<'a>(subcommands: &'a [CommandInfo], name: &[u8]) -> Option<&'a CommandInfo> {
    subcommands.iter().find(|info| info.command.name.as_bytes().eq_ignore_ascii_case(name))
}

/// The names of all categories: those of Redis, then Flin's own.
pub const CATEGORIES: [&str; 23] = [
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
    "queue",
    "topic",
];

/// The categories of a command, or of a subcommand of `container`. They follow from its group and
/// flags, with the exceptions that Redis makes.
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
        _ => of_group(command.group).into_iter().collect::<Vec<_>>(),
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
