//! The handle of an open database, with the operations on keys.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flin_data::ReplyForm;
use flin_data::operation::{ExpireCondition, ExpireTime, Read, Reply, TtlUnit, Write};

use crate::batch::{Batch, bytes, record_key, ttl_ms};
use crate::database::{Condition, Database};
use crate::error::Result;
use crate::maintenance::Maintenance;

/// An open database. Clones are handles to the same one, for any number of threads. Dropping the
/// last one closes it.
///
/// Every call blocks until it is done. No read but [`Flin::count`] waits for writes.
#[derive(Clone, derive_more::Debug)]
#[debug("Flin {{ .. }}")]
pub struct Flin {
    // Dropped first, because its threads use the database.
    _maintenance: Arc<Maintenance>,
    pub(crate) database: Arc<Database>,
}

/// The time to live of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ttl {
    /// It does not expire.
    Forever,
    /// It expires after this time, to the millisecond.
    Left(Duration),
}

/// The result of [`Flin::compare_and_set`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Swap {
    /// The value was the expected one, and has been replaced.
    Done,
    /// The key has this value instead, and keeps it.
    Found(Option<Bytes>),
}

impl Flin {
    /// The handle of an open database, whose background threads it starts.
    pub(crate) fn start(database: Arc<Database>) -> Result<Self> {
        Ok(Flin { _maintenance: Arc::new(Maintenance::start(database.clone())?), database })
    }

    /// Returns the value of `key`; `None` if there is no such key, or it has expired.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        self.database.get(&record_key(key.as_ref()))
    }

    /// Returns the values of `keys`, all as of the same moment. Together they are at most 64 MiB.
    pub fn get_many<K: AsRef<[u8]>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<Bytes>>> {
        let keys: Vec<_> = keys.into_iter().map(|key| record_key(key.as_ref())).collect();
        self.database.get_many(&keys)
    }

    /// Returns whether `key` exists.
    pub fn contains(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        Ok(number(&self.database.read_header(&Read::Exists { keys: vec![bytes(key)] })?) == 1)
    }

    /// Returns the time to live of `key`; `None` if there is no such key.
    pub fn ttl(&self, key: impl AsRef<[u8]>) -> Result<Option<Ttl>> {
        let read = Read::Ttl { key: bytes(key), unit: TtlUnit::Milliseconds, absolute: false };
        Ok(match number(&self.database.read_header(&read)?) {
            -2 => None,
            -1 => Some(Ttl::Forever),
            ms => Some(Ttl::Left(Duration::from_millis(ms.unsigned_abs()))),
        })
    }

    /// Returns the number of keys. The database keeps count, but may have to sync and check the
    /// latest writes first, and after many overwrites in a large database scan all keys.
    pub fn count(&self) -> Result<u64> {
        Ok(number(&self.database.count()?).unsigned_abs())
    }

    /// Sets `key` to `value`, without a time to live, whatever it was before.
    pub fn set(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        self.put(key.as_ref(), Some(value.as_ref()), None, Condition::Always).map(drop)
    }

    /// Sets `key` to `value` with a time to live. The key expires after `ttl`, and its space is
    /// freed soon after.
    ///
    /// `ttl` is rounded up to milliseconds.
    pub fn set_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<()> {
        self.put(key.as_ref(), Some(value.as_ref()), Some(ttl), Condition::Always).map(drop)
    }

    /// Sets `key` to `value` if there is no such key, and returns whether it did.
    pub fn insert(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<bool> {
        let reply = self.put(key.as_ref(), Some(value.as_ref()), None, Condition::Absent)?;
        Ok(reply == Reply::Ok)
    }

    /// The same as [`Flin::insert`] with a time to live, for example for a lock that is released if
    /// its owner dies.
    pub fn insert_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<bool> {
        let reply = self.put(key.as_ref(), Some(value.as_ref()), Some(ttl), Condition::Absent)?;
        Ok(reply == Reply::Ok)
    }

    /// Deletes `key`, and returns whether it existed.
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        Ok(number(&self.put(key.as_ref(), None, None, Condition::Always)?) == 1)
    }

    /// Deletes `key` and returns its value. If several threads take the same key, only one gets the
    /// value.
    pub fn take(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        Ok(parse(self.put(key.as_ref(), None, None, Condition::String)?))
    }

    /// Adds `by` to the counter `key` and returns the sum. A missing counter is 0. A counter keeps
    /// its time to live. Its value is the number in decimal digits.
    ///
    /// # Errors
    /// [`Error::Refused`](crate::Error::Refused) if the value is not such a number, or the sum does
    /// not fit into 64 bits.
    pub fn increment(&self, key: impl AsRef<[u8]>, by: i64) -> Result<i64> {
        Ok(number(&self.database.write(Write::Increment { key: bytes(key), by })?))
    }

    /// Sets `key` to `new`, without a time to live, if its value is `expected`. `None` stands for a
    /// missing key.
    ///
    /// ```
    /// use flin::Swap;
    /// # fn main() -> flin::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a directory");
    /// # let db = flin::Flin::open(directory.path())?;
    /// db.set("leader", "a")?;
    /// assert_eq!(db.compare_and_set("leader", Some("a"), Some("b"))?, Swap::Done);
    /// assert_eq!(db.compare_and_set("leader", Some("a"), Some("c"))?, Swap::Found(Some("b".into())));
    /// # Ok(())
    /// # }
    /// ```
    pub fn compare_and_set(
        &self,
        key: impl AsRef<[u8]>,
        expected: Option<impl AsRef<[u8]>>,
        new: Option<impl AsRef<[u8]>>,
    ) -> Result<Swap> {
        let condition = Condition::Equal(expected.map(bytes));
        Ok(match self.put(key.as_ref(), new.as_ref().map(AsRef::as_ref), None, condition)? {
            Reply::Ok => Swap::Done,
            found => Swap::Found(parse(found)),
        })
    }

    /// Gives `key` a time to live, counted from now, and returns whether the key exists.
    pub fn expire(&self, key: impl AsRef<[u8]>, ttl: Duration) -> Result<bool> {
        let at = ExpireTime::In(ttl_ms(ttl));
        let condition = ExpireCondition::Always;
        Ok(number(&self.database.write(Write::Expire { key: bytes(key), at, condition })?) == 1)
    }

    /// Removes the time to live of `key`, and returns whether it had one.
    pub fn persist(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        Ok(number(&self.database.write(Write::Persist { key: bytes(key) })?) == 1)
    }

    /// Does all writes of `batch` atomically.
    ///
    /// # Errors
    /// [`Error::Refused`](crate::Error::Refused) if one write or the whole batch exceeds a limit.
    /// Then none is done.
    pub fn write(&self, batch: Batch) -> Result<()> {
        self.database.write_batch(batch, Condition::Always).map(drop)
    }

    /// Deletes every key.
    pub fn clear(&self) -> Result<()> {
        self.database.write(Write::Flush).map(drop)
    }

    /// Returns when everything written so far is on the disk. With
    /// [`Durability::Fsync`](crate::Durability::Fsync) it always is.
    pub fn sync(&self) -> Result<()> {
        self.database.sync()
    }

    /// Sets or deletes one key.
    fn put(
        &self,
        key: &[u8],
        value: Option<&[u8]>,
        ttl: Option<Duration>,
        condition: Condition,
    ) -> Result<Reply> {
        Ok(self.database.write_batch(Batch::of(key, value, ttl), condition)?.accepted()?)
    }
}

/// The result in a reply. Each operation documents its result, so another one is a bug.
pub(crate) fn parse<T: ReplyForm>(reply: Reply) -> T {
    reply.parse().expect("the operation returns this result")
}

fn number(reply: &Reply) -> i64 {
    reply.to_integer().expect("the operation returns a number")
}
