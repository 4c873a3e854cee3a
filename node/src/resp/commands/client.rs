//! CLIENT: this connection and the others of its port.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flin_commands::arguments::integer;
use flin_commands::errors::{self, SYNTAX};
use flin_resp::Value;

use crate::resp::Port;
use crate::resp::clients::{Blocking, ConnectionInfo};
use crate::resp::pause::Pause;
use crate::resp::session::{ReplyMode, Session, label};

/// Answers `CLIENT name`; `arguments` begin with the subcommand's name, their number is right.
pub(super) fn answer(session: &mut Session, name: &str, arguments: &[Bytes]) -> Value {
    let info = &session.info;
    match name {
        "id" => Value::Integer(info.id.cast_signed()),
        "getname" => match info.labels().name.clone() {
            name if name.is_empty() => Value::Null,
            name => Value::bulk(name),
        },
        "setname" => match label(&arguments[1]) {
            Ok(name) => {
                info.labels().name = name;
                Value::OK
            }
            Err(error) => error,
        },
        "setinfo" => set_info(info, &arguments[1], &arguments[2]),
        "info" => Value::Verbatim(format!("{}\n", info.line()).into()),
        "reply" => set_reply_mode(&mut session.reply_mode, &arguments[1]),
        "no-evict" | "no-touch" => match &arguments[1] {
            choice if choice.eq_ignore_ascii_case(b"on") => Value::OK,
            choice if choice.eq_ignore_ascii_case(b"off") => Value::OK,
            _ => SYNTAX,
        },
        _ => SYNTAX,
    }
}

fn set_info(info: &ConnectionInfo, name: &Bytes, value: &Bytes) -> Value {
    let value = match label(value) {
        Ok(value) => value,
        Err(error) => return error,
    };
    let mut labels = info.labels();
    match name {
        name if name.eq_ignore_ascii_case(b"lib-name") => labels.library = value,
        name if name.eq_ignore_ascii_case(b"lib-ver") => labels.library_version = value,
        name => {
            let shown = String::from_utf8_lossy(name).into_owned();
            return Value::error(format!("ERR Unrecognized option '{shown}'"));
        }
    }
    Value::OK
}

/// `[TYPE type | ID client-id ...]`
pub(super) fn list(port: &Port, filter: &[Bytes]) -> Result<String, Value> {
    let mut chosen = port.connections.cards();
    match filter {
        [] => {}
        [by, name] if by.eq_ignore_ascii_case(b"type") => retain_type(&mut chosen, name)?,
        [by, ids @ ..] if by.eq_ignore_ascii_case(b"id") && !ids.is_empty() => {
            let ids: Option<BTreeSet<u64>> = ids.iter().map(client_id).collect();
            let ids = ids.ok_or(errors::constant("ERR Invalid client ID"))?;
            chosen.retain(|info| ids.contains(&info.id));
        }
        _ => return Err(SYNTAX),
    }
    Ok(chosen.iter().map(|info| info.line() + "\n").collect())
}

/// `ID client-id | ADDR ip:port | LADDR ip:port | TYPE type | USER username | SKIPME yes|no ...`
pub(super) fn kill(port: &Port, own_id: u64, filter: &[Bytes]) -> Result<u64, Value> {
    let (pairs, []) = filter.as_chunks::<2>() else { return Err(SYNTAX) };
    let mut skip_me = true;
    let mut chosen: Vec<Arc<ConnectionInfo>> = port.connections.cards();
    for [name, value] in pairs {
        let text = String::from_utf8_lossy(value).into_owned();
        match name.to_ascii_lowercase().as_slice() {
            b"id" => match client_id(value) {
                Some(id) => chosen.retain(|info| info.id == id),
                None => return Err(errors::constant("ERR client-id should be greater than 0")),
            },
            b"addr" => chosen.retain(|info| info.peer.to_string() == text),
            b"type" => retain_type(&mut chosen, value)?,
            b"maxage" => match text.parse::<u64>() {
                Ok(seconds @ 1..) => {
                    chosen.retain(|info| info.opened.elapsed().as_secs() >= seconds)
                }
                _ => return Err(errors::constant("ERR maxage should be greater than 0")),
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

/// `timeout-ms [WRITE|ALL]`
pub(super) fn pause(pause: &Pause, ms: &Bytes, mode: &[Bytes]) -> Result<(), Value> {
    let only_writes = match mode {
        [] => false,
        [mode] if mode.eq_ignore_ascii_case(b"all") => false,
        [mode] if mode.eq_ignore_ascii_case(b"write") => true,
        _ => return Err(errors::constant("ERR CLIENT PAUSE mode must be WRITE or ALL")),
    };
    let ms = integer(ms)
        .map_err(|_| errors::constant("ERR timeout is not an integer or out of range"))?;
    let ms = u64::try_from(ms).map_err(|_| errors::constant("ERR timeout is negative"))?;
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

fn set_reply_mode(mode: &mut ReplyMode, name: &[u8]) -> Value {
    *mode = match (name.to_ascii_lowercase().as_slice(), *mode) {
        (b"on", _) => ReplyMode::On,
        (b"off", _) | (b"skip", ReplyMode::Off) => ReplyMode::Off,
        (b"skip", _) => ReplyMode::SkipThisAndNext,
        _ => return SYNTAX,
    };
    Value::OK
}

pub(super) fn unblock(port: &Port, id: &Bytes, reason: &[Bytes]) -> Result<bool, Value> {
    let end = match reason {
        [] => Blocking::TimedOut,
        [reason] if reason.eq_ignore_ascii_case(b"timeout") => Blocking::TimedOut,
        [reason] if reason.eq_ignore_ascii_case(b"error") => Blocking::Failed,
        _ => return Err(errors::constant("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")),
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
