//! A connection whose client caches values.

use bytes::Bytes;
use flin_commands::{Command, Mode};
use flin_dispatch::pipeline::Pipeline;
use flin_groups::routing::requests::Topology;
use flin_resp::Protocol;

use super::Connection;

impl Connection<'_> {
    /// Notes a request before it is executed, and returns whether a follower may do that. Not for a
    /// client that caches: it would keep a value whose invalidation has passed already.
    pub(super) fn note_request(
        &mut self,
        command: &Command,
        arguments: &[Bytes],
        topology: &Topology,
    ) -> bool {
        // Port 6384 also forwards the keys of families.
        let has_family = |key: &Bytes| topology.partitioner.has_family(key);
        let mode = match self.port.options.mode {
            Mode::Redirect if command.keys(arguments).any(has_family) => Mode::Proxy,
            mode => mode,
        };

        let may_be_stale = self.session.stale_reads.admits(command, mode);
        let Some(tracking) = &self.session.tracking else { return may_be_stale };
        tracking.track(command, arguments);
        false
    }

    /// Follows a request that was taken. Returns whether its reply is left out.
    pub(super) fn end_request(&mut self, is_client_command: bool) -> bool {
        if let Some(tracking) = &mut self.session.tracking {
            tracking.has_exception &= self.session.transaction.is_open() || is_client_command;
        }
        self.session.reply_mode.advance()
    }

    /// Does what has to precede a pipeline.
    pub(super) async fn begin_pipeline(&mut self, pipeline: &mut Pipeline) {
        if let Some(tracking) = &mut self.session.tracking {
            let (writes, transactions) = pipeline.written_keys();
            Box::pin(tracking.begin_pipeline(writes, transactions)).await;
        }
        pipeline.yield_to_waiters(&mut self.transaction_keys).await;
    }

    /// Follows the replies of a pipeline.
    pub(super) async fn end_pipeline(&mut self, has_failed: bool) {
        if let Some(tracking) = &mut self.session.tracking {
            Box::pin(tracking.end_pipeline(self.port.services.router(), has_failed)).await;
            self.encode_invalidations();
        }
    }

    /// Only between pipelines: an invalidation must not overtake the value that it is about.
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
