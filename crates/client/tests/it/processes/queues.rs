//! Tests queues against a real cluster.

use std::sync::Arc;
use std::time::Duration;

use flin_client::{
    Error, Lengths, Message, MessageState, NewMessage, Outcome, Push, QueueSettings, Take,
};
use tokio::sync::Notify;

use crate::processes::cluster::Cluster;

const WAIT: Take = Take { lease: None, wait: Duration::from_secs(30) };

#[tokio::test]
#[ignore = "needs running nodes"]
async fn message_keeps_the_attributes_it_was_pushed_with() {
    let (_cluster, client) = Cluster::client().await;
    let queue = client.queue("queues/carry");
    queue.push("low").await.unwrap();
    let push = Push {
        priority: 9,
        deduplication: Some("once".into()),
        headers: vec![("by".into(), "ada".into())],
        ..Push::default()
    };
    let id = queue.push_with("high", push.clone()).await.unwrap();
    assert_eq!(queue.push_with("again", push).await, Ok(id));

    let message = queue.take(Take::default()).await.unwrap().unwrap();
    assert_eq!((message.id, message.deliveries), (id, 1));
    assert_eq!(message.payload, "high");
    assert_eq!(message.headers, [("by".into(), "ada".into())]);
    assert_eq!(message.extend(Duration::from_secs(60)).await, Ok(true));
    assert_eq!(message.ack().await, Ok(true));
    assert_eq!(message.ack().await, Ok(false), "the message is already acknowledged");
    assert_eq!(queue.purge().await, Ok(1));
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn waiting_worker_does_not_block_other_calls_and_receives_new_messages() {
    let (_cluster, client) = Cluster::client().await;
    let queue = client.queue("queues/wait");
    let push = async {
        client.set("queues/other", "1").await.unwrap();
        queue.push("now").await.unwrap()
    };
    let (taken, id) = tokio::join!(queue.take(WAIT), push);
    assert_eq!(taken.unwrap().unwrap().id, id);
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn message_that_always_fails_is_a_dead_letter_until_redriven() {
    let (_cluster, client) = Cluster::client().await;
    let queue = client.queue("queues/dead");
    let settings = QueueSettings { max_deliveries: 1, ..queue.settings().await.unwrap() };
    queue.configure(settings).await.unwrap();
    assert_eq!(queue.settings().await, Ok(settings));
    queue.push("a").await.unwrap();
    let message = queue.take(WAIT).await.unwrap().unwrap();
    assert_eq!(message.nack(Duration::ZERO, "no answer").await, Ok(true));
    assert_eq!(queue.lengths().await, Ok(Lengths { dead: 1, ..Lengths::default() }));
    assert_eq!(queue.redrive_some(1, "something else").await, Ok(0));
    assert_eq!(queue.redrive().await, Ok(1));
    assert_eq!(queue.lengths().await, Ok(Lengths { ready: 1, ..Lengths::default() }));
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn worker_returns_failed_or_panicked_jobs_and_finishes_running_jobs_on_stop() {
    let (_cluster, client) = Cluster::client().await;
    let queue = client.queue("queues/worker");
    let settings = QueueSettings { max_deliveries: 2, ..queue.settings().await.unwrap() };
    queue.configure(settings).await.unwrap();
    queue.set_retry_delay(Duration::from_millis(10), Duration::from_secs(1)).await.unwrap();
    let cancelled = queue.group("a").push("cancelled").await.unwrap();
    for payload in ["fails", "panics", "stops"] {
        queue.group("a").push(payload).await.unwrap();
    }
    assert_eq!(queue.remove(cancelled).await, Ok(true));

    let stop = Arc::new(Notify::new());
    let job = |message: Message| {
        let stop = stop.clone();
        async move {
            assert_ne!(message.payload, "panics");
            if message.payload == "fails" {
                return Err("no such address");
            }
            stop.notify_one();
            // This job outlasts both the worker's last blocking request and its own lease.
            tokio::time::sleep(Duration::from_secs(4)).await;
            Ok(())
        }
    };
    let worker = queue.worker().concurrency(3).lease(Duration::from_secs(3));
    worker.run_until(stop.notified(), job).await.unwrap();
    assert_eq!(queue.lengths().await, Ok(Lengths { dead: 2, ..Lengths::default() }));
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn unique_message_is_found_replaced_and_cancelled_by_its_id() {
    let (_cluster, client) = Cluster::client().await;
    let queue = client.queue("queues/unique");
    let first = queue.add(NewMessage::new("first").unique("ada")).await.unwrap();
    assert_eq!(first.outcome, Outcome::Added);
    let again = queue.add(NewMessage::new("again").unique("ada")).await.unwrap();
    assert_eq!((again.id, again.outcome), (first.id, Outcome::Duplicate));

    let later = NewMessage::new("later").delay(Duration::from_secs(600)).priority(3);
    let replaced = queue.add(later.header("by", "eve").replace("ada")).await.unwrap();
    assert_eq!(replaced.outcome, Outcome::Replaced);

    let found = queue.find("ada").await.unwrap().unwrap();
    assert_eq!((found.id, found.state, found.priority), (replaced.id, MessageState::Delayed, 3));
    assert_eq!(found.payload, "later");
    assert_eq!(found.headers, [("by".into(), "eve".into())]);
    assert!(found.until.is_some() && found.reason.is_none(), "{found:?}");

    assert_eq!(queue.cancel("ada").await, Ok(true));
    assert_eq!(queue.cancel("ada").await, Ok(false));
    assert_eq!(queue.find("ada").await, Ok(None));
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn batch_that_only_partly_fits_reports_each_message() {
    let (_cluster, client) = Cluster::client().await;
    let queue = client.queue("queues/batch");
    let settings = QueueSettings { max_length: 1_200, ..queue.settings().await.unwrap() };
    queue.configure(settings).await.unwrap();

    let messages = (0..2_100).map(|number| NewMessage::new(number.to_string()));
    let error = queue.push_many(messages).await.unwrap_err();
    assert_eq!(error.results.len(), 2_100);
    assert!(error.results[..1_200].iter().all(Result::is_ok));
    assert!(error.results[1_200..2_000].iter().all(|result| matches!(result, Err(Error::Full(_)))));
    assert!(error.results[2_000..].iter().all(|result| matches!(result, Err(Error::TryLater(_)))));
    assert!(matches!(error.into_error(), Error::Unknown(_)));
    assert_eq!(queue.purge().await, Ok(1_200));
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn paused_queue_delivers_nothing_until_it_is_resumed() {
    let (_cluster, client) = Cluster::client().await;
    let queue = client.queue("queues/paused");
    queue.pause().await.unwrap();
    queue.push("a").await.unwrap();
    assert!(queue.extended_settings().await.unwrap().paused);
    assert!(queue.take(Take::default()).await.unwrap().is_none());

    queue.resume().await.unwrap();
    assert!(queue.take(WAIT).await.unwrap().is_some());
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn extended_settings_survive_a_change_of_the_basic_settings() {
    let (_cluster, client) = Cluster::client().await;
    let queue = client.queue("queues/settings");
    let minute = Duration::from_secs(60);
    queue.set_max_leased(3).await.unwrap();
    queue.set_dead_retention(2 * minute).await.unwrap();
    queue.set_timeout(minute).await.unwrap();
    queue.set_schedule("0 0 1 JAN *", [0xff]).await.unwrap();
    queue.configure(queue.settings().await.unwrap()).await.unwrap();

    let settings = queue.extended_settings().await.unwrap();
    assert_eq!(settings.max_leased, 3);
    assert_eq!((settings.dead_retention, settings.timeout), (2 * minute, minute));
    assert_eq!(settings.schedule.as_deref(), Some("0 0 1 JAN *"));
    assert_eq!(settings.schedule_payload, [0xff][..]);

    assert!(matches!(queue.set_schedule("sometimes", "").await, Err(Error::Refused(_))));
    queue.remove_schedule().await.unwrap();
    assert_eq!(queue.extended_settings().await.unwrap().schedule, None);
}
