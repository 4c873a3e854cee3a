//! Tests the worker against a real cluster.

use std::error::Error;
use std::future::pending;
use std::sync::Mutex;
use std::time::Duration;

use flin_client::{Cancellation, Lengths, Message, NewMessage, Queue, QueueSettings, Take, Worker};
use tokio::sync::{Notify, mpsc};
use tokio::time::{sleep, timeout};

use crate::processes::cluster::Cluster;

const SECOND: Duration = Duration::from_secs(1);

async fn allow_one_attempt(queue: &Queue) {
    let settings = QueueSettings { max_deliveries: 1, ..queue.settings().await.unwrap() };
    queue.configure(settings).await.unwrap();
}

async fn until_lengths(queue: &Queue, expected: Lengths) {
    let poll = async {
        while queue.lengths().await != Ok(expected) {
            sleep(SECOND / 20).await;
        }
    };
    timeout(60 * SECOND, poll).await.expect("the queue reaches the expected lengths");
}

async fn reason(queue: &Queue, id: &str) -> String {
    queue.find(id).await.unwrap().unwrap().reason.unwrap()
}

/// Runs a job that never ends, and stops the worker once `stop` has resolved for its message.
async fn run_hanging_job(worker: Worker, stop: impl AsyncFnOnce(&Message)) -> Message {
    let (started, mut messages) = mpsc::channel(1);
    let mut message = None;
    let stop = async { stop(message.insert(messages.recv().await.unwrap())).await };
    let job = |message| {
        started.try_send(message).unwrap();
        pending::<Result<(), String>>()
    };
    timeout(60 * SECOND, worker.run_until(stop, job)).await.unwrap().unwrap();
    message.unwrap()
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn retry_after_uses_no_attempt_even_inside_another_error() {
    let (_cluster, client) = Cluster::client().await;
    let queue = client.queue("worker/postponed");
    allow_one_attempt(&queue).await;
    queue.push("a").await.unwrap();

    let job = |message: Message| async move {
        if message.deliveries < 3 {
            Err(std::io::Error::other(message.retry_after(SECOND / 100)))?;
        }
        Ok::<(), Box<dyn Error>>(())
    };
    queue.worker().run_until(until_lengths(&queue, Lengths::default()), job).await.unwrap();
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn permanent_error_makes_a_dead_letter_only_if_the_job_returns_it() {
    let (_cluster, client) = Cluster::client().await;
    let queue = client.queue("worker/permanent");
    queue.set_retry_delay(600 * SECOND, 600 * SECOND).await.unwrap();
    queue.push_many(["returned", "unused"].map(|id| NewMessage::new(id).id(id))).await.unwrap();

    let job = |message: Message| async move {
        let is_valid = message.payload == "unused";
        is_valid.then_some(()).ok_or(message.permanent("not a photo"))?;
        Err::<(), Box<dyn Error>>("the disk is full".into())
    };
    let settled = until_lengths(&queue, Lengths { dead: 1, delayed: 1, ..Lengths::default() });
    queue.worker().run_until(settled, job).await.unwrap();
    assert_eq!(reason(&queue, "returned").await, "not a photo");
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn job_is_dropped_when_the_time_limit_of_its_message_or_worker_runs_out() {
    let (_cluster, client) = Cluster::client().await;
    let rows = [("worker/limit", 2 * SECOND, 600 * SECOND), ("worker/own", Duration::ZERO, SECOND)];
    for (name, of_message, of_worker) in rows {
        let queue = client.queue(name);
        allow_one_attempt(&queue).await;
        queue.add(NewMessage::new("a").id("a").timeout(of_message)).await.unwrap();

        run_hanging_job(queue.worker().timeout(of_worker), async |message| {
            assert_eq!(message.cancelled().await, Cancellation::TimedOut);
        })
        .await;
        assert!(reason(&queue, "a").await.contains("time limit"));
    }
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn cancelled_job_is_dropped_at_the_next_renewal_and_releases_its_message() {
    let (_cluster, client) = Cluster::client().await;
    let queue = client.queue("worker/cancelled");
    let settings = QueueSettings { lease: 3 * SECOND, ..queue.settings().await.unwrap() };
    queue.configure(settings).await.unwrap();
    queue.add(NewMessage::new("a").unique("a")).await.unwrap();

    run_hanging_job(queue.worker(), async |message| {
        assert_eq!(queue.cancel("a").await, Ok(true));
        assert_eq!(message.cancelled().await, Cancellation::LeaseLost);
    })
    .await;
    assert_eq!(queue.lengths().await, Ok(Lengths::default()));
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn retry_after_beyond_the_time_to_live_makes_a_dead_letter() {
    let (_cluster, client) = Cluster::client().await;
    let queue = client.queue("worker/late");
    queue.add(NewMessage::new("a").id("a").ttl(600 * SECOND)).await.unwrap();

    let started = Notify::new();
    let job = |message: Message| {
        started.notify_one();
        async move { Err::<(), _>(message.retry_after(900 * SECOND)) }
    };
    queue.worker().run_until(started.notified(), job).await.unwrap();

    assert_eq!(reason(&queue, "a").await, "the job would expire before its retry");
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn job_that_outlasts_the_shutdown_timeout_is_given_back() {
    let (_cluster, client) = Cluster::client().await;
    let queue = client.queue("worker/shutdown");
    allow_one_attempt(&queue).await;
    queue.add(NewMessage::new("a").id("a")).await.unwrap();

    let message = run_hanging_job(queue.worker().shutdown_timeout(SECOND / 10), async |_| {}).await;
    assert!(message.is_stopping());
    assert_eq!(message.cancellation(), Some(Cancellation::Shutdown));

    let again = queue.take(Take { lease: None, wait: 60 * SECOND }).await.unwrap();
    assert_eq!(again.unwrap().deliveries, 2, "the only attempt has not been used");
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn message_that_arrives_after_a_stop_is_given_back_without_using_an_attempt() {
    let (_cluster, client) = Cluster::client().await;
    let queue = client.queue("worker/stopped");
    allow_one_attempt(&queue).await;
    queue.push("first").await.unwrap();

    let stop = Notify::new();
    let job = |message: Message| {
        assert_eq!(message.payload, "first");
        stop.notify_one();
        let queue = queue.clone();
        async move {
            message.stopping().await;
            queue.push("second").await.map(drop)
        }
    };
    queue.worker().concurrency(2).run_until(stop.notified(), job).await.unwrap();
    assert_eq!(queue.lengths().await, Ok(Lengths { ready: 1, ..Lengths::default() }));
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn jobs_that_block_the_runtime_keep_their_leases() {
    let (_cluster, client) = Cluster::client().await;
    let queue = client.queue("worker/busy");
    queue.push_many((0..5).map(|_| NewMessage::new("a"))).await.unwrap();

    let deliveries = Mutex::new(Vec::new());
    let job = |message: Message| {
        deliveries.lock().unwrap().push(message.deliveries);
        async {
            // Together, the jobs occupy the test's only thread for longer than a lease.
            std::thread::sleep(SECOND);
            Ok::<(), String>(())
        }
    };
    let worker = queue.worker().concurrency(5).lease(3 * SECOND);
    worker.run_until(until_lengths(&queue, Lengths::default()), job).await.unwrap();
    assert_eq!(*deliveries.lock().unwrap(), [1; 5]);
}
