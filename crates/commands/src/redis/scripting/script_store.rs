//! The cluster's stored scripts, and each node's cache of them.
//!
//! A digest always identifies the same script, so a cache can only be wrong about whether the
//! script still exists. That is harmless for a short time, and the cache saves one read per call.

use std::collections::HashMap;
use std::sync::Mutex;

use bytes::Bytes;
use flin_data::operation::{MembersRead, Reply};
use flin_resp::Value;
use flin_script::{Digest, Script};
use flin_storage::mutex::lock;

use super::system_key::SystemKey;
use crate::{Result, Tx};

/// A hash that maps each script's digest to its source code.
const SOURCES: SystemKey = SystemKey("{scripts}sources");
/// A list of the digests of all [`Retention::Evictable`] scripts, oldest first.
const EVICTABLE: SystemKey = SystemKey("{scripts}evictable");
/// The total size of the evictable scripts.
const EVICTABLE_BYTES: SystemKey = SystemKey("{scripts}evictable-bytes");

/// The maximum number of evictable scripts, which is the same as in Redis 7.4.
const EVICTABLE_MAX: i64 = 500;
const EVICTABLE_BYTES_MAX: i64 = 32 << 20;

const CACHE_TTL_MS: u64 = 1_000;
const CACHE_BYTES_MAX: usize = 16 << 20;

/// The policy for how long a script is stored.
#[derive(Clone, Copy)]
pub(super) enum Retention {
    UntilFlush,
    /// The script is evicted when newer scripts need the space. Some applications generate a new
    /// script for every `EVAL`.
    Evictable,
}

/// Returns the stored script with the given `digest`, if there is one.
pub(super) fn find(tx: &mut Tx, digest: Digest) -> Result<Option<Script>> {
    let environment = tx.environment()?;
    let scripting = environment.scripting();
    let now_ms = environment.scripting().monotonic_ms();
    let is_cache_valid = !SOURCES.is_used(tx)? && !environment.has_flushed_scripts();
    let cache = is_cache_valid.then_some(&scripting.scripts);
    if let Some(script) = cache.and_then(|cache| cache.get(digest, now_ms)) {
        return Ok(Some(script));
    }

    let member = Bytes::copy_from_slice(digest.as_str().as_bytes());
    let Reply::Bytes(source) = SOURCES.read(tx, MembersRead::Get { member })? else {
        return Ok(None);
    };
    let script = flin_script::compile_script(&source)?;
    if let Some(cache) = cache {
        // An executor may have received the reply some time ago, but not before the request
        // arrived, so use the arrival time as the read time.
        cache.insert(script.clone(), environment.received_us() / 1_000);
    }
    Ok(Some(script))
}

/// Returns whether the script with the given `digest` is stored, bypassing the cache.
pub(super) fn contains(tx: &mut Tx, digest: Digest) -> Result<bool> {
    Ok(integer(&SOURCES.call(tx, "hexists", &[digest.as_str().as_bytes()])?) == 1)
}

/// Stores `script`, and evicts the oldest evictable scripts if they exceed a limit. Loading an
/// evictable script again with `UntilFlush` makes it permanent.
pub(super) fn insert(tx: &mut Tx, script: &Script, retention: Retention) -> Result<()> {
    let digest = script.digest.as_str().as_bytes();
    let len = script.source.len() as i64;
    let is_new = integer(&SOURCES.call(tx, "hsetnx", &[digest, &script.source])?) == 1;

    match (retention, is_new) {
        (Retention::Evictable, true) => {
            let mut count = integer(&EVICTABLE.call(tx, "rpush", &[digest])?);
            let mut bytes = add_evictable_bytes(tx, len)?;
            while (count > EVICTABLE_MAX || bytes > EVICTABLE_BYTES_MAX)
                && let Value::Bulk(oldest) = EVICTABLE.call(tx, "lpop", &[])?
            {
                let freed = integer(&SOURCES.call(tx, "hstrlen", &[&oldest])?);
                SOURCES.call(tx, "hdel", &[&oldest])?;
                count -= 1;
                bytes = add_evictable_bytes(tx, -freed)?;
            }
        }
        (Retention::UntilFlush, false)
            if integer(&EVICTABLE.call(tx, "lrem", &[b"1", digest])?) == 1 =>
        {
            add_evictable_bytes(tx, -len)?;
        }
        _ => {}
    }
    Ok(())
}

pub(super) fn flush(tx: &mut Tx) -> Result<()> {
    for key in [SOURCES, EVICTABLE, EVICTABLE_BYTES] {
        key.call(tx, "del", &[])?;
    }

    let scripting = tx.environment()?.scripting().clone();
    tx.after_commit(move || {
        let flushed_ms = Some(scripting.monotonic_ms());
        *lock(&scripting.scripts.0) = Entries { flushed_ms, ..Entries::default() };
    });
    Ok(())
}

fn add_evictable_bytes(tx: &mut Tx, bytes: i64) -> Result<i64> {
    Ok(integer(&EVICTABLE_BYTES.call(tx, "incrby", &[bytes.to_string().as_bytes()])?))
}

fn integer(reply: &Value) -> i64 {
    if let Value::Integer(number) = reply { *number } else { 0 }
}

/// A cache of the scripts that were known to be stored at most [`CACHE_TTL_MS`] ago.
#[derive(Default)]
pub(super) struct Cache(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    /// The cached scripts, each with the time at which it was read.
    scripts: HashMap<Digest, (Script, u64)>,
    bytes: usize,
    /// The time at which a client of this node last flushed the scripts.
    flushed_ms: Option<u64>,
}

impl Cache {
    pub(super) fn was_just_flushed(&self, now_ms: impl Fn() -> u64) -> bool {
        lock(&self.0).flushed_ms.is_some_and(|at_ms| now_ms() <= at_ms + CACHE_TTL_MS)
    }

    fn get(&self, digest: Digest, now_ms: u64) -> Option<Script> {
        let entries = lock(&self.0);
        let (script, read_ms) = entries.scripts.get(&digest)?;
        (now_ms < read_ms + CACHE_TTL_MS).then(|| script.clone())
    }

    fn insert(&self, script: Script, read_ms: u64) {
        let mut entries = lock(&self.0);
        let bytes = size_of::<(Digest, Script, u64)>() + script.source.len();
        if entries.bytes > CACHE_BYTES_MAX {
            *entries = Entries { flushed_ms: entries.flushed_ms, ..Entries::default() };
        }
        if entries.scripts.insert(script.digest, (script, read_ms)).is_none() {
            entries.bytes += bytes;
        }
    }
}
