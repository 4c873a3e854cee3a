//! DUMP and RESTORE, with payloads that Redis reads and writes too.

mod encodings;
mod rdb;

use bytes::Bytes;
use flin_resp::Value;
use flin_state::database::Database;
use flin_state::operation::{Kind, Read, SortedSetRead, scored_members};

use super::arguments::{Options, integer};
use super::steps::{call, kind_of, rename_events, strings};
use super::{Plan, atomic};
use crate::resp::atomic::{Atomic, Stop};
use crate::resp::errors::{SYNTAX, constant};

const UNSUPPORTED: Value = constant("ERR streams, queues and topics cannot be dumped");

/// `key`
pub(super) fn dump(key: Bytes) -> Plan {
    atomic(move |atomic| {
        let Some(kind) = kind_of(atomic, &key)? else { return Ok(Value::Null) };
        Ok(rdb::encode(kind, &content(atomic, &key, kind)?).map_or(UNSUPPORTED, Value::Bulk))
    })
}

fn content(atomic: &mut Atomic<'_, '_>, key: &Bytes, kind: Kind) -> Result<Vec<Bytes>, Stop> {
    let name = Database::split(key).1;
    Ok(match kind {
        Kind::String => strings(call(atomic, "get", &name, [])?),
        Kind::List => strings(call(atomic, "lrange", &name, ["0".into(), "-1".into()])?),
        Kind::Set => strings(call(atomic, "smembers", &name, [])?),
        Kind::Hash => strings(call(atomic, "hgetall", &name, [])?),
        Kind::SortedSet => {
            let all =
                atomic.read(Read::SortedSet { key: key.clone(), read: SortedSetRead::ALL })?;
            let members = scored_members(all).into_iter();
            members
                .flat_map(|(member, score)| [member, format!("{:e}", score.get()).into()])
                .collect()
        }
        _ => return Err(UNSUPPORTED.into()),
    })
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
        let content = rdb::verify(&self.payload)
            .ok_or(constant("ERR DUMP payload version or checksum are wrong"))?;
        let (kind, strings) = rdb::decode(content).ok_or(constant("ERR Bad data format"))?;
        match rename_events(atomic, &[(&self.key, "restore")], |atomic| {
            self.store(atomic, kind, strings)
        }) {
            // The value is beyond a limit, and the old one is deleted by now.
            Err(Stop::Reply(error)) => Err(Stop::Rollback(error)),
            result => result,
        }
    }

    fn store(
        &self,
        atomic: &mut Atomic<'_, '_>,
        kind: Kind,
        mut strings: Vec<Bytes>,
    ) -> Result<Value, Stop> {
        let add = match kind {
            Kind::List => "rpush",
            Kind::Set => "sadd",
            Kind::Hash => "hset",
            Kind::SortedSet => {
                // Scores come before their members there.
                strings.reverse();
                "zadd"
            }
            _ => "set",
        };
        let name = Database::split(&self.key).1;
        call(atomic, "del", &name, [])?;
        call(atomic, add, &name, strings)?;
        if let Some((expire, time)) = &self.expiry {
            call(atomic, expire, &name, [time.clone()])?;
        }
        Ok(Value::OK)
    }
}
