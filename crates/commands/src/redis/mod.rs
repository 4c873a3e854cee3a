//! The command table. Each command family has one module with its table entries and handlers.

mod acl;
mod bitmaps;
mod cluster;
mod connection;
pub mod databases;
mod generic;
mod geo;
mod hashes;
mod hyperloglog;
pub mod json;
mod lists;
mod long_strings;
mod pages;
mod pops;
pub mod pubsub;
pub mod queues;
mod scan;
pub mod scripting;
mod server;
mod sets;
mod sorted_sets;
mod steps;
mod streams;
mod strings;
mod topics;
mod transactions;

use std::sync::LazyLock;

use ahash::AHashMap;

use crate::Command;

static COMMANDS: LazyLock<Vec<Command>> = LazyLock::new(|| {
    let families = [
        acl::COMMANDS,
        bitmaps::COMMANDS,
        cluster::COMMANDS,
        connection::COMMANDS,
        databases::COMMANDS,
        generic::COMMANDS,
        geo::COMMANDS,
        hashes::COMMANDS,
        hyperloglog::COMMANDS,
        json::COMMANDS,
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

/// A command name in a form that can be hashed and compared without a loop: the lowercase name,
/// padded with zeros and packed into two integers, followed by its length.
type PackedName = (u128, u64, usize);

impl Command {
    /// Returns all commands, sorted by name.
    pub fn all() -> &'static [Command] {
        &COMMANDS
    }

    /// Returns the command called `name`, ignoring case.
    pub fn find(name: &[u8]) -> Option<&'static Command> {
        Command::position(name).map(|at| &COMMANDS[at])
    }

    /// Returns the index in [`Command::all`] of the command called `name`. This allows per-command
    /// counters to be stored in an array.
    pub fn position(name: &[u8]) -> Option<usize> {
        static POSITIONS: LazyLock<AHashMap<PackedName, usize>> = LazyLock::new(|| {
            COMMANDS
                .iter()
                .filter_map(|command| pack_name(command.name.as_bytes()))
                .zip(0..)
                .collect()
        });
        POSITIONS.get(&pack_name(name)?).copied()
    }
}

/// Packs `name` for lookup. Returns `None` if it is too long to be a command name.
fn pack_name(name: &[u8]) -> Option<PackedName> {
    let mut lower = [0_u8; 24];
    lower.get_mut(..name.len())?.copy_from_slice(name);
    lower.make_ascii_lowercase();
    let head = lower.first_chunk()?;
    let tail = lower.last_chunk()?;
    Some((u128::from_be_bytes(*head), u64::from_be_bytes(*tail), name.len()))
}
