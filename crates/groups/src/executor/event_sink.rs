//! The interface through which the executor reports keyspace events.

use flin_data::event::KeyEvent;

/// Receives the events of requests that this node executed. Each event is therefore reported by
/// only one node.
pub trait EventSink: Send + Sync {
    /// Returns whether events are currently wanted.
    fn is_enabled(&self) -> bool;

    /// Delivers events once their changes are visible to reads. Must not block.
    fn notify(&self, events: Vec<KeyEvent>);
}
