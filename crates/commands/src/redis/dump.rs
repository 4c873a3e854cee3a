//! DUMP and RESTORE, with payloads that Redis reads and writes too.

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{Kind, REPLY_BYTES_MAX, Refusal};
use flin_rdb::commands::{Request, ValueReader, ValueSource, ValueWriter};
use flin_rdb::{Element, Error, ValueEncoder, read_payload};
use flin_resp::{Value, commands};

use super::arguments::{Options, integer};
use super::steps::{call, kind_of, rename_events};
use super::{Plan, atomic};
use crate::errors::{SYNTAX, constant};
use crate::transaction::atomic::{Atomic, Stop};

/// `key`
pub(super) fn dump(key: Bytes) -> Plan {
    atomic(move |atomic| match kind_of(atomic, &key)? {
        None => Ok(Value::Null),
        Some(Kind::Queue | Kind::Topic) => Ok(constant("ERR queues and topics cannot be dumped")),
        Some(kind) => {
            let has_expiring_fields = atomic.transaction.has_expiring_fields(&key)?;
            let mut dump =
                Dump { atomic, has_expiring_fields, encoder: ValueEncoder::default(), bytes: 0 };
            ValueReader::read(&mut dump, Database::split(&key).1, kind.as_str())?;
            Ok(dump.encoder.into_payload().map_or(Value::Null, Value::Bulk))
        }
    })
}

/// A call of DUMP.
struct Dump<'d, 'a, 't> {
    atomic: &'d mut Atomic<'a, 't>,
    has_expiring_fields: bool,
    encoder: ValueEncoder,
    bytes: usize,
}

impl ValueSource for Dump<'_, '_, '_> {
    type Error = Stop;

    fn call(&mut self, request: Request) -> Result<Value, Stop> {
        execute(self.atomic, &request)
    }

    fn emit(&mut self, element: Element) -> Result<(), Stop> {
        self.bytes += element.bytes();
        if self.bytes > REPLY_BYTES_MAX {
            return Err(Refusal::ReplyTooLarge.into());
        }
        self.encoder.push(element);
        Ok(())
    }

    fn unreadable(reason: String) -> Stop {
        Value::error(reason).into()
    }

    fn has_expiring_fields(&self) -> Option<bool> {
        Some(self.has_expiring_fields)
    }

    fn now_ms(&self) -> u64 {
        self.atomic.transaction.now().0
    }
}

fn execute(atomic: &mut Atomic<'_, '_>, request: &[Bytes]) -> Result<Value, Stop> {
    atomic.call(commands::find(&request[0]).expect("the command is in the table"), request)
}

/// A call of RESTORE.
struct Restore {
    key: Bytes,
    payload: Bytes,
    /// The command that sets the expiry, and its argument.
    expiry: Option<(&'static str, Bytes)>,
    replaces: bool,
}

/// `key ttl payload [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]`
pub(super) fn restore(arguments: &[Bytes]) -> Result<Plan, Value> {
    let (mut replaces, mut expire) = (false, "pexpire");
    let mut options = Options::new(&arguments[3..]);
    while let Some(name) = options.name() {
        match name.as_str() {
            "REPLACE" => replaces = true,
            "ABSTTL" => expire = "pexpireat",
            "IDLETIME" | "FREQ" => _ = integer(options.value()?)?,
            _ => return Err(SYNTAX),
        }
    }
    let expiry = match integer(&arguments[1])? {
        ..0 => return Err(constant("ERR Invalid TTL value, must be >= 0")),
        0 => None,
        _ => Some((expire, arguments[1].clone())),
    };
    let restore =
        Restore { key: arguments[0].clone(), payload: arguments[2].clone(), expiry, replaces };
    Ok(atomic(move |atomic| restore.run(atomic)))
}

impl Restore {
    fn run(&self, atomic: &mut Atomic<'_, '_>) -> Result<Value, Stop> {
        if kind_of(atomic, &self.key)?.is_some() && !self.replaces {
            return Ok(constant("BUSYKEY Target key name already exists."));
        }
        let elements =
            read_payload(&self.payload, REPLY_BYTES_MAX).map_err(|error| match error {
                Error::Checksum | Error::Version(_) => {
                    constant("ERR DUMP payload version or checksum are wrong")
                }
                _ => constant("ERR Bad data format"),
            })?;
        match rename_events(atomic, &[(&self.key, "restore")], |atomic| {
            self.store(atomic, elements)
        }) {
            // The value is beyond a limit, and the old one is deleted by now.
            Err(Stop::Reply(error)) => Err(Stop::Rollback(error)),
            result => result,
        }
    }

    fn store(&self, atomic: &mut Atomic<'_, '_>, elements: Vec<Element>) -> Result<Value, Stop> {
        let name = Database::split(&self.key).1;
        call(atomic, "del", &name, [])?;
        let mut writer = ValueWriter::new(name.clone());
        elements.into_iter().for_each(|element| writer.push(element));
        for request in writer.take() {
            if let error @ Value::Error(_) = execute(atomic, &request)? {
                return Err(error.into());
            }
        }
        if let Some((expire, time)) = &self.expiry {
            call(atomic, expire, &name, [time.clone()])?;
        }
        Ok(Value::OK)
    }
}
