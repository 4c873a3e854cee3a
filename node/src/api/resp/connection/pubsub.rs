//! A connection's side of pub/sub, both as a publisher and as a subscriber.

use std::{io, mem};

use bytes::Bytes;
use flin_commands::redis::pubsub::publication;
use flin_commands::{Command, CommandCategory};
use flin_dispatch::pipeline::Pipeline;
use flin_groups::routing::requests::Requests;
use flin_proto::peer::BrokerRequest;
use flin_resp::{Protocol, Value};
use futures::future::OptionFuture;

use super::{Connection, Flow};
use crate::api::pubsub::inbox::{Inbox, Loss};
use crate::api::resp::INPUT_BYTES_MIN;
use crate::api::resp::session::Session;
use crate::api::resp::subscriber::{Subscriber, resp2_subscriber_reply};

impl Connection<'_> {
    /// Processes a request that publishes, subscribes, or is affected by publishing or subscribing.
    /// Returns `None` for any other request.
    pub(super) fn handle_pubsub(
        &mut self,
        pipeline: &mut Pipeline,
        position: Option<usize>,
        command: &Command,
        rest: &[Bytes],
    ) -> Option<Flow> {
        let protocol = self.session.protocol;
        if self.session.subscriber.is_some()
            && protocol == Protocol::Resp2
            && let Some(reply) = resp2_subscriber_reply(command, rest)
        {
            pipeline.push_reply(position, protocol, reply);
            return Some(Flow::Continue);
        }

        // Messages are published at the end of their pipeline, so a later command would overtake
        // them. Even without an order, the messages of a script or transaction must not do that.
        let must_follow_messages = match command.category {
            CommandCategory::PubSub => false,
            CommandCategory::Scripting | CommandCategory::Transactions => true,
            _ => pipeline.is_ordered(),
        };
        if must_follow_messages && !self.publications.is_empty() {
            return Some(Flow::Barrier);
        }

        match (command.category, command.name) {
            (CommandCategory::PubSub, "pubsub") => None,
            (CommandCategory::PubSub, "publish" | "spublish") => {
                let queued = publication(rest, command.name == "spublish")
                    .map(|message| self.publications.push((pipeline.len(), message)));
                pipeline.push_reply(position, protocol, queued.err().unwrap_or(Value::Null));
                Some(Flow::Continue)
            }
            (CommandCategory::PubSub, _) if !pipeline.is_empty() => Some(Flow::Barrier),
            (CommandCategory::PubSub, _) => {
                Some(self.change_subscriptions(pipeline, position, command, rest))
            }
            _ => None,
        }
    }

    fn change_subscriptions(
        &mut self,
        pipeline: &mut Pipeline,
        mut position: Option<usize>,
        command: &Command,
        names: &[Bytes],
    ) -> Flow {
        let session = &mut self.session;
        if session.subscriber.is_none() {
            session.subscriber =
                Some(Subscriber::new(session.info.id, self.port, pipeline.topology()));
            session.install_inbox_filters();
        }
        let subscriber = session.subscriber.as_mut().expect("it was set above");

        subscriber.inbox.set_protocol(session.protocol);
        let before = subscriber.counts();
        for reply in subscriber.execute(command, names) {
            pipeline.push_reply(position.take(), session.protocol, reply);
        }
        self.has_changed_subscriptions |= subscriber.counts() != before;

        // Flush pending messages first, because no message from a channel may follow the
        // unsubscribe confirmation.
        if command.name.ends_with("unsubscribe") {
            let Ok(messages) = subscriber.inbox.take() else { return Flow::Drop };
            self.output.unsplit(messages);
        }

        session.update_subscriptions();
        Flow::Continue
    }

    /// Publishes the messages of a pipeline that has run. Returns each message's reply index and
    /// number of receivers.
    pub(super) async fn publish(&mut self) -> Vec<(usize, u64)> {
        // The other nodes must count a subscription before it is confirmed. Any batch carries it to
        // them, so broadcast even if there are no messages.
        if !mem::take(&mut self.has_changed_subscriptions) && self.publications.is_empty() {
            return Vec::new();
        }

        let (indexes, publications): (Vec<_>, _) =
            mem::take(&mut self.publications).into_iter().unzip();
        let request = BrokerRequest { publications, ..BrokerRequest::default() };
        let response = self.port.options.broker.broadcast(request).await;

        // Yield so that a publisher that never pauses cannot starve the subscribers on this thread.
        tokio::task::yield_now().await;
        indexes.into_iter().zip(response.counts).collect()
    }

    /// Sends this connection's pending messages.
    pub(super) async fn send_messages(&mut self) -> io::Result<()> {
        if self.session.is_listening()
            && !self.session.renew(&self.port.options.auth, &self.port.services.router().topology())
        {
            return Err(io::ErrorKind::PermissionDenied.into());
        }

        self.encode_invalidations();
        if self.session.inboxes().iter().all(Option::is_none) {
            return self.send().await.map(drop);
        }

        for inbox in self.session.inboxes().into_iter().flatten() {
            match inbox.take() {
                Ok(messages) => self.output.unsplit(messages),
                Err(Loss::Overflow) => {
                    return Err(self.record_slow_client("it is not keeping up with its messages"));
                }
                Err(Loss::BetweenNodes) => return Err(io::ErrorKind::ConnectionAborted.into()),
            }
        }

        self.end_moved_subscriptions();

        let reservation = self.port.options.memory.reservation_above(INPUT_BYTES_MIN as u64);
        reservation.resize(self.output.len() as u64);
        self.send().await.map(drop)
    }

    /// Unsubscribes from the shard channels whose slots have moved away, and tells the client.
    fn end_moved_subscriptions(&mut self) {
        let session = &mut self.session;
        let Some(subscriber) = &mut session.subscriber else { return };
        let notices = subscriber.end_moved_subscriptions();
        if notices.is_empty() {
            return;
        }

        for notice in notices {
            notice.encode(session.protocol, &mut self.output);
        }
        session.update_subscriptions();
        self.port.options.broker.send(&BrokerRequest::default());
    }
}

/// Waits until messages or invalidations may be available, until the receiver's permissions change,
/// or until slots have moved away from its node.
pub(super) async fn messages(session: &Session) {
    let invalidations = session.info.invalidations.filled();
    if !session.is_listening() {
        return invalidations.await;
    }
    let [published, monitored] =
        session.inboxes().map(|inbox| OptionFuture::from(inbox.map(Inbox::filled)));
    let moved = OptionFuture::from(session.subscriber.as_ref().map(Subscriber::slots_moved));
    tokio::select! {
        Some(()) = moved => {}
        () = invalidations => {}
        Some(()) = published => {}
        Some(()) = monitored => {}
        () = session.outdated() => {}
    }
}
