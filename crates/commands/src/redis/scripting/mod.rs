//! Scripts and functions. Each call is a transaction, so its effects are replicated and Lua runs on
//! one node only.

mod catalog;
mod functions;
mod host;
mod running;
mod script_store;
mod scripts;
mod system_key;

use std::time::Duration;

use bytes::Bytes;

use self::host::Access;
use crate::{Command, Keys};

const DECLARED_KEYS: Keys = Keys::Counted { at: 2, destination: false };

pub(super) const COMMANDS: &[Command] = {
    use crate::command::row::*;
    const FUNCTION: &[Command] = &[
        command("delete", 3, &[Write], Scripting).docs("library", "Removes a library."),
        command("dump", 2, &[], Scripting)
            .docs("", "Returns all libraries as a payload for FUNCTION RESTORE."),
        command("flush", -2, &[Write], Scripting).docs("[ASYNC|SYNC]", "Removes all libraries."),
        command("help", 2, &[Loading], Scripting).docs("", "Returns the subcommands."),
        command("kill", 2, &[], Scripting).docs("", "Stops the slow functions of all nodes."),
        command("list", -2, &[], Scripting)
            .docs("[LIBRARYNAME pattern] [WITHCODE]", "Describes libraries and their functions."),
        command("load", -3, &[Write, DenyOom], Scripting)
            .docs("[REPLACE] code", "Stores a library and returns its name."),
        command("restore", -3, &[Write, DenyOom], Scripting)
            .docs("payload [FLUSH|APPEND|REPLACE]", "Stores the libraries of a dump."),
        command("stats", 2, &[], Scripting)
            .docs("", "Counts libraries and functions, and describes the slowest running one."),
    ];
    const SCRIPT: &[Command] = &[
        command("exists", -3, &[], Scripting)
            .docs("sha1 [sha1 ...]", "Returns whether scripts are stored."),
        command("flush", -2, &[], Scripting).docs("[ASYNC|SYNC]", "Removes all scripts."),
        command("help", 2, &[Loading], Scripting).docs("", "Returns the subcommands."),
        command("kill", 2, &[], Scripting).docs("", "Stops the slow scripts of all nodes."),
        command("load", 3, &[], Scripting).docs("script", "Stores a script and returns its SHA-1."),
    ];
    &[
        command("eval", -3, &[Write, MovableKeys], Scripting)
            .handler(|tx, args| scripts::eval(tx, args, Access::ReadWrite))
            .keys(DECLARED_KEYS, Scope::Partition)
            .docs(
                "script numkeys [key [key ...]] [arg [arg ...]]",
                "Runs a Lua script as one transaction.",
            ),
        command("eval_ro", -3, &[ReadOnly, MovableKeys], Scripting)
            .handler(|tx, args| scripts::eval(tx, args, Access::ReadOnly))
            .keys(DECLARED_KEYS, Scope::Partition)
            .docs(
                "script numkeys [key [key ...]] [arg [arg ...]]",
                "Runs a Lua script that must not write.",
            ),
        command("evalsha", -3, &[Write, MovableKeys], Scripting)
            .handler(|tx, args| scripts::evalsha(tx, args, Access::ReadWrite))
            .keys(DECLARED_KEYS, Scope::Partition)
            .docs(
                "sha1 numkeys [key [key ...]] [arg [arg ...]]",
                "Runs a stored script as one transaction.",
            ),
        command("evalsha_ro", -3, &[ReadOnly, MovableKeys], Scripting)
            .handler(|tx, args| scripts::evalsha(tx, args, Access::ReadOnly))
            .keys(DECLARED_KEYS, Scope::Partition)
            .docs(
                "sha1 numkeys [key [key ...]] [arg [arg ...]]",
                "Runs a stored script that must not write.",
            ),
        command("fcall", -3, &[Write, MovableKeys], Scripting)
            .handler(|tx, args| functions::fcall(tx, args, Access::ReadWrite))
            .keys(DECLARED_KEYS, Scope::Partition)
            .docs(
                "function numkeys [key [key ...]] [arg [arg ...]]",
                "Runs a function as one transaction.",
            ),
        command("fcall_ro", -3, &[ReadOnly, MovableKeys], Scripting)
            .handler(|tx, args| functions::fcall(tx, args, Access::ReadOnly))
            .keys(DECLARED_KEYS, Scope::Partition)
            .docs(
                "function numkeys [key [key ...]] [arg [arg ...]]",
                "Runs a function that has the flag no-writes.",
            ),
        command("function", -2, &[], Scripting)
            .handler(functions::function)
            .docs("subcommand", "Manages the function libraries of the cluster.")
            .subcommands(FUNCTION),
        command("script", -2, &[], Scripting)
            .handler(scripts::script)
            .docs("subcommand", "Manages the scripts of the cluster.")
            .subcommands(SCRIPT),
    ]
};

/// What a node keeps for scripts and functions.
pub struct Scripting {
    scripts: script_store::Cache,
    catalog: catalog::Cache,
    running: running::Running,
    monotonic_us: Box<dyn Fn() -> u64 + Send + Sync>,
}

impl Scripting {
    /// Empty caches, whose entries age by this clock.
    pub fn new(monotonic_us: Box<dyn Fn() -> u64 + Send + Sync>) -> Self {
        let (scripts, catalog, running) = Default::default();
        Scripting { scripts, catalog, running, monotonic_us }
    }

    /// Whether the caches of other nodes may still have scripts that a client of this node has
    /// flushed.
    pub fn was_just_flushed(&self) -> bool {
        self.scripts.was_just_flushed(|| self.monotonic_ms())
    }

    /// Stops the slow `functions`, or else scripts, and returns whether there were any.
    pub fn kill(&self, functions: bool) -> bool {
        self.running.kill(functions)
    }

    /// For how long the oldest slow function has run, and its request.
    pub fn slow_function(&self) -> Option<(Duration, Vec<Bytes>)> {
        self.running.slow(true).first().map(|run| (run.began.elapsed(), run.request.clone()))
    }

    pub(crate) fn monotonic_ms(&self) -> u64 {
        (self.monotonic_us)() / 1_000
    }
}

/// Whether these are valid options of `FLUSH`.
fn is_flush_mode(options: &[Bytes]) -> bool {
    options.len() <= 1
        && options
            .iter()
            .all(|mode| mode.eq_ignore_ascii_case(b"sync") || mode.eq_ignore_ascii_case(b"async"))
}
