//! The commands that set, delete and clear values of any type.

use ahash::AHashMap;
use bytes::Bytes;
use flin_data::operation::{Condition, JsonWrite, Splice, Write};
use flin_resp::Value;
use jsonpath_rust::parser::model::{Segment, Selector};

use super::budget::{Budget, metered};
use super::document::{inspect, load, no_match, store, update};
use super::edits::{Edits, check_depth, outermost};
use super::node::{Node, Type};
use super::path::Path;
use super::select::select;
use super::text::{Json, write_string};
use crate::errors::{SYNTAX, static_error};
use crate::{Args, Result, Tx};

const NOT_AT_ROOT: Value = static_error("ERR new objects must be created at the root");
const WRONG_STATIC_PATH: Value =
    static_error("ERR wrong static path: only a path of names and indexes can create a member");
pub(super) const OUT_OF_BOUNDS: Value = static_error("ERR index out of bounds");

pub(super) fn set(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let path = Path::parse(tx, args.value()?)?;
    let value = Json::parse(tx, args.value()?)?;
    let condition = parse_set_options(args)?;

    let write = metered(tx, |tx, budget| {
        let document = load(tx, key, budget)?;
        plan_set(document.as_deref(), &path, &value, condition, budget)
    })?;
    store_if_planned(tx, key, write, args.name)
}

fn parse_set_options(args: &mut Args) -> Result<Condition, Value> {
    let mut condition = Condition::Always;
    while let Some(option) = args.option() {
        match (option.as_str(), condition) {
            ("NX", Condition::Always) => condition = Condition::IfAbsent,
            ("XX", Condition::Always) => condition = Condition::IfPresent,
            // This option lets Redis save memory by rounding floats. Flin keeps their precision.
            ("FPHA", _) if ["FP16", "BF16", "FP32", "FP64"].iter().any(|name| args.flag(name)) => {}
            _ => return Err(SYNTAX),
        }
    }
    Ok(condition)
}

pub(super) fn store_if_planned(
    tx: &mut Tx,
    key: &Bytes,
    write: Option<JsonWrite>,
    event: &'static str,
) -> Result {
    match write {
        None => Ok(Value::Null),
        Some(JsonWrite::Edit { splices }) if splices.is_empty() => Ok(Value::OK),
        Some(write) => store(tx, key, write, event).map(|()| Value::OK),
    }
}

/// Returns the write that sets `path` to `value`. Returns `None` if the condition is not met, or if
/// the path has no match and cannot be created.
pub(super) fn plan_set(
    document: Option<&[u8]>,
    path: &Path,
    value: &Json,
    condition: Condition,
    budget: &Budget,
) -> Result<Option<JsonWrite>> {
    let root = document.map(|document| Node::root(document, budget));
    let matches = root.map(|root| select(root, &path.segments)).unwrap_or_default();
    match condition {
        Condition::IfAbsent if !matches.is_empty() => return Ok(None),
        Condition::IfPresent if matches.is_empty() => return Ok(None),
        _ if path.is_root() => return Ok(Some(JsonWrite::Set { text: value.text.clone() })),
        _ => {}
    }

    let root = root.ok_or(NOT_AT_ROOT)?;
    let mut edits = Edits::default();
    if matches.is_empty() && !add_member(root, path, value, &mut edits)? {
        return Ok(None);
    }
    outermost(matches).into_iter().try_for_each(|node| edits.replace(node, value))?;
    Ok(Some(JsonWrite::Edit { splices: edits.into_splices(root)? }))
}

/// Adds the missing member that `path` names. Returns whether its parent is an existing object.
fn add_member(root: Node<'_>, path: &Path, value: &Json, edits: &mut Edits) -> Result<bool, Value> {
    let (last, parent) =
        path.segments.split_last().filter(|_| path.is_static()).ok_or(WRONG_STATIC_PATH)?;
    match (select(root, parent).pop(), last) {
        (Some(parent), Segment::Selector(Selector::Name(name))) if parent.is_object() => {
            check_depth(parent.depth + 1 + value.depth)?;
            let mut member = if parent.has_children() { vec![b','] } else { Vec::new() };
            write_string(name, &mut member);
            member.push(b':');
            member.extend_from_slice(&value.text);
            edits.append(parent, member);
            Ok(true)
        }
        (Some(parent), Segment::Selector(Selector::Index(_))) if parent.is_array() => {
            Err(OUT_OF_BOUNDS)
        }
        _ => Ok(false),
    }
}

/// Implements `JSON.MSET`. All writes are planned before the first one runs, so that an error
/// changes nothing.
pub(super) fn mset(tx: &mut Tx, args: &mut Args) -> Result {
    let (triples, []) = args.rest().as_chunks() else { return Ok(args.wrong_arity()) };
    tx.begin()?;

    let writes = metered(tx, |tx, budget| {
        let mut writes = Vec::with_capacity(triples.len());
        // The text of each document after the writes so far.
        let mut planned: AHashMap<&Bytes, Bytes> = AHashMap::new();
        for [key, path, value] in triples.iter().take_while(|_| !budget.is_exhausted()) {
            let path = Path::parse(tx, path)?;
            let value = Json::parse(tx, value)?;
            let document = match planned.remove(key) {
                Some(document) => Some(document),
                None => load(tx, key, budget)?,
            };

            let document = document.as_deref();
            let write = plan_set(document, &path, &value, Condition::Always, budget)?;
            let write = write.ok_or_else(|| no_match(&path))?;
            let text = write.applied_to(document)?;
            budget.spend(text.len());
            planned.insert(key, text);
            writes.push((key, write));
        }
        Ok(writes)
    })?;

    for (position, (key, write)) in writes.into_iter().enumerate() {
        store(tx, key, write, args.name).map_err(|stop| stop.rollback_if_changed(position > 0))?;
    }
    Ok(Value::OK)
}

/// Implements `JSON.DEL` and `JSON.FORGET`.
pub(super) fn delete(tx: &mut Tx, args: &mut Args) -> Result {
    const EVENT: &str = "json.del";
    let key = args.value()?;
    let path = Path::next_or_root(tx, args)?;
    args.end()?;

    // The number of deleted values, and the splices unless the entire key is deleted.
    let planned = inspect(tx, key, |root| {
        if path.is_root() {
            return Ok((1, None));
        }

        let matches = outermost(select(root, &path.segments));
        let mut edits = Edits::default();
        matches.iter().for_each(|node| edits.remove(*node));
        let splices = edits.into_splices(root)?;

        // As in Redis, a document is deleted along with the last child of its root.
        let is_emptied =
            root.end().checked_add_signed(Splice::growth(&splices)) == Some("{}".len());
        Ok((matches.len(), Some(splices).filter(|_| !is_emptied)))
    })?;

    let Some((count @ 1.., splices)) = planned else { return Ok(Value::Integer(0)) };
    match splices {
        Some(splices) => store(tx, key, JsonWrite::Edit { splices }, EVENT)?,
        None => {
            tx.write(Write::Delete { keys: vec![key.clone()] })?;
            tx.transaction()?.event_log.record(key, EVENT);
        }
    }
    Ok(Value::Integer(count as i64))
}

pub(super) fn clear(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let path = Path::next_or_root(tx, args)?;
    args.end()?;

    update(tx, key, &path, args.name, |matches, edits| {
        let mut count = 0;
        for node in outermost(matches) {
            let cleared = match node.value_type() {
                Type::Array if node.has_children() => "[]",
                Type::Object if node.has_children() => "{}",
                _ if node.number().is_some_and(|number| number.to_f64() != 0.0) => "0",
                _ => continue,
            };
            edits.splice(node.range(), cleared);
            count += 1;
        }
        Ok(Value::Integer(count))
    })
}
