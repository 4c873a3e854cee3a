//! SORT and SORT_RO.

use std::cmp::Ordering;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{Kind, REPLY_BYTES_MAX, Refusal};
use flin_resp::Value;

use super::arguments::{Options, integer};
use super::steps::{call, kind_of, rename_events, strings};
use super::{Plan, atomic};
use crate::errors::{SYNTAX, constant};
use crate::transaction::atomic::{Atomic, Stop};
use crate::transaction::optimistic::{Interrupt, Scheduling};

/// A request; its keys are without the prefix of their database.
#[derive(Default)]
struct Sort {
    key: Bytes,
    by: Option<Bytes>,
    get: Vec<Bytes>,
    store: Option<Bytes>,
    offset: usize,
    count: Option<usize>,
    is_descending: bool,
    is_alphabetic: bool,
}

/// What an element is ordered by.
#[derive(PartialEq, PartialOrd)]
enum Weight {
    Number(f64),
    Text(Option<Bytes>),
}

/// `key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC|DESC] [ALPHA] [STORE destination]`
pub(super) fn plan(arguments: &[Bytes], may_store: bool) -> Result<Plan, Value> {
    let mut sort = Sort { key: Database::split(&arguments[0]).1, ..Sort::default() };
    let mut options = Options::new(&arguments[1..]);
    while let Some(name) = options.name() {
        match name.as_str() {
            "ALPHA" => sort.is_alphabetic = true,
            "ASC" | "DESC" => sort.is_descending = name == "DESC",
            "BY" => sort.by = Some(options.value()?.clone()),
            "GET" => sort.get.push(options.value()?.clone()),
            "LIMIT" => {
                let (offset, count) = (options.value()?, options.value()?);
                sort.offset = integer(offset)?.try_into().unwrap_or(0);
                sort.count = integer(count)?.try_into().ok();
            }
            "STORE" if may_store => sort.store = Some(options.value()?.clone()),
            _ => return Err(SYNTAX),
        }
    }
    if sort.get.is_empty() {
        sort.get.push("#".into());
    }
    Ok(atomic(move |atomic| sort.run(atomic)))
}

impl Sort {
    fn run(&self, atomic: &mut Atomic<'_, '_>) -> Result<Value, Stop> {
        if atomic.scheduling != Scheduling::Alone {
            return Err(Stop::Interrupted(Interrupt::Slow));
        }
        let mut elements = self.elements(atomic)?;
        if self.by.as_ref().is_none_or(|pattern| pattern.contains(&b'*')) {
            elements = self.sorted(atomic, elements)?;
        }
        if self.is_descending {
            elements.reverse();
        }
        let (mut values, mut bytes) = (Vec::new(), 0);
        for element in elements.iter().skip(self.offset).take(self.count.unwrap_or(usize::MAX)) {
            for pattern in &self.get {
                values.push(look_up(atomic, pattern, element, &mut bytes)?);
            }
        }
        let Some(destination) = &self.store else {
            let value = |value: Option<Bytes>| value.map_or(Value::Null, Value::Bulk);
            return Ok(Value::Array(values.into_iter().map(value).collect()));
        };
        let key = atomic.database.key(destination);
        let event = if values.is_empty() { "del" } else { "sortstore" };
        rename_events(atomic, &[(&key, event)], |atomic| {
            call(atomic, "del", destination, [])?;
            if values.is_empty() {
                return Ok(Value::Integer(0));
            }
            call(atomic, "rpush", destination, values.into_iter().map(Option::unwrap_or_default))
        })
    }

    /// In their own order; those of a set alphabetically.
    fn elements(&self, atomic: &mut Atomic<'_, '_>) -> Result<Vec<Bytes>, Stop> {
        let (key, all) = (atomic.database.key(&self.key), ["0".into(), "-1".into()]);
        Ok(match kind_of(atomic, &key)? {
            Some(Kind::Set) => {
                let mut members = strings(call(atomic, "smembers", &self.key, [])?);
                members.sort_unstable();
                members
            }
            Some(Kind::SortedSet) => strings(call(atomic, "zrange", &self.key, all)?),
            _ => strings(call(atomic, "lrange", &self.key, all)?),
        })
    }

    fn sorted(
        &self,
        atomic: &mut Atomic<'_, '_>,
        elements: Vec<Bytes>,
    ) -> Result<Vec<Bytes>, Stop> {
        let (mut weighted, mut bytes) = (Vec::with_capacity(elements.len()), 0);
        for element in elements {
            let text = look_up(atomic, self.by.as_deref().unwrap_or(b"#"), &element, &mut bytes)?;
            let weight = match self.is_alphabetic {
                true => Weight::Text(text),
                false => Weight::Number(number(&text.unwrap_or_default())?),
            };
            weighted.push((weight, element));
        }
        weighted.sort_by(|one, other| one.partial_cmp(other).unwrap_or(Ordering::Equal));
        Ok(weighted.into_iter().map(|(_, element)| element).collect())
    }
}

fn number(text: &[u8]) -> Result<f64, Value> {
    let number: Option<f64> = match text {
        [] => Some(0.0),
        text => str::from_utf8(text.trim_ascii_start()).ok().and_then(|text| text.parse().ok()),
    };
    number
        .filter(|number| !number.is_nan())
        .ok_or(constant("ERR One or more scores can't be converted into double"))
}

/// As [`value_of`], and keeps the total of `bytes` within the limit of a reply.
fn look_up(
    atomic: &mut Atomic<'_, '_>,
    pattern: &[u8],
    element: &Bytes,
    bytes: &mut usize,
) -> Result<Option<Bytes>, Stop> {
    let value = value_of(atomic, pattern, element)?;
    *bytes += size_of::<Value>() + value.as_ref().map_or(0, Bytes::len);
    if *bytes > REPLY_BYTES_MAX { Err(Refusal::ReplyTooLarge.into()) } else { Ok(value) }
}

/// What a pattern names: `#` the element, `key*` a string, `key*->field` a field of a hash.
fn value_of(
    atomic: &mut Atomic<'_, '_>,
    pattern: &[u8],
    element: &Bytes,
) -> Result<Option<Bytes>, Stop> {
    let Some(star) = pattern.iter().position(|byte| *byte == b'*') else {
        return Ok((pattern == b"#").then(|| element.clone()));
    };
    let key = |suffix: &[u8]| Bytes::from([&pattern[..star], element, suffix].concat());
    let rest = &pattern[star + 1..];
    let reply = match rest.windows(3).position(|bytes| bytes.starts_with(b"->")) {
        Some(at) => call(atomic, "hget", &key(&rest[..at]), [rest[at + 2..].to_vec().into()]),
        None => call(atomic, "get", &key(rest), []),
    };
    match reply {
        Ok(Value::Bulk(value)) => Ok(Some(value)),
        Ok(_) | Err(Stop::Reply(_)) => Ok(None),
        Err(stop) => Err(stop),
    }
}
