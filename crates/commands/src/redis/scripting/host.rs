//! Runs a script inside a transaction, and decides which commands the script may call and when it
//! is stopped.

use std::cell::{Cell, OnceCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use flin_data::transaction::MemoryBudget;
use flin_resp::Value;
use flin_script::{Aborted, Flags, Host, MEMORY_BYTES_MAX, MemoryCheck, StopCheck, Stopped};
use rustix::time::{ClockId, clock_gettime};

use super::running::{Run, SLOW_THRESHOLD};
use crate::errors::{self, static_error};
use crate::redis::databases;
use crate::{
    Args, Command, CommandCategory, Environment, Flag, HandlerStop, Messages, Result, Scheduling,
    Scope, Tx, reply,
};

/// The time limit for a script.
const TIME_LIMIT: Duration = Duration::from_secs(5);
/// The time limit for a bulk script. The writes that are queued behind it wait for up to 10
/// seconds.
const BULK_TIME_LIMIT: Duration = Duration::from_secs(8);
/// The time slice for Lua code in an executor, measured in the interpreter's periodic checks of
/// whether to stop. It corresponds to 500,000 instructions, or a few milliseconds.
const EXECUTOR_CHECKS_MAX: usize = 2_500;

/// The same slice as a duration, which bounds scripts whose instructions copy a lot of data.
const EXECUTOR_TIME_SLICE: Duration = Duration::from_millis(10);
/// The cost, in steps, of the instructions between two stop checks. These steps are charged to the
/// whole transaction's time slice, and thus to its log entry.
const STEPS_PER_CHECK: usize = 2;
/// The number of fetched keys above which a script that writes becomes a [bulk
/// script](Scheduling::Bulk). An optimistic transaction needs 250 ms for this many keys, and the
/// locks for its second attempt only last 2 seconds.
const BULK_KEYS: usize = 20_000;
/// The approximate memory overhead, in addition to its arguments, of a message that is waiting for
/// the commit.
const MESSAGE_OVERHEAD_BYTES: usize = 128;
/// The maximum total size of the `MONITOR` lines that can wait for one request's commit.
const MONITORED_BYTES_MAX: usize = 256 << 10;

const UNKNOWN: Value = static_error("ERR Unknown Redis command called from script");
const WRONG_ARITY: Value =
    static_error("ERR Wrong number of args calling Redis command from script");
const NOT_ALLOWED: Value = static_error("ERR This Redis command is not allowed from script");
const READ_ONLY: Value = static_error("ERR Write commands are not allowed from read-only scripts.");
const KILLED: Value = static_error("ERR Script killed by user with SCRIPT KILL...");

/// The access that the calling command grants to a script.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    ReadWrite,
    ReadOnly,
}

/// Splits `rest` into a script's `count` keys and its remaining arguments.
pub(super) fn split_keys(count: i64, rest: &[Bytes]) -> Result<(&[Bytes], &[Bytes]), Value> {
    let count =
        usize::try_from(count).map_err(|_| static_error("ERR Number of keys can't be negative"))?;
    rest.split_at_checked(count)
        .ok_or(static_error("ERR Number of keys can't be greater than number of args"))
}

/// Runs `script` with a host through which it can call commands. If the script is stopped, none of
/// its writes take effect. `flags` are the flags that the script declares, and `request` contains
/// all of the client's arguments.
pub(super) fn run(
    tx: &mut Tx,
    request: Args,
    access: Access,
    flags: Option<Flags>,
    script: impl FnOnce(&mut dyn Host) -> Result<Value, Stopped>,
) -> Result {
    let is_read_only = flags.map_or(access == Access::ReadOnly, Flags::no_writes);
    if access == Access::ReadOnly && !is_read_only {
        return Ok(static_error(
            "ERR Can not execute a script with write flag using *_ro command.",
        ));
    }

    let environment = tx.environment()?;
    let selected = tx.database;
    let long_run =
        matches!(environment.scheduling(), Scheduling::DedicatedThread | Scheduling::Bulk)
            .then(|| environment.scripting().running.begin(request));
    let mut host = TransactionHost {
        budget: tx.transaction()?.budget().cloned(),
        tx,
        environment,
        messages: environment.messages(),
        is_read_only,
        flags,
        has_written: false,
        long_run,
        checks: Rc::default(),
        published_bytes: 0,
        stop: None,
    };
    let reply = script(&mut host);

    host.tx.database = selected;
    host.tx.transaction()?.may_exceed_cache_limit = false;
    if reply.is_ok() {
        host.tx.transaction()?.spend(host.checks.get() * STEPS_PER_CHECK)?;
    } else {
        host.tx.transaction()?.check_memory()?;
    }

    reply.map_err(|stopped| match (host.stop, stopped, host.long_run) {
        (Some(stop), ..) => stop,
        (None, Stopped::OutOfMemory, _) => out_of_memory(),
        (None, Stopped::ByHost, None) => HandlerStop::Slow,
        (None, Stopped::ByHost, Some(run)) if run.is_killed() => HandlerStop::Rollback(KILLED),
        (None, Stopped::ByHost, Some(_)) => {
            host.tx.report.has_timed_out = true;
            limit_exceeded_error(&format!(
                "time limit of {} seconds",
                time_max(environment).as_secs()
            ))
        }
    })
}

fn time_max(environment: &dyn Environment) -> Duration {
    if environment.scheduling() == Scheduling::Bulk { BULK_TIME_LIMIT } else { TIME_LIMIT }
}

/// Returns the CPU time that this thread has used.
fn thread_cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

fn out_of_memory() -> HandlerStop {
    limit_exceeded_error(&format!("memory limit of {} MiB", MEMORY_BYTES_MAX >> 20))
}

fn limit_exceeded_error(limit: &str) -> HandlerStop {
    HandlerStop::Rollback(Value::error(format!(
        "ERR Script exceeded the {limit}; nothing was written"
    )))
}

/// The host that executes a script's commands in a transaction.
struct TransactionHost<'h, 'a, 't> {
    tx: &'h mut Tx<'a, 't>,
    environment: &'a dyn Environment,
    messages: &'a Arc<dyn Messages>,
    budget: Option<Arc<dyn MemoryBudget>>,
    is_read_only: bool,
    flags: Option<Flags>,
    has_written: bool,
    /// The script's entry in the list of running scripts, or `None` while it only has a short time
    /// slice.
    long_run: Option<Arc<Run>>,
    /// The number of times that the interpreter has checked whether to stop.
    checks: Rc<Cell<usize>>,
    published_bytes: usize,
    /// The reason why a command aborted the script.
    stop: Option<HandlerStop>,
}

impl Host for TransactionHost<'_, '_, '_> {
    fn call(&mut self, request: &[Bytes]) -> Result<Value, Aborted> {
        match self.execute(request) {
            Ok(reply) | Err(HandlerStop::Reply(reply)) => Ok(reply),
            Err(stop) => {
                self.stop = Some(stop);
                Err(Aborted)
            }
        }
    }

    fn has_command(&self, name: &[u8]) -> bool {
        Command::find(name).is_some()
    }

    fn allows(&self, request: &[Bytes]) -> bool {
        self.environment.allows(request)
    }

    fn memory_check(&self) -> Option<MemoryCheck> {
        let budget = self.budget.clone()?;
        // The transaction reserves twice its own memory too, so the larger amount covers the sum.
        Some(Box::new(move |bytes| budget.reserve_with_copy(bytes).is_ok()))
    }

    fn stop_check(&self) -> StopCheck {
        if let Some(run) = self.long_run.clone() {
            let scripting = self.environment.scripting().clone();
            let deadline = scripting.boot_time() + time_max(self.environment);
            return Box::new(move || run.is_killed() || scripting.boot_time() > deadline);
        }

        let (checks_max, slice) = match self.environment.scheduling() {
            Scheduling::Executor => (EXECUTOR_CHECKS_MAX, EXECUTOR_TIME_SLICE),
            _ => (usize::MAX, SLOW_THRESHOLD),
        };

        // Measure CPU time, so that waiting for rows or for a CPU does not count against the slice.
        // Otherwise the script would be moved out of its shared commit and then conflict with that
        // commit, which would make a busy node even busier. Reading the CPU time takes a system
        // call, so only start measuring halfway through the slice.
        let began = Instant::now();
        let checks = self.checks.clone();
        let used = OnceCell::new();
        Box::new(move || {
            checks.replace(checks.get() + 1) >= checks_max
                || (began.elapsed() > slice / 2
                    && thread_cpu_time().saturating_sub(*used.get_or_init(thread_cpu_time))
                        > slice / 2)
        })
    }
}

impl TransactionHost<'_, '_, '_> {
    fn execute(&mut self, request: &[Bytes]) -> Result {
        let (command, innermost) = resolve(request)?;
        self.environment.authorize(command, request).ok_or(HandlerStop::NeedsOrigin)??;
        self.feed_monitors(command, request);

        match (command.name, &request[1..]) {
            ("ping", []) => Ok(Value::Simple("PONG".into())),
            ("ping" | "echo", [message]) => Ok(Value::Bulk(message.clone())),
            ("ping", _) => Ok(errors::wrong_arity(command, None)),
            ("time", _) => Ok(reply::time(self.environment.now_us())),
            ("select", [number]) => {
                self.tx.database = databases::parse_database(number)?;
                Ok(Value::OK)
            }
            ("publish" | "spublish", _) => self.publish(command, request),
            ("info" | "pubsub", rest) => self.tx.ask_node(command.name, rest),
            _ if !is_allowed(command, innermost) => Ok(NOT_ALLOWED),
            _ if self.is_read_only && innermost.has(Flag::Write) => Ok(READ_ONLY),
            _ => {
                // As in Redis, a script without flags is only rejected up to its first write, so a
                // worker can take a job from a full store and then record that it has taken it.
                self.tx.transaction()?.may_exceed_cache_limit =
                    self.flags.map_or(self.has_written, Flags::allows_oom);

                self.has_written |= innermost.has(Flag::Write);
                if self.is_bulk()? {
                    return Err(HandlerStop::NeedsBulk);
                }

                for key in command.keys(request) {
                    self.environment.touch(command, &self.tx.database.key(key));
                }
                let reply = self.tx.transiently(|tx| tx.call(command, request));
                reply.inspect(|reply| self.tx.report.lookups.count(command, reply))
            }
        }
    }

    /// Returns whether the script should restart as a bulk script.
    fn is_bulk(&mut self) -> Result<bool> {
        Ok(self.has_written
            && self.long_run.is_some()
            && self.tx.transaction()?.fetched_keys() > BULK_KEYS
            && self.environment.allows_bulk())
    }

    /// Sends a command that the script called to the monitors, if this run commits.
    fn feed_monitors(&mut self, command: &Command, request: &[Bytes]) {
        if self.tx.monitored_bytes < MONITORED_BYTES_MAX
            && let Some(line) = self.messages.monitor_line(self.tx.database, command, request)
        {
            let messages = Arc::clone(self.messages);
            self.tx.monitored_bytes += line.len();
            self.tx.after_commit(move || messages.feed_monitors(line));
        }
    }

    fn publish(&mut self, command: &'static Command, request: &[Bytes]) -> Result {
        if self.is_read_only {
            return Ok(READ_ONLY);
        }
        self.published_bytes +=
            MESSAGE_OVERHEAD_BYTES + request.iter().map(Bytes::len).sum::<usize>();
        if self.published_bytes > MEMORY_BYTES_MAX {
            return Err(out_of_memory());
        }
        self.tx.call(command, request)
    }
}

/// Looks up the command for `request` and checks its arity. Returns the command and its subcommand,
/// or the command twice if there is no subcommand.
fn resolve(request: &[Bytes]) -> Result<(&'static Command, &'static Command), Value> {
    let command = Command::find(&request[0]).ok_or(UNKNOWN)?;
    let innermost = command.innermost(request).ok_or(UNKNOWN)?;
    if innermost.accepts(request.len()) { Ok((command, innermost)) } else { Err(WRONG_ARITY) }
}

fn is_allowed(command: &Command, innermost: &Command) -> bool {
    innermost.scope != Scope::Connection
        && !matches!(
            command.category,
            CommandCategory::Scripting | CommandCategory::Transactions | CommandCategory::PubSub
        )
}
