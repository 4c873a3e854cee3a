//! Conversions between replies and the values of Lua, in the protocol that a script has chosen with `redis.setresp`.

use bytes::{Bytes, BytesMut};
use flin_resp::{Protocol, Value as Reply};
use mlua::{IntoLua, Lua, LuaString, Nil, Result, Table, Value};

use crate::limits::{self, Meter};

/// Replies are encoded and dropped recursively, so their depth is limited.
const DEPTH_MAX: usize = 128;

/// The number that `value` is. Lua 5.1 has one type of number, which mlua presents as two.
pub(crate) fn number(value: &Value) -> Option<f64> {
    match value {
        Value::Integer(integer) => Some(*integer as f64),
        Value::Number(number) => Some(*number),
        _ => None,
    }
}

/// `number` without its fraction. What does not fit becomes the smallest integer, as in Redis on x86-64.
pub(crate) fn truncate(number: f64) -> i64 {
    if number < i64::MAX as f64 { number as i64 } else { i64::MIN }
}

/// `value` as an argument of a command, if it is a string or a number.
pub(crate) fn to_argument(value: &Value) -> Option<Bytes> {
    match value {
        Value::String(text) => Some(Bytes::copy_from_slice(&text.as_bytes())),
        Value::Integer(integer) => Some(integer.to_string().into()),
        // Minus zero, which is no valid integer argument.
        Value::Number(0.0) => Some(Bytes::from_static(b"0")),
        Value::Number(number) => Some(double_text(*number)),
        _ => None,
    }
}

fn double_text(number: f64) -> Bytes {
    let mut line = BytesMut::new();
    Reply::Double(number).encode(Protocol::Resp3, &mut line);
    Bytes::copy_from_slice(line[1..].trim_ascii_end())
}

/// A reply as a script sees it.
pub(crate) struct Received(pub(crate) Reply, pub(crate) Protocol);

impl IntoLua for Received {
    fn into_lua(self, lua: &Lua) -> Result<Value> {
        let Received(reply, protocol) = self;
        let resp3 = protocol == Protocol::Resp3;
        let item = |reply| Received(reply, protocol);
        let array = |items: Vec<Reply>| {
            lua.create_sequence_from(items.into_iter().map(item)).map(Value::Table)
        };
        let nested = |pairs: Vec<_>| {
            array(pairs.into_iter().map(|(one, other)| Reply::Array(vec![one, other])).collect())
        };
        match reply {
            Reply::Simple(text) => tagged(lua, "ok", &*text),
            Reply::Error(text) => tagged(lua, "err", &*text),
            Reply::Integer(integer) => Ok(Value::Number(integer as f64)),
            Reply::Null | Reply::NullArray => Ok(if resp3 { Nil } else { Value::Boolean(false) }),
            Reply::Boolean(truth) if resp3 => Ok(Value::Boolean(truth)),
            Reply::Boolean(truth) => Ok(Value::Integer(truth.into())),
            Reply::Double(number) if resp3 => tagged(lua, "double", number),
            Reply::Double(number) => lua.create_string(double_text(number)).map(Value::String),
            Reply::Verbatim(text) if resp3 => {
                let fields =
                    [("format", lua.create_string("txt")?), ("string", lua.create_string(text)?)];
                tagged(lua, "verbatim_string", lua.create_table_from(fields)?)
            }
            Reply::Bulk(bytes) | Reply::Verbatim(bytes) => {
                lua.create_string(bytes).map(Value::String)
            }
            Reply::Set(members) if resp3 => tagged(
                lua,
                "set",
                lua.create_table_from(members.into_iter().map(|member| (item(member), true)))?,
            ),
            Reply::Array(items) | Reply::Set(items) | Reply::Push(items) => array(items),
            Reply::Map(pairs) | Reply::Named(pairs) if resp3 => {
                let pairs = pairs.into_iter().map(|(name, value)| (item(name), item(value)));
                tagged(lua, "map", lua.create_table_from(pairs)?)
            }
            Reply::Pairs(pairs) if resp3 => nested(pairs),
            Reply::Named(pairs) => nested(pairs),
            Reply::Map(pairs) | Reply::Pairs(pairs) => {
                array(pairs.into_iter().flat_map(<[Reply; 2]>::from).collect())
            }
        }
    }
}

fn tagged(lua: &Lua, tag: &str, value: impl IntoLua) -> Result<Value> {
    lua.create_table_from([(tag, value)]).map(Value::Table)
}

/// The reply for the `value` that a script has returned.
pub(crate) fn to_reply(lua: &Lua, value: &Value, protocol: Protocol) -> Result<Reply> {
    // The only strings that it makes are the names of tags.
    limits::build_strings(lua, 1, || {
        ReplyBuilder { meter: Meter::new(lua), protocol }.value(value, 0)
    })
}

/// A small table can hold the same large one many times, so replies are metered.
struct ReplyBuilder<'a> {
    meter: Meter<'a>,
    protocol: Protocol,
}

impl ReplyBuilder<'_> {
    fn value(&mut self, value: &Value, depth: usize) -> Result<Reply> {
        self.meter.allocate(size_of::<Reply>())?;
        Ok(match value {
            Value::String(text) => Reply::Bulk(self.bytes(text)?),
            Value::Boolean(truth) if self.protocol == Protocol::Resp3 => Reply::Boolean(*truth),
            Value::Boolean(true) => Reply::Integer(1),
            Value::Table(_) if depth == DEPTH_MAX => Reply::error("ERR reached lua stack limit"),
            Value::Table(table) => match self.tagged(table, depth + 1)? {
                Some(reply) => reply,
                None => {
                    let items = table.sequence_values().map(|item| self.value(&item?, depth + 1));
                    Reply::Array(items.collect::<Result<_>>()?)
                }
            },
            other => number(other).map_or(Reply::Null, |number| Reply::Integer(truncate(number))),
        })
    }

    /// The reply for a table such as `{ok = "OK"}`.
    fn tagged(&mut self, table: &Table, depth: usize) -> Result<Option<Reply>> {
        for tag in ["err", "ok", "double", "big_number", "verbatim_string", "map", "set"] {
            return Ok(Some(match (tag, table.raw_get(tag)?) {
                ("err", Value::String(text)) => Reply::error(self.text(&text)?),
                ("ok", Value::String(text)) => Reply::Simple(self.text(&text)?.into()),
                ("double", Value::Integer(integer)) => Reply::Double(integer as f64),
                ("double", Value::Number(number)) => Reply::Double(number),
                ("big_number", Value::String(digits)) => Reply::Bulk(self.bytes(&digits)?),
                ("verbatim_string", Value::Table(fields)) => {
                    match (fields.raw_get("format")?, fields.raw_get("string")?) {
                        (Value::String(_), Value::String(text)) => {
                            Reply::Verbatim(self.bytes(&text)?)
                        }
                        _ => continue,
                    }
                }
                ("map", Value::Table(map)) => {
                    let pairs = map.pairs().map(|pair| {
                        let (name, value) = pair?;
                        Ok((self.value(&name, depth)?, self.value(&value, depth)?))
                    });
                    Reply::Map(pairs.collect::<Result<_>>()?)
                }
                ("set", Value::Table(set)) => {
                    let members =
                        set.pairs::<Value, Value>().map(|pair| self.value(&pair?.0, depth));
                    Reply::Set(members.collect::<Result<_>>()?)
                }
                _ => continue,
            }));
        }
        Ok(None)
    }

    fn bytes(&mut self, text: &LuaString) -> Result<Bytes> {
        let bytes = text.as_bytes();
        self.meter.allocate(bytes.len())?;
        Ok(Bytes::copy_from_slice(&bytes))
    }

    fn text(&mut self, text: &LuaString) -> Result<String> {
        self.meter.allocate(text.as_bytes().len())?;
        Ok(text.to_string_lossy())
    }
}
