//! The CLIENT subcommands TRACKING, TRACKINGINFO, CACHING and GETREDIR.

use std::collections::BTreeSet;

use bytes::Bytes;
use flin_commands::arguments::{Args, integer};
use flin_commands::errors::{self, SYNTAX};
use flin_resp::Value;

use crate::api::resp::Port;
use crate::api::resp::clients::ConnectionInfo;
use crate::api::resp::session::Session;
use crate::api::resp::tracking::options::{TrackingMode, TrackingOptions};
use crate::api::resp::tracking::registration::Registration;

/// The maximum number of prefixes per connection, and the maximum length of a prefix.
const PREFIXES_MAX: usize = 256;
const PREFIX_BYTES_MAX: usize = 256;

/// Executes `CLIENT TRACKING ON|OFF [REDIRECT id] [PREFIX prefix ...] [BCAST] [OPTIN] [OPTOUT]
/// [NOLOOP]`.
pub(super) fn set_tracking(
    port: &Port,
    session: &mut Session,
    arguments: &[Bytes],
) -> Result<(), Value> {
    let mut options = parse(&arguments[1..])?;
    let Some(receiver) = port.connections.get(options.redirect.unwrap_or(session.info.id)) else {
        return Err(errors::static_error("ERR The client ID you want redirect to does not exist"));
    };
    match arguments[0].to_ascii_lowercase().as_slice() {
        b"off" => session.tracking = None,
        b"on" => {
            fill_in_prefixes(&mut options, session.tracking.as_ref().map(|old| &old.options))?;
            authorize(session, &options, &receiver)?;
            let new = || Registration::new(port.tracker.clone(), session.info.clone());
            session.tracking.get_or_insert_with(new).configure(options, receiver);
        }
        _ => return Err(SYNTAX),
    }
    Ok(())
}

/// Authorizes the tracking options. A user must not learn the names of other users' keys, or send
/// messages to other users' connections.
fn authorize(
    session: &Session,
    options: &TrackingOptions,
    receiver: &ConnectionInfo,
) -> Result<(), Value> {
    let Some(login) =
        session.login.as_ref().filter(|login| login.name() == receiver.labels().user())
    else {
        return Err(errors::static_error("NOPERM REDIRECT needs a connection of the same user"));
    };
    if options.are_allowed(login) {
        return Ok(());
    }
    Err(errors::static_error("NOPERM BCAST needs the right to GET every key of its prefixes"))
}

fn parse(arguments: &[Bytes]) -> Result<TrackingOptions, Value> {
    let mut parsed = TrackingOptions::default();
    let mut options = Args::new("client", arguments);
    while let Some(name) = options.option() {
        match name.as_str() {
            "BCAST" => set_mode(&mut parsed.mode, TrackingMode::Broadcast)?,
            "OPTIN" => set_mode(&mut parsed.mode, TrackingMode::OptIn)?,
            "OPTOUT" => set_mode(&mut parsed.mode, TrackingMode::OptOut)?,
            "NOLOOP" => parsed.ignores_own_writes = true,
            "PREFIX" => add_prefix(&mut parsed.prefixes, options.value()?)?,
            "REDIRECT" if parsed.redirect.is_some() => {
                return Err(errors::static_error(
                    "ERR A client can only redirect to a single other client",
                ));
            }
            "REDIRECT" => parsed.redirect = Some(integer(options.value()?)?.cast_unsigned()),
            _ => return Err(SYNTAX),
        }
    }
    Ok(parsed)
}

fn set_mode(mode: &mut TrackingMode, new: TrackingMode) -> Result<(), Value> {
    match std::mem::replace(mode, new) {
        old if old == new || old == TrackingMode::Reads => Ok(()),
        _ => Err(errors::static_error(
            "ERR BCAST, OPTIN and OPTOUT are not compatible with each other",
        )),
    }
}

fn add_prefix(prefixes: &mut BTreeSet<Bytes>, new: &[u8]) -> Result<(), Value> {
    if prefixes.iter().any(|old| old.starts_with(new) != new.starts_with(old)) {
        return Err(errors::static_error("ERR Prefixes for a single client must not overlap."));
    }
    prefixes.insert(Bytes::copy_from_slice(new));
    if prefixes.len() > PREFIXES_MAX || new.len() > PREFIX_BYTES_MAX {
        return Err(Value::error(format!(
            "ERR a client has at most {PREFIXES_MAX} prefixes of {PREFIX_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}

/// Adds the prefixes that `options` implies, and the prefixes that the client already tracks.
fn fill_in_prefixes(
    options: &mut TrackingOptions,
    old: Option<&TrackingOptions>,
) -> Result<(), Value> {
    if old.is_some_and(|old| old.mode != options.mode) {
        return Err(errors::static_error(
            "ERR You can't switch the mode before disabling tracking for this client",
        ));
    }

    match (options.mode, options.prefixes.is_empty()) {
        (TrackingMode::Broadcast, true) => add_prefix(&mut options.prefixes, b"")?,
        (TrackingMode::Broadcast, false) | (_, true) => {}
        _ => {
            return Err(errors::static_error(
                "ERR PREFIX option requires BCAST mode to be enabled",
            ));
        }
    }

    old.iter()
        .flat_map(|old| &old.prefixes)
        .try_for_each(|prefix| add_prefix(&mut options.prefixes, prefix))
}

pub(super) fn caching(tracking: Option<&mut Registration>, choice: &[u8]) -> Value {
    let (mode, choice, option) = match choice.to_ascii_lowercase().as_slice() {
        b"yes" => (TrackingMode::OptIn, "YES", "OPTIN"),
        b"no" => (TrackingMode::OptOut, "NO", "OPTOUT"),
        _ => return SYNTAX,
    };

    if tracking.is_none() {
        return errors::static_error(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN \
             or OPTOUT mode enabled",
        );
    }
    let Some(tracking) = tracking.filter(|tracking| tracking.options.mode == mode) else {
        return Value::error(format!(
            "ERR CLIENT CACHING {choice} is only valid when tracking is enabled in {option} mode."
        ));
    };

    tracking.has_exception = true;
    Value::OK
}

pub(super) fn redirect(tracking: Option<&Registration>) -> Value {
    Value::Integer(
        tracking
            .map_or(-1, |registration| registration.options.redirect.unwrap_or(0).cast_signed()),
    )
}

pub(super) fn describe(port: &Port, tracking: Option<&Registration>) -> Value {
    let flags = tracking.map_or(vec!["off"], |tracking| flags(port, tracking));
    let prefixes = tracking.iter().flat_map(|tracking| &tracking.options.prefixes);
    Value::map([
        ("flags", Value::Set(flags.into_iter().map(Value::text).collect())),
        ("redirect", redirect(tracking)),
        ("prefixes", Value::Array(prefixes.cloned().map(Value::Bulk).collect())),
    ])
}

fn flags(port: &Port, tracking: &Registration) -> Vec<&'static str> {
    let TrackingOptions { mode, redirect, ignores_own_writes, .. } = tracking.options;
    let flags = [
        ("on", true),
        ("bcast", mode == TrackingMode::Broadcast),
        ("optin", mode == TrackingMode::OptIn),
        ("optout", mode == TrackingMode::OptOut),
        (
            if mode == TrackingMode::OptIn { "caching-yes" } else { "caching-no" },
            tracking.has_exception,
        ),
        ("noloop", ignores_own_writes),
        ("broken_redirect", redirect.is_some_and(|id| port.connections.get(id).is_none())),
    ];
    flags.into_iter().filter_map(|(flag, is_set)| is_set.then_some(flag)).collect()
}
