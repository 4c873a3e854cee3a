//! Implements `DUMP` and `RESTORE`, using a payload format that is compatible with Redis.

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{DatabaseRead, Kind, REPLY_BYTES_MAX, Read, Refusal, VALUE_BYTES_MAX};
use flin_rdb::commands::{Request, ValueReader, ValueSource, ValueWriter};
use flin_rdb::{Element, Error, SparseString, ValueEncoder, read_payload, read_string_payload};
use flin_resp::{PAYLOAD_BYTES_MAX, Value};

use crate::arguments::integer;
use crate::errors::{SYNTAX, static_error};
use crate::redis::steps::{call, kind_of, rename_events};
use crate::reply::check_size;
use crate::{Args, HandlerStop, Result, Tx};

/// The number of bytes that count as one element when estimating the work of a command.
const PAYLOAD_ELEMENT_BYTES: usize = 16;

pub(super) fn dump(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;

    tx.begin()?;
    let Some(kind) = kind_of(tx, key)? else { return Ok(Value::Null) };
    if matches!(kind, Kind::Queue | Kind::Topic) {
        return Ok(static_error("ERR queues and topics cannot be dumped"));
    }

    if kind == Kind::String
        && let length = tx.string_length(key)?
        && length > VALUE_BYTES_MAX
    {
        return dump_long_string(tx, key, length);
    }

    if kind != Kind::String {
        let bytes = tx.read(Read::Database(DatabaseRead::Size(key.clone())))?.to_integer()?;
        tx.expect_elements(bytes as usize / PAYLOAD_ELEMENT_BYTES)?;
    }

    let has_expiring_fields = kind == Kind::Hash && tx.transaction()?.has_expiring_fields(key)?;
    let now_ms = tx.transaction()?.now().0;
    let encoder = ValueEncoder::default();
    let mut dump = Dump { tx, now_ms, has_expiring_fields, encoder, bytes: 0 };
    ValueReader::read(&mut dump, Database::split(key).1, kind.as_str())?;
    Ok(dump.encoder.into_payload().map_or(Value::Null, Value::Bulk))
}

/// Dumps a long string. The payload is compressed if the string is mostly zeros, or if it would
/// otherwise be too large.
fn dump_long_string(tx: &mut Tx, key: &Bytes, length: usize) -> Result {
    let string = tx.build_string(length, |tx, range| tx.string_part(key, &range))?;
    check_size(string.stored_bytes())?;

    let payload = if length > REPLY_BYTES_MAX || string.stored_bytes() < length / 2 {
        string.into_payload()
    } else {
        let mut encoder = ValueEncoder::default();
        encoder.push(Element::String(string.into_bytes()));
        encoder.into_payload().unwrap_or_default()
    };

    if payload.len() > PAYLOAD_BYTES_MAX {
        Err(Refusal::ReplyTooLarge.into())
    } else {
        Ok(Value::Bulk(payload))
    }
}

/// The state of a running `DUMP`.
struct Dump<'d, 'a, 't> {
    tx: &'d mut Tx<'a, 't>,
    now_ms: u64,
    has_expiring_fields: bool,
    encoder: ValueEncoder,
    bytes: usize,
}

impl ValueSource for Dump<'_, '_, '_> {
    type Error = HandlerStop;

    fn call(&mut self, request: Request) -> Result {
        self.tx.transiently(|tx| tx.call_by_name(&request))
    }

    fn emit(&mut self, element: Element) -> Result<()> {
        self.bytes += element.bytes();
        check_size(self.bytes)?;
        self.tx.hold(element.bytes())?;
        self.encoder.push(element);
        Ok(())
    }

    fn unreadable(reason: String) -> HandlerStop {
        Value::error(reason).into()
    }

    fn has_expiring_fields(&self) -> Option<bool> {
        Some(self.has_expiring_fields)
    }

    fn now_ms(&self) -> u64 {
        self.now_ms
    }
}

pub(super) fn restore(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let ttl = args.value()?;
    let payload = args.value()?;
    let mut replaces = false;
    let mut expire = "pexpire";
    while let Some(name) = args.option() {
        match name.as_str() {
            "REPLACE" => replaces = true,
            "ABSTTL" => expire = "pexpireat",
            "IDLETIME" | "FREQ" => _ = integer(args.value()?)?,
            _ => return Ok(SYNTAX),
        }
    }

    let ms = integer(ttl)?;
    if ms < 0 {
        return Ok(static_error("ERR Invalid TTL value, must be >= 0"));
    }

    tx.begin()?;
    if kind_of(tx, key)?.is_some() && !replaces {
        return Ok(static_error("BUSYKEY Target key name already exists."));
    }

    tx.expect_elements(payload.len() / PAYLOAD_ELEMENT_BYTES)?;
    let string = read_string_payload(payload, REPLY_BYTES_MAX).map_err(unreadable)?;
    let elements = match string {
        Some(_) => Vec::new(),
        None => read_payload(payload, REPLY_BYTES_MAX).map_err(unreadable)?,
    };

    tx.hold(string.as_ref().map_or(payload.len(), SparseString::stored_bytes))?;

    let name = Database::split(key).1;
    let stored = rename_events(tx, &[(key, "restore")], |tx| {
        match string {
            Some(string) => tx.store_string(key, string)?,
            None => store(tx, &name, elements)?,
        }
        if ms > 0 {
            call(tx, expire, &name, [ttl.clone()])?;
        }
        Ok(Value::OK)
    });

    match stored {
        // The new value exceeds a limit, but the old value has already been deleted, so roll back.
        Err(HandlerStop::Reply(error)) => Err(HandlerStop::Rollback(error)),
        result => result,
    }
}

fn unreadable(error: Error) -> Value {
    match error {
        Error::Checksum | Error::Version(_) => {
            static_error("ERR DUMP payload version or checksum are wrong")
        }
        _ => static_error("ERR Bad data format"),
    }
}

/// Replaces the value of the key `name`, which must not have a database prefix.
fn store(tx: &mut Tx, name: &Bytes, elements: Vec<Element>) -> Result<()> {
    call(tx, "del", name, [])?;
    let mut writer = ValueWriter::new(name.clone());
    elements.into_iter().for_each(|element| writer.push(element));
    for request in writer.take() {
        if let error @ Value::Error(_) = tx.call_by_name(&request)? {
            return Err(error.into());
        }
    }
    Ok(())
}
