//! Commands on HyperLogLogs.

use bytes::Bytes;
use flin_data::operation::{Condition, Expiry, HyperLogLog, Read, Reply, StringWrite, Write};
use flin_resp::Value;
use flin_resp::commands::Command;

use super::strings::write_string;
use super::{Plan, atomic};
use crate::errors::{self, SYNTAX};
use crate::operation::Operation;
use crate::reply::plain;
use crate::transaction::atomic::{Atomic, Stop};

pub(super) fn plan(command: &Command, arguments: &[Bytes]) -> Result<Plan, Value> {
    Ok(match (command.name, arguments) {
        ("pfadd", [key, elements @ ..]) => {
            let hashes = elements.iter().map(|element| HyperLogLog::hash(element)).collect();
            write_string(key, StringWrite::AddToHyperLogLog { hashes }, plain)
        }
        ("pfcount", [key]) => Plan::One(Operation::Read(Read::Get { key: key.clone() }), estimate),
        ("pfcount", keys) => {
            let keys = keys.to_vec();
            atomic(move |atomic| Ok(Value::Integer(union(atomic, &keys)?.estimate())))
        }
        ("pfmerge", keys) => merge(keys.to_vec()),
        _ => return Err(SYNTAX),
    })
}

fn estimate(reply: Reply, command: &'static Command) -> Value {
    let Reply::Bytes(value) = reply else { return Value::Integer(0) };
    match HyperLogLog::decode(&value) {
        Ok(sketch) => Value::Integer(sketch.estimate()),
        Err(refusal) => errors::refused(refusal, command),
    }
}

/// `destination [key ...]`
fn merge(keys: Vec<Bytes>) -> Plan {
    atomic(move |atomic| {
        let (key, value) = (keys[0].clone(), union(atomic, &keys)?.encode());
        let (expiry, condition) = (Expiry::Keep, Condition::Always);
        atomic.write(Write::Set { key, value, expiry, condition, return_old: false })?;
        Ok(Value::OK)
    })
}

fn union(atomic: &mut Atomic<'_, '_>, keys: &[Bytes]) -> Result<HyperLogLog, Stop> {
    let mut union = HyperLogLog::default();
    for key in keys {
        if let Reply::Bytes(value) = atomic.read(Read::Get { key: key.clone() })? {
            union.merge(&HyperLogLog::decode(&value)?);
        }
    }
    Ok(union)
}
