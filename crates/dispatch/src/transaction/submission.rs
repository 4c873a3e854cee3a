//! The state that all requests of a pipeline share: which client sent them, and whether another
//! node forwarded them.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use flin_commands::Mode;
use flin_commands::acl::User;
use flin_data::receipt::{Ticket, Verdict};
use flin_groups::LeadershipProof;
use flin_groups::routing::requests::RequestError;
use flin_storage::ids::PartitionId;
use flin_storage::mutant::{Bug, is_active};

use crate::client_memory::WAIT_TIMEOUT;
use crate::own_writes::OwnWrites;
use crate::working_memory::{Allowance, WaitTime};
use crate::{Caller, Services};

/// The time limit for running a forwarded request, after which the request is rolled back. The
/// sender's timeout is longer, which leaves time to commit before the client would be told that the
/// outcome is unknown.
const FORWARDED_TIMEOUT_US: u64 = 8_000_000;

/// How long a forwarded request waits for working memory. Its sender would give up after a long
/// wait, so the sender gets the request back and uses its own memory.
const FORWARDED_MEMORY_TIMEOUT: Duration = Duration::from_secs(1);

/// The state that all requests of one pipeline share.
pub(crate) struct Submission {
    pub(crate) services: Arc<Services>,
    pub(crate) origin: Origin,
    pub(crate) mode: Mode,
    pub(crate) order: Order,
    /// The time on the monotonic clock at which the last of the requests arrived.
    pub(crate) received_us: u64,
    /// The changes that the requests have made, if the client caches keys.
    pub(crate) own_writes: Option<OwnWrites>,
    /// Whether the forwarding node wants to know how long each request has run.
    pub(crate) reports_durations: bool,
    /// Whether memory has been reserved for the replies of the next step.
    has_reply_memory: AtomicBool,
}

/// The order in which the requests of a pipeline take effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    /// The requests keep their order within each Raft group, and a failure affects no other
    /// request.
    WithinGroups,
    /// Like `WithinGroups`, but no request starts behind a failure.
    WithinGroupsUntilFailure,
    /// All requests keep their order, and no request starts behind a failure.
    Total,
}

impl Order {
    /// Returns whether no request may start behind a [failure](flin_resp::Value::is_failure).
    pub(crate) fn stops_at_failure(self) -> bool {
        self != Order::WithinGroups && !is_active(Bug::ContinueBehindFailure)
    }
}

/// The ticket of a forwarded batch, on the node that executes the batch.
pub(crate) struct ReceivedTicket {
    pub(crate) ticket: Ticket,
    /// The partition of the ticket's receipt.
    pub(crate) partition: PartitionId,
    /// The reason why the ticket was rejected, if it was.
    pub(crate) rejection: OnceLock<Verdict>,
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
        ticket: Option<ReceivedTicket>,
    },
}

impl Submission {
    pub(crate) fn new(services: Arc<Services>, origin: Origin, mode: Mode) -> Self {
        let received_us = services.clock.monotonic_us();
        let order = Order::WithinGroups;
        let has_reply_memory = AtomicBool::new(false);
        Submission {
            services,
            origin,
            mode,
            order,
            received_us,
            own_writes: None,
            reports_durations: false,
            has_reply_memory,
        }
    }

    pub(crate) fn has_reply_memory(&self) -> bool {
        self.has_reply_memory.load(Relaxed)
    }

    pub(crate) fn set_has_reply_memory(&self, has_reply_memory: bool) {
        self.has_reply_memory.store(has_reply_memory, Relaxed);
    }

    /// Returns a submission in which the reads of a client's `pipeline` run concurrently.
    pub(crate) fn concurrent_reads_of(pipeline: &Submission) -> Self {
        let Origin::Client(caller) = &pipeline.origin else {
            unreachable!("a forwarded batch takes no shortcuts")
        };
        Submission::new(pipeline.services.clone(), Origin::Client(caller.clone()), pipeline.mode)
    }

    pub(crate) fn stops_at_failure(&self) -> bool {
        self.order.stops_at_failure()
    }

    pub(crate) fn ticket(&self) -> Option<&ReceivedTicket> {
        match &self.origin {
            Origin::Client(_) => None,
            Origin::Peer { ticket, .. } => ticket.as_ref(),
        }
    }

    /// Returns the verdict on the requests' ticket, if that has been rejected.
    pub(crate) fn rejection(&self) -> Option<Verdict> {
        self.ticket()?.rejection.get().copied()
    }

    /// Returns whether this node must not run any more of the forwarded requests.
    pub(crate) fn is_given_up(&self) -> bool {
        self.is_returned_to_origin() || self.rejection().is_some()
    }

    /// Returns the client's user, if the client is connected to this node.
    pub(crate) fn caller(&self) -> Option<&dyn Caller> {
        match &self.origin {
            Origin::Client(caller) => caller.as_deref(),
            Origin::Peer { .. } => None,
        }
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

    /// Waits until a request whose `allowance` was refused can run again, or has been [returned to
    /// its origin](Submission::is_returned_to_origin).
    pub(crate) async fn wait_for_memory(
        &self,
        allowance: &Allowance,
        waited: &WaitTime,
    ) -> Result<(), RequestError> {
        let clock = &*self.services.clock;
        if !self.is_forwarded() {
            return allowance.wait_at_most(clock, WAIT_TIMEOUT, waited).await;
        }

        if allowance.wait_at_most(clock, FORWARDED_MEMORY_TIMEOUT, waited).await.is_err() {
            self.return_to_origin();
        }
        Ok(())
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
