//! The commands that search and modify arrays.

use bytes::Bytes;
use flin_resp::Value;

use super::document::{NO_KEY, inspect, read_matches, update_matches};
use super::edits::check_depth;
use super::node::{Node, Type};
use super::path::Path;
use super::text::Json;
use super::writes::OUT_OF_BOUNDS;
use crate::{Args, Result, Tx};

const ARRAYS: &[Type] = &[Type::Array];

pub(super) fn arrindex(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let path = Path::parse(tx, args.value()?)?;
    let value = Json::parse(tx, args.value()?)?;
    let start = integer_or(args, 0)?;
    let stop = integer_or(args, 0)?;
    args.end()?;

    let reply = inspect(tx, key, |root| {
        let wanted = Node::root(&value.text, root.budget);
        read_matches(root, &path, ARRAYS, |array| {
            let length = array.length();
            let start = from_front(start, length).min(length - 1);
            let stop = if stop == 0 { length } else { from_front(stop, length) };

            let mut candidates =
                (0..stop).zip(array.children()).filter(|(index, _)| *index >= start);
            let found = candidates.find(|(_, element)| {
                // Reading the root of a document is not charged.
                root.budget.spend(value.text.len());
                element.equals(wanted)
            });
            Ok(Value::Integer(found.map_or(-1, |(index, _)| index)))
        })
    })?;
    Ok(reply.unwrap_or(NO_KEY))
}

pub(super) fn arrappend(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let path = Path::parse(tx, args.value()?)?;
    insert(tx, args, key, &path, None)
}

pub(super) fn arrinsert(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let path = Path::parse(tx, args.value()?)?;
    let index = args.parse()?;
    insert(tx, args, key, &path, Some(index))
}

/// Inserts the remaining arguments before the element at `index`, or at the end.
fn insert(tx: &mut Tx, args: &Args, key: &Bytes, path: &Path, index: Option<i64>) -> Result {
    let values = args.rest().iter().map(|value| Json::parse(tx, value));
    let values: Vec<_> = values.collect::<Result<_>>()?;
    let depth = values.iter().map(|value| value.depth).max().unwrap_or(0);

    // The values with a comma on both sides. Each array uses the part that it needs.
    let mut text = vec![b','];
    for value in &values {
        text.extend_from_slice(&value.text);
        text.push(b',');
    }
    let text = Bytes::from(text);
    let last_comma = text.len() - 1;

    update_matches(tx, key, path, args.name, ARRAYS, |array, edits| {
        check_depth(array.depth + 1 + depth)?;
        let length = array.length();
        let index = index.unwrap_or(length);

        if index == length {
            edits.append(array, text.slice(usize::from(length == 0)..last_comma));
        } else {
            let next = array.element(index).ok_or(OUT_OF_BOUNDS)?;
            edits.splice(next.start..next.start, text.slice(1..));
        }
        Ok(Value::Integer(length + values.len() as i64))
    })
}

pub(super) fn arrpop(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let path = Path::next_or_root(tx, args)?;
    let index = integer_or(args, -1)?;
    args.end()?;

    update_matches(tx, key, &path, args.name, ARRAYS, |array, edits| {
        let length = array.length();
        let index = from_front(index, length).min(length - 1);
        let Some(element) = array.element(index) else { return Ok(Value::Null) };

        edits.remove(element);
        Ok(Value::Bulk(Bytes::copy_from_slice(element.text())))
    })
}

pub(super) fn arrtrim(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let path = Path::parse(tx, args.value()?)?;
    let (start, stop) = args.parse()?;

    update_matches(tx, key, &path, args.name, ARRAYS, |array, edits| {
        let length = array.length();
        let kept = from_front(start, length)..=from_front(stop, length);

        let mut new_length = 0;
        for (index, element) in (0..).zip(array.children()) {
            if kept.contains(&index) {
                new_length += 1;
            } else {
                edits.remove(element);
            }
        }
        Ok(Value::Integer(new_length))
    })
}

/// Converts an index that may count from the end. An index before the first element becomes 0.
fn from_front(index: i64, length: i64) -> i64 {
    if index < 0 { (index + length).max(0) } else { index }
}

fn integer_or(args: &mut Args, default: i64) -> Result<i64, Value> {
    if args.rest().is_empty() { Ok(default) } else { args.parse() }
}
