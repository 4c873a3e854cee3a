//! The builder notation for command table entries. Each command family glob-imports this module
//! inside its `COMMANDS`.

pub(crate) use super::CommandCategory::*;
pub(crate) use super::Flag::*;
use super::{Command, CommandCategory, Flag, Handler};
pub(crate) use super::{Keys, Scope};
use crate::errors;

pub(crate) const ONE_KEY: Keys = Keys::Range { first: 1, last: 1, step: 1 };
pub(crate) const TWO_KEYS: Keys = Keys::Range { first: 1, last: 2, step: 1 };
pub(crate) const ALL_KEYS: Keys = Keys::Range { first: 1, last: -1, step: 1 };
pub(crate) const SUBCOMMAND_KEY: Keys = Keys::Range { first: 2, last: 2, step: 1 };
pub(crate) const PAIRS: Keys = Keys::Range { first: 1, last: -1, step: 2 };

/// Starts a table entry. Unless the entry is given a handler, the connection answers the command
/// itself.
pub(crate) const fn command(
    name: &'static str,
    arity: i32,
    flags: &'static [Flag],
    category: CommandCategory,
) -> Command {
    Command {
        name,
        arity,
        flags,
        keys: Keys::None,
        scope: Scope::Connection,
        category,
        syntax: "",
        summary: "",
        subcommands: &[],
        function: |_, args| Ok(errors::not_in_transaction(args.name)),
    }
}

impl Command {
    pub(crate) const fn handler(self, function: Handler) -> Command {
        Command { function, ..self }
    }

    pub(crate) const fn key_spec(self, keys: Keys, scope: Scope) -> Command {
        Command { keys, scope, ..self }
    }

    pub(crate) const fn docs(self, syntax: &'static str, summary: &'static str) -> Command {
        Command { syntax, summary, ..self }
    }

    pub(crate) const fn subcommands(self, subcommands: &'static [Command]) -> Command {
        Command { subcommands, ..self }
    }
}
