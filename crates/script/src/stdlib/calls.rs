//! Implements `redis.call` and `redis.pcall`, which send a script's commands to its host.
//!
//! The host is only borrowed for one run, but libraries can keep references to these functions for
//! longer. The functions therefore look up the host in a thread-local variable.

use bytes::{Bytes, BytesMut};
use flin_resp::{Protocol, Value as Reply, format_double};
use scoped_tls_hkt::{ReborrowMut, scoped_thread_local};

use crate::convert;
use crate::errors::{self, Error, Result};
use crate::host::{Aborted, Host};
use crate::limits::{Meter, Stopped};
use crate::lua::{self, Lua, Value};

/// The size of the blocks that short arguments share. Blocks are small, because a host that retains
/// one argument keeps its entire block alive.
const BLOCK_BYTES: usize = 512;
const SHORT_BYTES_MAX: usize = 128;

/// The running script's connection to its host.
struct Connection<'a> {
    host: &'a mut dyn Host,
    /// The protocol that the script has selected.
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

/// Calls `run`, routing script commands to `host` in the meantime.
pub(crate) fn with_host<T>(
    host: &mut dyn Host,
    request: &mut Request,
    run: impl FnOnce() -> T,
) -> T {
    CONNECTION.set(Connection { host, protocol: &mut Protocol::Resp2, request }, run)
}

/// Returns the protocol that the running script has selected.
pub(crate) fn protocol() -> Result<Protocol> {
    with_connection(|connection| *connection.protocol)
}

pub(super) fn setresp(lua: &Lua) -> Result<()> {
    let protocol = match (lua.argument_count(), lua.check_integer(1)) {
        (1, Ok(2)) => Protocol::Resp2,
        (1, Ok(3)) => Protocol::Resp3,
        (1, _) => return Err(errors::reply("ERR RESP version must be 2 or 3.")),
        _ => return Err(errors::reply("ERR redis.setresp() requires one argument.")),
    };
    with_connection(|connection| *connection.protocol = protocol)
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
    if !with_connection(|connection| connection.host.has_command(&name))? {
        return Err(errors::reply("ERR Invalid command passed to redis.acl_check_cmd()"));
    }
    let (reply, _) = send(lua, |host, request| Ok(Reply::Boolean(host.allows(request))))?;
    lua.push(reply == Reply::Boolean(true))
}

/// Builds a request from the Lua arguments and calls `ask` to pass it to the host. If the arguments
/// do not form a valid request, returns an error reply instead.
fn send(
    lua: &Lua,
    ask: impl FnOnce(&mut dyn Host, &[Bytes]) -> Result<Reply, Aborted>,
) -> Result<(Reply, Protocol)> {
    lua.limits().check()?;
    with_connection(|Connection { host, protocol, request }| {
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

fn with_connection<T>(work: impl FnOnce(Connection<'_>) -> T) -> Result<T> {
    let result = CONNECTION.is_set().then(|| CONNECTION.with(work));
    result.ok_or_else(|| errors::reply("ERR no script is running"))
}

/// The buffers for a command's arguments, which are reused across calls.
#[derive(Default)]
pub(crate) struct Request {
    arguments: Vec<Bytes>,
    /// The unused remainder of the current block.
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
                // This also matches negative zero, because "-0" is not a valid integer argument.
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
            meter.allocate(size_of::<Bytes>() + argument.len())?;
            self.arguments.push(argument);
        }
        Ok(())
    }

    fn copy(&mut self, bytes: &[u8]) -> Bytes {
        if bytes.len() > SHORT_BYTES_MAX {
            return Bytes::copy_from_slice(bytes);
        }
        // A full block is reused if all the arguments in it have been dropped.
        if !self.block.try_reclaim(bytes.len()) {
            self.block = BytesMut::with_capacity(BLOCK_BYTES);
        }
        self.block.extend_from_slice(bytes);
        self.block.split().freeze()
    }
}
