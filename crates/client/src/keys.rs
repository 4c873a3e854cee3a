//! Key-value operations.

use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};

use crate::client::Client;
use crate::error::{Error, Result};
use crate::request::{Effect, Request, ms};

/// Options for setting a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Set {
    /// The key's time to live. If `None`, the key never expires.
    pub ttl: Option<Duration>,
    /// The condition under which the key is set.
    pub condition: Condition,
}

/// The condition under which a key is set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// Set the key regardless of whether it exists.
    #[default]
    Always,
    /// Set the key only if it does not exist.
    IfAbsent,
    /// Set the key only if it already exists.
    IfPresent,
}

/// The number of keys that each step of a scan examines.
const SCAN_COUNT: u32 = 1_000;

/// Keys and values are arbitrary bytes, such as text. Every single-key operation is atomic and
/// linearizable.
impl Client {
    /// Returns the value of `key`, or `None` if the key does not exist or has expired.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>> {
        self.ask(Request::for_key("GET", key.as_ref(), Effect::ReadOnly)).await
    }

    /// Returns the values of `keys`, in the same order. Each key is read independently.
    pub async fn get_many<K: AsRef<[u8]>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<Bytes>>> {
        try_join_all(keys.into_iter().map(|key| self.get(key))).await
    }

    /// Sets `key` to `value` with no expiry, replacing whatever the key held before.
    pub async fn set(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        self.set_with(key, value, Set::default()).await.map(drop)
    }

    /// Sets `key` to `value` with an optional expiry and condition. Returns whether the key was
    /// set.
    pub async fn set_with(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        set: Set,
    ) -> Result<bool> {
        let request =
            Request::for_key("SET", key.as_ref(), Effect::NotIdempotent).arg(value.as_ref());
        let request = match set.condition {
            Condition::Always => request,
            Condition::IfAbsent => request.arg("NX"),
            Condition::IfPresent => request.arg("XX"),
        };
        let done: Option<String> = self.ask(request.option("PX", set.ttl.map(ms))).await?;
        Ok(done.is_some())
    }

    /// Sets several keys with no expiry. Each key is set independently.
    ///
    /// # Errors
    /// Always returns [`Error::Unknown`], whatever the cause, because some of the keys may have
    /// been set.
    pub async fn set_many<K: AsRef<[u8]>, V: AsRef<[u8]>>(
        &self,
        pairs: impl IntoIterator<Item = (K, V)>,
    ) -> Result<()> {
        let sets = pairs.into_iter().map(|(key, value)| self.set(key, value));
        match try_join_all(sets).await {
            Ok(_) => Ok(()),
            Err(error @ Error::Unknown(_)) => Err(error),
            Err(error) => Err(Error::Unknown(format!("one of several keys: {error}"))),
        }
    }

    /// Sets `key` to `new` with no expiry if its current value is `expected`. Returns whether the
    /// key was set.
    pub async fn compare_and_set(
        &self,
        key: impl AsRef<[u8]>,
        expected: impl AsRef<[u8]>,
        new: impl AsRef<[u8]>,
    ) -> Result<bool> {
        let request =
            Request::for_key("SET", key.as_ref(), Effect::NotIdempotent).arg(new.as_ref());
        let done: Option<String> = self.ask(request.arg("IFEQ").arg(expected.as_ref())).await?;
        Ok(done.is_some())
    }

    /// Deletes `key` if its value is `expected`, for example to release a lock. Returns whether the
    /// key was deleted.
    pub async fn compare_and_delete(
        &self,
        key: impl AsRef<[u8]>,
        expected: impl AsRef<[u8]>,
    ) -> Result<bool> {
        let request = Request::for_key("DELIFEQ", key.as_ref(), Effect::NotIdempotent);
        self.ask(request.arg(expected.as_ref())).await
    }

    /// Deletes `key`, regardless of its type. Returns whether the key existed.
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        self.ask(Request::for_key("DEL", key.as_ref(), Effect::NotIdempotent)).await
    }

    /// Adds `by` to the counter at `key` and returns the new value. A missing counter starts at 0.
    pub async fn increment(&self, key: impl AsRef<[u8]>, by: i64) -> Result<i64> {
        self.ask(Request::for_key("INCRBY", key.as_ref(), Effect::NotIdempotent).arg(by)).await
    }

    /// Returns all keys that match a pattern, such as `session:*`. A key that exists throughout the
    /// scan is returned at least once. Other keys may or may not be returned.
    pub fn scan(&self, pattern: impl AsRef<[u8]>) -> BoxStream<'static, Result<Bytes>> {
        let client = self.clone();
        let pattern = Bytes::copy_from_slice(pattern.as_ref());
        let steps = stream::try_unfold(Some(0), move |cursor: Option<u64>| {
            let client = client.clone();
            let pattern = pattern.clone();
            async move {
                let Some(cursor) = cursor else { return Ok(None) };
                let request = Request::new("SCAN", Effect::ReadOnly).arg(cursor);
                let request = request.arg("MATCH").arg(&pattern[..]).arg("COUNT").arg(SCAN_COUNT);
                let (next, keys): (u64, Vec<Bytes>) = client.ask(request).await?;
                Ok(Some((stream::iter(keys.into_iter().map(Ok)), Some(next).filter(|at| *at != 0))))
            }
        });
        steps.try_flatten().boxed()
    }
}
