//! Reads a server with ordinary commands: small keys whole and in pipelines, large ones in pages.

use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use flin_rdb::commands::{Request, ValueReader, ValueSource, reply};
use flin_rdb::{Element, Event, Key, read_payload, request};
use flin_resp::Value;

use crate::client::Client;
use crate::error::Error;

/// The size of the replies to one pipeline. Larger collections are read in pages.
const PIPELINE_BYTES: u64 = 4 << 20;
/// The size that is assumed if the server does not tell it.
const UNKNOWN_BYTES: u64 = 256 << 10;
const DECODED_BYTES_MAX: usize = 64 << 20;

pub(super) type Emit<'a> = &'a mut dyn FnMut(Event) -> Result<(), Error>;

/// Emits all keys.
pub(super) fn read_all(client: &mut Client, emit: Emit<'_>) -> Result<(), Error> {
    client.scan(|client, database, names| read_keys(client, database, names, emit))
}

pub(crate) fn read_libraries(client: &mut Client, emit: Emit<'_>) -> Result<(), Error> {
    let code = |library| reply::string(reply::field(&reply::items(library)?, "library_code")?);
    let libraries = match client.call(0, request!["FUNCTION", "LIST", "WITHCODE"])? {
        // Redis 6 has none.
        Value::Error(reason) if reason.starts_with("ERR unknown command") => return Ok(()),
        Value::Error(reason) => Err(reason),
        libraries => reply::list(libraries, code).ok_or("they have no source code".into()),
    };
    match libraries {
        Ok(libraries) => libraries.into_iter().map(Event::Library).try_for_each(emit),
        Err(reason) => emit(Event::Unsupported(format!("functions, if there are any: {reason}"))),
    }
}

/// Emits those of the keys that exist.
pub(crate) fn read_keys(
    client: &mut Client,
    database: u64,
    names: &[Bytes],
    emit: Emit<'_>,
) -> Result<(), Error> {
    let Some(first) = names.first() else { return Ok(()) };
    let has_expire_time = !client.call(database, request!["PEXPIRETIME", first])?.is_error();
    let mut reader = KeyReader { client, database, has_expire_time, emit };
    let keys = reader.describe(names)?;
    reader.read_in_batches(keys)
}

/// Emits those of the keys of a Flin cluster that still exist.
pub(super) fn read_described(
    client: &mut Client,
    database: u64,
    keys: Vec<Description>,
    emit: Emit<'_>,
) -> Result<(), Error> {
    KeyReader { client, database, has_expire_time: true, emit }.read_in_batches(keys)
}

pub(super) struct Description {
    pub(super) name: Bytes,
    pub(super) kind: String,
    pub(super) bytes: u64,
}

struct KeyReader<'a> {
    client: &'a mut Client,
    database: u64,
    /// Redis 6 tells only the time that is left.
    has_expire_time: bool,
    emit: Emit<'a>,
}

impl KeyReader<'_> {
    fn describe(&mut self, names: &[Bytes]) -> Result<Vec<Description>, Error> {
        let requests: Vec<_> = names.iter().map(|name| request!["TYPE", name]).collect();
        let kinds = self.client.execute(self.database, &requests)?;
        let describe = |(name, kind): (&Bytes, _)| {
            let kind = reply::string(kind).unwrap_or_default().escape_ascii().to_string();
            Description { name: name.clone(), kind, bytes: 0 }
        };
        let mut keys: Vec<_> = names.iter().zip(kinds).map(describe).collect();
        keys.retain(|key| key.kind != "none");
        // Flin executes a pipeline fastest if requests of a kind follow each other.
        keys.sort_by_key(|key| key.kind != "string");
        let measure = |key: &Description| match &*key.kind {
            "string" => request!["STRLEN", key.name],
            _ => request!["MEMORY", "USAGE", key.name],
        };
        let sizes =
            self.client.pipeline(self.database, &Vec::from_iter(keys.iter().map(measure)))?;
        for (key, size) in keys.iter_mut().zip(sizes) {
            key.bytes = reply::unsigned(size).unwrap_or(UNKNOWN_BYTES);
        }
        Ok(keys)
    }

    fn read_in_batches(&mut self, keys: Vec<Description>) -> Result<(), Error> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        for key in keys {
            bytes += key.bytes;
            batch.push(key);
            if bytes >= PIPELINE_BYTES {
                self.read(&batch)?;
                (batch, bytes) = (Vec::new(), 0);
            }
        }
        self.read(&batch)
    }

    fn read(&mut self, keys: &[Description]) -> Result<(), Error> {
        let fetch = |key: &Description| match &*key.kind {
            "string" => request!["GET", key.name],
            _ if key.bytes <= PIPELINE_BYTES => request!["DUMP", key.name],
            _ => request!["EXISTS", key.name],
        };
        let values =
            self.client.pipeline(self.database, &Vec::from_iter(keys.iter().map(fetch)))?;
        let (command, base_ms) = match self.has_expire_time {
            true => ("PEXPIRETIME", 0),
            false => ("PTTL", self.now_ms().cast_signed()),
        };
        let requests: Vec<_> = keys.iter().map(|key| request![command, key.name]).collect();
        let expiries = self.client.execute(self.database, &requests)?;
        for ((key, value), expiry) in keys.iter().zip(values).zip(expiries) {
            let expiry_ms = match (&value, expiry) {
                // It was deleted meanwhile.
                (Value::Null, _) | (_, Value::Integer(-2)) => continue,
                (_, Value::Integer(ms @ 0..)) => Some(base_ms.saturating_add(ms)),
                _ => None,
            };
            (self.emit)(Event::Key(Key {
                database: self.database,
                name: key.name.clone(),
                expiry_ms,
            }))?;
            match self.read_value(key, value) {
                Ok(()) => {}
                Err(Stop::Unreadable(reason)) => (self.emit)(Event::Unsupported(reason))?,
                Err(Stop::Failed(error)) => return Err(error),
            }
            (self.emit)(Event::EndOfKey)?;
        }
        Ok(())
    }

    /// Pages also serve where `DUMP` is refused or has a newer format.
    fn read_value(&mut self, key: &Description, reply: Value) -> Result<(), Stop> {
        let whole = match reply {
            Value::Bulk(value) if key.kind == "string" => Some(vec![Element::String(value)]),
            Value::Bulk(payload) => read_payload(&payload, DECODED_BYTES_MAX).ok(),
            _ => None,
        };
        match whole {
            Some(elements) => elements.into_iter().try_for_each(|element| self.emit(element)),
            None => ValueReader::read(self, key.name.clone(), &key.kind),
        }
    }
}

/// Why a value was not read to its end.
enum Stop {
    Unreadable(String),
    Failed(Error),
}

impl ValueSource for KeyReader<'_> {
    type Error = Stop;

    fn call(&mut self, request: Request) -> Result<Value, Stop> {
        self.client.call(self.database, request).map_err(Stop::Failed)
    }

    fn emit(&mut self, element: Element) -> Result<(), Stop> {
        (self.emit)(Event::Element(element)).map_err(Stop::Failed)
    }

    fn unreadable(reason: String) -> Stop {
        Stop::Unreadable(reason)
    }

    fn now_ms(&self) -> u64 {
        SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
    }
}
