//! The commands that read values of any type, and the commands that measure values.

use std::rc::Rc;

use bytes::Bytes;
use flin_data::operation::Refusal;
use flin_resp::Value;
use strum::VariantArray;

use super::budget::STEP_WORK;
use super::document::{inspect, no_key_reply, no_match, read_matches};
use super::node::{Node, Type};
use super::number::Number;
use super::path::Path;
use super::select::select;
use super::text::{Whitespace, write_string};
use crate::errors::static_error;
use crate::reply::check_size;
use crate::{Args, HandlerStop, Result, Tx};

/// The maximum total size of the paths and options of a `JSON.GET`. A parsed path takes about 30
/// times the memory of its text.
const GET_ARGUMENT_BYTES_MAX: usize = 256 << 10;
const TOO_MANY_PATHS: Value = static_error(
    "ERR the paths and options of JSON.GET cannot exceed 262144 bytes: get a common parent instead",
);
const UNSUPPORTED_FORMAT: Value =
    static_error("ERR JSON.GET only supports FORMAT STRING: use JSON.RESP for a nested reply");

pub(super) fn get(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let argument_bytes = args.rest().iter().map(|argument| argument.len().max(1)).sum();
    if argument_bytes > GET_ARGUMENT_BYTES_MAX {
        return Ok(TOO_MANY_PATHS);
    }
    // Parsing one byte of a path takes about as long as processing an element.
    tx.expect_elements(argument_bytes)?;

    let mut whitespace = Whitespace::default();
    let mut paths = Vec::new();
    while !args.rest().is_empty() {
        // A lone word is the legacy path of a member with that name.
        let has_value = args.rest().len() > 1;
        if has_value && args.flag("INDENT") {
            whitespace.indent = args.value()?;
        } else if has_value && args.flag("NEWLINE") {
            whitespace.newline = args.value()?;
        } else if has_value && args.flag("SPACE") {
            whitespace.space = args.value()?;
        } else if has_value && args.flag("FORMAT") {
            if !args.flag("STRING") {
                return Ok(UNSUPPORTED_FORMAT);
            }
        } else if !args.flag("NOESCAPE") {
            paths.push(Path::parse(tx, args.value()?)?);
        }
    }
    if paths.is_empty() {
        paths.push(Path::next_or_root(tx, args)?);
    }

    let format = |root: Node<'_>| Ok(whitespace.format(serialize(root, &paths)?, root.budget)?);
    Ok(inspect(tx, key, format)?.map_or(Value::Null, Value::bulk))
}

/// Serializes the result of one path, or an object with the result of each path.
fn serialize(root: Node<'_>, paths: &[Rc<Path>]) -> Result<Vec<u8>> {
    let mut out = Vec::new();
    let is_legacy = paths.iter().all(|path| path.is_legacy);
    if let [path] = paths {
        write_matches(root, path, is_legacy, &mut out)?;
        return Ok(out);
    }

    let mut written = ahash::AHashSet::new();
    for path in paths.iter().filter(|path| written.insert(&path.text)) {
        out.push(if out.is_empty() { b'{' } else { b',' });
        write_string(&path.text, &mut out);
        out.push(b':');
        write_matches(root, path, is_legacy, &mut out)?;
    }
    out.push(b'}');
    Ok(out)
}

/// Writes an array of the matches of `path`, or only the first match if `is_legacy` is set.
fn write_matches(root: Node<'_>, path: &Path, is_legacy: bool, out: &mut Vec<u8>) -> Result<()> {
    let matches = select(root, &path.segments);
    if is_legacy {
        out.extend_from_slice(matches.first().ok_or_else(|| no_match(path))?.text());
        return Ok(check_size(out.len())?);
    }

    out.push(b'[');
    for (position, node) in matches.into_iter().enumerate() {
        out.extend((position > 0).then_some(b','));
        out.extend_from_slice(node.text());
        check_size(out.len())?;
    }
    out.push(b']');
    Ok(())
}

pub(super) fn mget(tx: &mut Tx, args: &mut Args) -> Result {
    tx.begin()?;
    let path = Path::parse(tx, args.last()?)?;

    let mut replies = Vec::with_capacity(args.rest().len());
    let mut reply_bytes = 0;
    for key in args.rest() {
        let text = inspect(tx, key, |root| {
            let mut text = Vec::new();
            write_matches(root, &path, path.is_legacy, &mut text).map(|()| text)
        });
        let text = match text {
            Err(HandlerStop::Refused(Refusal::WrongType)) => None,
            Err(HandlerStop::Reply(error)) if error == no_match(&path) => None,
            text => text?,
        };

        reply_bytes += text.as_ref().map_or(0, Vec::len);
        check_size(reply_bytes)?;
        replies.push(text.map_or(Value::Null, Value::bulk));
    }
    Ok(Value::Array(replies))
}

pub(super) fn value_type(tx: &mut Tx, args: &mut Args) -> Result {
    let name = |node: Node<'_>| Ok(Value::text(node.value_type().into()));
    let (reply, path) = read_optional_path(tx, args, Type::VARIANTS, name)?;
    let reply = null_without_match(reply.unwrap_or(Value::Null), &path);
    if reply.is_error() {
        return Ok(reply);
    }
    Ok(Value::by_protocol(reply.clone(), Value::Array(vec![reply])))
}

pub(super) fn resp(tx: &mut Tx, args: &mut Args) -> Result {
    let (reply, _) = read_optional_path(tx, args, Type::VARIANTS, |node| Ok(to_resp(node)))?;
    Ok(reply.unwrap_or(Value::Null))
}

fn to_resp(node: Node<'_>) -> Value {
    node.budget.spend(STEP_WORK);
    let simple = |text: &'static str| Value::Simple(text.into());
    match node.value_type() {
        Type::Null => Value::Null,
        Type::Boolean => simple(if node.text() == b"true" { "true" } else { "false" }),
        Type::Integer | Type::Float => number_to_resp(node),
        Type::String => Value::bulk(node.string().unwrap_or_default().into_owned()),
        Type::Array => {
            Value::Array([simple("[")].into_iter().chain(node.children().map(to_resp)).collect())
        }
        Type::Object => {
            let members = node.children().flat_map(|member| [member_name(member), to_resp(member)]);
            Value::Array([simple("{")].into_iter().chain(members).collect())
        }
    }
}

/// Converts a number. An integer that does not fit in a RESP integer is returned as its digits.
fn number_to_resp(node: Node<'_>) -> Value {
    match node.number() {
        Some(Number::Float(float)) => Value::Double(float),
        Some(Number::Integer(integer)) if i64::try_from(integer).is_ok() => {
            Value::Integer(integer as i64)
        }
        _ => Value::Bulk(Bytes::copy_from_slice(node.text())),
    }
}

fn member_name(member: Node<'_>) -> Value {
    Value::bulk(member.name().into_owned())
}

/// Implements `JSON.DEBUG MEMORY key [path]`.
pub(super) fn debug(tx: &mut Tx, args: &mut Args) -> Result {
    args.value()?;
    let size = |node: Node<'_>| Ok(Value::Integer(node.text().len() as i64));
    let (reply, path) = read_optional_path(tx, args, Type::VARIANTS, size)?;
    Ok(reply.unwrap_or(if path.is_legacy { Value::Integer(0) } else { Value::Array(Vec::new()) }))
}

pub(super) fn arrlen(tx: &mut Tx, args: &mut Args) -> Result {
    let length = |array: Node<'_>| Ok(Value::Integer(array.length()));
    let (reply, path) = read_optional_path(tx, args, &[Type::Array], length)?;
    Ok(reply.unwrap_or_else(|| no_key_reply(&path)))
}

pub(super) fn strlen(tx: &mut Tx, args: &mut Args) -> Result {
    let length =
        |node: Node<'_>| Ok(Value::Integer(node.string().unwrap_or_default().len() as i64));
    let (reply, path) = read_optional_path(tx, args, &[Type::String], length)?;
    Ok(reply.unwrap_or_else(|| no_key_reply(&path)))
}

pub(super) fn objlen(tx: &mut Tx, args: &mut Args) -> Result {
    read_objects(tx, args, |object| Value::Integer(object.length()))
}

pub(super) fn objkeys(tx: &mut Tx, args: &mut Args) -> Result {
    read_objects(tx, args, |object| Value::Array(object.children().map(member_name).collect()))
}

fn read_objects(tx: &mut Tx, args: &mut Args, read: fn(Node<'_>) -> Value) -> Result {
    let (reply, path) = read_optional_path(tx, args, &[Type::Object], |object| Ok(read(object)))?;
    Ok(reply.map_or_else(|| no_key_reply(&path), |reply| null_without_match(reply, &path)))
}

/// Executes a read with the arguments `key [path]`. Returns the reply, which may be an error, or
/// `None` if the key does not exist.
fn read_optional_path(
    tx: &mut Tx,
    args: &mut Args,
    expected: &[Type],
    read: impl FnMut(Node<'_>) -> Result,
) -> Result<(Option<Value>, Rc<Path>)> {
    let key = args.value()?;
    let path = Path::next_or_root(tx, args)?;
    if !args.rest().is_empty() {
        return Err(args.wrong_arity().into());
    }

    match inspect(tx, key, |root| read_matches(root, &path, expected, read)) {
        Err(HandlerStop::Reply(error)) => Ok((Some(error), path)),
        reply => Ok((reply?, path)),
    }
}

/// Replaces the error for a legacy path without a match, for the commands that return null instead.
fn null_without_match(reply: Value, path: &Path) -> Value {
    if reply.is_error() && reply == no_match(path) { Value::Null } else { reply }
}
