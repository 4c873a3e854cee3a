//! Raft messages in batches, as gRPC calls and links carry them, and their way into the worker's
//! mailbox.

use flin_groups::raft::wire::{unwire, wire};
use flin_groups::routing::in_flight::InFlightBytes;
use flin_groups::{Groups, Input};
use flin_proto::peer::{RaftBatch, RaftMessage};
use flin_replica::Message;

/// A batch is complete once its messages exceed this.
const BATCH_BYTES: usize = 4 << 20;

/// Where the raft messages of peers go.
#[derive(Clone)]
pub(crate) struct Inbox {
    pub(crate) groups: Groups,
    /// Counts the messages that the worker has not read yet.
    pub(crate) unread: InFlightBytes,
}

impl Inbox {
    /// Messages beyond the limits are dropped: raft sends them again, and slows down meanwhile.
    pub(super) fn take(&self, messages: Vec<RaftMessage>) {
        let messages = messages.into_iter().filter_map(unwire);
        let messages = messages.filter(|message| self.unread.has_room(message.bytes.len()));
        let messages: Vec<Message> = messages
            .map(|message| Message { bytes: self.unread.count(message.bytes), ..message })
            .collect();
        if !messages.is_empty() {
            self.groups.tell(Input::Messages(messages));
        }
    }
}

/// As few batches as can hold `messages`.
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
