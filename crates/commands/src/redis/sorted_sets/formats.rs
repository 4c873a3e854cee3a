//! How replies with scores are written in RESP.

use bytes::Bytes;
use flin_data::operation::{Reply, Score, scored_members};
use flin_resp::commands::Command;
use flin_resp::{Value, format_double};

use crate::reply::{plain, scan_page};

/// The number of members that were added or updated.
pub(crate) fn changed(reply: Reply, _: &'static Command) -> Value {
    Value::Integer(items(reply).filter_map(|count| count.to_integer().ok()).sum())
}

/// A score, or null.
pub(super) fn score(reply: Reply, _: &'static Command) -> Value {
    Score::from_reply(&reply).map_or(Value::Null, |score| Value::Double(score.get()))
}

pub(super) fn scores(reply: Reply, command: &'static Command) -> Value {
    Value::Array(items(reply).map(|item| score(item, command)).collect())
}

pub(super) fn first_score(reply: Reply, command: &'static Command) -> Value {
    items(reply).next().map_or(Value::Null, |item| score(item, command))
}

/// A member or a rank and its score, as a flat array in both protocols.
pub(super) fn one_with_score(reply: Reply, command: &'static Command) -> Value {
    if reply == Reply::Nil {
        return Value::NullArray;
    }
    Value::Array(
        items(reply).zip([plain, score]).map(|(item, format)| format(item, command)).collect(),
    )
}

pub(super) fn members(reply: Reply, _: &'static Command) -> Value {
    list(scored_members(reply), false)
}

pub(super) fn with_scores(reply: Reply, _: &'static Command) -> Value {
    list(scored_members(reply), true)
}

/// An array for each member and its score in both protocols.
pub(super) fn nested(reply: Reply, _: &'static Command) -> Value {
    let pairs = scored_members(reply).into_iter().map(pair);
    Value::Array(pairs.map(|(member, score)| Value::Array(vec![member, score])).collect())
}

/// A page of ZSCAN, whose scores are strings in both protocols.
pub(super) fn page(reply: Reply, _: &'static Command) -> Value {
    let Ok([Reply::Int(cursor), found]) = reply.into_parts() else { return Value::NullArray };
    let texts = |(member, score): (Bytes, Score)| [member, format_double(score.get()).into()];
    scan_page(cursor.unsigned_abs(), scored_members(found).into_iter().flat_map(texts).collect())
}

pub(super) fn page_without_scores(reply: Reply, _: &'static Command) -> Value {
    let Ok([Reply::Int(cursor), found]) = reply.into_parts() else { return Value::NullArray };
    let members = scored_members(found).into_iter().map(|(member, _)| member);
    scan_page(cursor.unsigned_abs(), members.collect())
}

pub(super) fn list(members: Vec<(Bytes, Score)>, with_scores: bool) -> Value {
    let pairs = members.into_iter().map(pair);
    if with_scores {
        Value::Pairs(pairs.collect())
    } else {
        Value::Array(pairs.map(|(member, _)| member).collect())
    }
}

fn pair((member, score): (Bytes, Score)) -> (Value, Value) {
    (Value::Bulk(member), Value::Double(score.get()))
}

fn items(reply: Reply) -> impl Iterator<Item = Reply> {
    reply.into_array().unwrap_or_default().into_iter()
}
