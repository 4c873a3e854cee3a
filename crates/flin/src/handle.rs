//! The database handle and its key-value operations.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flin_data::ReplyForm;
use flin_data::operation::{ExpireCondition, ExpireTime, Read, Reply, TtlUnit, Write};

use crate::batch::{Batch, bytes, record_key, ttl_ms};
use crate::database::{Condition, Database};
use crate::error::Result;
use crate::maintenance::Maintenance;

/// A handle to an open database. Clones refer to the same database and can be used from any number
/// of threads. Dropping the last handle closes the database.
///
/// Every call blocks until it completes. Reads never wait for writes, except for [`Flin::count`].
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
    /// The key does not expire.
    Forever,
    /// The key expires after this duration, which has millisecond precision.
    Left(Duration),
}

/// The result of [`Flin::compare_and_set`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Swap {
    /// The key had the expected value, which has been replaced.
    Done,
    /// The key has this value instead of the expected one, and was left unchanged.
    Found(Option<Bytes>),
}

impl Flin {
    /// Starts the background threads of an open database and returns a handle to it.
    pub(crate) fn start(database: Arc<Database>) -> Result<Self> {
        Ok(Flin { _maintenance: Arc::new(Maintenance::start(database.clone())?), database })
    }

    /// Returns the value of `key`, or `None` if the key does not exist or has expired.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        self.database.get(&record_key(key.as_ref()))
    }

    /// Returns the values of `keys` from a single point in time. Their total size is limited to 64
    /// MiB.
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

    /// Returns the time to live of `key`, or `None` if the key does not exist.
    pub fn ttl(&self, key: impl AsRef<[u8]>) -> Result<Option<Ttl>> {
        let read = Read::Ttl { key: bytes(key), unit: TtlUnit::Milliseconds, absolute: false };
        Ok(match number(&self.database.read_header(&read)?) {
            -2 => None,
            -1 => Some(Ttl::Forever),
            ms => Some(Ttl::Left(Duration::from_millis(ms.unsigned_abs()))),
        })
    }

    /// Returns the number of keys. The database maintains a counter, but it may first have to sync
    /// and check the latest writes. After many overwrites in a large database, it may have to scan
    /// all keys.
    pub fn count(&self) -> Result<u64> {
        Ok(number(&self.database.count()?).unsigned_abs())
    }

    /// Sets `key` to `value`, replacing any previous value and removing any time to live.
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

    /// Sets `key` to `value` if the key does not exist. Returns whether the key was set.
    pub fn insert(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<bool> {
        let reply = self.put(key.as_ref(), Some(value.as_ref()), None, Condition::Absent)?;
        Ok(reply == Reply::Ok)
    }

    /// Works like [`Flin::insert`], but also sets a time to live. This is useful, for example, for
    /// a lock that must be released if its owner dies.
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

    /// Adds `by` to the counter at `key` and returns the new value. A missing key counts as 0, and
    /// an existing key keeps its time to live. The counter is stored as a decimal string.
    ///
    /// # Errors
    /// Returns [`Error::Refused`](crate::Error::Refused) if the value is not a decimal integer, or
    /// if the result does not fit in 64 bits.
    pub fn increment(&self, key: impl AsRef<[u8]>, by: i64) -> Result<i64> {
        Ok(number(&self.database.write(Write::Increment { key: bytes(key), by })?))
    }

    /// Sets `key` to `new`, without a time to live, if its current value is `expected`. In both
    /// arguments, `None` represents a missing key.
    ///
    /// ```
    /// use flin::Swap;
    /// # fn main() -> flin::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a directory");
    /// # let db = flin::Flin::open(directory.path())?;
    /// db.set("leader", "a")?;
    /// assert_eq!(db.compare_and_set("leader", Some("a"), Some("b"))?, Swap::Done);
    /// let swap = db.compare_and_set("leader", Some("a"), Some("c"))?;
    /// assert_eq!(swap, Swap::Found(Some("b".into())));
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

    /// Applies all writes in `batch` atomically.
    ///
    /// # Errors
    /// Returns [`Error::Refused`](crate::Error::Refused) if a single write or the batch as a whole
    /// exceeds a limit. In that case, none of the writes is applied.
    pub fn write(&self, batch: Batch) -> Result<()> {
        self.database.write_batch(batch, Condition::Always).map(drop)
    }

    /// Deletes every key.
    pub fn clear(&self) -> Result<()> {
        self.database.write(Write::Flush).map(drop)
    }

    /// Blocks until everything written so far is durable on disk. With
    /// [`Durability::Fsync`](crate::Durability::Fsync), every completed write is already durable.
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

/// Extracts the typed result from a reply. Each operation documents its result type, so a mismatch
/// is a bug.
pub(crate) fn parse<T: ReplyForm>(reply: Reply) -> T {
    reply.parse().expect("the operation returns this result")
}

fn number(reply: &Reply) -> i64 {
    reply.to_integer().expect("the operation returns a number")
}
