//! Where the executor reports keyspace events.

use flin_data::event::KeyEvent;

/// Receives the events of the requests that this node has executed, so that only one node reports
/// each.
pub trait EventSink: Send + Sync {
    /// Whether events are wanted now.
    fn is_enabled(&self) -> bool;

    /// Called once the changes can be read; must not block.
    fn notify(&self, events: Vec<KeyEvent>);
}
