//! The table itself: one file for each family, one line for each command.

mod acl;
mod bitmaps;
mod cluster;
mod connection;
mod generic;
mod geo;
mod hashes;
mod hyperloglog;
mod lists;
mod pubsub;
mod queues;
mod scripting;
mod server;
mod sets;
mod sorted_sets;
mod streams;
mod strings;
mod topics;
mod transactions;

use std::sync::LazyLock;

use super::Flag::*;
use super::Group::*;
use super::{Command, Flag, Group, Keys, Scope};

const ONE_KEY: Keys = Keys::Range { first: 1, last: 1, step: 1 };
const TWO_KEYS: Keys = Keys::Range { first: 1, last: 2, step: 1 };
const ALL_KEYS: Keys = Keys::Range { first: 1, last: -1, step: 1 };
const KEY_OF_SUBCOMMAND: Keys = Keys::Range { first: 2, last: 2, step: 1 };
const PAIRS: Keys = Keys::Range { first: 1, last: -1, step: 2 };

/// All commands, ordered by name.
pub(super) static COMMANDS: LazyLock<Vec<Command>> = LazyLock::new(|| {
    let families = [
        acl::COMMANDS,
        bitmaps::COMMANDS,
        cluster::COMMANDS,
        connection::COMMANDS,
        generic::COMMANDS,
        geo::COMMANDS,
        hashes::COMMANDS,
        hyperloglog::COMMANDS,
        lists::COMMANDS,
        pubsub::COMMANDS,
        queues::COMMANDS,
        scripting::COMMANDS,
        server::COMMANDS,
        sets::COMMANDS,
        sorted_sets::COMMANDS,
        streams::COMMANDS,
        strings::COMMANDS,
        topics::COMMANDS,
        transactions::COMMANDS,
    ];
    let mut commands = families.concat();
    commands.sort_unstable_by_key(|command| command.name);
    commands
});

const fn command(name: &'static str, arity: i32, flags: &'static [Flag], group: Group) -> Command {
    Command {
        name,
        arity,
        flags,
        keys: Keys::None,
        scope: Scope::Connection,
        group,
        syntax: "",
        summary: "",
        subcommands: &[],
    }
}

impl Command {
    const fn over(mut self, keys: Keys, scope: Scope) -> Command {
        self.keys = keys;
        self.scope = scope;
        self
    }

    const fn says(mut self, syntax: &'static str, summary: &'static str) -> Command {
        self.syntax = syntax;
        self.summary = summary;
        self
    }

    const fn with(mut self, subcommands: &'static [Command]) -> Command {
        self.subcommands = subcommands;
        self
    }
}
