//! The commands and subcommands that rules can name.

use std::sync::LazyLock;

use bytes::Bytes;
use flin_commands::Command;

use crate::category::categories_of;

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
pub(crate) fn find(
    subcommands: &'static [CommandInfo],
    name: &[u8],
) -> Option<&'static CommandInfo> {
    subcommands.iter().find(|info| info.command.name.as_bytes().eq_ignore_ascii_case(name))
}
