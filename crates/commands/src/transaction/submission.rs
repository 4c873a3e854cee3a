//! The transactions of one pipeline as a whole: whose they are, and whether another node has forwarded them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use flin_acl::User;
use flin_data::transaction::Abort;
use flin_resp::Value;

use super::optimistic::Interrupt;
use crate::client_memory::MemoryReservation;
use crate::{Caller, Mode, Services};

/// The most bytes of replies to the transactions that were forwarded together.
const FORWARDED_REPLY_BYTES_MAX: u64 = 1 << 20;

/// A forwarded transaction begins within this time or never. Its sender waits longer, so a client that is told of an unknown outcome
/// is not overtaken by its own request.
const FORWARDED_START_US: u64 = 7_000_000;

/// What the transactions of one pipeline share.
pub(crate) struct Submission {
    pub(crate) services: Arc<Services>,
    pub(crate) origin: Origin,
    pub(crate) mode: Mode,
    /// When they had all arrived, by the monotonic clock.
    pub(crate) received_us: u64,
}

/// Whose transactions they are.
pub(crate) enum Origin {
    /// Those of a client of this node; `None` if it has not logged in.
    Client(Option<Arc<dyn Caller>>),
    /// Another node has forwarded them.
    Peer {
        /// The rights of its client.
        user: User,
        /// The memory of the replies.
        replies: MemoryReservation,
        /// Whether those that have not committed yet have to run on that node.
        are_handed_back: AtomicBool,
    },
}

impl Submission {
    pub(crate) fn new(services: Arc<Services>, origin: Origin, mode: Mode) -> Self {
        Submission { received_us: services.clock.monotonic_us(), services, origin, mode }
    }

    /// The rights of the client.
    pub(crate) fn user(&self) -> Option<&User> {
        match &self.origin {
            Origin::Client(caller) => caller.as_deref().map(Caller::user),
            Origin::Peer { user, .. } => Some(user),
        }
    }

    pub(super) fn is_forwarded(&self) -> bool {
        matches!(self.origin, Origin::Peer { .. })
    }

    pub(super) fn is_overdue(&self) -> bool {
        self.is_forwarded()
            && self.services.clock.monotonic_us() > self.received_us + FORWARDED_START_US
    }

    pub(super) fn is_handed_back(&self) -> bool {
        matches!(&self.origin, Origin::Peer { are_handed_back, .. } if are_handed_back.load(Relaxed))
    }

    /// Gives up forwarded transactions. Returns what undoes the one that runs.
    pub(super) fn hand_back(&self) -> Interrupt {
        if let Origin::Peer { are_handed_back, .. } = &self.origin {
            are_handed_back.store(true, Relaxed);
        }
        Abort::Declined.into()
    }

    /// Whether `reply` can be sent to the node that has forwarded its request. That has to be certain before the commit.
    pub(super) fn has_room_for(&self, reply: &Value) -> bool {
        let Origin::Peer { replies, .. } = &self.origin else { return true };
        let bytes = replies.bytes() + reply.approximate_bytes() as u64;
        bytes <= FORWARDED_REPLY_BYTES_MAX && replies.try_resize(bytes).is_ok()
    }
}
