//! Reads a Flin cluster with `EXPORT`, which lists keys in the order of its disks and includes the values of strings.

use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

use bytes::Bytes;
use flin_rdb::commands::reply;
use flin_rdb::{Element, Event, Key, request};
use flin_resp::Value;

use super::scan::{Description, Emit, read_described};
use crate::client::Client;
use crate::error::{Error, join, root_cause};

#[derive(Default)]
struct Page {
    database: u64,
    strings: Vec<(Key, Bytes)>,
    collections: Vec<Description>,
}

/// Version 0.1.0 does not have the command, and a user may lack the right to it.
pub(super) fn is_available(client: &mut Client) -> Result<bool, Error> {
    Ok(client.is_flin()? && !client.call(0, request!["EXPORT", "0"])?.is_error())
}

/// Emits all keys. A thread fetches the next page meanwhile.
pub(super) fn read_all(client: &mut Client, emit: Emit<'_>) -> Result<(), Error> {
    let (sender, pages) = sync_channel(1);
    let fetching = Client::lazy(&client.endpoint);
    thread::scope(|scope| {
        let fetcher = scope.spawn(|| fetch(fetching, sender));
        let emitted = pages.into_iter().try_for_each(|page: Page| {
            for (key, value) in page.strings {
                let value = Event::Element(Element::String(value));
                [Event::Key(key), value, Event::EndOfKey].into_iter().try_for_each(&mut *emit)?;
            }
            read_described(client, page.database, page.collections, emit)
        });
        root_cause([join(fetcher), emitted])
    })
}

fn fetch(mut client: Client, pages: SyncSender<Page>) -> Result<(), Error> {
    for database in client.databases()? {
        let mut next = Some(Bytes::from("0"));
        while let Some(cursor) = next {
            let parse = |reply| parse(database, reply);
            let (cursor, page) = client.query(database, request!["EXPORT", cursor], parse)?;
            pages.send(page).map_err(|_| Error::Aborted)?;
            next = Some(cursor).filter(|cursor| cursor != "0");
        }
    }
    Ok(())
}

fn parse(database: u64, reply: Value) -> Option<(Bytes, Page)> {
    let ([cursor, keys], mut page) = (reply::tuple(reply)?, Page { database, ..Page::default() });
    for key in reply::items(keys)? {
        let [name, kind, expiry, bytes, value] = reply::tuple(key)?;
        let name = reply::string(name)?;
        if let Value::Bulk(value) = value {
            let expiry_ms = reply::unsigned(expiry).map(u64::cast_signed);
            page.strings.push((Key { database, name, expiry_ms }, value));
        } else {
            let kind = reply::string(kind)?.escape_ascii().to_string();
            page.collections.push(Description { name, kind, bytes: reply::unsigned(bytes)? });
        }
    }
    Some((reply::string(cursor)?, page))
}
