//! Reads a value page by page.

use std::collections::BTreeMap;

use bytes::Bytes;
use flin_resp::Value;

use super::reply::{field, items, list, scan_page, string, tuple, unsigned};
use super::request::Request;
use crate::element::{Consumer, ConsumerGroup, Element, EntryId, PendingEntry, StreamState};
use crate::format::{JSON_TYPE, parse_number};
use crate::request;

/// The number of elements in the first page. It is small enough that the page fits in a reply even
/// if every element has the maximum size.
const FIRST_PAGE_ELEMENTS: usize = 3;
const PAGE_ELEMENTS_MAX: usize = 1_000;
const PAGE_BYTES_TARGET: usize = 1 << 20;
/// The error with which Flin rejects a page that does not fit in a reply.
const REPLY_TOO_LARGE: &str = "ERR reply exceeds maximum allowed size";

/// The server that holds a value, combined with the receiver of the value's elements.
pub trait ValueSource {
    /// The error type that aborts reading.
    type Error;

    /// Executes a request. If the command fails, its error is returned as a reply.
    fn call(&mut self, request: Request) -> Result<Value, Self::Error>;

    /// Receives the next element.
    fn emit(&mut self, element: Element) -> Result<(), Self::Error>;

    /// Creates the error for an unreadable value from the text of an error reply.
    fn unreadable(reason: String) -> Self::Error;

    /// Returns the current Unix time in milliseconds.
    fn now_ms(&self) -> u64;

    /// Returns whether the value has expiring fields, if that is known without querying each field.
    fn has_expiring_fields(&self) -> Option<bool> {
        None
    }
}

/// Reads a value. Unless the reader runs inside a transaction, the pages reflect different points
/// in time.
#[derive(Debug)]
pub struct ValueReader<'a, S> {
    source: &'a mut S,
    key: Bytes,
    page_elements: usize,
}

impl<'a, S: ValueSource> ValueReader<'a, S> {
    /// Emits the elements of `key`. `kind` is the key's type, as returned by `TYPE`.
    ///
    /// # Errors
    /// Returns any error from `source`.
    pub fn read(source: &'a mut S, key: Bytes, kind: &str) -> Result<(), S::Error> {
        let mut reader = Self { source, key, page_elements: FIRST_PAGE_ELEMENTS };
        match kind {
            "string" => {
                let value = reader.query(request!["GET", reader.key], string)?;
                reader.source.emit(Element::String(value))
            }
            JSON_TYPE => {
                let text = reader.query(request!["JSON.GET", reader.key, "."], string)?;
                reader.source.emit(Element::Json(text))
            }
            "list" => reader.list(),
            "set" => reader.scan("SSCAN", |reader, members| {
                members.into_iter().try_for_each(|item| reader.source.emit(Element::Member(item)))
            }),
            "zset" => reader.scan("ZSCAN", Self::scored_members),
            "hash" => reader.hash(),
            "stream" => reader.stream(),
            _ => Err(S::unreadable(format!("ERR the type {kind} has no counterpart"))),
        }
    }

    /// Reads a list. Consecutive pages overlap by one item, to detect whether pushes or pops have
    /// shifted the items in the meantime.
    fn list(&mut self) -> Result<(), S::Error> {
        let mut start = 0;
        let mut last = None;
        loop {
            let overlap = usize::from(last.is_some());
            let mut end = start;
            let range = |key: &Bytes, count: usize| {
                end = start + count;
                request!["LRANGE", key, start - overlap, end - 1]
            };
            let page = self.page(range, |page| list(page, string))?;
            if last.is_some() && page.first() != last.as_ref() {
                return Err(S::unreadable("ERR the list changed while it was read".to_owned()));
            }

            start = start + page.len() - overlap;
            last = page.last().cloned();
            let mut items = page.into_iter().skip(overlap);
            items.try_for_each(|item| self.source.emit(Element::Item(item)))?;
            if start < end {
                return Ok(());
            }
        }
    }

    fn scored_members(&mut self, page: Vec<Bytes>) -> Result<(), S::Error> {
        page.as_chunks().0.iter().try_for_each(|[member, score]| {
            let score = parse_number(score).ok_or_else(Self::unexpected_reply_error)?;
            self.source.emit(Element::Scored(member.clone(), score))
        })
    }

    fn hash(&mut self) -> Result<(), S::Error> {
        let is_expiring = self.has_expiring_fields()?;
        if is_expiring {
            self.source.emit(Element::ExpiringHash)?;
        }
        self.scan("HSCAN", |reader, page| {
            const NO_SUCH_FIELD: Value = Value::Integer(-2);
            let mut expiries =
                if is_expiring { reader.expiries(&page)? } else { Vec::new() }.into_iter();
            for [name, value] in page.as_chunks().0.iter().cloned() {
                let expiry = expiries.next();
                if expiry != Some(NO_SUCH_FIELD) {
                    let expiry_ms = expiry.and_then(unsigned);
                    reader.source.emit(Element::Field { name, value, expiry_ms })?;
                }
            }
            Ok(())
        })
    }

    fn has_expiring_fields(&mut self) -> Result<bool, S::Error> {
        if let Some(known) = self.source.has_expiring_fields() {
            return Ok(known);
        }

        // Servers that lack this command do not support expiring fields.
        let probe = self.source.call(request!["HPEXPIRETIME", self.key, "FIELDS", "1", ""])?;
        if matches!(probe, Value::Error(error) if error.starts_with("ERR")) {
            return Ok(false);
        }

        let mut found = false;
        self.scan("HSCAN", |reader, page| {
            found = found || reader.expiries(&page)?.into_iter().any(|ms| unsigned(ms).is_some());
            Ok(())
        })?;
        Ok(found)
    }

    fn expiries(&mut self, page: &[Bytes]) -> Result<Vec<Value>, S::Error> {
        let mut request = request!["HPEXPIRETIME", self.key, "FIELDS", page.len() / 2];
        request.extend(page.iter().step_by(2).cloned());
        self.query(request, items)
    }

    fn stream(&mut self) -> Result<(), S::Error> {
        // Read the consumer groups first, so that no group is ahead of the entries that are read
        // later.
        let mut groups =
            self.query(request!["XINFO", "GROUPS", self.key], |all| list(all, group))?;
        for group in &mut groups {
            group.consumers = self.consumers(&group.name)?;
        }

        let state = self.query(request!["XINFO", "STREAM", self.key], stream_state)?;
        let mut next = Some(EntryId::default());
        while let Some(from) = next.take().filter(|from| *from <= state.last_id) {
            let range = |key: &Bytes, count: usize| {
                request!["XRANGE", key, from, state.last_id, "COUNT", count]
            };
            for (id, fields) in self.page(range, |page| list(page, entry))? {
                next = id.0.checked_add(1).map(EntryId);
                // Redis has no entries without fields. In a topic they are deletion markers, which
                // mean nothing without their keys.
                if !fields.is_empty() {
                    self.source.emit(Element::Entry(id, fields))?;
                }
            }
        }

        self.source.emit(Element::StreamState(state))?;
        groups.into_iter().try_for_each(|group| self.source.emit(Element::Group(group)))
    }

    fn consumers(&mut self, group: &Bytes) -> Result<Vec<Consumer>, S::Error> {
        let mut pending = BTreeMap::<Bytes, Vec<PendingEntry>>::new();
        let mut next = Some(EntryId::default());
        while let Some(from) = next.take() {
            let range = request!["XPENDING", self.key, group, from, "+", PAGE_ELEMENTS_MAX];
            let now_ms = self.source.now_ms();
            let rows = self.query(range, |all| list(all, |row| pending_entry(row, now_ms)))?;
            for (name, entry) in rows {
                next = entry.id.0.checked_add(1).map(EntryId);
                pending.entry(name).or_default().push(entry);
            }
        }

        let now_ms = self.source.now_ms();
        let consumer = |reply| {
            let map = items(reply)?;
            let name = string(field(&map, "name")?)?;
            let seen_ms = now_ms.saturating_sub(unsigned(field(&map, "idle")?)?);
            Some(Consumer { pending: pending.remove(&name).unwrap_or_default(), name, seen_ms })
        };
        let mut consumers =
            self.query(request!["XINFO", "CONSUMERS", self.key, group], |all| list(all, consumer))?;

        // Entries released by `XNACK` belong to an unnamed consumer, which `XINFO CONSUMERS` does
        // not list.
        let unlisted = pending.into_iter();
        consumers.extend(unlisted.map(|(name, pending)| Consumer { name, seen_ms: 0, pending }));
        Ok(consumers)
    }

    /// Runs a scan command to completion, calling `visit` for each non-empty page.
    fn scan(
        &mut self,
        command: &'static str,
        mut visit: impl FnMut(&mut Self, Vec<Bytes>) -> Result<(), S::Error>,
    ) -> Result<(), S::Error> {
        let mut cursor = Bytes::from("0");
        loop {
            let request =
                |key: &Bytes, count: usize| request![command, key, cursor, "COUNT", count];
            let (next, page) = self.page(request, scan_page)?;
            if !page.is_empty() {
                visit(self, page)?;
            }
            if next == "0" {
                return Ok(());
            }
            cursor = next;
        }
    }

    /// Reads one page, calling `request` to build the command from the key and an element count.
    /// Adjusts the next page's element count based on how large this page's elements were.
    fn page<T>(
        &mut self,
        mut request: impl FnMut(&Bytes, usize) -> Request,
        parse: impl FnOnce(Value) -> Option<T>,
    ) -> Result<T, S::Error> {
        let reply = loop {
            match self.source.call(request(&self.key, self.page_elements))? {
                // The elements are larger than the earlier ones, so retry with a smaller page.
                Value::Error(reason)
                    if reason.starts_with(REPLY_TOO_LARGE) && self.page_elements > 1 =>
                {
                    self.page_elements /= 2;
                }
                reply => break reply,
            }
        };

        let fitting = self.page_elements * PAGE_BYTES_TARGET / reply.approximate_bytes();
        self.page_elements = fitting.clamp(1, PAGE_ELEMENTS_MAX);
        Self::parse_reply(reply, parse)
    }

    fn query<T>(
        &mut self,
        request: Request,
        parse: impl FnOnce(Value) -> Option<T>,
    ) -> Result<T, S::Error> {
        Self::parse_reply(self.source.call(request)?, parse)
    }

    fn parse_reply<T>(reply: Value, parse: impl FnOnce(Value) -> Option<T>) -> Result<T, S::Error> {
        match reply {
            Value::Error(reason) => Err(S::unreadable(reason.into_owned())),
            reply => parse(reply).ok_or_else(Self::unexpected_reply_error),
        }
    }

    fn unexpected_reply_error() -> S::Error {
        S::unreadable("ERR a reply about the value has an unexpected form".to_owned())
    }
}

fn id(reply: Value) -> Option<EntryId> {
    EntryId::parse(&string(reply)?)
}

fn entry(reply: Value) -> Option<(EntryId, Vec<Bytes>)> {
    let [name, fields] = tuple(reply)?;
    Some((id(name)?, list(fields, string)?))
}

fn pending_entry(reply: Value, now_ms: u64) -> Option<(Bytes, PendingEntry)> {
    let [name, consumer, idle_ms, deliveries] = tuple(reply)?;
    let delivered_ms = match idle_ms {
        // The entry was released by `XNACK`.
        Value::Integer(-1) => 0,
        idle_ms => now_ms.saturating_sub(unsigned(idle_ms)?),
    };
    let entry = PendingEntry { id: id(name)?, delivered_ms, deliveries: unsigned(deliveries)? };
    Some((string(consumer)?, entry))
}

fn group(reply: Value) -> Option<ConsumerGroup> {
    let map = items(reply)?;
    Some(ConsumerGroup {
        name: string(field(&map, "name")?)?,
        last_id: id(field(&map, "last-delivered-id")?)?,
        entries_read: field(&map, "entries-read").and_then(unsigned),
        consumers: Vec::new(),
    })
}

/// Parses the reply to `XINFO STREAM`. Redis 6 only reports the last id and the length.
fn stream_state(reply: Value) -> Option<StreamState> {
    let map = items(reply)?;
    Some(StreamState {
        last_id: id(field(&map, "last-generated-id")?)?,
        max_deleted_id: field(&map, "max-deleted-entry-id").and_then(id).unwrap_or_default(),
        entries_added: unsigned(field(&map, "entries-added").or_else(|| field(&map, "length"))?)?,
    })
}
