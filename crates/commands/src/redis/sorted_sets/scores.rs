//! Parses and formats the scores in requests and replies.

use bytes::Bytes;
use flin_data::operation::{Reply, Score};
use flin_resp::Value;

use crate::arguments::from_text;
use crate::errors;
use crate::reply::to_resp;

/// Parses a decimal number or an infinity. Rejects numbers that would underflow to zero or overflow
/// to infinity.
pub(crate) fn parse_score(argument: &[u8]) -> Result<Score, Value> {
    let is_in_range = |score: &Score| {
        let mut mantissa = argument.iter().take_while(|byte| !byte.eq_ignore_ascii_case(&b'e'));
        let is_extreme = score.get() == 0.0 || score.get().is_infinite();
        !(is_extreme && mantissa.any(|byte| matches!(byte, b'1'..=b'9')))
    };
    parse(argument)
        .filter(is_in_range)
        .ok_or(errors::static_error("ERR value is not a valid float"))
}

/// Parses a score that is a range bound. For range bounds, Redis also accepts leading whitespace,
/// underflow and overflow, and an empty string as zero.
pub(super) fn lenient_score(argument: &[u8]) -> Option<Score> {
    if argument.is_empty() { Some(Score::default()) } else { parse(argument.trim_ascii_start()) }
}

fn parse(text: &[u8]) -> Option<Score> {
    Score::new(from_text(text)?)
}

/// Returns the number of members that were added or updated.
pub(crate) fn changed_count(reply: Reply) -> Value {
    let counts = reply.into_array().unwrap_or_default();
    Value::Integer(counts.iter().filter_map(|count| count.to_integer().ok()).sum())
}

/// Converts a score to a RESP double, or to null if there is no score.
pub(super) fn score(score: Option<Score>) -> Value {
    score.map_or(Value::Null, |score| Value::Double(score.get()))
}

/// Converts a member or rank and its score to a flat array, in both RESP2 and RESP3.
pub(super) fn one_with_score(reply: Reply) -> Value {
    if reply == Reply::Nil { Value::NullArray } else { Value::Array(parts(reply)) }
}

/// Returns the member or rank in `reply` followed by its score, or an empty list if nothing was
/// found.
pub(super) fn parts(reply: Reply) -> Vec<Value> {
    match reply.into_parts() {
        Ok([found, its_score]) => vec![to_resp(found), score(Score::from_reply(&its_score))],
        Err(_) => Vec::new(),
    }
}

pub(super) fn list(members: Vec<(Bytes, Score)>, with_scores: bool) -> Value {
    let pairs = members.into_iter().map(pair);
    if with_scores {
        Value::Pairs(pairs.collect())
    } else {
        Value::Array(pairs.map(|(member, _)| member).collect())
    }
}

pub(super) fn pair((member, score): (Bytes, Score)) -> (Value, Value) {
    (Value::Bulk(member), Value::Double(score.get()))
}
