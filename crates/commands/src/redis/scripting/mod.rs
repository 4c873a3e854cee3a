//! Scripts and functions. Each call is the body of a transaction, so its effects are replicated and Lua runs on one node only.

mod catalog;
mod functions;
mod host;
mod running;
mod script_store;
mod scripts;
mod system_key;

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use flin_groups::clock::Clock;
use flin_resp::Value;
use flin_resp::commands::Command;
use flin_script::Flags;

use crate::errors;
use crate::transaction::atomic::{Atomic, Stop};

/// What a node keeps for scripts and functions.
#[derive(Default)]
pub(crate) struct Scripting {
    scripts: script_store::Cache,
    catalog: catalog::Cache,
    running: running::Running,
}

impl Scripting {
    /// Whether the caches of other nodes may still have scripts that a client of this node has flushed.
    pub(crate) fn was_just_flushed(&self, clock: &dyn Clock) -> bool {
        self.scripts.was_just_flushed(clock)
    }

    /// Stops the slow `functions`, or else scripts, and returns whether there were any.
    pub(crate) fn kill(&self, functions: bool) -> bool {
        self.running.kill(functions)
    }

    /// For how long the oldest slow function has run, and its request.
    pub(crate) fn slow_function(&self) -> Option<(Duration, Vec<Bytes>)> {
        self.running.slow(true).first().map(|run| (run.began.elapsed(), run.request.clone()))
    }
}

/// A request of this family.
struct Request<'a> {
    command: &'static Command,
    /// The arguments after the name of the command.
    rest: &'a [Bytes],
}

pub(super) fn run(
    atomic: &mut Atomic<'_, '_>,
    command: &'static Command,
    rest: &[Bytes],
) -> Result<Value, Stop> {
    let request = &Request { command, rest };
    match command.name {
        "script" => atomic.require_clients_node().and_then(|()| scripts::manage(atomic, request)),
        "function" => {
            atomic.require_clients_node().and_then(|()| functions::manage(atomic, request))
        }
        "fcall" | "fcall_ro" => functions::call(atomic, request),
        _ => scripts::evaluate(atomic, request),
    }
}

impl Request<'_> {
    /// The name of the subcommand, and its arguments.
    fn subcommand(&self) -> (&'static str, &[Bytes]) {
        (self.command.subcommand(&self.rest[0]).map_or("", |command| command.name), &self.rest[1..])
    }

    /// The keys and the other arguments of a call.
    fn split(&self, keys: i64) -> Result<(&[Bytes], &[Bytes]), Value> {
        let keys = usize::try_from(keys)
            .map_err(|_| errors::constant("ERR Number of keys can't be negative"))?;
        self.rest[2..]
            .split_at_checked(keys)
            .ok_or(errors::constant("ERR Number of keys can't be greater than number of args"))
    }

    /// Whether the script that this calls must not write, given the `flags` that it declares.
    fn is_read_only(&self, flags: Option<Flags>) -> Result<bool, Value> {
        match (self.command.name.ends_with("_ro"), flags.map(Flags::no_writes)) {
            (true, Some(false)) => Err(errors::constant(
                "ERR Can not execute a script with write flag using *_ro command.",
            )),
            (requested, declared) => Ok(declared.unwrap_or(requested)),
        }
    }
}

/// Whether these are valid options of `FLUSH`.
fn is_flush_mode(options: &[Bytes]) -> bool {
    options.len() <= 1
        && options
            .iter()
            .all(|mode| mode.eq_ignore_ascii_case(b"sync") || mode.eq_ignore_ascii_case(b"async"))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
