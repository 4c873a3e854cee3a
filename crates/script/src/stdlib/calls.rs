//! `redis.call` and `redis.pcall`: the way from a script to its host.
//!
//! The host is borrowed for one run, while libraries may keep these functions for longer. So they
//! find it in a variable of the thread.

use bytes::{Bytes, BytesMut};
use flin_resp::{Protocol, Value as Reply, format_double};
use scoped_tls_hkt::{ReborrowMut, scoped_thread_local};

use crate::convert;
use crate::errors::{self, Error, Result};
use crate::host::{Aborted, Host};
use crate::limits::{Meter, Stopped};
use crate::lua::{self, Lua, Value};

/// Short arguments share blocks of this size. A host that keeps one argument keeps its whole block,
/// so blocks are small.
const BLOCK_BYTES: usize = 512;
const SHORT_BYTES_MAX: usize = 128;

/// What the running script is connected to.
struct Connection<'a> {
    host: &'a mut dyn Host,
    /// The protocol that it has chosen.
    protocol: &'a mut Protocol,
    request: &'a mut Request,
}

impl<'short, 'long: 'short> ReborrowMut<'short> for Connection<'long> {
    type Result = Connection<'short>;

    fn reborrow_mut(&'short mut self) -> Connection<'short> {
        Connection { host: self.host, protocol: self.protocol, request: self.request }
    }
}

scoped_thread_local!(static mut CONNECTION: for<'a> Connection<'a>);

/// Sends the commands of scripts to `host` during `run`.
pub(crate) fn with_host<T>(
    host: &mut dyn Host,
    request: &mut Request,
    run: impl FnOnce() -> T,
) -> T {
    CONNECTION.set(Connection { host, protocol: &mut Protocol::Resp2, request }, run)
}

/// The protocol that the running script has chosen.
pub(crate) fn protocol() -> Result<Protocol> {
    connected(|connection| *connection.protocol)
}

pub(super) fn setresp(lua: &Lua) -> Result<()> {
    let protocol = match (lua.argument_count(), lua.check_integer(1)) {
        (1, Ok(2)) => Protocol::Resp2,
        (1, Ok(3)) => Protocol::Resp3,
        (1, _) => return Err(errors::reply("ERR RESP version must be 2 or 3.")),
        _ => return Err(errors::reply("ERR redis.setresp() requires one argument.")),
    };
    connected(|connection| *connection.protocol = protocol)
}

pub(super) fn call(lua: &Lua) -> Result<()> {
    match send(lua, |host, request| host.call(request))? {
        (Reply::Error(text), _) => Err(errors::reply(text)),
        (reply, protocol) => convert::push_reply(lua, &reply, protocol),
    }
}

pub(super) fn pcall(lua: &Lua) -> Result<()> {
    let (reply, protocol) = send(lua, |host, request| host.call(request))?;
    convert::push_reply(lua, &reply, protocol)
}

pub(super) fn acl_check_cmd(lua: &Lua) -> Result<()> {
    let name = lua.check_string(1)?;
    if !connected(|connection| connection.host.has_command(&name))? {
        return Err(errors::reply("ERR Invalid command passed to redis.acl_check_cmd()"));
    }
    let (reply, _) = send(lua, |host, request| Ok(Reply::Boolean(host.allows(request))))?;
    lua.push(reply == Reply::Boolean(true))
}

/// Lets `ask` give the arguments to the host. Arguments that make no request get an error reply.
fn send(
    lua: &Lua,
    ask: impl FnOnce(&mut dyn Host, &[Bytes]) -> Result<Reply, Aborted>,
) -> Result<(Reply, Protocol)> {
    lua.limits().check()?;
    connected(|Connection { host, protocol, request }| {
        let reply = match request.fill(lua) {
            Ok(()) => {
                ask(host, &request.arguments).map_err(|Aborted| lua.limits().stop(Stopped::ByHost))
            }
            Err(Error::Reply(text)) => Ok(Reply::error(text)),
            Err(error) => Err(error),
        };
        request.arguments.clear();
        Ok((reply?, *protocol))
    })?
}

fn connected<T>(work: impl FnOnce(Connection<'_>) -> T) -> Result<T> {
    let result = CONNECTION.is_set().then(|| CONNECTION.with(work));
    result.ok_or_else(|| errors::reply("ERR no script is running"))
}

/// The memory for the arguments of a command, which each call uses again.
#[derive(Default)]
pub(crate) struct Request {
    arguments: Vec<Bytes>,
    /// The unused rest of the last block.
    block: BytesMut,
}

impl Request {
    /// Copies the arguments of the running function.
    fn fill(&mut self, lua: &Lua) -> Result<()> {
        if lua.argument_count() == 0 {
            return Err(errors::reply(
                "ERR Please specify at least one argument for this redis lib call",
            ));
        }

        let mut meter = Meter::new(lua.limits());
        for value in lua.arguments() {
            let argument = match value {
                Value::String(bytes) => self.copy(bytes),
                // This matches minus zero too, which is no valid integer argument.
                Value::Number(0.0) => Bytes::from_static(b"0"),
                Value::Number(number) => match lua::integer(number) {
                    Some(integer) => self.copy(itoa::Buffer::new().format(integer).as_bytes()),
                    None => self.copy(format_double(number).as_bytes()),
                },
                _ => {
                    return Err(errors::reply(
                        "ERR Lua redis lib command arguments must be strings or integers",
                    ));
                }
            };
            meter.allocate(argument.len())?;
            self.arguments.push(argument);
        }
        Ok(())
    }

    fn copy(&mut self, bytes: &[u8]) -> Bytes {
        if bytes.len() > SHORT_BYTES_MAX {
            return Bytes::copy_from_slice(bytes);
        }
        // A full block is used again if none of its arguments is left.
        if !self.block.try_reclaim(bytes.len()) {
            self.block = BytesMut::with_capacity(BLOCK_BYTES);
        }
        self.block.extend_from_slice(bytes);
        self.block.split().freeze()
    }
}
