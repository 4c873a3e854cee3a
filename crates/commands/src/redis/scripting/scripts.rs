//! EVAL, EVALSHA and SCRIPT.

use bytes::Bytes;
use flin_resp::Value;
use flin_script::{Digest, Script};

use super::script_store::{self, Retention};
use super::{Request, host, is_flush_mode};
use crate::errors::{self, SYNTAX};
use crate::redis::arguments::integer;
use crate::transaction::atomic::{Atomic, Stop};

const NOSCRIPT: Value = errors::constant("NOSCRIPT No matching script. Please use EVAL.");

/// `EVAL script numkeys [key ...] [arg ...]` and its variants.
pub(super) fn evaluate(atomic: &mut Atomic<'_, '_>, request: &Request<'_>) -> Result<Value, Stop> {
    let first = &request.rest[0];
    let by_digest = request.command.name.starts_with("evalsha");
    let digest = if by_digest { Digest::parse(first).ok_or(NOSCRIPT)? } else { Digest::of(first) };
    let (keys, arguments) = request.split(integer(&request.rest[1])?)?;
    let script = match script_store::find(atomic, digest)? {
        Some(script) => script,
        None if by_digest => return Ok(NOSCRIPT),
        None => load(atomic, first, Retention::Evictable)?,
    };
    host::run(atomic, request, script.flags, |host| {
        flin_script::run_script(&script, keys, arguments, host)
    })
}

/// The subcommands of `SCRIPT` that use stored scripts.
pub(super) fn manage(atomic: &mut Atomic<'_, '_>, request: &Request<'_>) -> Result<Value, Stop> {
    match request.subcommand() {
        ("load", [source]) => {
            Ok(Value::bulk(load(atomic, source, Retention::UntilFlush)?.digest.to_string()))
        }
        ("exists", digests) => digests
            .iter()
            .map(|digest| exists(atomic, digest))
            .collect::<Result<_, _>>()
            .map(Value::Array),
        ("flush", options) if is_flush_mode(options) => {
            script_store::flush(atomic).map(|()| Value::OK)
        }
        ("flush", _) => Ok(errors::constant("ERR SCRIPT FLUSH only support SYNC|ASYNC option")),
        _ => Ok(SYNTAX),
    }
}

fn load(atomic: &mut Atomic<'_, '_>, source: &Bytes, retention: Retention) -> Result<Script, Stop> {
    let script = flin_script::compile_script(source)?;
    script_store::insert(atomic, &script, retention)?;
    Ok(script)
}

fn exists(atomic: &mut Atomic<'_, '_>, digest: &Bytes) -> Result<Value, Stop> {
    let exists =
        Digest::parse(digest).map_or(Ok(false), |digest| script_store::contains(atomic, digest))?;
    Ok(Value::Integer(exists.into()))
}
