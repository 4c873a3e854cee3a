//! Replays the source's writes, each at most once. If a write fails, has an unknown outcome or
//! cannot be replayed, its keys become stale. Keys that are computed from stale keys become stale
//! too.

use std::collections::BTreeMap;
use std::{mem, thread};

use bytes::Bytes;
use flin_commands::acl::{CommandInfo, keys_of};
use flin_rdb::commands::{Request, reply};
use flin_rdb::{parse_number, request};
use flin_resp::Value;

use super::expiry::PostponedExpiries;
use super::stale::StaleKeys;
use super::translate::{Step, translate};
use crate::client::{BACKOFF_MAX, Client, is_key_error, transient_error};
use crate::error::{Error, Result};
use crate::load::exceeds_limits;

/// The threshold for sending all writes as a single transaction, which is faster if more than one
/// in this many writes has multiple keys. Each multi-key write runs as a transaction, which stalls
/// the pipeline.
const WRITES_PER_TRANSACTION: usize = 50;

pub(super) struct Replayer<'a> {
    pub(super) source: Client,
    pub(super) target: Client,
    pub(super) expiries: &'a PostponedExpiries,
    pub(super) stale: StaleKeys,
    /// The database that the source's write stream has selected.
    pub(super) database: u64,
    /// Whether all keys in the target come from this source.
    pub(super) owns_target: bool,
}

/// The counts of replayed requests.
#[derive(Default)]
pub(super) struct Replayed {
    pub(super) writes: u64,
    /// The number of writes that are deletions. A source sends deletions when data expires, even if
    /// it has no clients.
    pub(super) deletions: u64,
    /// Whether the target was unavailable for some of the writes.
    pub(super) has_failures: bool,
}

struct Write {
    /// The keys that the write may change. No other keys become stale, because the target may have
    /// unrelated keys of its own with those names.
    written: Vec<Bytes>,
    /// The keys that the write only reads.
    read: Vec<Bytes>,
    /// The step to send, or `None` if the write cannot be replayed.
    step: Option<Step>,
}

impl Write {
    /// Creates a write that cannot be replayed.
    fn unreplayable(written: Vec<Bytes>) -> Self {
        Self { written, read: Vec::new(), step: None }
    }

    fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.written.iter().chain(&self.read)
    }
}

/// The writes for each database, in order.
type Pipelines = BTreeMap<u64, Vec<Write>>;

impl Replayer<'_> {
    pub(super) fn replay(&mut self, requests: Vec<Request>) -> Result<Replayed> {
        let mut pipelines = Pipelines::new();
        let mut replayed = Replayed::default();
        for request in requests {
            match &request[0].to_ascii_lowercase()[..] {
                b"select" => self.database = database_number(request.get(1))?,
                // Skip messages and transaction boundaries, because the target has no clients yet
                // that would need messages or isolation.
                b"ping" | b"replconf" | b"multi" | b"exec" | b"publish" | b"spublish"
                | b"script" => {}
                command => {
                    replayed.writes += 1;
                    replayed.deletions +=
                        u64::from(matches!(command, b"del" | b"unlink" | b"hdel"));
                    self.add(command, &request, &mut pipelines)?;
                }
            }
        }

        replayed.has_failures = self.send(pipelines)?;
        self.stale.check().map(|()| replayed)
    }

    fn add(&mut self, command: &[u8], request: &Request, pipelines: &mut Pipelines) -> Result {
        match command {
            // Libraries are copied at the cut-over.
            b"function" => {}
            b"flushall" | b"flushdb" if self.owns_target => {
                self.send(mem::take(pipelines))?;
                self.target.execute(self.database, std::slice::from_ref(request))?;
            }
            b"flushall" | b"flushdb" | b"swapdb" | b"eval" | b"evalsha" => {
                return Err(not_replayable(request));
            }
            _ => match translate(command, request) {
                Some(steps) => {
                    steps.into_iter().try_for_each(|step| self.add_step(step, pipelines))?
                }
                None => {
                    let write = Write::unreplayable(vec![request[1].clone()]);
                    pipelines.entry(self.database).or_default().push(write);
                }
            },
        }
        Ok(())
    }

    fn add_step(&mut self, mut step: Step, pipelines: &mut Pipelines) -> Result {
        let request = &mut step.request;
        let command = request[0].to_ascii_lowercase();
        let write = match CommandInfo::of(request) {
            Some(known) if known.command.accepts(request.len()) => {
                let keys = |are_written| -> Vec<Bytes> {
                    let all = keys_of(known, request);
                    let chosen = all.filter(|(_, key_use)| key_use.writes() == are_written);
                    chosen.map(|(at, _)| request[at].clone()).collect()
                };
                let mut written = keys(true);
                let mut read = keys(false);

                // A read-only step checks a precondition for the next step's keys, which become
                // stale if the check fails.
                if written.is_empty() {
                    written = mem::take(&mut read);
                }
                // A write without keys, such as `CLUSTER FLUSHSLOT`, can change any key.
                if written.is_empty() {
                    return Err(not_replayable(request));
                }

                let other_db = other_database(&command, request)?;
                if let Some(other_db) = other_db {
                    pipelines
                        .entry(other_db)
                        .or_default()
                        .push(Write::unreplayable(written.clone()));
                    if command == b"copy" {
                        return Ok(());
                    }
                }

                self.expiries.rewrite(&command, request);
                let is_replayable =
                    other_db.is_none() && has_same_effect(&command) && !exceeds_limits(request);
                Write { written, read, step: is_replayable.then_some(step) }
            }
            _ => Write::unreplayable(self.ask_for_keys(request)?),
        };

        pipelines.entry(self.database).or_default().push(write);
        Ok(())
    }

    fn ask_for_keys(&mut self, request: &Request) -> Result<Vec<Bytes>> {
        let keys = self.source.call(0, [&request!["COMMAND", "GETKEYS"][..], request].concat())?;
        let keys = reply::list(keys, reply::string).filter(|keys| !keys.is_empty());
        keys.ok_or_else(|| not_replayable(request))
    }

    /// Sends the writes and updates the stale keys. Returns whether the target was unavailable.
    fn send(&mut self, pipelines: Pipelines) -> Result<bool> {
        let mut has_failures = false;
        for (database, writes) in pipelines {
            let replies = match self.attempt(database, &writes) {
                Err(Error::Unavailable { .. }) => {
                    has_failures = true;
                    // This call retries until the target is available again.
                    self.target.call(0, request!["PING"])?;
                    Vec::new()
                }
                replies => replies?,
            };
            if replies.iter().any(|reply| transient_error(reply).is_some()) {
                has_failures = true;
                // Back off, because every write sent during an election makes more keys stale.
                thread::sleep(BACKOFF_MAX);
            }

            let mut replies = replies.iter();
            for write in writes {
                self.track(database, &write, write.step.as_ref().and_then(|_| replies.next()))?;
            }
        }
        Ok(has_failures)
    }

    /// Sends the writes that can be replayed, and returns their replies.
    fn attempt(&mut self, database: u64, writes: &[Write]) -> Result<Vec<Value>> {
        let requests = writes.iter().filter_map(|write| Some(&write.step.as_ref()?.request));
        let transactions = writes.iter().filter(|write| write.keys().count() > 1).count();
        if transactions * WRITES_PER_TRANSACTION <= writes.len() {
            return self.target.attempt(database, requests);
        }

        let multi = request!["MULTI"];
        let exec = request!["EXEC"];
        let mut replies =
            self.target.attempt(database, [&multi].into_iter().chain(requests).chain([&exec]))?;
        Ok(match replies.iter().find(|reply| reply.is_error()) {
            Some(error) => vec![error.clone(); writes.len()],
            None => replies.pop().and_then(reply::items).unwrap_or_default(),
        })
    }

    /// Updates the stale keys after a write. `reply` is `None` if the write was not sent or its
    /// outcome is unknown.
    fn track(&mut self, database: u64, write: &Write, reply: Option<&Value>) -> Result {
        let is = |step: &Step, name: &[u8]| step.request[0].eq_ignore_ascii_case(name);
        let are_stale = match write.step.as_ref().zip(reply) {
            Some((_, reply @ Value::Error(reason)))
                if !is_key_error(reason) && transient_error(reply).is_none() =>
            {
                return Err(self.target.endpoint.refused(reason));
            }
            None => true,
            Some((step, reply)) if !step.expected.is_met_by(reply) => true,
            Some((step, _)) if is(step, b"del") || is(step, b"unlink") => false,
            Some(_) => write.keys().any(|key| self.stale.contains(database, key)),
        };

        for key in &write.written {
            if are_stale {
                self.stale.insert(database, key)
            } else {
                self.stale.remove(database, key)
            }
        }
        Ok(())
    }
}

/// Returns whether a successful replay of `command` has the same effect as it had in the source.
///
/// `SORT` can read keys that are not among its arguments, and those keys may be stale. The JSON
/// commands differ between servers. For example, Valkey keeps a document whose last member is
/// deleted, and removes the expiry of a document that is replaced.
fn has_same_effect(command: &[u8]) -> bool {
    command != b"sort" && !command.starts_with(b"json.")
}

/// Returns the database that a `MOVE` or `COPY` writes to.
fn other_database(command: &[u8], request: &[Bytes]) -> Result<Option<u64>> {
    let position = match command {
        b"move" => Some(2),
        b"copy" => (4..request.len()).rfind(|at| request[at - 1].eq_ignore_ascii_case(b"db")),
        _ => None,
    };
    position.map(|at| database_number(request.get(at))).transpose()
}

pub(super) fn database_number(text: Option<&Bytes>) -> Result<u64> {
    let number = text.and_then(|text| parse_number(text));
    number.ok_or_else(|| Error::Diverged("it sent a malformed database number".to_owned()))
}

fn not_replayable(request: &Request) -> Error {
    let command = request[0].escape_ascii();
    Error::Diverged(format!("it executed {command}, which cannot be replayed here"))
}
