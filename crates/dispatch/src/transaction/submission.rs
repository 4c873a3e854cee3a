//! The state that all requests of a pipeline share: which client sent them, and whether another
//! node forwarded them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use flin_commands::Mode;
use flin_commands::acl::User;
use flin_groups::LeadershipProof;

use crate::own_writes::OwnWrites;
use crate::{Caller, Services};

/// The time limit for running a forwarded request, after which the request is rolled back. The
/// sender's timeout is longer, which leaves time to commit before the client would be told that the
/// outcome is unknown.
const FORWARDED_TIMEOUT_US: u64 = 8_000_000;

/// The state that all requests of one pipeline share.
pub(crate) struct Submission {
    pub(crate) services: Arc<Services>,
    pub(crate) origin: Origin,
    pub(crate) mode: Mode,
    /// The time on the monotonic clock at which the last of the requests arrived.
    pub(crate) received_us: u64,
    /// The changes that the requests have made, if the client caches keys.
    pub(crate) own_writes: Option<OwnWrites>,
}

/// The sender of a pipeline's requests.
pub(crate) enum Origin {
    /// A client of this node, with its user. The user is `None` if the client has not
    /// authenticated.
    Client(Option<Arc<dyn Caller>>),
    /// Another node, which forwarded the requests for one of its clients.
    Peer {
        /// The client's permissions, if the forwarding node sent them.
        user: Option<Box<User>>,
        /// The name of the client's user, or empty if the forwarding node did not send it.
        user_name: String,
        /// Whether this node's cache may still contain scripts that a client of the forwarding node
        /// has flushed.
        has_flushed_scripts: bool,
        /// Whether the next request has to run on the forwarding node.
        is_returned: AtomicBool,
        /// The proof that covers the reads, if this node and the forwarding node form a majority.
        proof: Option<LeadershipProof>,
    },
}

impl Submission {
    pub(crate) fn new(services: Arc<Services>, origin: Origin, mode: Mode) -> Self {
        let received_us = services.clock.monotonic_us();
        Submission { services, origin, mode, received_us, own_writes: None }
    }

    /// Returns the client's permissions.
    pub(crate) fn user(&self) -> Option<&User> {
        match &self.origin {
            Origin::Client(caller) => caller.as_deref().map(Caller::user),
            Origin::Peer { user, .. } => user.as_deref(),
        }
    }

    /// Returns the name of the client's user, which is empty if it is unknown.
    pub(crate) fn user_name(&self) -> &str {
        match &self.origin {
            Origin::Client(caller) => caller.as_deref().map_or("", Caller::name),
            Origin::Peer { user_name, .. } => user_name,
        }
    }

    pub(crate) fn leadership_proof(&self) -> Option<LeadershipProof> {
        match self.origin {
            Origin::Client(_) => None,
            Origin::Peer { proof, .. } => proof,
        }
    }

    pub(crate) fn is_forwarded(&self) -> bool {
        matches!(self.origin, Origin::Peer { .. })
    }

    /// Returns whether the requests were forwarded and have exceeded their time limit.
    pub(crate) fn is_overdue(&self) -> bool {
        self.is_forwarded()
            && self.services.clock.monotonic_us() > self.received_us + FORWARDED_TIMEOUT_US
    }

    pub(crate) fn is_returned_to_origin(&self) -> bool {
        matches!(&self.origin, Origin::Peer { is_returned, .. } if is_returned.load(Relaxed))
    }

    /// Returns the remaining requests to the forwarding node.
    pub(crate) fn return_to_origin(&self) {
        if let Origin::Peer { is_returned, .. } = &self.origin {
            is_returned.store(true, Relaxed);
        }
    }
}
