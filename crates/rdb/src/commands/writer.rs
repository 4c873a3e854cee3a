//! Converts elements into the requests that create them.

use std::mem;

use bytes::Bytes;

use super::request::Request;
use crate::element::{ConsumerGroup, Element, StreamState};
use crate::request;

/// Builds the requests that add elements to a key. The key must not exist before the first request
/// runs.
///
/// A pending entry that was deleted from its stream cannot be recreated. Its `XCLAIM` request
/// returns no id.
#[derive(Debug, Default)]
pub struct ValueWriter {
    key: Bytes,
    requests: Vec<Request>,
    has_entries: bool,
}

impl ValueWriter {
    /// Creates a writer for `key`.
    pub fn new(key: Bytes) -> Self {
        Self { key, ..Self::default() }
    }

    /// Adds the next element.
    pub fn push(&mut self, element: Element) {
        match element {
            Element::String(value) => self.append("SET", [value]),
            Element::Json(text) => self.requests.push(request!["JSON.SET", self.key, "$", text]),
            Element::Item(item) => self.append("RPUSH", [item]),
            Element::Member(member) => self.append("SADD", [member]),
            Element::Scored(member, score) => {
                self.append("ZADD", [format!("{score:e}").into(), member])
            }
            Element::ExpiringHash => {}
            Element::Field { name, value, expiry_ms } => {
                let expire =
                    expiry_ms.map(|ms| request!["HPEXPIREAT", self.key, ms, "FIELDS", "1", name]);
                self.append("HSET", [name, value]);
                self.requests.extend(expire);
            }
            Element::Entry(id, fields) => {
                self.has_entries = true;
                self.requests.push([request!["XADD", self.key, id], fields].concat());
            }
            Element::StreamState(state) => self.stream_state(state),
            Element::Group(group) => self.group(&group),
        }
    }

    /// Returns the requests for the elements that were pushed since the last call.
    pub fn take(&mut self) -> Vec<Request> {
        mem::take(&mut self.requests)
    }

    /// Appends `arguments` to the single request that adds all the elements.
    fn append<const N: usize>(&mut self, command: &'static str, arguments: [Bytes; N]) {
        if self.requests.is_empty() {
            self.requests.push(request![command, self.key]);
        }
        self.requests[0].extend(arguments);
    }

    fn stream_state(&mut self, state: StreamState) {
        let key = &self.key;
        let requests = &mut self.requests;
        if !self.has_entries {
            // Creating a consumer group is the only way to create a stream without using up an id.
            requests.push(request!["XGROUP", "CREATE", key, "temporary", "0", "MKSTREAM"]);
            requests.push(request!["XGROUP", "DESTROY", key, "temporary"]);
        }
        let StreamState { last_id, max_deleted_id, entries_added } = state;
        let counters = request!["ENTRIESADDED", entries_added, "MAXDELETEDID", max_deleted_id];
        requests.push([request!["XSETID", key, last_id], counters].concat());
    }

    fn group(&mut self, group: &ConsumerGroup) {
        let key = &self.key;
        let requests = &mut self.requests;
        let mut create = request!["XGROUP", "CREATE", key, group.name, group.last_id];
        create.extend(group.entries_read.iter().flat_map(|count| request!["ENTRIESREAD", count]));
        requests.push(create);

        for consumer in &group.consumers {
            requests.push(request!["XGROUP", "CREATECONSUMER", key, group.name, consumer.name]);
            for entry in &consumer.pending {
                let claim = request!["XCLAIM", key, group.name, consumer.name, "0", entry.id];
                let history = request!["TIME", entry.delivered_ms, "RETRYCOUNT", entry.deliveries];
                requests.push([claim, history, request!["FORCE", "JUSTID"]].concat());
            }
        }
    }
}
