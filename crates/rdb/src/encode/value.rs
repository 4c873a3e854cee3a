//! Writes one value.

use bytes::{BufMut, Bytes};

use super::flavor::Flavor;
use super::output::{put_length, put_string, put_trailer};
use super::stream::StreamEncoder;
use crate::element::Element;
use crate::format::{
    VERSION_REDIS_5, VERSION_REDIS_7, VERSION_REDIS_7_4, VERSION_VALKEY_9, module, tag,
};

/// Encodes the elements of one value. The default encoder uses the Redis 7.4 format.
#[derive(Debug, Default)]
pub struct ValueEncoder {
    flavor: Flavor,
    pub(super) tag: u8,
    /// The encoded data that follows the header.
    pub(super) body: Vec<u8>,
    count: u64,
    stream: StreamEncoder,
}

impl ValueEncoder {
    pub(super) fn new(flavor: Flavor) -> Self {
        Self { flavor, stream: StreamEncoder::new(flavor), ..Self::default() }
    }

    /// Adds the next element.
    pub fn push(&mut self, element: Element) {
        if !matches!(self.tag, tag::EXPIRING_HASH | tag::VALKEY_EXPIRING_HASH) {
            self.tag = tag_of(&element, self.flavor);
        }

        let out = &mut self.body;
        match element {
            Element::ExpiringHash => return,
            Element::String(data) | Element::Item(data) | Element::Member(data) => {
                put_string(&data, out)
            }
            Element::Json(text) => {
                put_length(module::JSON_ID, out);
                put_length(module::STRING, out);
                put_string(&text, out);
                put_length(module::END, out);
            }
            Element::Scored(member, score) => {
                put_string(&member, out);
                out.put_f64_le(score);
            }
            Element::Field { name, value, expiry_ms } => {
                if self.tag == tag::EXPIRING_HASH {
                    put_length(expiry_ms.unwrap_or(0), out);
                }
                put_string(&name, out);
                put_string(&value, out);
                if self.tag == tag::VALKEY_EXPIRING_HASH {
                    out.put_u64_le(expiry_ms.unwrap_or(u64::MAX));
                }
            }
            Element::Entry(id, fields) => self.stream.entry(id, fields, out),
            Element::StreamState(state) => self.stream.state = state,
            Element::Group(group) => self.stream.groups.push(group),
        }
        self.count += 1;
    }

    /// Returns the `RESTORE` payload, or `None` if the value has no elements.
    pub fn into_payload(mut self) -> Option<Bytes> {
        if self.is_empty() {
            return None;
        }
        self.finish();
        let mut out = vec![self.tag];
        self.put_header(put_length, &mut out);
        out.put_slice(&self.body);
        put_trailer(self.version(), &mut out);
        Some(out.into())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Finishes the body and computes the count for the header.
    pub(super) fn finish(&mut self) {
        if self.tag == tag::STREAM_2 {
            self.count = self.stream.finish(&mut self.body);
        }
    }

    pub(super) fn put_header(&self, put_count: fn(u64, &mut Vec<u8>), out: &mut Vec<u8>) {
        if self.tag == tag::EXPIRING_HASH {
            // An expiry is stored as `expiry - base + 1`, so a base time of 1 lets expiries be
            // stored unchanged.
            out.put_u64_le(1);
        }
        if !matches!(self.tag, tag::STRING | tag::MODULE) {
            put_count(self.count, out);
        }
    }

    pub(super) fn version(&self) -> u16 {
        match self.tag {
            tag::EXPIRING_HASH => VERSION_REDIS_7_4,
            tag::VALKEY_EXPIRING_HASH => VERSION_VALKEY_9,
            tag::STREAM_2 => VERSION_REDIS_7,
            _ => VERSION_REDIS_5,
        }
    }
}

fn tag_of(element: &Element, flavor: Flavor) -> u8 {
    match element {
        Element::String(_) => tag::STRING,
        Element::Json(_) => tag::MODULE,
        Element::Item(_) => tag::LIST,
        Element::Member(_) => tag::SET,
        Element::Scored(..) => tag::SORTED_SET,
        Element::ExpiringHash => match flavor {
            Flavor::Redis7_0 => tag::HASH,
            Flavor::Valkey9_1 => tag::VALKEY_EXPIRING_HASH,
            Flavor::Any | Flavor::Redis7_4 | Flavor::Redis8_8 => tag::EXPIRING_HASH,
        },
        Element::Field { .. } => tag::HASH,
        Element::Entry(..) | Element::StreamState(_) | Element::Group(_) => tag::STREAM_2,
    }
}
