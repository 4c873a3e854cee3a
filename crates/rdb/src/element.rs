//! Data, whatever its encoding. All times are Unix milliseconds.

use bytes::Bytes;

/// A step through a data set.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// A key begins. Its elements follow, and then [`Event::EndOfKey`].
    Key(Key),
    /// A part of the current key's value.
    Element(Element),
    /// The current key is complete.
    EndOfKey,
    /// The current key cannot be carried over, for this reason; its elements so far are void.
    /// Outside of a key it describes other data.
    Unsupported(String),
    /// The source code of a library of functions.
    Library(Bytes),
    /// Name and value of a property of the file, such as `redis-ver`.
    Property(Bytes, Bytes),
}

/// A key without its value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Key {
    /// The number of its database.
    pub database: u64,
    /// Its name.
    pub name: Bytes,
    /// When it expires.
    pub expiry_ms: Option<i64>,
}

/// A part of a value. A stream has its entries, then its state, then its groups.
#[derive(Clone, Debug, PartialEq)]
pub enum Element {
    /// A whole string.
    String(Bytes),
    /// An item of a list.
    Item(Bytes),
    /// A member of a set.
    Member(Bytes),
    /// A member of a sorted set, and its score.
    Scored(Bytes, f64),
    /// The first element of a hash whose fields may expire.
    ExpiringHash,
    /// A field of a hash.
    Field {
        /// Its name.
        name: Bytes,
        /// Its value.
        value: Bytes,
        /// When it expires; only after [`Element::ExpiringHash`].
        expiry_ms: Option<u64>,
    },
    /// An entry of a stream; each field is followed by its value.
    Entry(EntryId, Vec<Bytes>),
    /// The counters of a stream.
    StreamState(StreamState),
    /// A consumer group of a stream.
    Group(Group),
}

impl Element {
    /// About the memory that it takes.
    pub fn bytes(&self) -> usize {
        let of = |string: &Bytes| size_of::<Bytes>() + string.len();
        match self {
            Self::String(one) | Self::Item(one) | Self::Member(one) | Self::Scored(one, _) => {
                of(one)
            }
            Self::Field { name, value, .. } => of(name) + of(value),
            Self::Entry(_, fields) => fields.iter().map(of).sum(),
            Self::ExpiringHash | Self::StreamState(_) => 0,
            Self::Group(group) => {
                let consumer = |one: &Consumer| of(&one.name) + size_of_val(&one.pending[..]);
                of(&group.name) + group.consumers.iter().map(consumer).sum::<usize>()
            }
        }
    }
}

/// The id of an entry of a stream: its time in the upper 64 bits, its sequence number in the lower.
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

/// The counters of a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamState {
    /// The id after which new entries follow.
    pub last_id: EntryId,
    /// The highest id that `XDEL` removed.
    pub max_deleted_id: EntryId,
    /// How many entries were ever added.
    pub entries_added: u64,
}

/// A consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// Its name.
    pub name: Bytes,
    /// The last entry that it was given.
    pub last_id: EntryId,
    /// How many entries it has read, if that is known.
    pub entries_read: Option<u64>,
    /// Its consumers.
    pub consumers: Vec<Consumer>,
}

/// A consumer of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consumer {
    /// Its name.
    pub name: Bytes,
    /// When it last read.
    pub seen_ms: u64,
    /// The entries that it has not acknowledged.
    pub pending: Vec<PendingEntry>,
}

/// An entry that was delivered and not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingEntry {
    /// Its id.
    pub id: EntryId,
    /// When it was last delivered.
    pub delivered_ms: u64,
    /// How often it was delivered.
    pub deliveries: u64,
}
