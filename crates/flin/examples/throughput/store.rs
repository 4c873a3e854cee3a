//! The common interface through which both stores are benchmarked.

use std::time::Duration;

use anyhow::Result;
use flin::{Batch, Flin};
use flin_baseline::RocksBaseline;

pub type Key = [u8; 16];

/// The operations that are measured.
pub trait Store: Sync {
    fn get(&self, key: &Key) -> Result<bool>;
    fn get_all(&self, keys: &[Key]) -> Result<bool>;
    fn set(&self, key: &Key, value: &[u8]) -> Result<()>;
    fn set_with_ttl(&self, key: &Key, value: &[u8], ttl: Duration) -> Result<()>;
    fn set_all(&self, keys: &[Key], value: &[u8]) -> Result<()>;
    fn delete(&self, key: &Key) -> Result<()>;
}

impl Store for Flin {
    fn get(&self, key: &Key) -> Result<bool> {
        Ok(Flin::get(self, key)?.is_some())
    }

    fn get_all(&self, keys: &[Key]) -> Result<bool> {
        Ok(self.get_many(keys)?.iter().all(Option::is_some))
    }

    fn set(&self, key: &Key, value: &[u8]) -> Result<()> {
        Ok(Flin::set(self, key, value)?)
    }

    fn set_with_ttl(&self, key: &Key, value: &[u8], ttl: Duration) -> Result<()> {
        Ok(Flin::set_with_ttl(self, key, value, ttl)?)
    }

    fn set_all(&self, keys: &[Key], value: &[u8]) -> Result<()> {
        let mut batch = Batch::new();
        for key in keys {
            batch.set(key, value);
        }
        Ok(self.write(batch)?)
    }

    fn delete(&self, key: &Key) -> Result<()> {
        Ok(Flin::delete(self, key).map(drop)?)
    }
}

impl Store for RocksBaseline {
    fn get(&self, key: &Key) -> Result<bool> {
        Ok(RocksBaseline::get(self, key)?.is_some())
    }

    fn get_all(&self, keys: &[Key]) -> Result<bool> {
        keys.iter().try_fold(true, |all, key| Ok(all & Store::get(self, key)?))
    }

    fn set(&self, key: &Key, value: &[u8]) -> Result<()> {
        Ok(self.write([(&key[..], Some(value))])?)
    }

    /// Ignores the time to live, because RocksDB has no per-key expiry.
    fn set_with_ttl(&self, key: &Key, value: &[u8], _: Duration) -> Result<()> {
        self.set(key, value)
    }

    fn set_all(&self, keys: &[Key], value: &[u8]) -> Result<()> {
        Ok(self.write(keys.iter().map(|key| (&key[..], Some(value))))?)
    }

    fn delete(&self, key: &Key) -> Result<()> {
        Ok(self.write([(&key[..], None)])?)
    }
}
