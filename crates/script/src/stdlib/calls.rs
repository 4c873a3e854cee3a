//! `redis.call` and `redis.pcall`: the way from a script to its host.
//!
//! The host is borrowed for one run, while libraries may keep these functions for longer. So they leave their request in the
//! [`Connection`], and call a function that exists for this run only.

use bytes::Bytes;
use flin_resp::{Protocol, Value as Reply};
use mlua::{AppDataRefMut, Function, Lua, Result};

use super::arguments::Arguments;
use crate::convert::{self, Received};
use crate::errors;
use crate::host::{Aborted, Host};
use crate::limits::{self, Meter, Stopped};

struct Connection {
    /// Takes `request` to the host, and sets `reply`.
    exchange: Function,
    request: Vec<Bytes>,
    reply: Reply,
    protocol: Protocol,
}

/// Sends the commands of scripts to `host` during `run`.
pub(crate) fn with_host<T>(
    lua: &Lua,
    host: &mut dyn Host,
    run: impl FnOnce() -> Result<T>,
) -> Result<T> {
    lua.scope(|scope| {
        let exchange = scope.create_function_mut(|lua, only_checks: bool| {
            let mut connection = connection(lua)?;
            let request = std::mem::take(&mut connection.request);
            connection.reply = match only_checks {
                true => Reply::Boolean(host.allows(&request)),
                false => {
                    host.call(&request).map_err(|Aborted| limits::stop(lua, Stopped::ByHost))?
                }
            };
            Ok(())
        })?;
        lua.set_app_data(Connection {
            exchange,
            request: Vec::new(),
            reply: Reply::Null,
            protocol: Protocol::Resp2,
        });
        let result = run();
        lua.remove_app_data::<Connection>();
        result
    })
}

/// The protocol that the running script has chosen.
pub(crate) fn protocol(lua: &Lua) -> Result<Protocol> {
    Ok(connection(lua)?.protocol)
}

pub(super) fn setresp(lua: &Lua, arguments: &Arguments<'_>) -> Result<()> {
    connection(lua)?.protocol = match (arguments.len(), arguments.integer(1)) {
        (1, Ok(2)) => Protocol::Resp2,
        (1, Ok(3)) => Protocol::Resp3,
        (1, _) => return Err(errors::reply("ERR RESP version must be 2 or 3.")),
        _ => return Err(errors::reply("ERR redis.setresp() requires one argument.")),
    };
    Ok(())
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

pub(super) fn is_allowed(lua: &Lua, arguments: &Arguments<'_>) -> Result<bool> {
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
    let exchange = {
        let mut connection = connection(lua)?;
        connection.request = request;
        connection.exchange.clone()
    };
    exchange.call::<()>(only_checks)?;
    let mut connection = connection(lua)?;
    Ok(Received(std::mem::replace(&mut connection.reply, Reply::Null), connection.protocol))
}

fn connection(lua: &Lua) -> Result<AppDataRefMut<'_, Connection>> {
    lua.app_data_mut().ok_or_else(|| errors::reply("ERR no script is running"))
}
