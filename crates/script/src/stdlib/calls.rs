//! `redis.call` and `redis.pcall`: the way from a script to its host.
//!
//! The host is borrowed for one run, while libraries may keep these functions for longer. So they find it in a variable of the thread.

use flin_resp::{Protocol, Value as Reply};
use mlua::{Lua, Result};
use scoped_tls_hkt::{ReborrowMut, scoped_thread_local};

use super::arguments::Arguments;
use crate::convert::{self, Received};
use crate::errors;
use crate::host::{Aborted, Host};
use crate::limits::{self, Meter, Stopped};

/// What the running script is connected to.
struct Connection<'a> {
    host: &'a mut dyn Host,
    /// The protocol that it has chosen.
    protocol: &'a mut Protocol,
}

impl<'short, 'long: 'short> ReborrowMut<'short> for Connection<'long> {
    type Result = Connection<'short>;

    fn reborrow_mut(&'short mut self) -> Connection<'short> {
        Connection { host: self.host, protocol: self.protocol }
    }
}

scoped_thread_local!(static mut CONNECTION: for<'a> Connection<'a>);

/// Sends the commands of scripts to `host` during `run`.
pub(crate) fn with_host<T>(host: &mut dyn Host, run: impl FnOnce() -> T) -> T {
    CONNECTION.set(Connection { host, protocol: &mut Protocol::Resp2 }, run)
}

/// The protocol that the running script has chosen.
pub(crate) fn protocol() -> Result<Protocol> {
    connected(|connection| *connection.protocol)
}

pub(super) fn setresp(_: &Lua, arguments: &Arguments<'_>) -> Result<()> {
    let protocol = match (arguments.len(), arguments.integer(1)) {
        (1, Ok(2)) => Protocol::Resp2,
        (1, Ok(3)) => Protocol::Resp3,
        (1, _) => return Err(errors::reply("ERR RESP version must be 2 or 3.")),
        _ => return Err(errors::reply("ERR redis.setresp() requires one argument.")),
    };
    connected(|connection| *connection.protocol = protocol)
}

pub(super) fn call(lua: &Lua, arguments: &Arguments<'_>) -> Result<Received> {
    match pcall(lua, arguments)? {
        Received(Reply::Error(text), _) => Err(errors::reply(text)),
        received => Ok(received),
    }
}

pub(super) fn pcall(lua: &Lua, arguments: &Arguments<'_>) -> Result<Received> {
    send(lua, arguments, false)
}

pub(super) fn acl_check_cmd(lua: &Lua, arguments: &Arguments<'_>) -> Result<bool> {
    let name = arguments.string(1)?;
    if !connected(|connection| connection.host.has_command(&name.as_bytes()))? {
        return Err(errors::reply("ERR Invalid command passed to redis.acl_check_cmd()"));
    }
    Ok(send(lua, arguments, true)?.0 == Reply::Boolean(true))
}

fn send(lua: &Lua, arguments: &Arguments<'_>, only_checks: bool) -> Result<Received> {
    limits::check(lua)?;
    let refused = |text| Ok(Received(Reply::error(text), Protocol::Resp2));
    let (mut meter, mut request) = (Meter::new(lua), Vec::with_capacity(arguments.len()));
    for value in arguments.iter() {
        let Some(argument) = convert::to_argument(value) else {
            return refused("ERR Lua redis lib command arguments must be strings or integers");
        };
        meter.allocate(argument.len())?;
        request.push(argument);
    }
    if request.is_empty() {
        return refused("ERR Please specify at least one argument for this redis lib call");
    }
    let (reply, protocol) = connected(|Connection { host, protocol }| match only_checks {
        true => (Ok(Reply::Boolean(host.allows(&request))), *protocol),
        false => (host.call(&request), *protocol),
    })?;
    Ok(Received(reply.map_err(|Aborted| limits::stop(lua, Stopped::ByHost))?, protocol))
}

fn connected<T>(work: impl FnOnce(Connection<'_>) -> T) -> Result<T> {
    CONNECTION
        .is_set()
        .then(|| CONNECTION.with(work))
        .ok_or_else(|| errors::reply("ERR no script is running"))
}
