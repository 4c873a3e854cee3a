//! The model of a list.

use bytes::Bytes;
use flin_data::operation::{End, ListRead, ListWrite, Refusal, Reply};

use super::Outcome;

/// Returns the index range from `start` to `stop`, where negative indexes count from the end.
fn span(length: usize, start: i64, stop: i64) -> std::ops::Range<usize> {
    let length = length as i128;
    let from_front = |at: i64| if at < 0 { i128::from(at) + length } else { i128::from(at) };
    let start = from_front(start).max(0);
    let end = (from_front(stop) + 1).min(length);
    if start < end { start as usize..end as usize } else { 0..0 }
}

pub(super) fn change_list(values: &mut Vec<Bytes>, write: &ListWrite) -> Outcome {
    Ok(match write {
        ListWrite::Push { values: new, end, if_present } => {
            if !(*if_present && values.is_empty()) {
                for value in new {
                    values.insert(if *end == End::Front { 0 } else { values.len() }, value.clone());
                }
            }
            Reply::Int(values.len() as i64)
        }
        ListWrite::Pop { .. } if values.is_empty() => Reply::Nil,
        ListWrite::Pop { count, end } => {
            let mut popped = Vec::new();
            while popped.len() < *count as usize && !values.is_empty() {
                let at = if *end == End::Front { 0 } else { values.len() - 1 };
                popped.push(Reply::Bytes(values.remove(at)));
            }
            Reply::Array(popped)
        }
        ListWrite::Remove { count, value } => {
            let before = values.len();
            for _ in 0..if *count == 0 { u64::MAX } else { count.unsigned_abs() } {
                let at = match *count < 0 {
                    true => values.iter().rposition(|candidate| candidate == value),
                    false => values.iter().position(|candidate| candidate == value),
                };
                let Some(at) = at else { break };
                values.remove(at);
            }
            Reply::Int((before - values.len()) as i64)
        }
        ListWrite::Set { index, value } => {
            let at = span(values.len(), *index, *index);
            if values.is_empty() {
                return Err(Refusal::NoSuchKey);
            }
            *values[at].first_mut().ok_or(Refusal::IndexOutOfRange)? = value.clone();
            Reply::Ok
        }
        ListWrite::Insert { .. } if values.is_empty() => Reply::Int(0),
        ListWrite::Insert { pivot, value, before } => {
            let Some(at) = values.iter().position(|candidate| candidate == pivot) else {
                return Ok(Reply::Int(-1));
            };
            values.insert(at + usize::from(!before), value.clone());
            Reply::Int(values.len() as i64)
        }
        ListWrite::Trim { start, stop } => {
            *values = values[span(values.len(), *start, *stop)].to_vec();
            Reply::Ok
        }
        ListWrite::Move { .. } => panic!("a move involves two lists"),
    })
}

pub(super) fn query_list(values: &[Bytes], read: &ListRead) -> Reply {
    match read {
        ListRead::Length => Reply::Int(values.len() as i64),
        ListRead::Get { index } => {
            Reply::from_value(values[span(values.len(), *index, *index)].first().cloned())
        }
        ListRead::Find { value, from, skip, count, within } => {
            let mut indexes: Vec<usize> = (0..values.len()).collect();
            if *from == End::Back {
                indexes.reverse();
            }
            indexes.truncate(*within as usize);
            indexes.retain(|index| values[*index] == *value);
            let found = indexes.into_iter().skip(*skip as usize).take(*count as usize);
            Reply::Array(found.map(|index| Reply::Int(index as i64)).collect())
        }
        ListRead::Range { start, stop } => {
            let values = &values[span(values.len(), *start, *stop)];
            Reply::Array(values.iter().cloned().map(Reply::Bytes).collect())
        }
    }
}
