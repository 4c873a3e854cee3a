//! Reports the parts of a Flin stream that Redis cannot store: its limits, and the keys of its
//! entries.

use bytes::Bytes;
use flin_rdb::commands::{Request, reply};
use flin_rdb::{Event, request};
use flin_resp::Value;

use super::scan::{Description, Emit};
use crate::error::Result;
use crate::monitor::key_name;

/// The number of entries to ask for. Flin returns fewer if they are large.
const PAGE_ENTRIES: u64 = 1_000;

/// A function that sends requests to the database that holds the streams.
type Source<'a> = &'a mut dyn FnMut(&[Request]) -> Result<Vec<Value>>;

/// What a page of `T.FETCH` reveals about a stream.
enum Page {
    HasKeys,
    /// No entry up to this id has a key.
    EndsAt(Bytes),
    Empty,
}

/// Emits what a copy of the streams among `keys` lacks. The events belong to no key, because the
/// rest of each stream is copied and compared.
pub(crate) fn report(
    source: Source<'_>,
    database: u64,
    keys: &[Description],
    emit: Emit<'_>,
) -> Result {
    let streams: Vec<_> = keys.iter().filter(|key| key.kind == "stream").collect();
    let mut requests = Vec::new();
    for stream in &streams {
        requests.push(request!["T.CONFIG", stream.name]);
        requests.push(fetch(&stream.name, "0".into()));
    }
    let replies = source(&requests)?;

    for (stream, [limits, first_page]) in streams.iter().zip(replies.as_chunks().0) {
        let name = key_name(database, &stream.name);
        if let Value::Error(reason) = limits {
            emit(Event::Unsupported(format!("the limits of streams, if they have any: {reason}")))?;
        } else if let Some(limits) = limits_in_use(limits.clone()) {
            emit(Event::Unsupported(format!("{name}: only its limits ({limits})")))?;
        }

        if let Value::Error(reason) = first_page {
            emit(Event::Unsupported(format!("the keys of entries, if they have any: {reason}")))?;
        } else if has_keys(source, stream, first_page.clone())? {
            let what = "only the keys of its entries, and any deletion markers";
            emit(Event::Unsupported(format!("{name}: {what}")))?;
        }
    }
    Ok(())
}

/// Lists the limits in a reply to `T.CONFIG` that are not 0, or returns `None` if there are none.
fn limits_in_use(limits: Value) -> Option<String> {
    let mut in_use = Vec::new();
    for [name, value] in reply::items(limits)?.as_chunks().0 {
        if let Value::Integer(value @ 1..) = value {
            in_use.push(format!("{} {value}", reply::string(name.clone())?.escape_ascii()));
        }
    }
    (!in_use.is_empty()).then(|| in_use.join(", "))
}

/// Reads a stream until it finds an entry with a key.
fn has_keys(source: Source<'_>, stream: &Description, first: Value) -> Result<bool> {
    let mut page = parse_page(first).unwrap_or(Page::Empty);
    while let Page::EndsAt(last) = page {
        let reply = source(&[fetch(&stream.name, last)])?.remove(0);
        page = parse_page(reply).unwrap_or(Page::Empty);
    }
    Ok(matches!(page, Page::HasKeys))
}

fn fetch(stream: &Bytes, after: Bytes) -> Request {
    request!["T.FETCH", stream, after, "COUNT", PAGE_ENTRIES]
}

fn parse_page(page: Value) -> Option<Page> {
    let mut found = Page::Empty;
    for entry in reply::items(page).unwrap_or_default() {
        let [id, key, _] = reply::tuple(entry)?;
        if key != Value::Null {
            return Some(Page::HasKeys);
        }
        found = Page::EndsAt(reply::string(id)?);
    }
    Some(found)
}
