//! A connection's side of client-side caching.

use bytes::Bytes;
use flin_commands::{Command, Mode};
use flin_dispatch::pipeline::Pipeline;
use flin_groups::routing::requests::Topology;
use flin_resp::Protocol;

use super::Connection;

impl Connection<'_> {
    /// Records a request before it is executed, and returns whether a follower may execute it. That
    /// is never allowed for a caching client, which could otherwise cache a stale value after its
    /// invalidation has already been sent.
    pub(super) fn note_request(
        &mut self,
        command: &Command,
        arguments: &[Bytes],
        topology: &Topology,
    ) -> bool {
        // Port 6384 also forwards requests for keys that belong to a key family.
        let has_family = |key: &Bytes| topology.partitioner.has_family(key);
        let mode = match self.port.options.mode {
            Mode::Redirect if command.keys(arguments).any(has_family) => Mode::Proxy,
            mode => mode,
        };

        let may_be_stale = self.session.stale_reads.admits(command, mode);
        let Some(tracking) = &mut self.session.tracking else { return may_be_stale };
        tracking.track(command, arguments);
        false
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
