//! Implements `FCALL` and `FUNCTION`.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use flin_data::operation::PATTERN_BYTES_MAX;
use flin_data::read::matches;
use flin_resp::Value;
use flin_script::{Function, Library};
use xxhash_rust::xxh3::xxh3_64;

use super::catalog::{self, Catalog};
use super::host::{self, Access};
use super::is_flush_mode;
use crate::errors::{static_error, subcommand_syntax};
use crate::{Args, Mode, Result, Tx};

/// The header of a dump. It is followed by each library's length-prefixed source, and then by a
/// checksum. Users store dumps, so this format must remain stable.
const DUMP_HEADER: &[u8] = b"FLINFN\x01";

pub(super) fn fcall(tx: &mut Tx, args: &mut Args, access: Access) -> Result {
    tx.begin()?;
    let request = *args;
    let catalog = catalog::read(tx)?;
    let (library, function) =
        catalog.function(args.value()?).ok_or(static_error("ERR Function not found"))?;
    let key_count =
        args.parse::<i64>().map_err(|_| static_error("ERR Bad number of keys provided"))?;
    let (keys, arguments) = host::split_keys(key_count, args.rest())?;

    host::run(tx, request, access, Some(function.flags), |host| {
        flin_script::run_function(library, function, keys, arguments, host)
    })
}

/// Implements the `FUNCTION` subcommands that access stored libraries. The connection answers the
/// other subcommands.
pub(super) fn function(tx: &mut Tx, args: &mut Args) -> Result {
    tx.begin()?;
    tx.require_clients_node()?;

    let name = &args.rest()[0];
    let subcommand = args.option().unwrap_or_default();
    match (subcommand.as_str(), args.rest()) {
        ("LOAD", [options @ .., source]) => load(tx, options, source),
        ("DELETE", [library]) => delete(tx, &String::from_utf8_lossy(library)),
        ("FLUSH", options) if is_flush_mode(options) => catalog::flush(tx).map(|()| Value::OK),
        ("FLUSH", [_]) => Ok(static_error("ERR FUNCTION FLUSH only supports SYNC|ASYNC option")),
        ("LIST", options) => Ok(list(&*catalog::read(tx)?, options)?),
        ("STATS", []) => {
            // A slow function runs on the leader of its keys, which could be any node.
            let running = tx.ask_node(args.name, &["slow-function".into()])?;
            Ok(stats(&*catalog::read(tx)?, running, tx.environment()?.reads_everything()))
        }
        ("DUMP", []) => Ok(dump(&*catalog::read(tx)?)),
        ("RESTORE", [payload]) => restore(tx, payload, b"append"),
        ("RESTORE", [payload, policy]) => restore(tx, payload, &policy.to_ascii_lowercase()),
        _ => Ok(subcommand_syntax(args.name, name)),
    }
}

/// Returns whether a change that has already been made succeeds again. A cluster client sends each
/// change to all primaries, but the first one has made it for the whole cluster.
fn accepts_repeats(tx: &mut Tx) -> Result<bool> {
    Ok(tx.environment()?.mode() == Mode::Redirect)
}

fn load(tx: &mut Tx, options: &[Bytes], source: &Bytes) -> Result {
    if let Some(unknown) = options.iter().find(|option| !option.eq_ignore_ascii_case(b"replace")) {
        let unknown = String::from_utf8_lossy(unknown);
        return Ok(Value::error(format!("ERR Unknown option given: {unknown}")));
    }

    let library = flin_script::compile_library(source)?;
    let name = library.name.clone();
    let accepts_repeats = accepts_repeats(tx)?;
    catalog::update(tx, |catalog| {
        if !options.is_empty() || (accepts_repeats && catalog.contains(&library)) {
            catalog.remove(&name);
        }
        catalog.insert(Arc::new(library))
    })?;
    Ok(Value::bulk(name))
}

fn delete(tx: &mut Tx, name: &str) -> Result {
    let accepts_repeats = accepts_repeats(tx)?;
    catalog::update(tx, |catalog| {
        if !catalog.remove(name) && !accepts_repeats {
            return Err(static_error("ERR Library not found"));
        }
        Ok(())
    })?;
    Ok(Value::OK)
}

fn list(catalog: &Catalog, options: &[Bytes]) -> Result<Value, Value> {
    let mut options = options.iter();
    let mut with_code = false;
    let mut pattern = None;
    while let Some(option) = options.next() {
        match option.to_ascii_lowercase().as_slice() {
            b"withcode" if !with_code => with_code = true,
            b"libraryname" if pattern.is_none() => {
                let missing = static_error("ERR library name argument was not given");
                pattern = Some(options.next().ok_or(missing)?);
            }
            _ => {
                let unknown = String::from_utf8_lossy(option);
                return Err(Value::error(format!("ERR Unknown argument {unknown}")));
            }
        }
    }

    let pattern = pattern.map_or(b"*".to_vec(), |pattern| pattern.to_ascii_lowercase());
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(Value::error(format!(
            "ERR a pattern may have at most {PATTERN_BYTES_MAX} bytes"
        )));
    }

    let chosen = catalog
        .libraries()
        .filter(|library| matches(&pattern, library.name.to_ascii_lowercase().as_bytes()));
    Ok(Value::Array(chosen.map(|library| describe_library(library, with_code)).collect()))
}

fn describe_library(library: &Library, with_code: bool) -> Value {
    let fields = [
        ("library_name", Value::bulk(library.name.clone())),
        ("engine", Value::text("LUA")),
        ("functions", Value::Array(library.functions.iter().map(describe_function).collect())),
    ];
    let code = with_code.then(|| ("library_code", Value::Bulk(library.source.clone())));
    Value::map(fields.into_iter().chain(code))
}

fn describe_function(function: &Function) -> Value {
    let flags = function.flags.names().map(|name| Value::Simple(name.into()));
    Value::map([
        ("name", Value::bulk(function.name.clone())),
        ("description", function.description.clone().map_or(Value::Null, Value::Bulk)),
        ("flags", Value::Set(flags.collect())),
    ])
}

/// Builds the reply to `FUNCTION STATS`. `running` contains the oldest slow function's running time
/// in milliseconds, followed by its request. The arguments can reveal any user's keys, values and
/// messages, so they are only included if `sees_arguments` is true.
fn stats(catalog: &Catalog, running: Value, sees_arguments: bool) -> Value {
    let oldest = match running {
        Value::Array(mut words) if words.len() > 2 => {
            let duration_ms = words.remove(0);
            words.truncate(if sees_arguments { usize::MAX } else { 2 });
            Value::map([
                ("name", words[1].clone()),
                ("command", Value::Array(words)),
                ("duration_ms", duration_ms),
            ])
        }
        _ => Value::Null,
    };

    let functions = catalog.libraries().map(|library| library.functions.len() as i64).sum();
    let counts = Value::map([
        ("libraries_count", Value::Integer(catalog.libraries().len() as i64)),
        ("functions_count", Value::Integer(functions)),
    ]);
    Value::map([("running_script", oldest), ("engines", Value::map([("LUA", counts)]))])
}

fn dump(catalog: &Catalog) -> Value {
    let mut payload = DUMP_HEADER.to_vec();
    for library in catalog.libraries() {
        payload.put_u32(library.source.len() as u32);
        payload.put_slice(&library.source);
    }
    payload.put_u64(xxh3_64(&payload));
    Value::bulk(payload)
}

/// Returns the library sources in a [`dump`], or `None` if the payload is invalid.
fn parse_dump(payload: &[u8]) -> Option<Vec<&[u8]>> {
    let (content, checksum) = payload.split_last_chunk()?;
    let mut rest = content
        .strip_prefix(DUMP_HEADER)
        .filter(|_| xxh3_64(content) == u64::from_be_bytes(*checksum))?;

    let mut sources = Vec::new();
    while !rest.is_empty() {
        let len = rest.try_get_u32().ok().filter(|len| *len > 0)?;
        sources.push(rest.split_off(..len as usize)?);
    }
    Some(sources)
}

fn restore(tx: &mut Tx, payload: &[u8], policy: &[u8]) -> Result {
    if !matches!(policy, b"append" | b"replace" | b"flush") {
        return Ok(static_error(
            "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.",
        ));
    }

    let sources = parse_dump(payload)
        .ok_or(static_error("ERR DUMP payload version or checksum are wrong"))?;
    let libraries =
        sources.into_iter().map(flin_script::compile_library).collect::<Result<Vec<_>, _>>()?;

    let accepts_repeats = accepts_repeats(tx)?;
    catalog::update(tx, |catalog| {
        if policy == b"flush" {
            *catalog = Catalog::default();
        }
        for library in &libraries {
            let is_repeat = accepts_repeats && catalog.contains(library);
            if catalog.remove(&library.name) && policy == b"append" && !is_repeat {
                return Err(Value::error(format!("ERR Library {} already exists", library.name)));
            }
        }
        libraries.into_iter().try_for_each(|library| catalog.insert(Arc::new(library)))
    })?;
    Ok(Value::OK)
}
