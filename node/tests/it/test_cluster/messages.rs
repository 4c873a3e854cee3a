//! Lets a test delay the messages of a node's transactions.

use std::sync::Arc;

use bytes::Bytes;
use flin_commands::{Command, Messages};
use flin_data::database::Database;
use flin_data::event::KeyEvent;
use flin_node::api::pubsub::Broker;
use flin_proto::peer::Publication;
use futures::future::BoxFuture;
use tokio::sync::watch;

/// A broker whose messages count as undelivered while the test holds them.
pub struct HeldMessages {
    broker: Arc<Broker>,
    is_held: watch::Sender<bool>,
}

impl HeldMessages {
    pub(super) fn new(broker: Arc<Broker>) -> Self {
        HeldMessages { broker, is_held: watch::Sender::new(false) }
    }

    pub fn set_held(&self, is_held: bool) {
        self.is_held.send_replace(is_held);
    }

    /// Returns whether a transaction is waiting for the delivery of its messages.
    pub fn is_awaited(&self) -> bool {
        self.is_held.receiver_count() > 0
    }
}

impl Messages for HeldMessages {
    fn subscribers(&self, publication: &Publication) -> u64 {
        Messages::subscribers(&*self.broker, publication)
    }

    fn publish(&self, publication: Publication) {
        Messages::publish(&*self.broker, publication);
    }

    fn delivered(&self) -> BoxFuture<'static, ()> {
        let mut is_held = self.is_held.subscribe();
        Box::pin(async move { drop(is_held.wait_for(|is_held| !is_held).await) })
    }

    fn wants_events(&self) -> bool {
        self.broker.wants_events()
    }

    fn publish_events(&self, command: &'static str, events: Vec<KeyEvent>) {
        self.broker.publish_events(command, events);
    }

    fn monitor_line(
        &self,
        database: Database,
        command: &Command,
        request: &[Bytes],
    ) -> Option<Bytes> {
        self.broker.monitor_line(database, command, request)
    }

    fn feed_monitors(&self, line: Bytes) {
        Messages::feed_monitors(&*self.broker, line);
    }
}
