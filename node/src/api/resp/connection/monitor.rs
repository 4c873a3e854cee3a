//! A connection's side of MONITOR, both as a monitor and as a source of monitored requests.

use std::sync::Arc;

use bytes::Bytes;
use flin_commands::{Command, errors};
use flin_dispatch::pipeline::Pipeline;
use flin_resp::Value;

use super::Connection;
use crate::api::resp::monitor::{Monitor, lease_renewal_request, report};

impl Connection<'_> {
    /// Executes MONITOR. The reply is delayed until the nodes have started reporting their
    /// requests.
    pub(super) fn start_monitor(&mut self, pipeline: &mut Pipeline, position: Option<usize>) {
        let session = &mut self.session;
        if !session.login.as_ref().is_some_and(Monitor::is_allowed) {
            let denial = errors::static_error("NOPERM MONITOR needs the right to read all keys");
            return pipeline.push_reply(position, session.protocol, denial);
        }

        let monitor = session
            .monitor
            .get_or_insert_with(|| Monitor::new(session.info.id, &self.port.options));
        session.info.labels().inboxes[1] = Some(Arc::downgrade(&monitor.inbox));
        session.install_inbox_filters();
        session.info.labels().is_monitor = true;

        let broker = self.port.options.broker.clone();
        let reply = async move {
            broker.broadcast(lease_renewal_request()).await;
            Value::OK
        };
        pipeline.push_future(position, session.protocol, Box::pin(reply));
    }

    /// Reports one of this connection's requests to the monitors.
    pub(super) fn feed_monitors(&self, command: &Command, arguments: &[Bytes]) {
        let broker = &self.port.options.broker;
        let session = &self.session;
        let source = (session.database, session.info.peer);
        if let Some(line) = report(broker, source, command, arguments) {
            broker.feed_monitors(line);
        }
    }
}
