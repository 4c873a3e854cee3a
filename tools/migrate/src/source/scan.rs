//! Reads a server with ordinary commands. Small keys are read whole in pipelines, and large keys
//! are read in pages.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use flin_rdb::commands::{Request, ValueReader, ValueSource, reply};
use flin_rdb::{Element, Event, Key, read_payload, request};
use flin_resp::Value;

use super::{plain, stream_extras};
use crate::client::{Client, request_per_key};
use crate::error::{Error, Result};

/// The target size of the replies to one pipeline. Larger collections are read in pages.
pub(crate) const PIPELINE_BYTES: u64 = 4 << 20;
/// The size assumed for a key if the server does not report it.
const ASSUMED_KEY_BYTES: u64 = 256 << 10;
const DECODED_BYTES_MAX: usize = 64 << 20;

pub(crate) type Emit<'a> = &'a mut dyn FnMut(Event) -> Result;

/// The method used to read small collections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadMode {
    /// Read atomically with `DUMP`.
    Dump,
    /// Read with the same commands as applications, which are not affected by bugs in the RDB
    /// decoder.
    Plain,
}

/// Emits all keys, followed by the number of keys that the server hides from the user.
pub(super) fn read_all(client: &mut Client, form: ReadMode, emit: Emit<'_>) -> Result {
    let mut listed = BTreeMap::<u64, u64>::new();
    client.scan(|client, database, names| {
        *listed.entry(database).or_default() += names.len() as u64;
        let keys = describe(client, database, &names)?;
        read_described(client, database, keys, form, emit)
    })?;

    // `DBSIZE` cannot tell how many hidden keys match a pattern.
    if !client.endpoint.selection.patterns().is_empty() || !may_hide_keys(client)? {
        return Ok(());
    }
    for database in client.databases()? {
        let listed = listed.get(&database).copied().unwrap_or_default();
        let all = client.query(database, request!["DBSIZE"], reply::unsigned)?;
        if let hidden @ 1.. = all.saturating_sub(listed) {
            let what = format!("{hidden} keys of database {database} that the user may not see");
            emit(Event::Unsupported(what))?;
        }
    }
    Ok(())
}

/// Returns whether the server may hide keys from the user. Flin only lists the keys that match the
/// user's patterns, and a pattern that matches the empty name also matches every other name.
fn may_hide_keys(client: &mut Client) -> Result<bool> {
    Ok(client.is_flin()? && client.call(0, request!["TYPE", ""])?.is_error())
}

pub(crate) fn read_libraries(client: &mut Client, emit: Emit<'_>) -> Result {
    let code = |library| reply::string(reply::field(&reply::items(library)?, "library_code")?);
    let libraries = match client.call(0, request!["FUNCTION", "LIST", "WITHCODE"])? {
        // Redis 6 does not support functions.
        Value::Error(reason) if reason.starts_with("ERR unknown command") => return Ok(()),
        Value::Error(reason) => Err(reason),
        libraries => reply::list(libraries, code).ok_or("they have no source code".into()),
    };
    match libraries {
        Ok(libraries) => libraries.into_iter().map(Event::Library).try_for_each(emit),
        Err(reason) => emit(Event::Unsupported(format!("functions, if there are any: {reason}"))),
    }
}

/// Emits the keys that still exist. A key whose type has changed in the meantime is emitted as
/// unsupported.
pub(crate) fn read_described(
    client: &mut Client,
    database: u64,
    mut keys: Vec<Description>,
    form: ReadMode,
    emit: Emit<'_>,
) -> Result {
    let Some(first) = keys.first() else { return Ok(()) };
    let has_expire_time = !client.call(database, request!["PEXPIRETIME", first.name])?.is_error();
    strings_first(&mut keys);

    let mut reader = KeyReader { client, database, form, has_expire_time, emit };
    let mut batch = Vec::new();
    let mut bytes = 0;
    for key in keys {
        bytes += key.bytes;
        batch.push(key);
        if bytes >= PIPELINE_BYTES {
            reader.read(&batch)?;
            batch = Vec::new();
            bytes = 0;
        }
    }
    reader.read(&batch)
}

pub(crate) struct Description {
    pub(crate) name: Bytes,
    pub(crate) kind: String,
    pub(crate) bytes: u64,
}

/// Returns the type and size of each key in `names` that exists.
pub(crate) fn describe(
    client: &mut Client,
    database: u64,
    names: &[Bytes],
) -> Result<Vec<Description>> {
    let kinds = client.execute(database, &request_per_key("TYPE", names))?;
    let describe = |(name, kind): (&Bytes, _)| {
        let kind = reply::string(kind).unwrap_or_default().escape_ascii().to_string();
        Description { name: name.clone(), kind, bytes: 0 }
    };
    let mut keys: Vec<_> = names.iter().zip(kinds).map(describe).collect();
    keys.retain(|key| key.kind != "none");
    strings_first(&mut keys);

    let measure = |key: &Description| match &*key.kind {
        "string" => request!["STRLEN", key.name],
        _ => request!["MEMORY", "USAGE", key.name],
    };
    let sizes = client.pipeline(database, &keys.iter().map(measure).collect::<Vec<_>>())?;
    for (key, size) in keys.iter_mut().zip(sizes) {
        key.bytes = reply::unsigned(size).unwrap_or(ASSUMED_KEY_BYTES);
    }
    Ok(keys)
}

/// Sorts strings first, because Flin executes a pipeline fastest when requests of the same kind are
/// adjacent.
fn strings_first(keys: &mut [Description]) {
    keys.sort_by_key(|key| key.kind != "string");
}

/// A key's elements, or `None` if the key cannot be read whole. The list is empty if the key does
/// not exist.
type WholeValue = Option<Vec<Element>>;

struct KeyReader<'a> {
    client: &'a mut Client,
    database: u64,
    form: ReadMode,
    /// Whether the server supports `PEXPIRETIME`. Redis 6 only reports the remaining TTL.
    has_expire_time: bool,
    emit: Emit<'a>,
}

impl KeyReader<'_> {
    fn read(&mut self, keys: &[Description]) -> Result {
        let values = self.fetch(keys)?;
        let (command, base_ms) = match self.has_expire_time {
            true => ("PEXPIRETIME", 0),
            false => ("PTTL", self.now_ms().cast_signed()),
        };
        let requests: Vec<_> = keys.iter().map(|key| request![command, key.name]).collect();
        let expiries = self.client.execute(self.database, &requests)?;

        for ((key, value), expiry) in keys.iter().zip(values).zip(expiries) {
            let expiry_ms = match (&value, expiry) {
                // The key was deleted in the meantime.
                (Some(elements), _) if elements.is_empty() => continue,
                (_, Value::Integer(-2)) => continue,
                (_, Value::Integer(ms @ 0..)) => Some(base_ms.saturating_add(ms)),
                _ => None,
            };

            let database = self.database;
            let name = key.name.clone();
            (self.emit)(Event::Key(Key { database, name, expiry_ms }))?;
            match self.read_value(key, value) {
                Ok(()) => {}
                Err(IncompleteRead::Unreadable(reason)) => (self.emit)(Event::Unsupported(reason))?,
                Err(IncompleteRead::Failed(error)) => return Err(error),
            }
            (self.emit)(Event::EndOfKey)?;
        }

        // Plain reads serve the comparison, which has no use for a second report.
        let has_streams = keys.iter().any(|key| key.kind == "stream");
        if self.form == ReadMode::Dump && has_streams && self.client.is_flin()? {
            let source = &mut |requests: &[Request]| self.client.pipeline(self.database, requests);
            stream_extras::report(source, self.database, keys, self.emit)?;
        }
        Ok(())
    }

    fn fetch(&mut self, keys: &[Description]) -> Result<Vec<WholeValue>> {
        let form = self.form;
        let request = |key: &Description| {
            let whole = match form {
                _ if key.kind == "string" => Some(request!["GET", key.name]),
                ReadMode::Dump if key.bytes <= PIPELINE_BYTES => Some(request!["DUMP", key.name]),
                ReadMode::Plain if key.bytes < ASSUMED_KEY_BYTES => {
                    plain::request(&key.kind, &key.name)
                }
                _ => None,
            };
            whole.unwrap_or_else(|| request!["EXISTS", key.name])
        };

        let decode = |(key, reply): (&Description, Value)| match reply {
            Value::Null => Some(Vec::new()),
            Value::Bulk(value) if key.kind == "string" => Some(vec![Element::String(value)]),
            Value::Bulk(payload) if form == ReadMode::Dump => {
                read_payload(&payload, DECODED_BYTES_MAX).ok()
            }
            other => plain::elements(&key.kind, other),
        };

        let replies =
            self.client.pipeline(self.database, &keys.iter().map(request).collect::<Vec<_>>())?;
        let mut values: Vec<_> = keys.iter().zip(replies).map(decode).collect();
        if form == ReadMode::Plain {
            self.add_field_expiries(keys, &mut values)?;
        }
        Ok(values)
    }

    fn add_field_expiries(&mut self, keys: &[Description], values: &mut [WholeValue]) -> Result {
        let hashes = keys.iter().zip(values).filter_map(|(key, value)| {
            Some((plain::expiry_request(&key.name, value.as_ref()?)?, value))
        });
        let (requests, hashes): (Vec<_>, Vec<_>) = hashes.unzip();
        let replies = self.client.pipeline(self.database, &requests)?;
        for (hash, reply) in hashes.into_iter().zip(replies) {
            *hash = hash.take().and_then(|fields| plain::with_expiries(fields, reply));
        }
        Ok(())
    }

    /// Emits a key's elements, reading them in pages if the key was not read whole. Paging is also
    /// the fallback if `DUMP` is rejected or returns a newer format.
    fn read_value(&mut self, key: &Description, whole: WholeValue) -> Result<(), IncompleteRead> {
        match whole {
            Some(elements) => elements.into_iter().try_for_each(|element| self.emit(element)),
            None => ValueReader::read(self, key.name.clone(), &key.kind),
        }
    }
}

/// The reason that a value was not read completely.
enum IncompleteRead {
    Unreadable(String),
    Failed(Error),
}

impl ValueSource for KeyReader<'_> {
    type Error = IncompleteRead;

    fn call(&mut self, request: Request) -> Result<Value, IncompleteRead> {
        self.client.call(self.database, request).map_err(IncompleteRead::Failed)
    }

    fn emit(&mut self, element: Element) -> Result<(), IncompleteRead> {
        (self.emit)(Event::Element(element)).map_err(IncompleteRead::Failed)
    }

    fn unreadable(reason: String) -> IncompleteRead {
        IncompleteRead::Unreadable(reason)
    }

    fn now_ms(&self) -> u64 {
        now_ms()
    }
}

/// Returns the local time in milliseconds since the Unix epoch.
pub(crate) fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}
