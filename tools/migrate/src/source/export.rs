//! Reads a Flin cluster with `EXPORT`, which lists keys in on-disk order and includes the values of
//! strings.

use std::ops::ControlFlow;
use std::sync::mpsc::sync_channel;
use std::thread;

use bytes::Bytes;
use flin_rdb::commands::reply;
use flin_rdb::{Element, Event, Key, request};
use flin_resp::Value;

use super::scan::{Description, Emit, ReadMode, read_described};
use crate::client::Client;
use crate::error::{Error, Result};
use crate::threads::{join, root_cause};

#[derive(Default)]
struct Page {
    /// The name, expiry and value of each string.
    strings: Vec<(Bytes, Option<i64>, Bytes)>,
    collections: Vec<Description>,
}

/// Returns whether `EXPORT` can be used. It has no patterns, and the user may lack permission to
/// run it.
pub(super) fn is_available(client: &mut Client) -> Result<bool> {
    Ok(client.endpoint.selection.patterns().is_empty()
        && client.is_flin()?
        && !client.call(0, request!["EXPORT", "0"])?.is_error())
}

/// Emits all keys, while a background thread prefetches the next page.
pub(super) fn read_all(client: &mut Client, mode: ReadMode, emit: Emit<'_>) -> Result {
    let (sender, pages) = sync_channel(1);
    let mut fetching = Client::lazy(&client.endpoint);
    let request = |cursor: Bytes| request!["EXPORT", cursor];
    let send = move |_: &mut Client, database, page| {
        sender.send((database, page)).map(ControlFlow::Continue).map_err(|_| Error::Aborted)
    };

    thread::scope(|scope| {
        let fetcher = scope.spawn(move || fetching.walk(request, parse, send));
        let emitted = pages.into_iter().try_for_each(|(database, page)| {
            for (name, expiry_ms, value) in page.strings {
                let key = Event::Key(Key { database, name, expiry_ms });
                let value = Event::Element(Element::String(value));
                [key, value, Event::EndOfKey].into_iter().try_for_each(&mut *emit)?;
            }
            read_described(client, database, page.collections, mode, emit)
        });
        root_cause([join(fetcher), emitted]).map(drop)
    })
}

fn parse(reply: Value) -> Option<(Bytes, Page)> {
    let [cursor, keys] = reply::tuple(reply)?;
    let mut page = Page::default();
    for key in reply::items(keys)? {
        let [name, kind, expiry, bytes, value] = reply::tuple(key)?;
        let name = reply::string(name)?;
        if let Value::Bulk(value) = value {
            let expiry_ms = reply::unsigned(expiry).map(u64::cast_signed);
            page.strings.push((name, expiry_ms, value));
        } else {
            let kind = reply::string(kind)?.escape_ascii().to_string();
            page.collections.push(Description { name, kind, bytes: reply::unsigned(bytes)? });
        }
    }
    Some((reply::string(cursor)?, page))
}
