//! Sends published messages to one peer. They use a dedicated connection so that they cannot delay
//! Raft.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;
use tonic::{Response, Status};
use tracing::debug;

use super::peer::PeerContext;
use super::{KEEP_ALIVE_INTERVAL, RECONNECT_DELAY};
use crate::api::pubsub::Broker;
use crate::api::pubsub::sender::Sender;

const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Sends messages until told to stop, and reconnects whenever necessary. Messages that cannot be
/// sent are dropped.
pub(super) async fn send_loop(context: PeerContext, broker: Arc<Broker>) {
    let mut sender = Sender::new(&broker, context.peer.node, KEEP_ALIVE_INTERVAL);
    let work = async {
        loop {
            let status = connect_and_send(&context, &mut sender).await;
            debug!(peer = %context.peer.node, reason = status.message(), "cannot publish to peer");
            sender.mark_unreachable();
            sleep(RECONNECT_DELAY).await;
        }
    };
    context.peer.stop.run_until_cancelled(work).await;
}

/// Sends messages until the connection fails. A plaintext connection is upgraded to TLS between
/// batches.
async fn connect_and_send(context: &PeerContext, sender: &mut Sender) -> Status {
    let connection = match context.peer.address.connect().await {
        Ok(connection) => connection,
        Err(error) => return Status::unavailable(error.to_string()),
    };

    let is_plain = connection.is_plain;
    let client = watch::Sender::new(connection.client());
    let upgrade = async {
        client.send_replace(context.peer.address.upgrade(is_plain).await.client());
        pending().await
    };

    let call = |batch| {
        let mut client = client.borrow().clone();
        let mut request = context.credentials.request(context.peer.node, batch);
        request.set_timeout(CALL_TIMEOUT);
        async move { client.publish(request).await.map(Response::into_inner) }
    };

    tokio::select! {
        status = sender.send_batches(call) => status,
        never = upgrade => never,
    }
}
