//! The `notify-keyspace-events` setting. It is stored as a key so that it applies to the whole
//! cluster and survives restarts.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{Read, Reply};
use flin_dispatch::Services;
use flin_dispatch::keyspace::Keyspace;

pub(crate) const NAME: &str = "notify-keyspace-events";

/// The letter for each bit of a filter, lowest bit first. Nodes exchange the bits, so the order
/// must not change.
const LETTERS: &str = "g$lshzxetdnKEm";
/// The event classes that `A` stands for.
const ALL_CLASSES: &str = "g$lshzxetd";

/// How often the setting is reloaded. Nodes are notified of changes immediately, so this only
/// matters to a node that missed the notification.
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The retry delay after a rejected read. A standby rejects the read until it is promoted.
const REJECTED_RETRY_DELAY: Duration = Duration::from_secs(1);

/// A bit set that selects the keyspace events to publish.
#[derive(Clone, Copy)]
pub(crate) struct EventFilter(pub(crate) u32);

impl EventFilter {
    pub(crate) fn parse(letters: &[u8]) -> Option<Self> {
        let bits = |letter: u8| match letter {
            b'A' => Some((1 << ALL_CLASSES.len()) - 1),
            _ => LETTERS.find(char::from(letter)).map(|position| 1 << position),
        };
        letters.iter().try_fold(0, |all, letter| Some(all | bits(*letter)?)).map(EventFilter)
    }

    pub(crate) fn has(self, letter: char) -> bool {
        LETTERS.find(letter).is_some_and(|position| self.0 & (1 << position) != 0)
    }
}

impl fmt::Display for EventFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let letters: String = LETTERS.chars().filter(|letter| self.has(*letter)).collect();
        f.write_str(&letters.replace(ALL_CLASSES, "A"))
    }
}

/// This node's copy of the setting.
#[derive(Default)]
pub(crate) struct EventSetting(AtomicU32);

impl EventSetting {
    pub(crate) fn key() -> Bytes {
        Database::SYSTEM.key(&Bytes::from_static(NAME.as_bytes()))
    }

    pub(crate) fn get(&self) -> EventFilter {
        EventFilter(self.0.load(Relaxed))
    }

    pub(super) fn set(&self, filter: EventFilter) {
        self.0.store(filter.0, Relaxed);
    }

    /// Keeps this node's copy up to date. Never returns.
    pub(crate) async fn follow(&self, services: Arc<Services>) {
        loop {
            let before = self.get();
            let reply = Keyspace::new(&services).read(Read::Get { key: Self::key() }).await;
            let stored = match &reply {
                Ok(Reply::Bytes(letters)) => EventFilter::parse(letters),
                Ok(Reply::Refused(_)) | Err(_) => None,
                Ok(_) => Some(EventFilter(0)),
            };

            if let Some(stored) = stored {
                // Don't overwrite a change that arrived during the read, since it may be newer.
                let _ = self.0.compare_exchange(before.0, stored.0, Relaxed, Relaxed);
            }

            let pause = match (stored, reply) {
                (Some(_), _) => RELOAD_INTERVAL,
                (None, Ok(_)) => REJECTED_RETRY_DELAY,
                (None, Err(_)) => RETRY_DELAY,
            };
            tokio::time::sleep(pause).await;
        }
    }
}
