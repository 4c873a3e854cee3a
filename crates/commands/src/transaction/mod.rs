//! Requests that run as transactions: scripts, `EXEC`, and commands that read some keys to write others.
//!
//! The transactions of a pipeline are usually [forwarded](forward), whole, to the node that leads the partition of their first key.
//! There the executor runs them as [`jobs`]. Those that span raft groups or outlast their time slice run as [`optimistic`]
//! transactions. In both places a command works with an [`Atomic`](atomic::Atomic). `MSET` and `DEL` come here only if the
//! pipeline could not make them one batch of their group.

pub(crate) mod atomic;
pub(crate) mod backoff;
mod call;
pub(crate) mod exec;
mod forward;
mod jobs;
mod metrics;
pub(crate) mod optimistic;
pub(crate) mod request;
pub(crate) mod submission;

use std::sync::Arc;

use bytes::Bytes;
use flin_groups::routing::requests::{RequestError, Requests, Topology};
use flin_resp::Value;

pub use call::Call;
pub use exec::{Exec, Step};
pub use forward::serve_forwarded;
pub use metrics::TransactionMetrics;
pub use optimistic::{Interrupt, Scheduling, Transactions};

use request::TransactionRequest;
use submission::Submission;

/// What has become of the transactions of a pipeline, in their order.
#[derive(Default)]
pub(crate) struct Outcome {
    /// The replies of the first ones, which another node has run and encoded.
    pub(crate) forwarded: Vec<Bytes>,
    /// The replies of the next ones, which have run here.
    pub(crate) replies: Vec<Value>,
    /// Why the others have none.
    pub(crate) error: Option<RequestError>,
}

/// Runs the transactions of one client in their order.
pub(crate) async fn run_all(
    cluster: &impl Requests,
    topology: &Topology,
    submission: Submission,
    mut requests: Vec<TransactionRequest>,
) -> Outcome {
    let forwarded = match forward::send(cluster, topology, &submission, &requests).await {
        Ok(forwarded) if forwarded.len() == requests.len() => {
            return Outcome { forwarded, ..Outcome::default() };
        }
        Ok(forwarded) => forwarded,
        Err(error) => {
            submission.services.metrics.count(0, requests.len(), Some(&error));
            return Outcome { error: Some(error), ..Outcome::default() };
        }
    };
    requests.drain(..forwarded.len());
    let (replies, error) = jobs::run_all(cluster, topology, &Arc::new(submission), requests).await;
    Outcome { forwarded, replies, error }
}
