//! Implements `SORT` and `SORT_RO`. They read their input page by page, and keep only the elements
//! that can still be within the `LIMIT`.

use std::cmp::Ordering;
use std::ops::Range;

use bytes::Bytes;
use flin_data::operation::{Kind, ListRead, Read, Refusal, SortedRange, VALUE_BYTES_MAX};
use flin_resp::Value;
use flin_storage::merge::Direction;

use crate::arguments::{from_text, integer};
use crate::errors::{SYNTAX, static_error};
use crate::redis::long_strings::ELEMENT_BYTES;
use crate::redis::pages::{PAGE_ELEMENTS_MAX, Pages};
use crate::redis::steps::{call, kind_of, rename_events};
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

/// An element with its sort key. Elements with equal keys are ordered alphabetically.
type Weighted = (Weight, Bytes);

pub(super) fn sort(tx: &mut Tx, args: &mut Args, may_store: bool) -> Result {
    let key = args.value()?;
    let sort = Sort::parse(args, may_store)?;

    tx.begin()?;
    let elements = sort.select(tx, key)?;
    tx.expect_elements(elements.len() * sort.get.len())?;
    tx.transaction()?.spend(elements.len() * sort.get.len())?;

    let mut values = Vec::new();
    let mut bytes = 0;
    for element in elements {
        for pattern in &sort.get {
            let value = tx.transiently(|tx| value_of(tx, pattern, &element))?;
            let length = value.as_ref().map_or(0, Bytes::len);
            bytes += length;
            if sort.store.is_none() {
                check_size(bytes)?;
            }
            tx.hold(size_of::<Value>() + if pattern == "#" { 0 } else { length })?;
            values.push(value);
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

        let mut length = Value::Integer(0);
        let mut rest = values.into_iter().map(Option::unwrap_or_default);
        while rest.len() > 0 {
            length = call(tx, "rpush", destination, rest.by_ref().take(PAGE_ELEMENTS_MAX))?;
        }
        Ok(length)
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

    /// Returns the elements of the collection at `key` that are within the `LIMIT`, in order.
    fn select(&self, tx: &mut Tx, key: &Bytes) -> Result<Vec<Bytes>> {
        let kind = kind_of(tx, key)?;
        let size = match kind {
            Some(Kind::Set) => tx.set_size(key)?,
            Some(Kind::SortedSet) => tx.sorted_set_size(key)?,
            _ => tx.read(Read::List { key: key.clone(), read: ListRead::Length })?.to_integer()?
                as usize,
        };
        let start = self.offset.min(size);
        let end = self.offset.saturating_add(self.count.unwrap_or(size)).min(size);

        let pages = |ranks: Range<usize>| {
            let ranks = ranks.start as u64..ranks.end as u64;
            match kind {
                Some(Kind::Set) => Pages::of_set(key),
                Some(Kind::SortedSet) => {
                    Pages::of_sorted_set(key, SortedRange::ALL, Direction::Ascending, ranks)
                }
                _ => Pages::of_list(key, ranks),
            }
        };

        // A set has no order of its own, so it is at least sorted alphabetically.
        if self.has_weights() || kind == Some(Kind::Set) {
            tx.expect_elements(size)?;
            tx.transaction()?.spend(size)?;
            let first = self.first(tx, pages(0..size), end)?;
            return Ok(first.into_iter().skip(start).map(|(_, element)| element).collect());
        }

        tx.expect_elements(end - start)?;
        let ranks = if self.is_descending { size - end..size - start } else { start..end };
        let elements = pages(ranks).collect(tx)?.into_iter().map(|(element, _)| element);
        Ok(if self.is_descending { elements.rev().collect() } else { elements.collect() })
    }

    /// Returns whether the elements are sorted. A `BY` pattern without `*` keeps their order.
    fn has_weights(&self) -> bool {
        self.by.as_ref().is_none_or(|pattern| pattern.contains(&b'*'))
    }

    /// Returns the first `count` elements in sort order, and holds them.
    fn first(&self, tx: &mut Tx, mut pages: Pages, count: usize) -> Result<Vec<Weighted>> {
        let mut kept: Vec<Weighted> = Vec::new();
        // An element that is known not to be among the first. Neither is any element after it.
        let mut bound: Option<Weighted> = None;

        while let Some(page) = pages.next(tx)? {
            for (element, _) in page {
                let weighted = (self.weight(tx, &element)?, element);
                if bound.as_ref().is_some_and(|bound| self.compare(&weighted, bound).is_ge()) {
                    continue;
                }

                // Copy the element, because it would keep the other elements of its page.
                let weighted = (weighted.0, Bytes::copy_from_slice(&weighted.1));
                tx.hold(memory_bytes(&weighted))?;
                kept.push(weighted);
                if kept.len() > 2 * count {
                    bound = self.prune(tx, &mut kept, count)?;
                }
            }
        }

        self.prune(tx, &mut kept, count)?;
        kept.sort_unstable_by(|left, right| self.compare(left, right));
        Ok(kept)
    }

    /// Keeps the first `count` elements, and returns the first of those that are dropped.
    fn prune(
        &self,
        tx: &mut Tx,
        kept: &mut Vec<Weighted>,
        count: usize,
    ) -> Result<Option<Weighted>> {
        if kept.len() <= count {
            return Ok(None);
        }
        kept.select_nth_unstable_by(count, |left, right| self.compare(left, right));
        tx.release(kept[count..].iter().map(memory_bytes).sum())?;
        Ok(kept.drain(count..).next())
    }

    fn weight(&self, tx: &mut Tx, element: &Bytes) -> Result<Weight> {
        Ok(match &self.by {
            Some(pattern) if self.has_weights() => {
                let text = tx.transiently(|tx| value_of(tx, pattern, element))?;
                match self.is_alphabetic {
                    true => Weight::Text(text),
                    false => Weight::Number(number(&text.unwrap_or_default())?),
                }
            }
            None if !self.is_alphabetic => Weight::Number(number(element)?),
            _ => Weight::Text(None),
        })
    }

    fn compare(&self, left: &Weighted, right: &Weighted) -> Ordering {
        let order = left.partial_cmp(right).expect("no weight is NaN");
        if self.is_descending { order.reverse() } else { order }
    }
}

fn memory_bytes((weight, element): &Weighted) -> usize {
    let text_bytes = if let Weight::Text(Some(text)) = weight { text.len() } else { 0 };
    size_of::<Weighted>() + text_bytes + element.len()
}

fn number(text: &[u8]) -> Result<f64, Value> {
    let number = if text.is_empty() { Some(0_f64) } else { from_text(text.trim_ascii_start()) };
    number
        .filter(|number| !number.is_nan())
        .ok_or(static_error("ERR One or more scores can't be converted into double"))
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
        Ok(Value::Bulk(value)) => {
            tx.transaction()?.spend(value.len() / ELEMENT_BYTES)?;
            Ok(Some(value))
        }
        Ok(_) => Ok(None),
        Err(HandlerStop::Reply(Value::Error(text))) if text.starts_with("WRONGTYPE") => Ok(None),
        Err(stop) => Err(stop),
    }
}
