//! The requests of one pipeline as a whole: whose they are, and whether another node has forwarded
//! them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use flin_acl::User;
use flin_commands::{Interrupt, Mode};
use flin_data::transaction::Abort;

use crate::{Caller, Services};

/// A forwarded request has run within this time, or is undone. Its sender waits longer, which
/// leaves time for the commit before the client is told of an unknown outcome.
const FORWARDED_TIME_US: u64 = 8_000_000;

/// What the requests of one pipeline share.
pub(crate) struct Submission {
    pub(crate) services: Arc<Services>,
    pub(crate) origin: Origin,
    pub(crate) mode: Mode,
    /// When they had all arrived, by the monotonic clock.
    pub(crate) received_us: u64,
}

/// Whose requests they are.
pub(crate) enum Origin {
    /// Those of a client of this node; `None` if it has not logged in.
    Client(Option<Arc<dyn Caller>>),
    /// Another node has forwarded them.
    Peer {
        /// The rights of its client, if they were sent.
        user: Option<Box<User>>,
        /// Whether this node's cache may have scripts that a client of that node has flushed.
        has_flushed_scripts: bool,
        /// Whether the next request has to run on that node.
        are_handed_back: AtomicBool,
    },
}

impl Submission {
    pub(crate) fn new(services: Arc<Services>, origin: Origin, mode: Mode) -> Self {
        let received_us = services.clock.monotonic_us();
        Submission { services, origin, mode, received_us }
    }

    /// The rights of the client.
    pub(crate) fn user(&self) -> Option<&User> {
        match &self.origin {
            Origin::Client(caller) => caller.as_deref().map(Caller::user),
            Origin::Peer { user, .. } => user.as_deref(),
        }
    }

    pub(crate) fn is_forwarded(&self) -> bool {
        matches!(self.origin, Origin::Peer { .. })
    }

    pub(crate) fn is_overdue(&self) -> bool {
        self.is_forwarded()
            && self.services.clock.monotonic_us() > self.received_us + FORWARDED_TIME_US
    }

    pub(crate) fn is_handed_back(&self) -> bool {
        matches!(&self.origin, Origin::Peer { are_handed_back, .. } if are_handed_back.load(Relaxed))
    }

    /// Gives up forwarded requests. Returns what undoes the one that runs.
    pub(crate) fn hand_back(&self) -> Interrupt {
        if let Origin::Peer { are_handed_back, .. } = &self.origin {
            are_handed_back.store(true, Relaxed);
        }
        Abort::Declined.into()
    }
}
