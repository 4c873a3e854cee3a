//! A representation of the data that is independent of its encoding. All times are Unix timestamps
//! in milliseconds.

use bytes::Bytes;

/// An event in the traversal of a data set.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// The start of a key. It is followed by the key's elements and then by [`Event::EndOfKey`].
    Key(Key),
    /// A part of the current key's value.
    Element(Element),
    /// The end of the current key.
    EndOfKey,
    /// The current key cannot be transferred, for the given reason, and any elements emitted for it
    /// must be discarded. If there is no current key, this event describes other unsupported data.
    Unsupported(String),
    /// The source code of a function library.
    Library(Bytes),
    /// The name and value of a file property, such as `redis-ver`.
    Property(Bytes, Bytes),
}

/// A key without its value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Key {
    /// The index of the key's database.
    pub database: u64,
    /// The key's name.
    pub name: Bytes,
    /// The key's expiry time, if any.
    pub expiry_ms: Option<i64>,
}

/// A part of a value. A stream consists of its entries, followed by its state and then its consumer
/// groups.
#[derive(Clone, Debug, PartialEq)]
pub enum Element {
    /// An entire string.
    String(Bytes),
    /// The text of an entire JSON document.
    Json(Bytes),
    /// A list item.
    Item(Bytes),
    /// A set member.
    Member(Bytes),
    /// A sorted set member and its score.
    Scored(Bytes, f64),
    /// A marker that precedes the fields of a hash whose fields may expire.
    ExpiringHash,
    /// A hash field.
    Field {
        /// The field's name.
        name: Bytes,
        /// The field's value.
        value: Bytes,
        /// The field's expiry time. It can only be set after an [`Element::ExpiringHash`].
        expiry_ms: Option<u64>,
    },
    /// A stream entry, with alternating field names and values.
    Entry(EntryId, Vec<Bytes>),
    /// A stream's counters.
    StreamState(StreamState),
    /// One of a stream's consumer groups.
    Group(ConsumerGroup),
}

impl Element {
    /// Returns the approximate amount of memory that the element uses.
    pub fn bytes(&self) -> usize {
        let of = |string: &Bytes| size_of::<Bytes>() + string.len();
        match self {
            Self::String(data)
            | Self::Json(data)
            | Self::Item(data)
            | Self::Member(data)
            | Self::Scored(data, _) => of(data),
            Self::Field { name, value, .. } => of(name) + of(value),
            Self::Entry(_, fields) => fields.iter().map(of).sum(),
            Self::ExpiringHash | Self::StreamState(_) => 0,
            Self::Group(group) => {
                let consumer = |c: &Consumer| of(&c.name) + size_of_val(&c.pending[..]);
                of(&group.name) + group.consumers.iter().map(consumer).sum::<usize>()
            }
        }
    }
}

/// A stream entry id, with the time in the upper 64 bits and the sequence number in the lower 64
/// bits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{}-{}", self.ms(), self.sequence())]
pub struct EntryId(pub u128);

impl EntryId {
    pub(crate) fn new(ms: u64, sequence: u64) -> Self {
        Self(u128::from(ms) << 64 | u128::from(sequence))
    }

    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let (ms, sequence) = str::from_utf8(text).ok()?.split_once('-')?;
        Some(Self::new(ms.parse().ok()?, sequence.parse().ok()?))
    }

    pub(crate) fn ms(self) -> u64 {
        (self.0 >> 64) as u64
    }

    pub(crate) fn sequence(self) -> u64 {
        self.0 as u64
    }
}

/// A stream's counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamState {
    /// The last generated id. New entries must have a higher id.
    pub last_id: EntryId,
    /// The highest id that `XDEL` has removed.
    pub max_deleted_id: EntryId,
    /// The total number of entries ever added.
    pub entries_added: u64,
}

/// A consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerGroup {
    /// The group's name.
    pub name: Bytes,
    /// The id of the last entry that was delivered to the group.
    pub last_id: EntryId,
    /// The number of entries that the group has read, if known.
    pub entries_read: Option<u64>,
    /// The group's consumers.
    pub consumers: Vec<Consumer>,
}

/// A consumer in a consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consumer {
    /// The consumer's name.
    pub name: Bytes,
    /// The time of the consumer's last read.
    pub seen_ms: u64,
    /// The entries that the consumer has not acknowledged.
    pub pending: Vec<PendingEntry>,
}

/// An entry that has been delivered but not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingEntry {
    /// The entry's id.
    pub id: EntryId,
    /// The time of the last delivery.
    pub delivered_ms: u64,
    /// The number of times that the entry has been delivered.
    pub deliveries: u64,
}
