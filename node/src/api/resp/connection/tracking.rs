//! A connection's side of client-side caching.

use bytes::Bytes;
use flin_commands::{Command, Mode};
use flin_dispatch::pipeline::{Pipeline, ReadMode};
use flin_groups::routing::requests::Topology;
use flin_resp::Protocol;

use super::Connection;

impl Connection<'_> {
    /// Records a request before it is executed, and returns where it may run if it only reads.
    pub(super) fn note_request(
        &mut self,
        command: &Command,
        arguments: &[Bytes],
        topology: &Topology,
    ) -> ReadMode {
        // Port 6384 also forwards requests for keys that belong to a key family.
        let has_family = |key: &Bytes| topology.partitioner.has_family(key);
        let mode = match self.port.options.mode {
            Mode::Redirect if command.keys(arguments).any(has_family) => Mode::Proxy,
            mode => mode,
        };

        let mut may_be_stale = self.session.stale_reads.admits(command, mode);
        if let Some(tracking) = &mut self.session.tracking {
            tracking.track(command, arguments);
            // The client could cache a stale value after its invalidation has been sent.
            may_be_stale = false;
        }

        if self.needs_current_reads() {
            ReadMode::Forwarded
        } else if may_be_stale {
            ReadMode::Stale
        } else {
            ReadMode::Leader
        }
    }

    /// Updates the session after a request was processed. Returns whether the request's reply is
    /// suppressed.
    pub(super) fn end_request(&mut self, is_client_command: bool) -> bool {
        if let Some(tracking) = &mut self.session.tracking {
            tracking.has_exception &= self.session.transaction.is_open() || is_client_command;
        }
        self.session.reply_mode.advance()
    }

    /// Performs the steps that must precede running a pipeline.
    pub(super) async fn begin_pipeline(&mut self, pipeline: &mut Pipeline) {
        if let Some(tracking) = &mut self.session.tracking {
            Box::pin(tracking.begin_pipeline(pipeline.record_writes())).await;
        }
    }

    /// Performs the steps that must follow a pipeline's replies.
    pub(super) async fn end_pipeline(&mut self, pipeline: &mut Pipeline) {
        if let Some(tracking) = &mut self.session.tracking {
            let own_writes = pipeline.take_own_writes();
            Box::pin(tracking.end_pipeline(self.port.services.router(), own_writes)).await;
            self.encode_invalidations();
        }
    }

    /// Encodes the pending invalidations. Only call this between pipelines, because an invalidation
    /// must not overtake the value that it invalidates.
    pub(super) fn encode_invalidations(&mut self) {
        let protocol = self.session.protocol;
        let login = self.session.login.as_ref();
        let is_visible = |key: &Bytes| login.is_some_and(|login| login.user().sees_key(key));
        for message in self.session.info.invalidations.take(protocol, is_visible) {
            if protocol == Protocol::Resp3 || self.session.subscriber.is_some() {
                message.encode(protocol, &mut self.output);
            }
        }
    }
}
