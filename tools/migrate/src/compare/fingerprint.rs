//! Key fingerprints, which reduce a key to a few numbers that do not depend on its encoding or on
//! the element order of a hash or set.

use flin_rdb::{ConsumerGroup, Element, Event, JSON_TYPE, Key};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The type names, as returned by `TYPE`.
pub(super) const KINDS: [&str; 7] = ["string", "list", "set", "zset", "hash", "stream", JSON_TYPE];

/// A summary of a key for comparison. Each hash is the sum of the elements' hashes.
///
/// A fingerprint omits data that can differ between correct copies: consumers without pending
/// entries, delivery times, and the number of entries that a consumer group has read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fingerprint {
    pub(super) key: Key,
    /// The index of the key's type in [`KINDS`].
    pub(super) kind: usize,
    /// The key's approximate size.
    pub(super) bytes: u64,
    /// The hash of all data except the expiring fields and the data that `details` covers.
    pub(super) content: u64,
    /// The hash of data that replaying the same writes may not reproduce exactly: a HyperLogLog's
    /// bytes, computed scores, and a stream's entry and delivery counters.
    pub(super) details: u64,
    /// The expiry time and hash of each expiring field, sorted.
    pub(super) expiring: Vec<(u64, u64)>,
    /// The error, if the key could not be read.
    pub(super) failure: Option<String>,
}

/// A builder that turns events into fingerprints.
#[derive(Default)]
pub(crate) struct Fingerprinter {
    current: Fingerprint,
    elements: u64,
}

impl Fingerprinter {
    /// Processes an event. Returns the fingerprint at the end of a key, unless the key disappeared
    /// while it was being read.
    pub(crate) fn push(&mut self, event: &Event) -> Option<Fingerprint> {
        match event {
            Event::Key(key) => {
                *self = Self::default();
                self.current.key = key.clone();
            }
            Event::Library(_) | Event::Property(..) => {}
            Event::Element(element) => self.add(element),
            Event::Unsupported(reason) => self.current.failure = Some(reason.clone()),
            Event::EndOfKey => {
                let Self { mut current, elements } = std::mem::take(self);
                current.expiring.sort_unstable();
                return (elements > 0 || current.failure.is_some()).then_some(current);
            }
        }
        None
    }

    fn add(&mut self, element: &Element) {
        let (kind, content, details) = match element {
            Element::String(value) if value.starts_with(b"HYLL") => ("string", 1, hash(0, [value])),
            Element::String(value) => ("string", hash(0, [value]), 0),
            Element::Json(text) => (JSON_TYPE, document_hash(text), 0),
            Element::Item(item) => ("list", hash(self.elements, [item]), 0),
            Element::Member(member) => ("set", hash(0, [member]), 0),
            // Adding 0.0 turns -0.0 into 0.0, so that both hash the same.
            Element::Scored(member, score) => {
                ("zset", hash(0, [member]), hash((score + 0.0).to_bits(), [member]))
            }
            Element::Field { name, value, expiry_ms: None } => ("hash", hash(0, [name, value]), 0),
            Element::Field { name, value, expiry_ms: Some(ms) } => {
                self.current.expiring.push((*ms, hash(0, [name, value])));
                ("hash", 0, 0)
            }
            // This element only describes the encoding.
            Element::ExpiringHash => return,
            Element::Entry(id, fields) => {
                ("stream", hash(hash(0, [id.0.to_le_bytes()]), fields), 0)
            }
            Element::StreamState(state) => {
                let counters = hash(state.entries_added, [state.max_deleted_id.0.to_le_bytes()]);
                ("stream", hash(1, [state.last_id.0.to_le_bytes()]), counters)
            }
            Element::Group(group) => {
                let (content, details) = group_hashes(group);
                ("stream", content, details)
            }
        };

        let fingerprint = &mut self.current;
        fingerprint.kind =
            KINDS.iter().position(|known| *known == kind).expect("all types are listed");
        fingerprint.content = fingerprint.content.wrapping_add(content);
        fingerprint.details = fingerprint.details.wrapping_add(details);
        fingerprint.bytes += element.bytes() as u64;
        self.elements += 1;
    }
}

/// Hashes a JSON document. Servers differ in how they print numbers and escapes, and in the order
/// of members after a deletion, so the hash ignores these.
fn document_hash(text: &[u8]) -> u64 {
    let Ok(mut document) = serde_json::from_slice::<serde_json::Value>(text) else {
        return hash(0, [text]);
    };
    document.sort_all_objects();
    hash(0, [document.to_string()])
}

/// Returns the content hash and the details hash of a consumer group.
fn group_hashes(group: &ConsumerGroup) -> (u64, u64) {
    let seed = hash(0, [&group.name[..], &group.last_id.0.to_le_bytes()]);
    let mut content = seed;
    let mut details = 0_u64;
    for consumer in &group.consumers {
        for entry in &consumer.pending {
            let pending = hash(seed, [&consumer.name[..], &entry.id.0.to_le_bytes()]);
            content = content.wrapping_add(pending);
            details = details.wrapping_add(hash(pending, [entry.deliveries.to_le_bytes()]));
        }
    }
    (content, details)
}

fn hash(seed: u64, parts: impl IntoIterator<Item = impl AsRef<[u8]>>) -> u64 {
    // Hash the seed first, because similar seeds and similar short inputs can cancel each other
    // out.
    let start = xxh3_64_with_seed(&seed.to_le_bytes(), 0);
    parts.into_iter().fold(start, |hash, part| xxh3_64_with_seed(part.as_ref(), hash))
}

/// The way in which a key in the target differs from the same key in the source.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Difference {
    #[error("it is missing from the target")]
    Missing,
    #[error("it exists only in the target")]
    Extra,
    #[error("it has a different type in the target")]
    Kind,
    #[error("it has a different value in the target")]
    Content,
    #[error("it has different scores, counters or registers in the target")]
    Details,
    #[error("it has a different expiry time in the target")]
    Expiry,
    #[error("it cannot be read: {0}")]
    Unreadable(String),
}

/// The time information that a comparison uses.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    /// The Unix time up to which expiring data may already be gone from one server but not from the
    /// other.
    pub(super) horizon_ms: u64,
    /// Whether expiry times can be compared exactly. Redis 6 only reports the remaining TTL, so in
    /// that case the comparison only checks whether a key expires at all.
    pub(super) is_exact: bool,
}

impl Fingerprint {
    /// Returns a hash of the key's name and of its data that is not about to expire, or 0 if it has
    /// no such data.
    pub(super) fn lasting_hash(&self, clock: Clock) -> u64 {
        let fields = self.lasting_fields(clock);
        if self.is_due(clock) || (self.content == 0 && fields.is_empty()) {
            return 0;
        }

        let expiry = match self.key.expiry_ms {
            Some(ms) if clock.is_exact => ms.cast_unsigned(),
            expiry_ms => expiry_ms.is_some().into(),
        };
        let mut numbers = vec![expiry, self.kind as u64, self.content, self.details];
        numbers.extend(fields.iter().flat_map(|(ms, hash)| [*ms, *hash]));
        hash(hash(self.key.database, [&self.key.name]), numbers.into_iter().map(u64::to_le_bytes))
    }

    fn is_due(&self, clock: Clock) -> bool {
        self.key.expiry_ms.is_some_and(|ms| ms <= clock.horizon_ms.cast_signed())
    }

    fn lasting_fields(&self, clock: Clock) -> &[(u64, u64)] {
        &self.expiring[self.expiring.partition_point(|(ms, _)| *ms <= clock.horizon_ms)..]
    }

    /// Returns how `actual`, the target's key with the same name, differs from this key.
    pub(super) fn difference(&self, actual: Option<&Self>, clock: Clock) -> Option<Difference> {
        let is_due = self.is_due(clock);
        let fields = self.lasting_fields(clock);
        let Some(actual) = actual else {
            let is_empty = self.failure.is_none() && self.content == 0 && fields.is_empty();
            return (!is_due && !is_empty).then_some(Difference::Missing);
        };

        let has_same_expiry = match (self.key.expiry_ms, actual.key.expiry_ms) {
            (Some(_), Some(_)) if !clock.is_exact => true,
            (expected, actual) => expected == actual,
        };
        match self.failure.as_ref().or(actual.failure.as_ref()) {
            // The key may have expired between two pages.
            _ if is_due && has_same_expiry => None,
            Some(reason) if reason.starts_with("WRONGTYPE") => Some(Difference::Kind),
            Some(reason) => Some(Difference::Unreadable(reason.clone())),
            None if self.kind != actual.kind => Some(Difference::Kind),
            None if self.content != actual.content || fields != actual.lasting_fields(clock) => {
                Some(Difference::Content)
            }
            None if !has_same_expiry => Some(Difference::Expiry),
            None => (self.details != actual.details).then_some(Difference::Details),
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    const CLOCK: Clock = Clock { horizon_ms: 100, is_exact: true };

    fn fingerprint_of(expiry_ms: Option<i64>, elements: &[Element]) -> Fingerprint {
        let mut fingerprinter = Fingerprinter::default();
        fingerprinter.push(&Event::Key(Key { expiry_ms, ..Key::default() }));
        for element in elements {
            fingerprinter.push(&Event::Element(element.clone()));
        }
        fingerprinter.push(&Event::EndOfKey).unwrap()
    }

    fn field(name: &'static str, value: &'static str, expiry_ms: Option<u64>) -> Element {
        Element::Field { name: name.into(), value: value.into(), expiry_ms }
    }

    #[test]
    fn values_are_compared_as_clients_see_them() {
        use Difference::{Content, Details, Kind};
        use Element::{Item, Member, Scored};
        let a = || Bytes::from("a");
        let b = || Bytes::from("b");
        for (source, target, expected) in [
            (vec![Member(a()), Member(b())], vec![Member(b()), Member(a())], None),
            (vec![Item(a()), Item(b())], vec![Item(b()), Item(a())], Some(Content)),
            (vec![Item(a())], vec![Member(a())], Some(Kind)),
            (vec![Scored(a(), 0.0)], vec![Scored(a(), -0.0)], None),
            (vec![Scored(a(), 1.0)], vec![Scored(a(), 2.0)], Some(Details)),
            (vec![field("ab", "c", None)], vec![field("a", "bc", None)], Some(Content)),
            (vec![field("a", "1", Some(101))], vec![field("a", "1", Some(102))], Some(Content)),
            (vec![field("a", "1", Some(99))], vec![field("a", "1", None)], Some(Content)),
            (
                vec![field("a", "1", None), field("b", "2", Some(99))],
                vec![field("a", "1", None)],
                None,
            ),
        ] {
            let difference = fingerprint_of(None, &source)
                .difference(Some(&fingerprint_of(None, &target)), CLOCK);
            assert_eq!(difference, expected, "{source:?} {target:?}");
        }
    }

    #[test]
    fn documents_are_compared_by_value() {
        for (source, target, expected) in [
            (r#"{"a":1e3,"b":"\u00e9"}"#, r#"{"b":"é","a":1000.0}"#, None),
            ("[0.21000000000000002,51.507351000000000]", "[0.21000000000000002,51.507351]", None),
            ("[9.1999999999999993,989.85999999999990]", "[9.2,989.8599999999999]", None),
            ("[0.21]", "[0.21000000000000002]", Some(Difference::Content)),
            ("[1,2]", "[2,1]", Some(Difference::Content)),
        ] {
            let document = |text: &'static str| fingerprint_of(None, &[Element::Json(text.into())]);
            let difference = document(source).difference(Some(&document(target)), CLOCK);
            assert_eq!(difference, expected, "{source} {target}");
        }
    }

    #[test]
    fn only_expired_data_may_be_missing() {
        let missing = |expiry_ms, field_expiry_ms| {
            fingerprint_of(expiry_ms, &[field("f", "v", field_expiry_ms)]).difference(None, CLOCK)
        };
        assert_eq!([missing(Some(100), None), missing(None, Some(100))], [None, None]);
        for difference in [missing(None, None), missing(Some(101), None), missing(None, Some(101))]
        {
            assert_eq!(difference, Some(Difference::Missing));
        }
    }

    #[test]
    fn expiry_is_exact_unless_a_server_cannot_report_it() {
        let expiring = |expiry_ms| fingerprint_of(expiry_ms, &[field("f", "v", None)]);
        let differs = |source, target, is_exact| {
            let clock = Clock { is_exact, ..CLOCK };
            expiring(source).difference(Some(&expiring(target)), clock) == Some(Difference::Expiry)
        };
        assert!(differs(Some(500), Some(501), true) && !differs(Some(500), Some(501), false));
        assert!(differs(Some(500), None, false) && differs(Some(50), None, true));
    }
}
