//! DELEX, DIGEST, and the conditions of SET that compare the old value.

use bytes::Bytes;
use flin_data::operation::{Expiry, Refusal, Reply, Write};
use flin_resp::Value;
use flin_resp::commands::Command;
use xxhash_rust::xxh3::xxh3_64;

use super::arguments::Options;
use super::steps::{get_string, set_string};
use super::{Plan, atomic, write};
use crate::errors::{self, constant};
use crate::transaction::atomic::Stop;

const DIGEST_DIGITS: usize = 16;

/// `IFEQ value`, `IFNE value`, `IFDEQ digest` or `IFDNE digest`
pub(super) struct Comparison {
    operand: Bytes,
    is_digest: bool,
    wants_equal: bool,
}

impl Comparison {
    pub(super) fn new(name: &str, operand: &Bytes) -> Result<Self, Value> {
        if !matches!(name, "IFEQ" | "IFNE" | "IFDEQ" | "IFDNE") {
            return Err(constant("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE"));
        }
        let (is_digest, wants_equal) = (name.starts_with("IFD"), name.ends_with("EQ"));
        Ok(Comparison { operand: operand.clone(), is_digest, wants_equal })
    }

    /// SET with this condition.
    pub(super) fn set(self, key: Bytes, value: Bytes, expiry: Expiry, return_old: bool) -> Plan {
        atomic(move |atomic| {
            let old = get_string(atomic, &key)?;
            let holds = old.as_ref().map_or(Ok(!self.wants_equal), |old| self.holds(old))?;
            if holds {
                atomic.write(set_string(key.clone(), value.clone(), expiry))?;
            }
            let reply = if return_old { old.map(Value::Bulk) } else { holds.then_some(Value::OK) };
            Ok(reply.unwrap_or(Value::Null))
        })
    }

    fn holds(&self, value: &[u8]) -> Result<bool, Value> {
        let is_equal = match (self.is_digest, self.operand.len()) {
            (false, _) => self.operand == value,
            (true, DIGEST_DIGITS) => self.operand.eq_ignore_ascii_case(digest_of(value).as_bytes()),
            (true, _) => return Err(constant("ERR must be exactly 16 hexadecimal characters")),
        };
        Ok(is_equal == self.wants_equal)
    }
}

/// `key [condition operand]`
pub(super) fn delete(command: &Command, arguments: &[Bytes]) -> Result<Plan, Value> {
    let key = arguments[0].clone();
    let delete = Write::Delete { keys: vec![key.clone()] };
    let Some(name) = Options::new(&arguments[1..]).name() else { return Ok(write(delete)) };
    let [_, _, operand] = arguments else { return Err(errors::wrong_arity(command, None)) };
    let comparison = Comparison::new(&name, operand)?;
    Ok(atomic(move |atomic| match get_string(atomic, &key) {
        Ok(Some(old)) if comparison.holds(&old)? => {
            atomic.write(delete.clone()).map(|_| Value::Integer(1))
        }
        Err(Stop::Refused(Refusal::WrongType)) => {
            Ok(constant("ERR Key should be of string type if conditions are specified"))
        }
        other => other.map(|_| Value::Integer(0)),
    }))
}

/// The reply of DIGEST, from the value.
pub(super) fn digest(reply: Reply, _: &'static Command) -> Value {
    if let Reply::Bytes(value) = reply { Value::bulk(digest_of(&value)) } else { Value::Null }
}

fn digest_of(value: &[u8]) -> String {
    format!("{:0DIGEST_DIGITS$x}", xxh3_64(value))
}
