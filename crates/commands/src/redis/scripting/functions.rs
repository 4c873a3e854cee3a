//! FCALL and FUNCTION.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use flin_acl::User;
use flin_data::operation::PATTERN_BYTES_MAX;
use flin_data::read::matches;
use flin_resp::Value;
use flin_script::{Function, Library};
use xxhash_rust::xxh3::xxh3_64;

use super::catalog::{self, Catalog};
use super::{Request, host, is_flush_mode};
use crate::errors::{self, constant};
use crate::redis::arguments::integer;
use crate::transaction::atomic::{Atomic, Stop};

/// A dump is this, each source after its length, and a checksum. Users keep dumps: keep it stable.
const DUMP_HEADER: &[u8] = b"FLINFN\x01";

/// `FCALL function numkeys [key ...] [arg ...]` and `FCALL_RO`.
pub(super) fn call(atomic: &mut Atomic<'_, '_>, request: &Request<'_>) -> Result<Value, Stop> {
    let catalog = catalog::read(atomic)?;
    let (library, function) =
        catalog.function(&request.rest[0]).ok_or(constant("ERR Function not found"))?;
    let keys =
        integer(&request.rest[1]).map_err(|_| constant("ERR Bad number of keys provided"))?;
    let (keys, arguments) = request.split(keys)?;
    host::run(atomic, request, Some(function.flags), |host| {
        flin_script::run_function(library, function, keys, arguments, host)
    })
}

/// The subcommands of `FUNCTION` that use stored libraries.
pub(super) fn manage(atomic: &mut Atomic<'_, '_>, request: &Request<'_>) -> Result<Value, Stop> {
    match request.subcommand() {
        ("load", [options @ .., source]) => load(atomic, options, source),
        ("delete", [name]) => delete(atomic, &String::from_utf8_lossy(name)),
        ("flush", options) if is_flush_mode(options) => catalog::flush(atomic).map(|()| Value::OK),
        ("flush", [_]) => Ok(constant("ERR FUNCTION FLUSH only supports SYNC|ASYNC option")),
        ("list", options) => Ok(list(&*catalog::read(atomic)?, options)?),
        ("stats", []) => {
            // A slow function runs on the leader of its keys, which may be any node.
            let running = atomic.ask_node(request.command, &["slow-function".into()])?;
            Ok(stats(&*catalog::read(atomic)?, running, atomic.submission.user()))
        }
        ("dump", []) => Ok(dump(&*catalog::read(atomic)?)),
        ("restore", [payload]) => restore(atomic, payload, b"append"),
        ("restore", [payload, policy]) => restore(atomic, payload, &policy.to_ascii_lowercase()),
        _ => Ok(errors::subcommand_syntax(request.command, &request.rest[0])),
    }
}

fn load(atomic: &mut Atomic<'_, '_>, options: &[Bytes], source: &Bytes) -> Result<Value, Stop> {
    if let Some(unknown) = options.iter().find(|option| !option.eq_ignore_ascii_case(b"replace")) {
        return Ok(Value::error(format!(
            "ERR Unknown option given: {}",
            String::from_utf8_lossy(unknown)
        )));
    }
    let library = flin_script::compile_library(source)?;
    let name = library.name.clone();
    catalog::update(atomic, |catalog| {
        if !options.is_empty() {
            catalog.remove(&name);
        }
        catalog.insert(Arc::new(library))
    })?;
    Ok(Value::bulk(name))
}

fn delete(atomic: &mut Atomic<'_, '_>, name: &str) -> Result<Value, Stop> {
    catalog::update(atomic, |catalog| {
        catalog.remove(name).then_some(()).ok_or(constant("ERR Library not found"))
    })?;
    Ok(Value::OK)
}

fn list(catalog: &Catalog, options: &[Bytes]) -> Result<Value, Value> {
    let (mut options, mut with_code, mut pattern) = (options.iter(), false, None);
    while let Some(option) = options.next() {
        match option.to_ascii_lowercase().as_slice() {
            b"withcode" if !with_code => with_code = true,
            b"libraryname" if pattern.is_none() => {
                pattern = Some(
                    options.next().ok_or(constant("ERR library name argument was not given"))?,
                )
            }
            _ => {
                return Err(Value::error(format!(
                    "ERR Unknown argument {}",
                    String::from_utf8_lossy(option)
                )));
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
    map(fields.into_iter().chain(code))
}

fn describe_function(function: &Function) -> Value {
    map([
        ("name", Value::bulk(function.name.clone())),
        ("description", function.description.clone().map_or(Value::Null, Value::Bulk)),
        (
            "flags",
            Value::Set(function.flags.names().map(|name| Value::Simple(name.into())).collect()),
        ),
    ])
}

/// `running` has the milliseconds of the oldest slow function, and then its request. The arguments
/// may be any keys, values and messages, of any user.
fn stats(catalog: &Catalog, running: Value, user: Option<&User>) -> Value {
    let sees_arguments = user.is_some_and(|it| it.reads_all_under(b"") && it.sees_all_channels());
    let oldest = match running {
        Value::Array(mut words) if words.len() > 2 => {
            let duration_ms = words.remove(0);
            words.truncate(if sees_arguments { usize::MAX } else { 2 });
            map([
                ("name", words[1].clone()),
                ("command", Value::Array(words)),
                ("duration_ms", duration_ms),
            ])
        }
        _ => Value::Null,
    };

    let functions = catalog.libraries().map(|library| library.functions.len() as i64).sum();
    let counts = map([
        ("libraries_count", Value::Integer(catalog.libraries().len() as i64)),
        ("functions_count", Value::Integer(functions)),
    ]);
    map([("running_script", oldest), ("engines", map([("LUA", counts)]))])
}

fn map(fields: impl IntoIterator<Item = (&'static str, Value)>) -> Value {
    Value::Map(fields.into_iter().map(|(name, value)| (Value::text(name), value)).collect())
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

/// The sources in a [`dump`].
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

fn restore(atomic: &mut Atomic<'_, '_>, payload: &[u8], policy: &[u8]) -> Result<Value, Stop> {
    if !matches!(policy, b"append" | b"replace" | b"flush") {
        return Ok(constant(
            "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.",
        ));
    }
    let sources =
        parse_dump(payload).ok_or(constant("ERR DUMP payload version or checksum are wrong"))?;
    let libraries =
        sources.into_iter().map(flin_script::compile_library).collect::<Result<Vec<_>, _>>()?;
    catalog::update(atomic, |catalog| {
        if policy == b"flush" {
            *catalog = Catalog::default();
        }
        for library in &libraries {
            if catalog.remove(&library.name) && policy == b"append" {
                return Err(Value::error(format!("ERR Library {} already exists", library.name)));
            }
        }
        libraries.into_iter().try_for_each(|library| catalog.insert(Arc::new(library)))
    })?;
    Ok(Value::OK)
}
