//! The setting `notify-keyspace-events`. It is stored as a key, so that it holds for the whole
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

/// One for each bit of a filter, the lowest first. Nodes exchange the bits, so the order stays.
const LETTERS: &str = "g$lshzxetdnKEm";
/// What `A` stands for.
const ALL_CLASSES: &str = "g$lshzxetd";

/// Nodes are told of a change at once. One that has missed it learns it after this time.
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// A standby refuses the read until its promotion.
const REFUSED_DELAY: Duration = Duration::from_secs(1);

/// Which keyspace events are published.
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

    /// Keeps the copy up to date; never returns.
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
                // A change that has arrived meanwhile may be newer.
                let _ = self.0.compare_exchange(before.0, stored.0, Relaxed, Relaxed);
            }
            let pause = match (stored, reply) {
                (Some(_), _) => RELOAD_INTERVAL,
                (None, Ok(_)) => REFUSED_DELAY,
                (None, Err(_)) => RETRY_DELAY,
            };
            tokio::time::sleep(pause).await;
        }
    }
}
