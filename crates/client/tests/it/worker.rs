//! Tests the worker against nodes that lose replies, stop replying or reject requests.

use std::cell::Cell;
use std::future::{pending, ready};
use std::thread;
use std::time::Duration;

use flin_client::{Cancellation, Client, Error, Message, Queue};
use flin_resp::Value;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::server::{Action, Server};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Starts a server that passes each queue command to `answer` as one line of text.
async fn serve(answer: impl Fn(&str) -> Action + Send + Sync + 'static) -> (Server, Queue) {
    let server = Server::start(move |request| match &request[0][..] {
        b"HELLO" | b"CLUSTER" => Action::Reply(Value::Null),
        _ => answer(&String::from_utf8(request.join(&b' ')).unwrap()),
    });
    let client = Client::connect(&format!("redis://{}", server.address)).await.unwrap();
    (server, client.queue("q"))
}

/// Returns a reply to `Q.TAKE` with the messages `ids`. `extra` follows the fields of each message.
fn taken(ids: &[i64], extra: &[i64]) -> Action {
    let message = |&id: &i64| {
        let mut fields = vec![
            Value::Integer(id),
            Value::bulk(format!("{id}-1")),
            Value::text("payload"),
            Value::Integer(1),
            Value::Array(Vec::new()),
        ];
        fields.extend(extra.iter().copied().map(Value::Integer));
        Value::Array(fields)
    };
    Action::Reply(Value::Array(ids.iter().map(message).collect()))
}

/// Returns true for the first request of a worker and its retries.
fn is_first_take(request: &str) -> bool {
    request.starts_with("Q.TAKE") && request.trim_end_matches(" RETRY").ends_with(" 1")
}

/// Answers like an empty queue that accepts every receipt.
fn idle(request: &str) -> Action {
    if request.starts_with("Q.TAKE") {
        thread::sleep(Duration::from_millis(20));
        return taken(&[], &[]);
    }
    Action::Reply(Value::Integer(request.matches("-1").count() as i64))
}

fn silence() -> Action {
    thread::sleep(TIMEOUT * 2);
    Action::HangUp
}

async fn until_received(server: &Server, request: &str) {
    let poll = async {
        while server.count(request) == 0 {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(TIMEOUT, poll).await.expect(request);
}

fn succeed(_: Message) -> impl Future<Output = Result<(), String>> {
    ready(Ok(()))
}

/// Returns a job that never ends, and the messages for which it was started.
fn hanging_job() -> (impl Fn(Message) -> Hanging, mpsc::Receiver<Message>) {
    let (started, messages) = mpsc::channel(10);
    let job = move |message| {
        started.try_send(message).unwrap();
        pending()
    };
    (job, messages)
}

type Hanging = std::future::Pending<Result<(), String>>;

#[tokio::test]
async fn take_without_a_reply_is_repeated_with_the_same_sequence() {
    for lose_reply in [silence, || Action::HangUp] {
        let (server, queue) = serve(move |request| match request {
            _ if is_first_take(request) && request.ends_with("RETRY") => taken(&[7], &[60_000, 0]),
            _ if is_first_take(request) => lose_reply(),
            _ => idle(request),
        })
        .await;
        queue.worker().run_until(until_received(&server, "Q.ACK q 7-1"), succeed).await.unwrap();
    }
}

#[tokio::test]
async fn worker_that_is_cut_off_drops_its_job_and_still_stops() {
    let (_server, queue) = serve(|request| match request {
        _ if is_first_take(request) => taken(&[7], &[3_000, 0]),
        _ => silence(),
    })
    .await;

    let (job, mut messages) = hanging_job();
    let lost = async {
        assert_eq!(messages.recv().await.unwrap().cancelled().await, Cancellation::LeaseLost);
    };
    timeout(TIMEOUT, queue.worker().concurrency(2).run_until(lost, job)).await.unwrap().unwrap();
}

#[tokio::test]
async fn only_the_job_whose_lease_has_ended_is_dropped() {
    let (_server, queue) = serve(|request| match request {
        _ if is_first_take(request) => taken(&[7, 8], &[3_000, 0]),
        _ => idle(&request.replace("8-1", "")),
    })
    .await;

    let (job, mut messages) = hanging_job();
    let lost = async {
        let kept = messages.recv().await.unwrap();
        assert_eq!(messages.recv().await.unwrap().cancelled().await, Cancellation::LeaseLost);
        assert_eq!(kept.cancellation(), None);
    };
    let worker = queue.worker().concurrency(2).shutdown_timeout(Duration::ZERO);
    timeout(TIMEOUT, worker.run_until(lost, job)).await.unwrap().unwrap();
}

#[tokio::test]
async fn after_a_slow_take_only_jobs_that_are_still_leased_start() {
    let (server, queue) = serve(|request| match request {
        _ if is_first_take(request) => {
            thread::sleep(Duration::from_millis(2_100));
            taken(&[7, 8], &[2_000, 0])
        }
        _ => idle(&request.replace("7-1", "")),
    })
    .await;

    let job = |message: Message| {
        assert_eq!(message.id, 8);
        succeed(message)
    };
    let worker = queue.worker().concurrency(2);
    worker.run_until(until_received(&server, "Q.ACK q 8-1"), job).await.unwrap();
}

#[tokio::test]
async fn worker_stops_with_the_error_of_a_node_that_rejects_its_take() {
    let (server, queue) = serve(|_| Action::Reply(Value::error("ERR syntax error"))).await;

    let result = timeout(TIMEOUT, queue.worker().run_until(pending(), succeed)).await.unwrap();
    assert!(matches!(result, Err(Error::Refused(reason)) if reason == "ERR syntax error"));
    assert_eq!(server.count("Q.TAKE"), 1);
}

#[tokio::test]
async fn jobs_that_finish_together_share_acknowledgements() {
    let ids: Vec<_> = (100..200).collect();
    let (server, queue) = serve(move |request| match request {
        _ if is_first_take(request) => taken(&ids, &[60_000, 0]),
        _ => {
            thread::sleep(Duration::from_millis(200));
            idle(request)
        }
    })
    .await;

    let worker = queue.worker().concurrency(100);
    worker.run_until(until_received(&server, "Q.ACK"), succeed).await.unwrap();
    assert!(server.count("Q.ACK") < 20, "{}", server.count("Q.ACK"));
}

#[tokio::test]
async fn dropping_a_spawned_worker_cancels_its_jobs() {
    let (_server, queue) = serve(|request| match request {
        _ if is_first_take(request) => taken(&[7], &[60_000, 0]),
        _ => idle(request),
    })
    .await;

    // A worker can be spawned even if its function is not `Sync`.
    let (job, mut messages) = hanging_job();
    let jobs = Cell::new(0);
    let worker = tokio::spawn(queue.worker().run_until(pending(), move |message| {
        jobs.set(jobs.get() + 1);
        job(message)
    }));

    let message = messages.recv().await.unwrap();
    worker.abort();
    assert_eq!(timeout(TIMEOUT, message.cancelled()).await, Ok(Cancellation::Shutdown));
}
