//! Keyspace events: what has happened to keys, under the names that Redis gives it. Recording them
//! changes no state.

mod changes;
pub(crate) mod of_write;

pub use changes::{Changes, ChangesRequest};

use bytes::Bytes;

/// Something that has happened to a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyEvent {
    /// The key as it is stored.
    pub key: Bytes,
    /// Such as `set`, `lpush` or `expired`.
    pub name: &'static str,
}

impl KeyEvent {
    /// Whether the key or one of its fields has expired. No write names such a key.
    pub fn is_expiration(&self) -> bool {
        matches!(self.name, "expired" | "hexpired")
    }
}

/// The events of a run or a transaction; nothing is recorded unless it is enabled.
#[derive(Debug, Default)]
pub struct EventLog {
    /// Whether events are recorded.
    pub is_enabled: bool,
    /// In the order in which they happened.
    pub events: Vec<KeyEvent>,
    /// How many keys have expired, also while it is not enabled.
    pub expired_keys: u64,
}

impl EventLog {
    /// Adds an event if the log is enabled.
    pub fn record(&mut self, key: &Bytes, name: &'static str) {
        self.expired_keys += u64::from(name == "expired");
        if self.is_enabled {
            self.events.push(KeyEvent { key: key.clone(), name });
        }
    }
}
