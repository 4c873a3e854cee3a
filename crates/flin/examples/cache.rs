//! An on-disk cache for results that are slow to compute. The cache stays warm across restarts, and
//! its entries expire.

use std::time::Duration;

use anyhow::Result;
use flin::{Bytes, Durability, Flin, Options};

/// A cache of computed results, indexed by key.
struct Cache {
    db: Flin,
    ttl: Duration,
}

impl Cache {
    /// Returns the cached result for `key`, or computes and caches it.
    fn get(&self, key: &str, compute: impl FnOnce() -> Vec<u8>) -> Result<Bytes> {
        if let Some(cached) = self.db.get(key)? {
            return Ok(cached);
        }
        let result = Bytes::from(compute());
        self.db.set_with_ttl(key, &result, self.ttl)?;
        Ok(result)
    }
}

/// Requests the same hundred squares before and after a restart.
pub fn main() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let mut computed = 0;
    for start in 1..=2 {
        // Anything lost in a power failure can be recomputed, so writes do not need to wait for the
        // disk.
        let options = Options::new().durability(Durability::Relaxed).cache_bytes(16 << 20);
        let db = options.open(directory.path())?;
        let cache = Cache { db, ttl: Duration::from_secs(3600) };

        for number in 0..100_u64 {
            let square = cache.get(&format!("square/{number}"), || {
                computed += 1;
                (number * number).to_string().into_bytes()
            })?;
            anyhow::ensure!(square == (number * number).to_string(), "{number} squared");
        }
        println!("after start {start}: {computed} squares computed");
    }

    anyhow::ensure!(computed == 100, "every key is cached after the second start");
    Ok(())
}
