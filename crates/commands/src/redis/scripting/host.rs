//! Runs a script in a transaction: which commands it may call, and when it is stopped.

use std::cell::{Cell, OnceCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use flin_data::database::Database;
use flin_resp::Value;
use flin_resp::commands::{self, Command, Flag, Group, Scope};
use flin_script::{Aborted, Flags, Host, MEMORY_BYTES_MAX, StopCheck, Stopped};
use rustix::time::{ClockId, clock_gettime};

use super::Request;
use super::running::{Run, SLOW_TIME};
use crate::errors::{self, constant};
use crate::redis::arguments::integer;
use crate::transaction::atomic::{Atomic, Stop};
use crate::transaction::optimistic::{Interrupt, Scheduling};

const TIME_MAX: Duration = Duration::from_secs(5);
/// The time slice of Lua in an executor: half a million instructions, a few milliseconds. The time limits instructions that copy
/// much.
const EXECUTOR_CHECKS_MAX: usize = 2_500;
const EXECUTOR_TIME_MAX: Duration = Duration::from_millis(10);
/// What the instructions between two checks count in the slice of the whole transaction, and so in its entry.
const STEPS_PER_CHECK: usize = 2;
/// About the memory of a message that waits for the commit, beside its arguments.
const MESSAGE_OVERHEAD_BYTES: usize = 128;

const UNKNOWN: Value = constant("ERR Unknown Redis command called from script");
const WRONG_ARITY: Value = constant("ERR Wrong number of args calling Redis command from script");
const NOT_ALLOWED: Value = constant("ERR This Redis command is not allowed from script");
const READ_ONLY: Value = constant("ERR Write commands are not allowed from read-only scripts.");
const KILLED: Value = constant("ERR Script killed by user with SCRIPT KILL...");

/// Lets `script`, which declares `flags`, call commands. If it is stopped, nothing that it wrote takes effect.
pub(super) fn run(
    atomic: &mut Atomic<'_, '_>,
    request: &Request<'_>,
    flags: Option<Flags>,
    script: impl FnOnce(&mut dyn Host) -> Result<Value, Stopped>,
) -> Result<Value, Stop> {
    let (is_read_only, selected) = (request.is_read_only(flags)?, atomic.database);
    let alone = (atomic.scheduling == Scheduling::Alone)
        .then(|| atomic.services.scripting.running.begin(request));
    let mut host = TransactionHost {
        atomic,
        is_read_only,
        alone,
        checks: Rc::default(),
        published_bytes: 0,
        stop: None,
    };
    let reply = script(&mut host);
    host.atomic.database = selected;
    if reply.is_ok() {
        host.atomic.transaction.spend(host.checks.get() * STEPS_PER_CHECK)?;
    }
    reply.map_err(|stopped| match (host.stop, stopped, host.alone) {
        (Some(stop), ..) => stop,
        (None, Stopped::OutOfMemory, _) => out_of_memory(),
        (None, Stopped::ByHost, None) => Stop::Interrupted(Interrupt::Slow),
        (None, Stopped::ByHost, Some(run)) if run.is_killed() => Stop::Rollback(KILLED),
        (None, Stopped::ByHost, Some(_)) => {
            exceeded(&format!("time limit of {} seconds", TIME_MAX.as_secs()))
        }
    })
}

/// The processor time that this thread has used.
fn thread_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

fn out_of_memory() -> Stop {
    exceeded(&format!("memory limit of {} MiB", MEMORY_BYTES_MAX >> 20))
}

fn exceeded(limit: &str) -> Stop {
    Stop::Rollback(Value::error(format!("ERR Script exceeded the {limit}; nothing was written")))
}

struct TransactionHost<'h, 'a, 't> {
    atomic: &'h mut Atomic<'a, 't>,
    is_read_only: bool,
    /// `None` while other transactions wait for this one.
    alone: Option<Arc<Run>>,
    /// How often the interpreter has asked whether to stop.
    checks: Rc<Cell<usize>>,
    published_bytes: usize,
    /// Why a command was aborted.
    stop: Option<Stop>,
}

impl Host for TransactionHost<'_, '_, '_> {
    fn call(&mut self, request: &[Bytes]) -> Result<Value, Aborted> {
        match self.execute(request) {
            Ok(reply) | Err(Stop::Reply(reply)) => Ok(reply),
            Err(stop) => {
                self.stop = Some(stop);
                Err(Aborted)
            }
        }
    }

    fn allows(&self, request: &[Bytes]) -> bool {
        self.atomic.submission.user().is_some_and(|user| user.check(request).is_ok())
    }

    fn stop_check(&self) -> StopCheck {
        let began = Instant::now();
        if let Some(run) = self.alone.clone() {
            return Box::new(move || run.is_killed() || began.elapsed() > TIME_MAX);
        }
        let (checks_max, slice) = match self.atomic.scheduling {
            Scheduling::Executor => (EXECUTOR_CHECKS_MAX, EXECUTOR_TIME_MAX),
            _ => (usize::MAX, SLOW_TIME),
        };
        // Waiting for rows or for a processor does not count: scripts that leave their batch conflict with it, which would make a
        // busy node busier. Reading the processor time is a system call, so it counts only from the middle of the slice.
        let (checks, used) = (self.checks.clone(), OnceCell::new());
        Box::new(move || {
            checks.replace(checks.get() + 1) >= checks_max
                || (began.elapsed() > slice / 2
                    && thread_time().saturating_sub(*used.get_or_init(thread_time)) > slice / 2)
        })
    }
}

impl TransactionHost<'_, '_, '_> {
    fn execute(&mut self, request: &[Bytes]) -> Result<Value, Stop> {
        let (command, innermost) = resolve(request)?;
        self.atomic.authorize_call(command, innermost, request)?;
        self.atomic.feed_monitors(command, request);
        match (command.name, &request[1..]) {
            ("ping", []) => Ok(Value::Simple("PONG".into())),
            ("ping" | "echo", [message]) => Ok(Value::Bulk(message.clone())),
            ("ping", _) => Ok(errors::wrong_arity(command, None)),
            ("time", _) => Ok(self.atomic.services.time()),
            ("select", [number]) => {
                self.atomic.database = Database::new(integer(number)?)
                    .ok_or(constant("ERR DB index is out of range"))?;
                Ok(Value::OK)
            }
            ("publish" | "spublish", _) => self.publish(command, request),
            ("info" | "pubsub", rest) => self.atomic.ask_node(command, rest),
            _ if !is_allowed(command, innermost) => Ok(NOT_ALLOWED),
            _ if self.is_read_only && innermost.has(Flag::Write) => Ok(READ_ONLY),
            _ => {
                let Atomic { services, submission, database, .. } = *self.atomic;
                let now_s = (submission.received_us / 1_000_000) as u32;
                for key in command.keys(request) {
                    services.usage.touch(command, &database.key(key), now_s);
                }
                let reply = self.atomic.call(command, request);
                reply.inspect(|reply| self.atomic.lookups.count(command, reply))
            }
        }
    }

    fn publish(&mut self, command: &'static Command, request: &[Bytes]) -> Result<Value, Stop> {
        if self.is_read_only {
            return Ok(READ_ONLY);
        }
        self.published_bytes +=
            MESSAGE_OVERHEAD_BYTES + request.iter().map(Bytes::len).sum::<usize>();
        if self.published_bytes > MEMORY_BYTES_MAX {
            return Err(out_of_memory());
        }
        self.atomic.call(command, request)
    }
}

/// The command of `request`, and its subcommand or else the command again.
fn resolve(request: &[Bytes]) -> Result<(&'static Command, &'static Command), Value> {
    let command = commands::find(&request[0]).ok_or(UNKNOWN)?;
    let innermost = command.innermost(request).ok_or(UNKNOWN)?;
    if innermost.accepts(request.len()) { Ok((command, innermost)) } else { Err(WRONG_ARITY) }
}

fn is_allowed(command: &Command, innermost: &Command) -> bool {
    innermost.scope != Scope::Connection
        && !matches!(command.group, Group::Scripting | Group::Transactions | Group::PubSub)
}
