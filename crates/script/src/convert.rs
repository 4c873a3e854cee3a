//! Converts between replies and Lua values, according to the protocol that the script has selected
//! with `redis.setresp`.

use bytes::Bytes;
use flin_resp::{Protocol, Value as Reply, format_double};

use crate::errors::Result;
use crate::limits::Meter;
use crate::lua::{self, Lua, Table, Value};

/// The maximum nesting depth of a reply. It is limited because replies are encoded and dropped
/// recursively.
const DEPTH_MAX: usize = 128;

/// The [work](Meter::work) of converting one item of a reply.
const ITEM_STEPS: usize = 16;

/// Converts `reply` to the Lua value that a script sees, and pushes it.
pub(crate) fn push_reply(lua: &Lua, reply: &Reply, protocol: Protocol) -> Result<()> {
    let resp3 = protocol == Protocol::Resp3;
    let push = |reply: &Reply| push_reply(lua, reply, protocol);
    let set_pair = |key: &Reply, value: &Reply| {
        push(key)?;
        push(value)?;
        lua.set_pair()
    };
    let push_nested = |pairs: &[(Reply, Reply)]| {
        push_array(lua, pairs.len(), pairs, |(first, second)| {
            push_array(lua, 2, [first, second], push)
        })
    };

    match reply {
        Reply::Simple(text) => lua.push_tagged("ok", &**text),
        Reply::Error(text) => lua.push_tagged("err", &**text),
        Reply::Integer(integer) => lua.push(*integer),
        Reply::Null | Reply::NullArray if resp3 => lua.push(Value::Nil),
        Reply::Null | Reply::NullArray => lua.push(false),
        Reply::Boolean(truth) if resp3 => lua.push(*truth),
        Reply::Boolean(truth) => lua.push(i64::from(*truth)),
        Reply::Double(number) if resp3 => lua.push_tagged("double", *number),
        Reply::Double(number) => lua.push(format_double(*number).as_str()),
        Reply::Verbatim(text) if resp3 => push_tagged_table(lua, "verbatim_string", 2, || {
            lua.set_field("format", "txt")?;
            lua.set_field("string", &**text)
        }),
        Reply::Bulk(bytes) | Reply::Verbatim(bytes) => lua.push(&**bytes),
        Reply::Set(members) if resp3 => push_tagged_table(lua, "set", members.len(), || {
            members.iter().try_for_each(|member| set_pair(member, &Reply::Boolean(true)))
        }),
        Reply::Array(items) | Reply::Set(items) | Reply::Push(items) => {
            push_array(lua, items.len(), items, push)
        }
        Reply::Map(pairs) | Reply::Named(pairs) if resp3 => {
            push_tagged_table(lua, "map", pairs.len(), || {
                pairs.iter().try_for_each(|(name, value)| set_pair(name, value))
            })
        }
        Reply::ByProtocol(forms) => push(if resp3 { &forms.1 } else { &forms.0 }),
        Reply::Pairs(pairs) if resp3 => push_nested(pairs),
        Reply::Named(pairs) => push_nested(pairs),
        Reply::Map(pairs) | Reply::Pairs(pairs) => {
            let items = pairs.iter().flat_map(|(first, second)| [first, second]);
            push_array(lua, 2 * pairs.len(), items, push)
        }
    }
}

/// Pushes an array of `len` values, calling `push` to convert each item.
pub(crate) fn push_array<T>(
    lua: &Lua,
    len: usize,
    items: impl IntoIterator<Item = T>,
    push: impl Fn(T) -> Result<()>,
) -> Result<()> {
    let mut meter = Meter::new(lua.limits());
    lua.push_table(len, 0)?;
    for (index, item) in (1..).zip(items) {
        meter.work(ITEM_STEPS)?;
        push(item)?;
        lua.set_item(index)?;
    }
    Ok(())
}

/// Pushes `{[tag] = {...}}`, where `fill` stores `len` pairs in the inner table.
fn push_tagged_table(
    lua: &Lua,
    tag: &str,
    len: usize,
    fill: impl FnOnce() -> Result<()>,
) -> Result<()> {
    lua.push_table(0, 1)?;
    lua.push(tag)?;
    lua.push_table(0, len)?;
    fill()?;
    lua.set_pair()
}

/// Converts a script's return `value` to a reply.
pub(crate) fn to_reply(lua: &Lua, value: Value, protocol: Protocol) -> Result<Reply> {
    ReplyBuilder { meter: Meter::new(lua.limits()), protocol }.value(value, 0)
}

/// Builds a reply from Lua values. The reply's size is metered, because a small table can reference
/// the same large table many times.
struct ReplyBuilder<'a> {
    meter: Meter<'a>,
    protocol: Protocol,
}

impl ReplyBuilder<'_> {
    fn value(&mut self, value: Value, depth: usize) -> Result<Reply> {
        self.meter.allocate(size_of::<Reply>())?;
        Ok(match value {
            Value::String(text) => Reply::Bulk(self.bytes(text)?),
            Value::Number(number) => Reply::Integer(lua::truncate(number)),
            Value::Boolean(truth) if self.protocol == Protocol::Resp3 => Reply::Boolean(truth),
            Value::Boolean(true) => Reply::Integer(1),
            Value::Table(_) if depth == DEPTH_MAX => Reply::error("ERR reached lua stack limit"),
            Value::Table(table) => match self.tagged(table, depth + 1)? {
                Some(reply) => reply,
                None => Reply::Array(self.items(table, depth + 1)?),
            },
            _ => Reply::Null,
        })
    }

    /// Converts the items of an array, which ends at the first nil.
    fn items(&mut self, table: Table, depth: usize) -> Result<Vec<Reply>> {
        let mut items = Vec::new();
        loop {
            match table.get(items.len() + 1)?.value() {
                Value::Nil => return Ok(items),
                item => items.push(self.value(item, depth)?),
            }
        }
    }

    /// Converts a tagged table such as `{ok = "OK"}`. Returns `None` if the table has no tag.
    fn tagged(&mut self, table: Table, depth: usize) -> Result<Option<Reply>> {
        for tag in ["err", "ok", "double", "big_number", "verbatim_string", "map", "set"] {
            let field = table.get(tag)?;
            return Ok(Some(match (field.value(), tag) {
                (Value::String(text), "err") => Reply::error(self.text(text)?),
                (Value::String(text), "ok") => Reply::Simple(self.text(text)?.into()),
                (Value::Number(number), "double") => Reply::Double(number),
                (Value::String(digits), "big_number") => Reply::Bulk(self.bytes(digits)?),
                (Value::Table(fields), "verbatim_string") => {
                    let format = fields.get("format")?;
                    let text = fields.get("string")?;
                    match (format.value(), text.value()) {
                        (Value::String(_), Value::String(text)) => {
                            Reply::Verbatim(self.bytes(text)?)
                        }
                        _ => continue,
                    }
                }
                (Value::Table(map), "map") => {
                    let mut pairs = map.pairs()?;
                    let mut replies = Vec::new();
                    while let Some([name, value]) = pairs.advance() {
                        replies.push((self.value(name, depth)?, self.value(value, depth)?));
                    }
                    Reply::Map(replies)
                }
                (Value::Table(set), "set") => {
                    let mut pairs = set.pairs()?;
                    let mut replies = Vec::new();
                    while let Some([member, _]) = pairs.advance() {
                        replies.push(self.value(member, depth)?);
                    }
                    Reply::Set(replies)
                }
                _ => continue,
            }));
        }
        Ok(None)
    }

    fn bytes(&mut self, bytes: &[u8]) -> Result<Bytes> {
        self.meter.allocate(bytes.len())?;
        Ok(Bytes::copy_from_slice(bytes))
    }

    fn text(&mut self, bytes: &[u8]) -> Result<String> {
        self.meter.allocate(bytes.len())?;
        Ok(String::from_utf8_lossy(bytes).into_owned())
    }
}
