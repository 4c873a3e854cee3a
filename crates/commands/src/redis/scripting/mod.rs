//! Scripts and functions. Each call runs as a transaction, so Lua runs on only one node and the
//! script's effects are replicated.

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
            .docs("", "Returns all libraries as a payload for `FUNCTION RESTORE`."),
        command("flush", -2, &[Write], Scripting).docs("[ASYNC|SYNC]", "Removes all libraries."),
        command("help", 2, &[Loading], Scripting).docs("", "Lists the subcommands."),
        command("kill", 2, &[], Scripting).docs("", "Stops the slow functions on all nodes."),
        command("list", -2, &[], Scripting)
            .docs("[LIBRARYNAME pattern] [WITHCODE]", "Describes libraries and their functions."),
        command("load", -3, &[Write, DenyOom], Scripting)
            .docs("[REPLACE] code", "Stores a library and returns its name."),
        command("restore", -3, &[Write, DenyOom], Scripting).docs(
            "payload [FLUSH|APPEND|REPLACE]",
            "Restores the libraries from a `FUNCTION DUMP` payload.",
        ),
        command("stats", 2, &[], Scripting).docs(
            "",
            "Counts libraries and functions, and describes the longest-running function.",
        ),
    ];
    const SCRIPT: &[Command] = &[
        command("exists", -3, &[], Scripting)
            .docs("sha1 [sha1 ...]", "Returns whether each of the scripts is stored."),
        command("flush", -2, &[], Scripting).docs("[ASYNC|SYNC]", "Removes all scripts."),
        command("help", 2, &[Loading], Scripting).docs("", "Lists the subcommands."),
        command("kill", 2, &[], Scripting).docs("", "Stops the slow scripts on all nodes."),
        command("load", 3, &[], Scripting).docs("script", "Stores a script and returns its SHA-1."),
    ];
    &[
        command("eval", -3, &[Write, MovableKeys], Scripting)
            .handler(|tx, args| scripts::eval(tx, args, Access::ReadWrite))
            .key_spec(DECLARED_KEYS, Scope::Partition)
            .docs(
                "script numkeys [key [key ...]] [arg [arg ...]]",
                "Runs a Lua script as one transaction.",
            ),
        command("eval_ro", -3, &[ReadOnly, MovableKeys], Scripting)
            .handler(|tx, args| scripts::eval(tx, args, Access::ReadOnly))
            .key_spec(DECLARED_KEYS, Scope::Partition)
            .docs("script numkeys [key [key ...]] [arg [arg ...]]", "Runs a read-only Lua script."),
        command("evalsha", -3, &[Write, MovableKeys], Scripting)
            .handler(|tx, args| scripts::evalsha(tx, args, Access::ReadWrite))
            .key_spec(DECLARED_KEYS, Scope::Partition)
            .docs(
                "sha1 numkeys [key [key ...]] [arg [arg ...]]",
                "Runs a stored script as one transaction.",
            ),
        command("evalsha_ro", -3, &[ReadOnly, MovableKeys], Scripting)
            .handler(|tx, args| scripts::evalsha(tx, args, Access::ReadOnly))
            .key_spec(DECLARED_KEYS, Scope::Partition)
            .docs(
                "sha1 numkeys [key [key ...]] [arg [arg ...]]",
                "Runs a stored read-only script.",
            ),
        command("fcall", -3, &[Write, MovableKeys], Scripting)
            .handler(|tx, args| functions::fcall(tx, args, Access::ReadWrite))
            .key_spec(DECLARED_KEYS, Scope::Partition)
            .docs(
                "function numkeys [key [key ...]] [arg [arg ...]]",
                "Runs a function as one transaction.",
            ),
        command("fcall_ro", -3, &[ReadOnly, MovableKeys], Scripting)
            .handler(|tx, args| functions::fcall(tx, args, Access::ReadOnly))
            .key_spec(DECLARED_KEYS, Scope::Partition)
            .docs(
                "function numkeys [key [key ...]] [arg [arg ...]]",
                "Runs a function that has the `no-writes` flag.",
            ),
        command("function", -2, &[], Scripting)
            .handler(functions::function)
            .docs("subcommand", "Manages the cluster's function libraries.")
            .subcommands(FUNCTION),
        command("script", -2, &[], Scripting)
            .handler(scripts::script)
            .docs("subcommand", "Manages the cluster's stored scripts.")
            .subcommands(SCRIPT),
    ]
};

/// The node's clocks, in microseconds.
pub struct Clocks {
    /// The clock by which cache entries expire.
    pub monotonic_us: Box<dyn Fn() -> u64 + Send + Sync>,
    /// The clock for time limits. It also counts the time during which the host was suspended,
    /// because the requests that wait for a script have waited through that time.
    pub boot_us: Box<dyn Fn() -> u64 + Send + Sync>,
}

/// A node's state for scripts and functions: its caches, and the scripts that are currently
/// running.
pub struct Scripting {
    scripts: script_store::Cache,
    catalog: catalog::Cache,
    running: running::Running,
    clocks: Clocks,
}

impl Scripting {
    /// Creates empty caches.
    pub fn new(clocks: Clocks) -> Self {
        let (scripts, catalog, running) = Default::default();
        Scripting { scripts, catalog, running, clocks }
    }

    /// Returns whether other nodes' caches may still contain scripts that have been flushed by a
    /// client of this node.
    pub fn was_just_flushed(&self) -> bool {
        self.scripts.was_just_flushed(|| self.monotonic_ms())
    }

    /// Kills the slow functions if `functions` is set, and the slow scripts otherwise. Returns
    /// whether there were any.
    pub fn kill(&self, functions: bool) -> bool {
        self.running.kill(functions)
    }

    /// Returns the running time and the request of the oldest slow function.
    pub fn slow_function(&self) -> Option<(Duration, Vec<Bytes>)> {
        self.running.slow(true).first().map(|run| (run.began.elapsed(), run.request.clone()))
    }

    pub(crate) fn monotonic_ms(&self) -> u64 {
        (self.clocks.monotonic_us)() / 1_000
    }

    fn boot_time(&self) -> Duration {
        Duration::from_micros((self.clocks.boot_us)())
    }
}

/// Returns whether `options` are valid for the `FLUSH` subcommand.
fn is_flush_mode(options: &[Bytes]) -> bool {
    options.len() <= 1
        && options
            .iter()
            .all(|mode| mode.eq_ignore_ascii_case(b"sync") || mode.eq_ignore_ascii_case(b"async"))
}
