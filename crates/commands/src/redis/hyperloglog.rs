//! HyperLogLog commands.

use bytes::Bytes;
use flin_data::operation::{Expiry, HyperLogLog, StringWrite};
use flin_resp::Value;

use super::steps::{get_string, set_string};
use crate::reply::to_resp;
use crate::{Args, Command, Result, Tx};

pub(super) const COMMANDS: &[Command] = {
    use crate::command::row::*;
    &[
        command("pfadd", -2, &[Write, DenyOom, Fast], HyperLogLog)
            .handler(pfadd)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [element ...]",
                "Adds elements. Returns 1 if the estimate may have changed, and 0 otherwise.",
            ),
        command("pfcount", -2, &[ReadOnly], HyperLogLog)
            .handler(pfcount)
            .key_spec(ALL_KEYS, Scope::Partition)
            .docs(
                "key [key ...]",
                "Estimates the number of distinct elements, with a standard error of 0.81%.",
            ),
        command("pfmerge", -2, &[Write, DenyOom], HyperLogLog)
            .handler(pfmerge)
            .key_spec(ALL_KEYS, Scope::Partition)
            .docs("destination [key ...]", "Merges other HyperLogLogs into the destination."),
    ]
};

fn pfadd(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.parse()?;
    let hashes = args.rest().iter().map(|element| HyperLogLog::hash(element)).collect();
    tx.write_string(key, StringWrite::AddToHyperLogLog { hashes }).map(to_resp)
}

fn pfcount(tx: &mut Tx, args: &mut Args) -> Result {
    if let [key] = args.rest() {
        return Ok(Value::Integer(sketch(tx, key)?.map_or(0, |sketch| sketch.estimate())));
    }

    tx.begin()?;
    Ok(Value::Integer(union(tx, args.rest())?.estimate()))
}

fn pfmerge(tx: &mut Tx, args: &mut Args) -> Result {
    tx.begin()?;
    let value = union(tx, args.rest())?.encode();
    tx.write(set_string(args.parse()?, value, Expiry::Keep)).map(|_| Value::OK)
}

fn union(tx: &mut Tx, keys: &[Bytes]) -> Result<HyperLogLog> {
    let mut union = HyperLogLog::default();
    for key in keys {
        if let Some(sketch) = sketch(tx, key)? {
            union.merge(&sketch);
        }
    }
    Ok(union)
}

fn sketch(tx: &mut Tx, key: &Bytes) -> Result<Option<HyperLogLog>> {
    Ok(get_string(tx, key)?.as_deref().map(HyperLogLog::decode).transpose()?)
}
