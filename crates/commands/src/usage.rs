//! What a node notes about the use of keys: hits and misses for INFO, and idle times for OBJECT IDLETIME.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

use flin_data::keys::hash_of;
use flin_groups::clock::Clock;
use flin_resp::Value;
use flin_resp::commands::{Command, Flag, Group, Keys};

/// Keys share so many times of last use by their hashes, which takes 1 MiB.
const BUCKETS: usize = 1 << 18;

/// How many reads have found something, and how many nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lookups {
    /// Those that have.
    pub hits: u64,
    /// The others.
    pub misses: u64,
}

impl Lookups {
    /// Counts the `reply` of a `command`, if that reads keys.
    #[inline]
    pub(crate) fn count(&mut self, command: &Command, reply: &Value) {
        if command.has(Flag::ReadOnly)
            && command.keys != Keys::None
            && command.group != Group::Scripting
        {
            self.count_read(command, reply);
        }
    }

    fn count_read(&mut self, command: &Command, reply: &Value) {
        let is_miss = match reply {
            Value::Error(_) => return,
            Value::Null | Value::NullArray => true,
            Value::Array(values) if command.name == "mget" => {
                return values.iter().for_each(|value| self.count_read(command, value));
            }
            Value::Array(values) | Value::Set(values) => {
                values.iter().all(|value| *value == Value::Null)
            }
            Value::Map(pairs) | Value::Pairs(pairs) => pairs.is_empty(),
            Value::Simple(kind) => kind == "none",
            Value::Integer(number) => match command.name {
                "ttl" | "pttl" | "expiretime" | "pexpiretime" => *number == -2,
                "bitpos" | "getbit" | "lpos" | "object" | "zrank" | "zrevrank" => false,
                _ => *number == 0,
            },
            _ => false,
        };
        if is_miss { self.misses += 1 } else { self.hits += 1 }
    }
}

/// The counters and times of one node. Times are seconds of the monotonic clock.
pub(crate) struct KeyUsage {
    hits: AtomicU64,
    misses: AtomicU64,
    used_s: Box<[AtomicU32]>,
}

impl KeyUsage {
    /// Any key may have been used until now.
    pub(crate) fn new(now_s: u32) -> Self {
        let used_s = (0..BUCKETS).map(|_| AtomicU32::new(now_s)).collect();
        KeyUsage { hits: AtomicU64::new(0), misses: AtomicU64::new(0), used_s }
    }

    #[inline]
    pub(crate) fn add(&self, lookups: Lookups) {
        if lookups.hits > 0 {
            self.hits.fetch_add(lookups.hits, Relaxed);
        }
        if lookups.misses > 0 {
            self.misses.fetch_add(lookups.misses, Relaxed);
        }
    }

    pub(crate) fn lookups(&self) -> Lookups {
        Lookups { hits: self.hits.load(Relaxed), misses: self.misses.load(Relaxed) }
    }

    /// Notes that `command` uses `key`. As in Redis, asking about a key is no use of it.
    pub(crate) fn touch(&self, command: &Command, key: &[u8], now_s: u32) {
        let only_asks = matches!(command.group, Group::Generic | Group::Server)
            && command.has(Flag::ReadOnly)
            && !matches!(command.name, "dump" | "sort_ro" | "touch");
        if !only_asks {
            self.bucket(key).store(now_s, Relaxed);
        }
    }

    pub(crate) fn idle_s(&self, key: &[u8], now_s: u32) -> u32 {
        now_s.saturating_sub(self.bucket(key).load(Relaxed))
    }

    fn bucket(&self, key: &[u8]) -> &AtomicU32 {
        &self.used_s[hash_of(key) as usize % BUCKETS]
    }
}

pub(crate) fn now_s(clock: &dyn Clock) -> u32 {
    (clock.monotonic_us() / 1_000_000) as u32
}
