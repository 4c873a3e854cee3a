//! Groups Raft messages into the batches that gRPC calls and links carry, and delivers received
//! messages to the worker's mailbox.

use flin_groups::raft::wire::{from_wire, wire};
use flin_groups::routing::in_flight::InFlightBytes;
use flin_groups::{Groups, Input};
use flin_proto::peer::{RaftBatch, RaftMessage};
use flin_replica::Message;

/// A batch is full once its messages exceed this size.
const BATCH_BYTES: usize = 4 << 20;

/// The destination for Raft messages received from peers.
#[derive(Clone)]
pub(crate) struct Inbox {
    pub(crate) groups: Groups,
    /// Counts the messages that the worker has not read yet.
    pub(crate) unread: InFlightBytes,
}

impl Inbox {
    /// Passes messages to the worker. Messages that exceed the limits are dropped, which makes Raft
    /// slow down and resend them.
    pub(super) fn take(&self, messages: Vec<RaftMessage>) {
        let messages = messages.into_iter().filter_map(from_wire);
        let messages = messages.filter(|message| self.unread.has_room(message.bytes.len()));
        let messages: Vec<Message> = messages
            .map(|message| Message { bytes: self.unread.count(message.bytes), ..message })
            .collect();
        if !messages.is_empty() {
            self.groups.send(Input::Messages(messages));
        }
    }
}

/// Packs `messages` into as few batches as possible.
pub(super) fn batches(
    messages: impl IntoIterator<Item = Message>,
) -> impl Iterator<Item = RaftBatch> {
    let mut messages = messages.into_iter();
    std::iter::from_fn(move || {
        let mut batch = RaftBatch::default();
        let mut bytes = 0;
        while bytes <= BATCH_BYTES
            && let Some(message) = messages.next()
        {
            bytes += message.bytes.len();
            batch.messages.push(wire(message));
        }
        (!batch.messages.is_empty()).then_some(batch)
    })
}
