//! Implements `EVAL`, `EVALSHA` and `SCRIPT`.

use bytes::Bytes;
use flin_resp::Value;
use flin_script::{Digest, Script, run_script};

use super::host::{self, Access};
use super::is_flush_mode;
use super::script_store::{self, Retention};
use crate::errors::{self, SYNTAX};
use crate::{Args, Result, Tx};

const NOSCRIPT: Value = errors::static_error("NOSCRIPT No matching script. Please use EVAL.");

pub(super) fn eval(tx: &mut Tx, args: &mut Args, access: Access) -> Result {
    tx.begin()?;
    let request = *args;
    let source = args.value()?;
    let (keys, arguments) = host::split_keys(args.parse()?, args.rest())?;

    let script = match script_store::find(tx, Digest::of(source))? {
        Some(script) => script,
        None => load(tx, source, Retention::Evictable)?,
    };
    host::run(tx, request, access, script.flags, |host| run_script(&script, keys, arguments, host))
}

pub(super) fn evalsha(tx: &mut Tx, args: &mut Args, access: Access) -> Result {
    tx.begin()?;
    let request = *args;
    let digest = Digest::parse(args.value()?).ok_or(NOSCRIPT)?;
    let (keys, arguments) = host::split_keys(args.parse()?, args.rest())?;

    let script = script_store::find(tx, digest)?.ok_or(NOSCRIPT)?;
    host::run(tx, request, access, script.flags, |host| run_script(&script, keys, arguments, host))
}

/// Implements the `SCRIPT` subcommands that access stored scripts. The connection answers the other
/// subcommands.
pub(super) fn script(tx: &mut Tx, args: &mut Args) -> Result {
    tx.begin()?;
    tx.require_clients_node()?;

    match (args.option().unwrap_or_default().as_str(), args.rest()) {
        ("LOAD", [source]) => {
            Ok(Value::bulk(load(tx, source, Retention::UntilFlush)?.digest.to_string()))
        }
        ("EXISTS", digests) => {
            digests.iter().map(|digest| exists(tx, digest)).collect::<Result<_>>().map(Value::Array)
        }
        ("FLUSH", options) if is_flush_mode(options) => script_store::flush(tx).map(|()| Value::OK),
        ("FLUSH", _) => Ok(errors::static_error("ERR SCRIPT FLUSH only support SYNC|ASYNC option")),
        _ => Ok(SYNTAX),
    }
}

fn load(tx: &mut Tx, source: &Bytes, retention: Retention) -> Result<Script> {
    let script = flin_script::compile_script(source)?;
    script_store::insert(tx, &script, retention)?;
    Ok(script)
}

fn exists(tx: &mut Tx, digest: &Bytes) -> Result {
    let exists =
        Digest::parse(digest).map_or(Ok(false), |parsed| script_store::contains(tx, parsed))?;
    Ok(Value::Integer(exists.into()))
}
