//! Keyspace events, which describe what happened to keys using the same event names as Redis.
//! Recording them does not change any state.

mod changes;
pub(crate) mod of_write;

pub use changes::{Changes, ChangesRequest};

use bytes::Bytes;

use crate::database::Database;

/// An event that happened to a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyEvent {
    /// The key in its stored form.
    pub key: Bytes,
    /// The event name, such as `set`, `lpush` or `expired`.
    pub name: &'static str,
}

impl KeyEvent {
    /// Returns whether the event is the expiry of the key or of one of its fields. Such a key is
    /// not named by any write.
    pub fn is_expiration(&self) -> bool {
        matches!(self.name, "expired" | "hexpired")
    }
}

/// The events of a run or a transaction. Events are recorded only if the log is enabled.
#[derive(Debug, Default)]
pub struct EventLog {
    /// Whether events are recorded.
    pub is_enabled: bool,
    /// The events, in the order in which they happened.
    pub events: Vec<KeyEvent>,
    /// The number of keys that expired, which is counted even while the log is disabled.
    pub expired_keys: u64,
}

impl EventLog {
    /// Adds an event if the log is enabled. Clients do not know about receipts, so a receipt has no
    /// events.
    pub fn record(&mut self, key: &Bytes, name: &'static str) {
        if Database::is_receipt_key(key) {
            return;
        }

        self.expired_keys += u64::from(name == "expired");
        if self.is_enabled {
            self.events.push(KeyEvent { key: key.clone(), name });
        }
    }
}
