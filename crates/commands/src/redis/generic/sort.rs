//! Implements `SORT` and `SORT_RO`.

use std::cmp::Ordering;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{Kind, Refusal, VALUE_BYTES_MAX};
use flin_resp::Value;

use crate::arguments::{from_text, integer};
use crate::errors::{SYNTAX, static_error};
use crate::redis::steps::{call, kind_of, rename_events, strings};
use crate::reply::check_size;
use crate::{Args, HandlerStop, Result, Tx};

/// The options of a `SORT` request. The keys in them have no database prefix.
#[derive(Default)]
struct Sort {
    by: Option<Bytes>,
    get: Vec<Bytes>,
    store: Option<Bytes>,
    offset: usize,
    count: Option<usize>,
    is_descending: bool,
    is_alphabetic: bool,
}

/// The sort key of an element.
#[derive(PartialEq, PartialOrd)]
enum Weight {
    Number(f64),
    Text(Option<Bytes>),
}

pub(super) fn sort(tx: &mut Tx, args: &mut Args, may_store: bool) -> Result {
    let key = args.value()?;
    let sort = Sort::parse(args, may_store)?;

    tx.begin()?;
    tx.require_own_thread()?;
    let mut elements = elements(tx, key)?;
    if sort.by.as_ref().is_none_or(|pattern| pattern.contains(&b'*')) {
        elements = sort.sorted(tx, elements)?;
    }
    if sort.is_descending {
        elements.reverse();
    }

    let mut values = Vec::new();
    let mut bytes = 0;
    for element in elements.iter().skip(sort.offset).take(sort.count.unwrap_or(usize::MAX)) {
        for pattern in &sort.get {
            values.push(look_up(tx, pattern, element, &mut bytes)?);
        }
    }

    let Some(destination) = &sort.store else {
        let value = |value: Option<Bytes>| value.map_or(Value::Null, Value::Bulk);
        return Ok(Value::Array(values.into_iter().map(value).collect()));
    };

    // A bitmap can be too long for a list element. Check this up front, because the destination is
    // deleted before the push.
    if values.iter().flatten().any(|value| value.len() > VALUE_BYTES_MAX) {
        return Err(Refusal::ValueTooLong.into());
    }

    let key = tx.database.key(destination);
    let event = if values.is_empty() { "del" } else { "sortstore" };
    rename_events(tx, &[(&key, event)], |tx| {
        call(tx, "del", destination, [])?;
        if values.is_empty() {
            return Ok(Value::Integer(0));
        }
        call(tx, "rpush", destination, values.into_iter().map(Option::unwrap_or_default))
    })
}

/// Returns the elements of the collection at `key` in its natural order. The members of a set are
/// sorted alphabetically.
fn elements(tx: &mut Tx, key: &Bytes) -> Result<Vec<Bytes>> {
    let name = Database::split(key).1;
    let all = ["0".into(), "-1".into()];
    Ok(match kind_of(tx, key)? {
        Some(Kind::Set) => {
            let mut members = strings(call(tx, "smembers", &name, [])?);
            members.sort_unstable();
            members
        }
        Some(Kind::SortedSet) => strings(call(tx, "zrange", &name, all)?),
        _ => strings(call(tx, "lrange", &name, all)?),
    })
}

impl Sort {
    fn parse(args: &mut Args, may_store: bool) -> Result<Self, Value> {
        let mut sort = Sort::default();
        while let Some(name) = args.option() {
            match name.as_str() {
                "ALPHA" => sort.is_alphabetic = true,
                "ASC" | "DESC" => sort.is_descending = name == "DESC",
                "BY" => sort.by = Some(args.parse()?),
                "GET" => sort.get.push(args.parse()?),
                "LIMIT" => {
                    let offset = args.value()?;
                    let count = args.value()?;
                    sort.offset = integer(offset)?.try_into().unwrap_or(0);
                    sort.count = integer(count)?.try_into().ok();
                }
                "STORE" if may_store => sort.store = Some(args.parse()?),
                _ => return Err(SYNTAX),
            }
        }

        if sort.get.is_empty() {
            sort.get.push("#".into());
        }
        Ok(sort)
    }

    fn sorted(&self, tx: &mut Tx, elements: Vec<Bytes>) -> Result<Vec<Bytes>> {
        let mut weighted = Vec::with_capacity(elements.len());
        let mut bytes = 0;
        for element in elements {
            let text = look_up(tx, self.by.as_deref().unwrap_or(b"#"), &element, &mut bytes)?;
            let weight = match self.is_alphabetic {
                true => Weight::Text(text),
                false => Weight::Number(number(&text.unwrap_or_default())?),
            };
            weighted.push((weight, element));
        }

        weighted.sort_by(|left, right| left.partial_cmp(right).unwrap_or(Ordering::Equal));
        Ok(weighted.into_iter().map(|(_, element)| element).collect())
    }
}

fn number(text: &[u8]) -> Result<f64, Value> {
    let number = if text.is_empty() { Some(0_f64) } else { from_text(text.trim_ascii_start()) };
    number
        .filter(|number| !number.is_nan())
        .ok_or(static_error("ERR One or more scores can't be converted into double"))
}

/// Looks up a value with [`value_of`] and adds its size to `bytes`. Fails if the total exceeds the
/// reply limit.
fn look_up(
    tx: &mut Tx,
    pattern: &[u8],
    element: &Bytes,
    bytes: &mut usize,
) -> Result<Option<Bytes>> {
    let value = value_of(tx, pattern, element)?;
    *bytes += size_of::<Value>() + value.as_ref().map_or(0, Bytes::len);
    check_size(*bytes)?;
    Ok(value)
}

/// Returns the value that `pattern` refers to for `element`. `#` is the element itself, `key*` is a
/// string, and `key*->field` is a hash field.
fn value_of(tx: &mut Tx, pattern: &[u8], element: &Bytes) -> Result<Option<Bytes>> {
    let Some(star) = pattern.iter().position(|byte| *byte == b'*') else {
        return Ok((pattern == b"#").then(|| element.clone()));
    };

    let key = |suffix: &[u8]| Bytes::from([&pattern[..star], element, suffix].concat());
    let rest = &pattern[star + 1..];
    let reply = match rest.windows(3).position(|bytes| bytes.starts_with(b"->")) {
        Some(at) => call(tx, "hget", &key(&rest[..at]), [rest[at + 2..].to_vec().into()]),
        None => call(tx, "get", &key(rest), []),
    };

    match reply {
        Ok(Value::Bulk(value)) => Ok(Some(value)),
        Ok(_) | Err(HandlerStop::Reply(_)) => Ok(None),
        Err(stop) => Err(stop),
    }
}
