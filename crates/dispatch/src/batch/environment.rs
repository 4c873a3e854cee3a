//! Gives running commands access to their client and to this node.

use std::sync::Arc;

use bytes::Bytes;
use flin_commands::errors::NOAUTH;
use flin_commands::redis::scripting::Scripting;
use flin_commands::{Command, Environment, Flag, Messages, Mode, Scheduling};
use flin_groups::routing::requests::Requests;
use flin_proto::peer::PublicationId;
use flin_resp::Value;
use flin_storage::ids::FeatureLevel;

use crate::transaction::submission::{Origin, Submission};
use crate::usage::Bucket;

/// The environment for one run of a request.
pub(super) struct RunEnvironment<'a> {
    pub(super) submission: &'a Submission,
    pub(super) scheduling: Scheduling,
    pub(super) allows_bulk: bool,
    /// A function that computes the request's [kind](flin_commands::Call::kind). It is lazy because
    /// only transactions need the kind.
    pub(super) kind: &'a dyn Fn() -> u64,
    /// The position of the request in its batch.
    pub(super) place: usize,
}

impl Environment for RunEnvironment<'_> {
    fn scheduling(&self) -> Scheduling {
        self.scheduling
    }

    /// Returns false in the executor if executors have recently declined this kind of transaction,
    /// because another attempt would probably be wasted.
    fn may_begin(&self) -> bool {
        let services = &self.submission.services;
        if self.scheduling == Scheduling::Executor && services.declined.skips((self.kind)()) {
            return false;
        }
        services.metrics.runs.inc();
        true
    }

    fn allows_bulk(&self) -> bool {
        self.allows_bulk
    }

    fn mode(&self) -> Mode {
        self.submission.mode
    }

    fn is_forwarded(&self) -> bool {
        self.submission.is_forwarded()
    }

    fn has_flushed_scripts(&self) -> bool {
        matches!(self.submission.origin, Origin::Peer { has_flushed_scripts: true, .. })
    }

    fn received_us(&self) -> u64 {
        self.submission.received_us
    }

    fn now_us(&self) -> u64 {
        self.submission.services.clock.now_us()
    }

    fn feature_level(&self) -> FeatureLevel {
        self.submission.services.router.topology().entry_feature_level()
    }

    fn scripting(&self) -> &Arc<Scripting> {
        &self.submission.services.scripting
    }

    fn messages(&self) -> &Arc<dyn Messages> {
        &self.submission.services.messages
    }

    fn publication_id(&self, earlier: usize) -> Option<PublicationId> {
        let ticket = &self.submission.ticket()?.ticket;
        let position = (self.place as u64) << 32 | earlier as u64;
        Some(PublicationId { key: ticket.key.clone(), sequence: ticket.sequence, position })
    }

    fn allows(&self, request: &[Bytes]) -> bool {
        self.submission.user().is_some_and(|user| user.check(request).is_ok())
    }

    fn sees_key(&self, name: &[u8]) -> bool {
        self.submission.user().is_some_and(|user| user.sees_key(name))
    }

    fn reads_everything(&self) -> bool {
        self.submission
            .user()
            .is_some_and(|user| user.reads_all_under(b"") && user.sees_all_channels())
    }

    fn authorize(&self, command: &'static Command, request: &[Bytes]) -> Option<Result<(), Value>> {
        let denied = |reason| Value::error(format!("ERR ACL failure in script: {reason}"));
        match &self.submission.origin {
            Origin::Client(None) => Some(Err(NOAUTH)),
            Origin::Client(Some(caller)) => {
                Some(caller.authorize_call(command, request).map_err(denied))
            }
            // Denials and administrative commands are logged on the client's node, so return `None`
            // to send the request back there.
            Origin::Peer { .. } => {
                let is_logged =
                    command.innermost(request).is_none_or(|innermost| innermost.has(Flag::Admin));
                (self.allows(request) && !is_logged).then_some(Ok(()))
            }
        }
    }

    fn touch(&self, command: &Command, key: &[u8]) {
        let now_s = (self.submission.received_us / 1_000_000) as u32;
        self.submission.services.usage.touch(Bucket::used_by(command, key), now_s);
    }

    fn ask_node(&self, name: &'static str, rest: &[Bytes]) -> Option<Value> {
        let Origin::Client(Some(caller)) = &self.submission.origin else { return None };
        caller.ask_node(Command::find(name.as_bytes())?, rest).map(pollster::block_on)
    }
}
