//! Loads and stores documents, and shapes the replies of commands that act on each match of a path.

use ahash::AHashSet;
use bytes::Bytes;
use flin_data::operation::{JsonWrite, Read, Reply, Write};
use flin_resp::Value;

use super::budget::{Budget, metered};
use super::edits::Edits;
use super::node::{Node, Type};
use super::path::Path;
use super::select::select;
use crate::errors::{quoted, static_error};
use crate::reply::check_size;
use crate::{Result, Tx};

pub(super) const NO_KEY: Value =
    static_error("ERR could not perform this operation on a key that doesn't exist");

/// Returns the text of the document at `key`, and raises the `budget` to match its size.
pub(super) fn load(tx: &mut Tx, key: &Bytes, budget: &Budget) -> Result<Option<Bytes>> {
    let Reply::Bytes(text) = tx.read(Read::Json { key: key.clone() })? else { return Ok(None) };
    budget.add_input(text.len());
    Ok(Some(text))
}

/// Executes `write`, and records `event` as its keyspace event.
pub(super) fn store(tx: &mut Tx, key: &Bytes, write: JsonWrite, event: &'static str) -> Result<()> {
    tx.write(Write::Json { key: key.clone(), write })?;
    tx.transaction()?.event_log.record(key, event);
    Ok(())
}

/// Calls `read` with the root of the document at `key`. Returns `None` if the key does not exist.
pub(super) fn inspect<T>(
    tx: &mut Tx,
    key: &Bytes,
    read: impl FnOnce(Node<'_>) -> Result<T>,
) -> Result<Option<T>> {
    metered(tx, |tx, budget| {
        let text = load(tx, key, budget)?;
        text.map(|text| read(Node::root(&text, budget))).transpose()
    })
}

/// Calls `change` with the distinct matches of `path`, and stores its edits unless it fails. The
/// key must exist.
pub(super) fn update(
    tx: &mut Tx,
    key: &Bytes,
    path: &Path,
    event: &'static str,
    change: impl FnOnce(Vec<Node<'_>>, &mut Edits) -> Result,
) -> Result {
    let planned = inspect(tx, key, |root| {
        let mut matches = select(root, &path.segments);
        if matches.len() > 1 {
            let mut starts = AHashSet::new();
            matches.retain(|node| starts.insert(node.start));
        }

        let mut edits = Edits::default();
        let reply = change(matches, &mut edits)?;
        Ok((reply, edits.into_splices(root)?))
    })?;

    let (reply, splices) = planned.ok_or(NO_KEY)?;
    if !splices.is_empty() {
        store(tx, key, JsonWrite::Edit { splices }, event)?;
    }
    Ok(reply)
}

/// Builds the reply of a read that applies to values of the `expected` types. For a JSONPath, this
/// is an array with one reply per match. A legacy path uses only its first match.
pub(super) fn read_matches(
    root: Node<'_>,
    path: &Path,
    expected: &[Type],
    read: impl FnMut(Node<'_>) -> Result,
) -> Result {
    let mut matches = select(root, &path.segments);
    if path.is_legacy {
        matches.truncate(1);
    }
    apply_to_matches(matches, path, expected, read)
}

/// Applies `change` to each match that has one of the `expected` types, and builds the reply like
/// [`read_matches`]. A legacy path changes all such matches too, but replies only for the last one.
pub(super) fn update_matches(
    tx: &mut Tx,
    key: &Bytes,
    path: &Path,
    event: &'static str,
    expected: &[Type],
    mut change: impl FnMut(Node<'_>, &mut Edits) -> Result,
) -> Result {
    update(tx, key, path, event, |matches, edits| {
        apply_to_matches(matches, path, expected, |node| change(node, edits))
    })
}

fn apply_to_matches(
    matches: Vec<Node<'_>>,
    path: &Path,
    expected: &[Type],
    mut apply: impl FnMut(Node<'_>) -> Result,
) -> Result {
    let mut replies = Vec::with_capacity(matches.len());
    let mut reply_bytes = 0;
    for node in matches.iter().take_while(|node| !node.budget.is_exhausted()) {
        if expected.contains(&node.value_type()) {
            let reply = apply(*node)?;
            reply_bytes += reply.approximate_bytes();
            check_size(reply_bytes)?;
            replies.push(reply);
        } else if !path.is_legacy {
            replies.push(Value::Null);
        }
    }

    if !path.is_legacy {
        return Ok(Value::Array(replies));
    }
    replies.pop().ok_or_else(|| match matches.first() {
        Some(node) => wrong_type(expected[0], node.value_type()).into(),
        None => no_match(path).into(),
    })
}

/// Returns the reply of a read if its key does not exist.
pub(super) fn no_key_reply(path: &Path) -> Value {
    if path.is_legacy { Value::Null } else { NO_KEY }
}

/// Returns the error for a legacy path without a match.
pub(super) fn no_match(path: &Path) -> Value {
    Value::error(format!("ERR Path {} does not exist", quoted(path.text.as_bytes())))
}

fn wrong_type(expected: Type, found: Type) -> Value {
    let [expected, found] = [expected, found].map(<&str>::from);
    Value::error(format!(
        "WRONGTYPE wrong type of path value - expected {expected} but found {found}"
    ))
}
