//! Runs `WATCH` as a read in its pipeline, and passes the versions on to the connection.

use flin_commands::Mode;
use flin_resp::Value;

use super::Pipeline;
use crate::batch::ClientReply;

impl Pipeline {
    /// Returns whether the pipeline contains a `WATCH`. A command that depends on the watched keys
    /// cannot follow it, because their versions are only known once the pipeline has run.
    pub fn has_watches(&self) -> bool {
        !self.watches.is_empty()
    }

    /// Answers the pipeline's `WATCH` commands without running them, if no other request accesses
    /// data after them. Returns whether it has done so. An `EXEC` must follow in this pipeline.
    ///
    /// The client has not waited for their replies, so they can take effect at the same instant as
    /// the `EXEC`, which then cannot find a changed key.
    pub fn skip_watches_before_exec(&mut self) -> bool {
        let first = self.requests.len().saturating_sub(self.watches.len());
        let can_skip = self.requests.range(first..).all(|request| {
            let location = &request.location;
            let is_local = location.partition.is_some_and(|id| self.topology.leads(id));
            request.is_watch() && (self.mode == Mode::Proxy || is_local)
        });
        if !can_skip {
            return false;
        }

        for request in self.requests.drain(first..) {
            self.reads -= request.location.keys;
            self.replies[request.place].content = ClientReply::Value(Value::OK);
        }
        self.watches.clear();
        true
    }

    /// Moves the versions from the replies to `WATCH` to where the connection expects them.
    pub(super) fn finish_watches(&mut self) {
        for (place, keys) in self.watches.drain(..) {
            let Some(reply) = self.replies.get_mut(place) else { break };
            let Some(Value::Array(versions)) = reply.content.decoded(reply.protocol) else {
                continue;
            };

            for (key, version) in keys.into_iter().zip(versions) {
                let Value::Integer(version) = version else {
                    unreachable!("a version is a number")
                };
                reply.watched.push((key, version.cast_unsigned()));
            }
            reply.content = ClientReply::Value(Value::OK);
        }
    }
}
