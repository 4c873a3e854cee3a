//! The broker's interface for transactions.

use bytes::Bytes;
use flin_commands::{Command, Messages};
use flin_data::database::Database;
use flin_data::event::KeyEvent;
use flin_groups::EventSink;
use flin_proto::peer::Publication;
use futures::future::BoxFuture;

use super::{Broker, events};
use crate::api::resp::monitor;

impl Messages for Broker {
    fn subscribers(&self, publication: &Publication) -> u64 {
        self.count_subscribers(publication)
    }

    fn publish(&self, publication: Publication) {
        Broker::publish(self, vec![publication]);
    }

    fn delivered(&self) -> BoxFuture<'static, ()> {
        Box::pin(self.confirmation())
    }

    fn wants_events(&self) -> bool {
        self.is_enabled()
    }

    fn publish_events(&self, command: &'static str, events: Vec<KeyEvent>) {
        self.notify(events::command_events(command, events));
    }

    fn monitor_line(
        &self,
        database: Database,
        command: &Command,
        request: &[Bytes],
    ) -> Option<Bytes> {
        monitor::report(self, (database, "lua"), command, request)
    }

    fn feed_monitors(&self, line: Bytes) {
        Broker::feed_monitors(self, line);
    }
}
