//! Combines the acknowledgements and lease renewals of concurrent jobs.
//!
//! Each kind has one batch in flight, and whatever arrives in the meantime forms the next batch. A
//! lone job therefore never waits for a batch to fill.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tracing::warn;

use crate::error::{Error, Result};
use crate::queue::{MESSAGES_MAX, Queue, Settlement};
use crate::request::Effect;

/// A handle to the task that sends acknowledgements.
pub(super) struct Acknowledger(mpsc::Sender<Acknowledgement>);

struct Acknowledgement {
    receipt: String,
    /// Whether an earlier acknowledgement of this receipt may have succeeded.
    is_retry: bool,
    reply: oneshot::Sender<Result<()>>,
}

/// A handle to the task that renews leases.
pub(super) struct Renewer(mpsc::Sender<Renewal>);

struct Renewal {
    receipt: String,
    lease: Duration,
    reply: oneshot::Sender<Result<bool>>,
}

impl Acknowledger {
    pub(super) fn start(queue: Queue, tasks: &mut JoinSet<()>) -> Acknowledger {
        let (sender, mut receiver) = mpsc::channel(MESSAGES_MAX);
        tasks.spawn(async move {
            while let Some(batch) = next_batch(&mut receiver).await {
                acknowledge(&queue, batch).await;
            }
        });
        Acknowledger(sender)
    }

    pub(super) async fn acknowledge(&self, receipt: &str, is_retry: bool) -> Result<()> {
        call(&self.0, |reply| Acknowledgement { receipt: receipt.into(), is_retry, reply }).await
    }
}

impl Renewer {
    pub(super) fn start(queue: Queue, tasks: &mut JoinSet<()>) -> Renewer {
        let (sender, mut receiver) = mpsc::channel::<Renewal>(MESSAGES_MAX);
        tasks.spawn(async move {
            while let Some(batch) = next_batch(&mut receiver).await {
                // The durations differ if the queue's setting has changed between two takes.
                let mut by_lease = BTreeMap::<_, Vec<_>>::new();
                for renewal in batch.into_iter().filter(Renewal::is_wanted) {
                    by_lease.entry(renewal.lease).or_default().push(renewal);
                }
                join_all(by_lease.into_iter().map(|(lease, all)| renew(&queue, lease, all))).await;
            }
        });
        Renewer(sender)
    }

    /// Extends a lease to `lease` from now. Returns false if the lease has already ended.
    pub(super) async fn renew(&self, receipt: &str, lease: Duration) -> Result<bool> {
        call(&self.0, |reply| Renewal { receipt: receipt.into(), lease, reply }).await
    }
}

impl Renewal {
    /// Returns false if the job has ended since it asked for the renewal.
    fn is_wanted(&self) -> bool {
        !self.reply.is_closed()
    }
}

async fn call<T, R>(
    mailbox: &mpsc::Sender<T>,
    request: impl FnOnce(oneshot::Sender<Result<R>>) -> T,
) -> Result<R> {
    // If the task has ended, the request is dropped along with its reply channel.
    let (reply, replied) = oneshot::channel();
    let _ = mailbox.send(request(reply)).await;
    replied.await.unwrap_or_else(|_| Err(Error::Unknown("the worker has stopped".into())))
}

async fn next_batch<T>(mailbox: &mut mpsc::Receiver<T>) -> Option<Vec<T>> {
    let mut batch = Vec::new();
    (mailbox.recv_many(&mut batch, MESSAGES_MAX).await > 0).then_some(batch)
}

async fn acknowledge(queue: &Queue, batch: Vec<Acknowledgement>) {
    let receipts: Vec<_> = batch.iter().map(|ack| ack.receipt.as_str()).collect();
    let request = queue.settle_request(Settlement::Ack, Effect::Idempotent).arg(receipts);
    let result = queue.client.ask::<usize>(&request).await;

    let first_attempts = batch.iter().filter(|ack| !ack.is_retry).count();
    if let Ok(valid) = result
        && valid < first_attempts
        && !request.was_unanswered()
    {
        let jobs = first_attempts - valid;
        warn!(jobs, "jobs finished after their leases had ended, so they may run again");
    }

    for ack in batch {
        let _ = ack.reply.send(result.clone().map(drop));
    }
}

async fn renew(queue: &Queue, lease: Duration, batch: Vec<Renewal>) {
    let receipts: Vec<_> = batch.iter().map(|renewal| renewal.receipt.as_str()).collect();
    let result = queue.client.ask::<usize>(queue.extend_request(lease).arg(receipts)).await;

    match result {
        // The reply does not say which leases have ended, so ask for each one separately.
        Ok(valid) if valid > 0 && valid < batch.len() => {
            let singles = batch.into_iter().filter(Renewal::is_wanted).map(|renewal| async move {
                let request = queue.extend_request(lease).arg(&renewal.receipt);
                let _ = renewal.reply.send(queue.client.ask(request).await);
            });
            join_all(singles).await;
        }
        result => {
            if let Err(error) = &result {
                warn!(jobs = batch.len(), %error, "cannot renew leases; retrying");
            }
            for renewal in batch {
                let _ = renewal.reply.send(result.clone().map(|valid| valid > 0));
            }
        }
    }
}
