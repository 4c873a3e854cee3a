//! Copies keys from a backup into a cluster that is serving clients.
//!
//! **Clients see each key either as it was before, or complete and with its expiry time.** Most
//! keys are written by a single `RESTORE`. A large collection is written in pieces under a
//! temporary name that only this run uses, and renamed if none of its elements is missing. Both
//! commands can refuse to replace a key, so a key that a client has just created is kept.

use std::hash::{BuildHasher as _, RandomState};
use std::mem;

use bytes::Bytes;
use flin_data::operation::split_shard;
use flin_data::slot::hash_tag;
use flin_rdb::commands::{Request, ValueReader, ValueSource, reply};
use flin_rdb::{Element, Event, JSON_TYPE, Key, request};
use flin_resp::Value;

use crate::client::{Client, is_key_error, request_per_key, scan_request};
use crate::endpoint::Endpoint;
use crate::error::{Error, Result};
use crate::load::load;
use crate::monitor::Monitor;
use crate::selection::Selection;
use crate::source::scan::{Description, PIPELINE_BYTES, now_ms};
use crate::source::stream_extras;

/// The start of the temporary name of a large key.
const TEMPORARY_PREFIX: &str = "flin-restoring:";
/// The length of that prefix together with the id of a run.
const RUN_PREFIX_BYTES: usize = TEMPORARY_PREFIX.len() + "0123456789abcdef:".len();

/// The keys of a backup at one point in time.
#[derive(Clone, Copy)]
pub struct Archive<'a> {
    /// Executes a read-only request in a database.
    pub call: &'a dyn Fn(u64, &[Bytes]) -> Value,
    /// The point in time, in milliseconds since the Unix epoch.
    pub time_ms: u64,
}

/// What has happened to a key, or would happen in a dry run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The key was missing, and has been added.
    Added,
    /// The key has been replaced.
    Replaced,
    /// The key exists, and has been left unchanged.
    Exists,
    /// The key was skipped, because its expiry time has passed.
    Expired,
    /// The key was skipped, because it is part of a queue or topic in the backup or the cluster.
    QueueOrTopic,
    /// The key could not be written. The [`Monitor`] has been told why.
    Failed,
}

/// A recovery of the keys that the target's selection covers.
pub struct Recovery<'a> {
    target: Client,
    monitor: &'a Monitor,
    /// The start of this run's temporary names.
    run_prefix: String,
    /// The databases and names of the temporary keys that other runs had left when this run reached
    /// its first large key.
    leftovers: Option<Vec<(u64, Bytes)>>,
    /// Whether to replace the keys that exist.
    pub replace: bool,
    /// Whether to only report what would happen.
    pub is_dry_run: bool,
}

/// A key that is being recovered.
struct Candidate {
    description: Description,
    expiry_ms: Option<i64>,
    outcome: Outcome,
}

impl<'a> Recovery<'a> {
    /// Connects to the target.
    ///
    /// # Errors
    /// Fails if the target cannot be reached, or rejects the login.
    pub fn connect(target: &Endpoint, monitor: &'a Monitor) -> Result<Self> {
        Client::connect(target)?.require_standalone()?;
        Ok(Self {
            target: Client::unordered(target),
            monitor,
            run_prefix: format!("{TEMPORARY_PREFIX}{:016x}:", RandomState::new().hash_one(0)),
            leftovers: None,
            replace: false,
            is_dry_run: false,
        })
    }

    /// Copies the selected keys, and calls `report` for each of them. It is safe to run this again
    /// after a failure.
    ///
    /// # Errors
    /// Returns [`Error::Selection`] before anything is written if a pattern matches no key.
    pub fn run(&mut self, archive: Archive<'_>, mut report: impl FnMut(&Key, Outcome)) -> Result {
        let selection = self.target.endpoint.selection.clone();
        selection.require_matches(|pattern| archive.has_keys(&selection.with_only(pattern)))?;

        archive.scan(&selection, |database, names| {
            let mut candidates = self.plan(archive, database, names)?;
            if !self.is_dry_run {
                self.write_all(archive, database, &mut candidates)?;
            }

            for Candidate { description, expiry_ms, outcome } in candidates {
                report(&Key { database, name: description.name, expiry_ms }, outcome);
            }
            Ok(())
        })
    }

    /// Decides what to do with each key.
    fn plan(
        &mut self,
        archive: Archive<'_>,
        database: u64,
        names: Vec<Bytes>,
    ) -> Result<Vec<Candidate>> {
        let current_kinds = self.target.execute(database, &request_per_key("TYPE", &names))?;
        let mut candidates = Vec::new();
        for (name, current_kind) in names.into_iter().zip(current_kinds) {
            let current_kind = reply::string(current_kind).unwrap_or_default();
            let kind = archive.kind(database, &name)?;
            let expiry_ms = archive.expiry_ms(database, &name)?;
            let size = archive.query(database, request!["MEMORY", "USAGE", name])?;

            let is_shard = match split_shard(&name) {
                Some((topic, _)) => archive.kind(database, &topic)? == "topic",
                None => false,
            };
            let outcome = if is_shard || is_queue_or_topic(kind.as_bytes()) {
                Outcome::QueueOrTopic
            } else if expiry_ms.is_some_and(|ms| ms <= now_ms().cast_signed())
                || (kind == "hash" && !archive.has_live_field(database, &name)?)
            {
                Outcome::Expired
            } else if current_kind == "none" {
                Outcome::Added
            } else if !self.replace {
                Outcome::Exists
            } else if is_queue_or_topic(&current_kind) {
                Outcome::QueueOrTopic
            } else {
                Outcome::Replaced
            };

            let bytes = reply::unsigned(size).unwrap_or(0);
            let description = Description { name, kind, bytes };
            candidates.push(Candidate { description, expiry_ms, outcome });
        }
        Ok(candidates)
    }

    /// Writes the keys that are to be added or replaced, and corrects their outcomes.
    fn write_all(
        &mut self,
        archive: Archive<'_>,
        database: u64,
        candidates: &mut [Candidate],
    ) -> Result {
        let mut batch = Vec::new();
        let mut bytes = 0;
        for candidate in candidates {
            let Description { name, kind, bytes: size } = &candidate.description;
            let is_large = *size > PIPELINE_BYTES && kind != "string" && kind != JSON_TYPE;
            if is_large {
                self.remove_leftovers(database, name)?;
            }
            if !matches!(candidate.outcome, Outcome::Added | Outcome::Replaced) {
                continue;
            }

            self.report_stream_extras(archive, database, &candidate.description)?;
            if is_large {
                self.write_large(archive, database, candidate)?;
                continue;
            }

            bytes += size;
            batch.push(candidate);
            if bytes >= PIPELINE_BYTES {
                self.write_whole(archive, database, mem::take(&mut batch))?;
                bytes = 0;
            }
        }
        self.write_whole(archive, database, batch)
    }

    /// Deletes the partial copies of a key that interrupted runs have left behind. If such a run is
    /// still alive, it notices that its copy is incomplete.
    fn remove_leftovers(&mut self, database: u64, name: &[u8]) -> Result {
        if self.leftovers.is_none() {
            let mut endpoint = self.target.endpoint.clone();
            let pattern = Bytes::from(format!("{TEMPORARY_PREFIX}*"));
            endpoint.selection = endpoint.selection.with_only(&pattern);

            let mut found = Vec::new();
            Client::lazy(&endpoint).scan(|_, database, names| {
                found.extend(names.into_iter().map(|name| (database, name)));
                Ok(())
            })?;
            self.leftovers = Some(found);
        }

        let tagged = tagged_name(name);
        for (found_in, leftover) in self.leftovers.iter().flatten() {
            if *found_in == database && leftover.get(RUN_PREFIX_BYTES..) == Some(&tagged) {
                self.target.execute(database, &[request!["DEL", leftover]])?;
            }
        }
        Ok(())
    }

    fn report_stream_extras(
        &self,
        archive: Archive<'_>,
        database: u64,
        key: &Description,
    ) -> Result {
        let call = |request: &Request| (archive.call)(database, request);
        let source = &mut |requests: &[Request]| Ok(requests.iter().map(call).collect());
        stream_extras::report(source, database, std::slice::from_ref(key), &mut |event| {
            if let Event::Unsupported(what) = event {
                self.monitor.omit(what);
            }
            Ok(())
        })
    }

    /// Writes each key with one request.
    fn write_whole(
        &mut self,
        archive: Archive<'_>,
        database: u64,
        batch: Vec<&mut Candidate>,
    ) -> Result {
        let mut requests = Vec::new();
        let mut sent = Vec::new();
        for candidate in batch {
            let name = &candidate.description.name;
            match (archive.call)(database, &request!["DUMP", name]) {
                Value::Bulk(payload) => {
                    let expiry_ms = candidate.expiry_ms.unwrap_or(0);
                    let mut request = request!["RESTORE", name, expiry_ms, payload, "ABSTTL"];
                    if self.replace {
                        request.push("REPLACE".into());
                    }
                    requests.push(request);
                    sent.push(candidate);
                }
                Value::Error(reason) if !is_key_error(&reason) => return Err(unreadable(&reason)),
                Value::Error(reason) => self.fail(database, candidate, &reason),
                _ => self.fail(database, candidate, "it has no value"),
            }
        }

        let replies = self.target.pipeline(database, &requests)?;
        for (candidate, reply) in sent.into_iter().zip(replies) {
            self.settle(database, candidate, reply)?;
        }
        Ok(())
    }

    /// Writes a collection in pieces under a temporary name, and renames it.
    fn write_large(
        &mut self,
        archive: Archive<'_>,
        database: u64,
        candidate: &mut Candidate,
    ) -> Result {
        let Description { name, kind, .. } = &candidate.description;
        let temporary = Bytes::from([self.run_prefix.as_bytes(), &tagged_name(name)].concat());
        let mut lasting_elements = 0;
        let mut field_expiries = Vec::new();
        load(&self.target.endpoint, self.monitor, &|_| {}, |emit| {
            let expiry_ms = candidate.expiry_ms;
            emit(Event::Key(Key { database, name: temporary.clone(), expiry_ms }))?;
            read_value(archive, database, name, kind, |element| {
                match element {
                    Element::Field { expiry_ms: Some(ms), .. } => field_expiries.push(ms),
                    Element::ExpiringHash | Element::StreamState(_) | Element::Group(_) => {}
                    _ => lasting_elements += 1,
                }
                emit(Event::Element(element))
            })?;
            emit(Event::EndOfKey)
        })?;

        // A flush or an eviction may have removed the first pieces.
        let length = self.target.call(database, request![length_command(kind), temporary])?;
        let horizon_ms = now_ms() + self.target.clock_lead_ms()?;
        let expected =
            lasting_elements + field_expiries.iter().filter(|ms| **ms > horizon_ms).count();
        if reply::unsigned(length).is_none_or(|length| length < expected as u64) {
            self.target.call(database, request!["DEL", temporary])?;
            if self.monitor.is_omitted(database, &temporary) {
                candidate.outcome = Outcome::Failed;
            } else if candidate.expiry_ms.is_some_and(|ms| ms <= horizon_ms.cast_signed()) {
                candidate.outcome = Outcome::Expired;
            } else {
                self.fail(database, candidate, "its partial copy was deleted; restore it again");
            }
            return Ok(());
        }

        let rename = if self.replace { "RENAME" } else { "RENAMENX" };
        let renamed = self.target.call(database, request![rename, temporary, name])?;
        self.target.call(database, request!["DEL", temporary])?;
        match renamed {
            // The key was either renamed by a request whose reply was lost, or just deleted.
            Value::Error(reason) if reason == "ERR no such key" => {
                let reason = "it may not have been written; restore it again";
                self.fail(database, candidate, reason);
                Ok(())
            }
            reply => self.settle(database, candidate, reply),
        }
    }

    /// Corrects a key's outcome by the reply to its `RESTORE` or rename.
    fn settle(&self, database: u64, candidate: &mut Candidate, reply: Value) -> Result {
        match reply {
            Value::Integer(0) => candidate.outcome = Outcome::Exists,
            Value::Error(reason) if reason.starts_with("BUSYKEY") => {
                candidate.outcome = Outcome::Exists;
            }
            Value::Error(reason) if is_key_error(&reason) => {
                self.fail(database, candidate, &reason)
            }
            Value::Error(reason) => return Err(self.target.endpoint.refused(reason)),
            _ => {}
        }
        Ok(())
    }

    fn fail(&self, database: u64, candidate: &mut Candidate, reason: &str) {
        let name = candidate.description.name.clone();
        self.monitor.omit_key(&Key { database, name, expiry_ms: None }, reason);
        candidate.outcome = Outcome::Failed;
    }
}

impl Archive<'_> {
    /// Returns a key's type as `TYPE` names it, which is `none` for a missing key.
    ///
    /// # Errors
    /// Fails if the backup cannot be read.
    pub fn kind(self, database: u64, name: &Bytes) -> Result<String> {
        let kind = reply::string(self.query(database, request!["TYPE", name])?);
        Ok(kind.unwrap_or_default().escape_ascii().to_string())
    }

    /// Returns a key's expiry time, if it has one.
    ///
    /// # Errors
    /// Fails if the backup cannot be read.
    pub fn expiry_ms(self, database: u64, name: &Bytes) -> Result<Option<i64>> {
        let time = self.query(database, request!["PEXPIRETIME", name])?;
        Ok(reply::unsigned(time).map(u64::cast_signed))
    }

    /// Returns whether a hash has a field that has not expired by now.
    fn has_live_field(self, database: u64, name: &Bytes) -> Result<bool> {
        let mut is_found = false;
        let read = read_value(self, database, name, "hash", |element| {
            let Element::Field { expiry_ms, .. } = element else { return Ok(()) };
            is_found = expiry_ms.is_none_or(|ms| ms > now_ms());
            if is_found { Err(Error::Aborted) } else { Ok(()) }
        });
        if is_found { Ok(true) } else { read.map(|()| false) }
    }

    fn query(self, database: u64, request: Request) -> Result<Value> {
        match (self.call)(database, &request) {
            Value::Error(reason) => Err(unreadable(&reason)),
            reply => Ok(reply),
        }
    }

    fn has_keys(self, selection: &Selection) -> Result<bool> {
        let mut has_keys = false;
        self.scan(selection, |_, names| {
            has_keys |= !names.is_empty();
            Ok(())
        })?;
        Ok(has_keys)
    }

    /// Visits the selected keys, one page at a time.
    fn scan(
        self,
        selection: &Selection,
        mut visit: impl FnMut(u64, Vec<Bytes>) -> Result,
    ) -> Result {
        for database in selection.databases() {
            let mut next = Some(Bytes::from("0"));
            while let Some(cursor) = next {
                let page = self.query(database, scan_request(cursor, selection.patterns()))?;
                let (cursor, mut names) =
                    reply::scan_page(page).ok_or_else(|| unreadable("a page is malformed"))?;
                names.retain(|name| selection.matches(name));
                visit(database, names)?;
                next = Some(cursor).filter(|cursor| cursor != "0");
            }
        }
        Ok(())
    }
}

/// Calls `emit` with each element of a key in a backup. `kind` is the key's type.
///
/// # Errors
/// Fails if the value cannot be read, or if `emit` fails.
pub fn read_value(
    archive: Archive<'_>,
    database: u64,
    name: &Bytes,
    kind: &str,
    emit: impl FnMut(Element) -> Result,
) -> Result {
    ValueReader::read(&mut ArchivedValue { archive, database, emit }, name.clone(), kind)
}

struct ArchivedValue<'a, E> {
    archive: Archive<'a>,
    database: u64,
    emit: E,
}

impl<E: FnMut(Element) -> Result> ValueSource for ArchivedValue<'_, E> {
    type Error = Error;

    fn call(&mut self, request: Request) -> Result<Value> {
        Ok((self.archive.call)(self.database, &request))
    }

    fn emit(&mut self, element: Element) -> Result {
        (self.emit)(element)
    }

    fn unreadable(reason: String) -> Error {
        unreadable(&reason)
    }

    fn now_ms(&self) -> u64 {
        self.archive.time_ms
    }
}

fn is_queue_or_topic(kind: &[u8]) -> bool {
    kind == b"queue" || kind == b"topic"
}

/// Returns `name` with a hash tag that keeps it in the same partition if it gets a prefix. A rename
/// within a partition copies nothing.
fn tagged_name(name: &[u8]) -> Vec<u8> {
    match hash_tag(name) {
        Some(_) => name.to_vec(),
        None => [b"{", name, b"}"].concat(),
    }
}

fn length_command(kind: &str) -> &'static str {
    match kind {
        "list" => "LLEN",
        "set" => "SCARD",
        "zset" => "ZCARD",
        "hash" => "HLEN",
        _ => "XLEN",
    }
}

fn unreadable(reason: &str) -> Error {
    Error::Archive(reason.trim_start_matches("ERR ").to_owned())
}
