//! Closes pub/sub while the cluster is demoted or a standby.
//!
//! The partitions reject all other commands themselves, but messages do not pass through a
//! partition. A subscriber that stayed connected would miss every message that is published in the
//! cluster that now serves the clients.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use flin_commands::{Command, CommandCategory};
use flin_data::operation::Refusal;
use flin_groups::routing::roles::ClusterRole;
use flin_resp::Value;
use tokio::time::sleep;

use super::Port;

/// How often a closed cluster looks for subscribers that were admitted just before it closed.
const CLOSED_INTERVAL: Duration = Duration::from_millis(250);

/// Returns the error for a command that publishes or subscribes while the cluster is closed.
pub(super) fn pubsub_rejection(port: &Port, command: &Command) -> Option<Value> {
    if command.category != CommandCategory::PubSub
        || !port.may_be_closed.load(Relaxed)
        || command.name == "pubsub"
        || command.name.ends_with("unsubscribe")
    {
        return None;
    }
    Some(Value::error(refusal(port)?.error_for(command.name)))
}

/// Disconnects the subscribers on `port` whenever the cluster is closed.
pub(super) async fn close_subscribers(port: Arc<Port>) {
    loop {
        // Subscribe first, so that an update during the check is not missed.
        let updated = port.services.router().role_updated();
        let is_closed = refusal(&port).is_some();
        port.may_be_closed.store(is_closed, Relaxed);
        if !is_closed {
            updated.await;
            continue;
        }

        for info in port.connections.cards() {
            if info.labels().subscriptions != [0; 3] {
                info.close.cancel();
            }
        }
        sleep(CLOSED_INTERVAL).await;
    }
}

/// Returns the reason why the cluster serves no clients, if it is known not to serve any.
fn refusal(port: &Port) -> Option<Refusal> {
    match port.services.router().role().role {
        ClusterRole::Standby => Some(Refusal::Standby),
        ClusterRole::Demoted { .. } => Some(Refusal::Demoted),
        _ => None,
    }
}
