//! Streams, which store entries in insertion order for any number of readers.

use bytes::Bytes;
use flin_data::operation::{
    EntryId, NewEntryId, Read, Reply, StreamEntry, StreamRead, StreamWrite, Trim, TrimStrategy,
    Write,
};

use crate::batch::bytes;
use crate::error::Result;
use crate::handle::{Flin, parse};

/// The maximum number of entries in one page. A page has fewer entries if they would exceed about 4
/// MiB.
const PAGE_ENTRIES: u32 = 1_000;

/// A stream in a database. It is a key like any other: deleting the key deletes the stream.
///
/// ```
/// use flin::EntryId;
/// # fn main() -> flin::Result<()> {
/// # let directory = tempfile::tempdir().expect("a directory");
/// # let db = flin::Flin::open(directory.path())?;
/// let orders = db.stream("orders");
/// orders.add([("customer", "ada"), ("total", "70")])?;
/// for entry in orders.after(EntryId::default()) {
///     let entry = entry?;
///     println!("{}: {:?}", entry.id, entry.get("customer"));
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Stream {
    db: Flin,
    key: Bytes,
}

/// An entry in a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The entry's id, which consists of the time at which it was added and a sequence number.
    pub id: EntryId,
    /// The entry's fields, as name-value pairs.
    pub fields: Vec<(Bytes, Bytes)>,
}

/// An iterator over the entries after a given id, oldest first. See [`Stream::after`].
#[derive(Debug)]
pub struct Entries {
    stream: Stream,
    /// The id of the last entry that was returned.
    last: EntryId,
    page: std::vec::IntoIter<StreamEntry>,
}

impl Entry {
    /// Returns the value of the first field with this name.
    pub fn get(&self, name: impl AsRef<[u8]>) -> Option<&Bytes> {
        self.fields.iter().find(|(field, _)| field == name.as_ref()).map(|(_, value)| value)
    }
}

impl Flin {
    /// Returns the stream at `key`. The stream is created when the first entry is added.
    pub fn stream(&self, key: impl AsRef<[u8]>) -> Stream {
        Stream { db: self.clone(), key: bytes(key) }
    }
}

impl Stream {
    fn write(&self, write: StreamWrite) -> Result<Reply> {
        self.db.database.write(Write::Stream { key: self.key.clone(), write })
    }

    fn read(&self, read: StreamRead) -> Result<Reply> {
        self.db.database.read(&Read::Stream { key: self.key.clone(), read })
    }

    /// Adds an entry and returns its id, which is greater than the ids of all earlier entries.
    pub fn add<N: AsRef<[u8]>, V: AsRef<[u8]>>(
        &self,
        fields: impl IntoIterator<Item = (N, V)>,
    ) -> Result<EntryId> {
        let fields = fields.into_iter().flat_map(|(name, value)| [bytes(name), bytes(value)]);
        let id = NewEntryId::Now;
        let fields = fields.collect();
        self.write(StreamWrite::Add { id, fields, trim: None, if_present: false }).map(parse)
    }

    /// Returns the entries from just after `id` to the end of the stream, oldest first. Pass
    /// [`EntryId::default`] to start at the beginning, or the id of the last entry that you
    /// processed to resume.
    pub fn after(&self, id: EntryId) -> Entries {
        Entries { stream: self.clone(), last: id, page: Vec::new().into_iter() }
    }

    /// Returns the number of entries.
    pub fn length(&self) -> Result<u64> {
        self.read(StreamRead::Length).map(parse)
    }

    /// Removes all but the newest `length` entries, and returns the number of removed entries.
    pub fn trim(&self, length: u64) -> Result<u64> {
        let trim = Trim { keep: TrimStrategy::Length(length), roughly: false, most: 0 };
        self.write(StreamWrite::Trim(trim)).map(parse)
    }
}

impl Iterator for Entries {
    type Item = Result<Entry>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.page.len() == 0 {
            match self.stream.read(StreamRead::After {
                id: self.last,
                count: PAGE_ENTRIES,
                with_keys: false,
            }) {
                Ok(found) => self.page = parse::<Vec<_>>(found).into_iter(),
                Err(error) => {
                    // An error ends the iteration.
                    self.last = EntryId::MAX;
                    return Some(Err(error));
                }
            }
        }

        let StreamEntry { id, fields, .. } = self.page.next()?;
        self.last = EntryId::parse(&id, 0).unwrap_or_default();
        let fields = fields.unwrap_or_default();
        let fields = fields.as_chunks::<2>().0.iter().cloned().map(|[name, value]| (name, value));
        Some(Ok(Entry { id: self.last, fields: fields.collect() }))
    }
}
