//! Replays the source's writes, each at most once. If a write fails, has an unknown outcome or
//! cannot be replayed, its keys become stale. Keys that are computed from stale keys become stale
//! too. So do the selected keys of a write that also uses other keys, which the target lacks.

use std::collections::BTreeMap;
use std::{mem, thread};

use bytes::Bytes;
use flin_commands::acl::{CommandInfo, keys_of};
use flin_rdb::commands::{Request, reply};
use flin_rdb::{parse_number, request};
use flin_resp::Value;

use super::expiry::{Expiries, replaces_keys};
use super::stale::StaleKeys;
use super::translate::{Step, translate};
use crate::client::{BACKOFF_MAX, Client, is_key_error, transient_error};
use crate::error::{Error, Result};
use crate::load::exceeds_limits;
use crate::source::scan::now_ms;

/// The threshold for sending all writes as a single transaction, which is faster if more than one
/// in this many writes has multiple keys. Each multi-key write runs as a transaction, which stalls
/// the pipeline.
const WRITES_PER_TRANSACTION: usize = 50;

pub(super) struct Replayer {
    pub(super) source: Client,
    pub(super) target: Client,
    /// How far the target's clock may be ahead of the local clock.
    pub(super) target_lead_ms: u64,
    pub(super) expiries: Expiries,
    pub(super) stale: StaleKeys,
    /// The database that the source's write stream has selected.
    pub(super) database: u64,
    /// Whether the whole target is reserved for this source's keys.
    pub(super) owns_target: bool,
}

/// The outcome of replaying some requests. It only covers the writes to selected keys.
#[derive(Default)]
pub(super) struct Replayed {
    pub(super) writes: u64,
    /// Whether any write was more than a deletion. A source sends deletions when data expires, even
    /// if it has no clients.
    pub(super) has_client_writes: bool,
    /// The database and name of the key of the last such write.
    pub(super) last_written: Option<(u64, Bytes)>,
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

/// The writes that have not been sent yet.
#[derive(Default)]
struct Batch {
    /// The writes for each database, in order.
    pipelines: BTreeMap<u64, Vec<Write>>,
    /// Whether the current request changes selected keys.
    is_selected: bool,
    replayed: Replayed,
}

/// The times between which the target has executed some writes, by its own clock.
#[derive(Clone, Copy)]
struct Period {
    sent_ms: i64,
    horizon_ms: i64,
}

impl Replayer {
    pub(super) fn replay(&mut self, requests: Vec<Request>) -> Result<Replayed> {
        let mut batch = Batch::default();
        for request in requests {
            match &request[0].to_ascii_lowercase()[..] {
                b"select" => self.database = database_number(request.get(1))?,
                // Skip messages and transaction boundaries, because the selected keys have no
                // clients yet that would need messages or isolation. Libraries are copied at the
                // cut-over.
                b"ping" | b"replconf" | b"multi" | b"exec" | b"publish" | b"spublish"
                | b"script" | b"function" => {}
                command => {
                    self.add(command, &request, &mut batch)?;
                    batch.replayed.writes += u64::from(mem::take(&mut batch.is_selected));
                }
            }
        }

        self.send(&mut batch)?;
        self.stale.check().map(|()| batch.replayed)
    }

    fn add(&mut self, command: &[u8], request: &Request, batch: &mut Batch) -> Result {
        if !self.may_change_selection(command, request)? {
            return Ok(());
        }

        match command {
            b"flushall" | b"flushdb" => {
                self.send(batch)?;
                self.flush((command == b"flushdb").then_some(self.database))?;
                batch.is_selected = true;
                batch.replayed.has_client_writes = true;
            }
            b"swapdb" | b"eval" | b"evalsha" => {
                return Err(not_replayable(request));
            }
            _ => match translate(command, request) {
                Some(steps) => steps.into_iter().try_for_each(|step| self.add_step(step, batch))?,
                None => {
                    self.push(self.database, Write::unreplayable(vec![request[1].clone()]), batch)
                }
            },
        }
        Ok(())
    }

    /// Returns whether a write can reach a selected database.
    fn may_change_selection(&self, command: &[u8], request: &Request) -> Result<bool> {
        let selection = &self.target.endpoint.selection;
        Ok(match command {
            b"flushall" | b"eval" | b"evalsha" | b"move" | b"copy" => true,
            b"swapdb" => {
                selection.contains_database(database_number(request.get(1))?)
                    || selection.contains_database(database_number(request.get(2))?)
            }
            _ => selection.contains_database(self.database),
        })
    }

    /// Replays the flush of one database, or of all. A target that has other writers is never
    /// flushed, because the import does not know which keys it has written.
    fn flush(&mut self, only: Option<u64>) -> Result {
        let is_flushed = |database| only.is_none_or(|only| only == database);
        if !self.owns_target {
            return self.target.scan(|_, database, _| {
                if !is_flushed(database) {
                    return Ok(());
                }
                let reason =
                    "it was flushed, and the same flush could delete the target's own keys";
                Err(Error::Diverged(reason.to_owned()))
            });
        }

        for database in self.target.databases()? {
            if is_flushed(database) {
                self.target.execute(database, &[request!["FLUSHDB"]])?;
            }
        }
        Ok(())
    }

    /// Adds a write to the batch, as far as it changes selected keys.
    fn push(&self, database: u64, mut write: Write, batch: &mut Batch) {
        let selection = &self.target.endpoint.selection;
        if !write.keys().all(|key| selection.contains(database, key)) {
            write.written.retain(|key| selection.contains(database, key));
            write = Write::unreplayable(write.written);
        }
        let Some(key) = write.written.first() else { return };

        batch.is_selected = true;
        if !write.step.as_ref().is_some_and(is_deletion) {
            batch.replayed.has_client_writes = true;
            batch.replayed.last_written = Some((database, key.clone()));
        }
        batch.pipelines.entry(database).or_default().push(write);
    }

    fn add_step(&mut self, step: Step, batch: &mut Batch) -> Result {
        let request = &step.request;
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
                    self.push(other_db, Write::unreplayable(written.clone()), batch);
                    if command == b"copy" {
                        return Ok(());
                    }
                }

                let is_replayable =
                    other_db.is_none() && has_same_effect(&command) && !exceeds_limits(request);
                Write { written, read, step: is_replayable.then_some(step) }
            }
            _ => Write::unreplayable(self.ask_for_keys(request)?),
        };

        self.push(self.database, write, batch);
        Ok(())
    }

    fn ask_for_keys(&mut self, request: &Request) -> Result<Vec<Bytes>> {
        let keys = self.source.call(0, [&request!["COMMAND", "GETKEYS"][..], request].concat())?;
        let keys = reply::list(keys, reply::string).filter(|keys| !keys.is_empty());
        keys.ok_or_else(|| not_replayable(request))
    }

    /// Sends the batch's writes and updates the stale keys.
    fn send(&mut self, batch: &mut Batch) -> Result {
        for (database, writes) in mem::take(&mut batch.pipelines) {
            let sent_ms = now_ms().cast_signed();
            let replies = match self.attempt(database, &writes) {
                Err(Error::Unavailable { .. }) => {
                    batch.replayed.has_failures = true;
                    // This call retries until the target is available again.
                    self.target.call(0, request!["PING"])?;
                    Vec::new()
                }
                replies => replies?,
            };
            if replies.iter().any(|reply| transient_error(reply).is_some()) {
                batch.replayed.has_failures = true;
                // Back off, because every write sent during an election makes more keys stale.
                thread::sleep(BACKOFF_MAX);
            }

            let horizon_ms = (now_ms() + self.target_lead_ms).cast_signed();
            let mut replies = replies.iter();
            for write in writes {
                let reply = write.step.as_ref().and_then(|_| replies.next());
                self.track(database, &write, reply, Period { sent_ms, horizon_ms })?;
            }
        }
        Ok(())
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
    fn track(
        &mut self,
        database: u64,
        write: &Write,
        reply: Option<&Value>,
        period: Period,
    ) -> Result {
        let are_stale = match write.step.as_ref().zip(reply) {
            Some((_, reply @ Value::Error(reason)))
                if !is_key_error(reason) && transient_error(reply).is_none() =>
            {
                return Err(self.target.endpoint.refused(reason));
            }
            None => true,
            Some((step, reply)) if !step.expected.is_met_by(reply) => true,
            Some((step, _)) => {
                let command = step.request[0].to_ascii_lowercase();
                let is_unreliable = |key: &Bytes| {
                    let is_due = self.expiries.is_due(database, key, period.horizon_ms);
                    self.stale.contains(database, key) || (is_due && !is_deletion(step))
                };
                let are_stale =
                    !replaces_keys(&command, &step.request) && write.keys().any(is_unreliable);
                self.expiries.record_write(database, &command, &step.request, period.sent_ms);
                are_stale
            }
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

/// Returns whether a step is of the kind that the source sends when data expires.
fn is_deletion(step: &Step) -> bool {
    let names = ["del", "unlink", "hdel"];
    names.iter().any(|name| step.request[0].eq_ignore_ascii_case(name.as_bytes()))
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
