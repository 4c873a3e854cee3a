//! The CLIENT command, which acts on this connection and the other connections on its port.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flin_commands::arguments::integer;
use flin_commands::errors::{self, SYNTAX};
use flin_resp::Value;

use super::tracking;
use crate::api::resp::Port;
use crate::api::resp::clients::{Blocking, ConnectionInfo};
use crate::api::resp::pause::Pause;
use crate::api::resp::session::{ReplyMode, Session, validate_label};

/// Executes `CLIENT name arguments`. The argument count has already been checked.
pub(super) fn answer(
    port: &Port,
    session: &mut Session,
    name: &str,
    arguments: &[Bytes],
) -> Result<Value, Value> {
    let info = &session.info;
    match name {
        "caching" => return Ok(tracking::caching(session.tracking.as_mut(), &arguments[0])),
        "getname" => {
            let name = info.labels().name.clone();
            return Ok(if name.is_empty() { Value::Null } else { Value::bulk(name) });
        }
        "getredir" => return Ok(tracking::redirect(session.tracking.as_ref())),
        "id" => return Ok(Value::Integer(info.id.cast_signed())),
        "info" => return Ok(Value::Verbatim(format!("{}\n", info.line()).into())),
        "trackinginfo" => return Ok(tracking::describe(port, session.tracking.as_ref())),
        "no-evict" | "no-touch" if arguments[0].eq_ignore_ascii_case(b"on") => {}
        "no-evict" | "no-touch" if arguments[0].eq_ignore_ascii_case(b"off") => {}
        "reply" => session.reply_mode = reply_mode(session.reply_mode, &arguments[0])?,
        "setinfo" => set_info(info, &arguments[0], validate_label(&arguments[1])?)?,
        "setname" => info.labels().name = validate_label(&arguments[0])?,
        "tracking" => tracking::set_tracking(port, session, arguments)?,
        "unordered" if arguments[0].eq_ignore_ascii_case(b"on") => session.unordered = Some(true),
        "unordered" if arguments[0].eq_ignore_ascii_case(b"off") => session.unordered = Some(false),
        _ => return Err(SYNTAX),
    }
    Ok(Value::OK)
}

fn set_info(info: &ConnectionInfo, name: &Bytes, value: String) -> Result<(), Value> {
    match name.to_ascii_lowercase().as_slice() {
        b"lib-name" => info.labels().library = value,
        b"lib-ver" => info.labels().library_version = value,
        _ => {
            let shown = String::from_utf8_lossy(name);
            return Err(Value::error(format!("ERR Unrecognized option '{shown}'")));
        }
    }
    Ok(())
}

/// Executes `CLIENT LIST [TYPE type | ID client-id ...]`.
pub(super) fn list(port: &Port, filter: &[Bytes]) -> Result<String, Value> {
    let mut chosen = port.connections.cards();
    match filter {
        [] => {}
        [by, name] if by.eq_ignore_ascii_case(b"type") => retain_type(&mut chosen, name)?,
        [by, ids @ ..] if by.eq_ignore_ascii_case(b"id") && !ids.is_empty() => {
            let ids: Option<BTreeSet<u64>> = ids.iter().map(client_id).collect();
            let ids = ids.ok_or(errors::static_error("ERR Invalid client ID"))?;
            chosen.retain(|info| ids.contains(&info.id));
        }
        _ => return Err(SYNTAX),
    }
    Ok(chosen.iter().map(|info| info.line() + "\n").collect())
}

/// Executes `CLIENT KILL` with the filters `ID client-id | ADDR ip:port | LADDR ip:port | TYPE
/// type | USER username | SKIPME yes|no ...`.
pub(super) fn kill(port: &Port, own_id: u64, filter: &[Bytes]) -> Result<u64, Value> {
    let (pairs, []) = filter.as_chunks::<2>() else { return Err(SYNTAX) };

    let mut skip_me = true;
    let mut chosen: Vec<Arc<ConnectionInfo>> = port.connections.cards();
    for [name, value] in pairs {
        let text = String::from_utf8_lossy(value).into_owned();
        match name.to_ascii_lowercase().as_slice() {
            b"id" => match client_id(value) {
                Some(id) => chosen.retain(|info| info.id == id),
                None => return Err(errors::static_error("ERR client-id should be greater than 0")),
            },
            b"addr" => chosen.retain(|info| info.peer.to_string() == text),
            b"type" => retain_type(&mut chosen, value)?,
            b"maxage" => match text.parse::<u64>() {
                Ok(seconds @ 1..) => {
                    chosen.retain(|info| info.opened.elapsed().as_secs() >= seconds)
                }
                _ => return Err(errors::static_error("ERR maxage should be greater than 0")),
            },
            b"user" => chosen.retain(|info| info.labels().user() == text),
            b"laddr" => chosen.retain(|info| info.local.to_string() == text),
            b"skipme" if text.eq_ignore_ascii_case("yes") => skip_me = true,
            b"skipme" if text.eq_ignore_ascii_case("no") => skip_me = false,
            _ => return Err(SYNTAX),
        }
    }

    chosen.retain(|info| !skip_me || info.id != own_id);
    for info in &chosen {
        info.close.cancel();
    }
    Ok(chosen.len() as u64)
}

/// Executes `CLIENT PAUSE timeout-ms [WRITE|ALL]`.
pub(super) fn pause(pause: &Pause, ms: &Bytes, mode: &[Bytes]) -> Result<(), Value> {
    let only_writes = match mode {
        [] => false,
        [mode] if mode.eq_ignore_ascii_case(b"all") => false,
        [mode] if mode.eq_ignore_ascii_case(b"write") => true,
        _ => return Err(errors::static_error("ERR CLIENT PAUSE mode must be WRITE or ALL")),
    };
    let ms = integer(ms)
        .map_err(|_| errors::static_error("ERR timeout is not an integer or out of range"))?;
    let ms = u64::try_from(ms).map_err(|_| errors::static_error("ERR timeout is negative"))?;
    pause.begin(Duration::from_millis(ms), only_writes);
    Ok(())
}

fn retain_type(chosen: &mut Vec<Arc<ConnectionInfo>>, name: &[u8]) -> Result<(), Value> {
    match name.to_ascii_lowercase().as_slice() {
        b"normal" => chosen.retain(|info| info.labels().subscriptions == [0; 3]),
        b"pubsub" => chosen.retain(|info| info.labels().subscriptions != [0; 3]),
        b"master" | b"replica" | b"slave" => chosen.clear(),
        _ => {
            let shown = String::from_utf8_lossy(name);
            return Err(Value::error(format!("ERR Unknown client type '{shown}'")));
        }
    }
    Ok(())
}

fn reply_mode(current: ReplyMode, name: &[u8]) -> Result<ReplyMode, Value> {
    match (name.to_ascii_lowercase().as_slice(), current) {
        (b"on", _) => Ok(ReplyMode::On),
        (b"off", _) | (b"skip", ReplyMode::Off) => Ok(ReplyMode::Off),
        (b"skip", _) => Ok(ReplyMode::SkipThisAndNext),
        _ => Err(SYNTAX),
    }
}

pub(super) fn unblock(port: &Port, id: &Bytes, reason: &[Bytes]) -> Result<bool, Value> {
    let end = match reason {
        [] => Blocking::TimedOut,
        [reason] if reason.eq_ignore_ascii_case(b"timeout") => Blocking::TimedOut,
        [reason] if reason.eq_ignore_ascii_case(b"error") => Blocking::Failed,
        _ => {
            return Err(errors::static_error(
                "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR",
            ));
        }
    };
    let id = integer(id)?.cast_unsigned();

    let end_wait = |blocking: &mut Blocking| {
        let is_waiting = *blocking == Blocking::Waiting;
        if is_waiting {
            *blocking = end;
        }
        is_waiting
    };
    let found = port.connections.get(id);
    Ok(found.is_some_and(|info| info.blocking.send_if_modified(end_wait)))
}

fn client_id(digits: &Bytes) -> Option<u64> {
    std::str::from_utf8(digits).ok()?.parse().ok().filter(|id| *id > 0)
}
