//! Queues over gRPC.

use flin_proto::keys::add_response::Outcome::{Added, Duplicate, Rejected};
use flin_proto::keys::push_request::Message;
use flin_proto::keys::queues_client::QueuesClient;
use flin_proto::keys::{
    AcknowledgeRequest, AddRequest, ConfigureQueueRequest, ExtendRequest, JobRequest, Lengths,
    ListQueuesRequest, PeekRequest, PostponeRequest, PushRequest, QueueRequest, QueueSettings,
    RedriveRequest, RejectRequest, RemoveRequest, ReturnRequest, TakeRequest, Taker, add_request,
    add_response,
};
use tonic::Code;

use super::{TestServer, bytes, set};

fn push(payload: &str) -> PushRequest {
    let headers = [("kind".to_owned(), "mail".to_owned())].into();
    let message = Message {
        payload: bytes(payload),
        headers,
        deduplication: Some(bytes(payload)),
        group: None,
    };
    PushRequest { queue: bytes("jobs"), messages: vec![message], ..Default::default() }
}

fn take(wait_ms: u64) -> TakeRequest {
    TakeRequest { queue: bytes("jobs"), count: 5, visible_ms: Some(1_000), wait_ms, taker: None }
}

fn jobs() -> QueueRequest {
    QueueRequest { queue: bytes("jobs") }
}

#[tokio::test]
async fn message_is_redelivered_until_it_is_acknowledged() {
    let server = TestServer::open().await;
    let mut queues = QueuesClient::new(server.authenticated());
    let ids = queues.push(push("a")).await.unwrap().into_inner().ids;
    assert_eq!(queues.push(push("a")).await.unwrap().into_inner().ids, ids, "it is known");

    let taken = queues.take(take(0)).await.unwrap().into_inner().messages;
    let [message] = &taken[..] else { panic!("{taken:?}") };
    assert_eq!((message.id, &message.payload[..], message.deliveries), (ids[0], &b"a"[..], 1));
    assert_eq!(message.headers["kind"], "mail");
    assert!(queues.take(take(5)).await.unwrap().into_inner().messages.is_empty());

    let receipts = vec![message.receipt.clone()];
    let extend =
        ExtendRequest { queue: bytes("jobs"), receipts: receipts.clone(), visible_ms: 500 };
    assert_eq!(queues.extend(extend).await.unwrap().into_inner().good, 1);
    server.cluster.clock.advance_ms(500);
    let acknowledge = AcknowledgeRequest { queue: bytes("jobs"), receipts };
    assert_eq!(queues.acknowledge(acknowledge).await.unwrap().into_inner().good, 0, "too late");

    // Let the retry delay pass.
    server.cluster.clock.advance_ms(2_000);
    let again = queues.take(take(60_000)).await.unwrap().into_inner().messages.remove(0);
    let receipts = vec![again.receipt];
    let acknowledge = AcknowledgeRequest { queue: bytes("jobs"), receipts };
    assert_eq!(queues.acknowledge(acknowledge).await.unwrap().into_inner().good, 1);
    let lengths = queues.get_lengths(jobs()).await.unwrap().into_inner();
    assert_eq!(lengths, Lengths::default());
    server.close().await;
}

#[tokio::test]
async fn dead_letters_have_a_reason_and_can_be_redriven() {
    let server = TestServer::open().await;
    let mut queues = QueuesClient::new(server.authenticated());
    let settings = QueueSettings { max_deliveries: Some(1), ..Default::default() };
    let configure = ConfigureQueueRequest { queue: bytes("jobs"), settings: Some(settings) };
    let settings = queues.configure(configure).await.unwrap().into_inner();
    assert_eq!((settings.max_deliveries, settings.visibility_ms), (Some(1), Some(30_000)));
    assert_eq!(settings.shards, Some(1));

    queues.push(push("a")).await.unwrap();
    let message = queues.take(take(0)).await.unwrap().into_inner().messages.remove(0);
    let give_back = ReturnRequest {
        queue: bytes("jobs"),
        receipts: vec![message.receipt],
        delay_ms: 0,
        reason: "no paper".into(),
    };
    assert_eq!(queues.r#return(give_back).await.unwrap().into_inner().good, 1);

    let peek = |dead| PeekRequest { queue: bytes("jobs"), count: 0, dead };
    assert!(queues.peek(peek(false)).await.unwrap().into_inner().messages.is_empty());
    let dead = queues.peek(peek(true)).await.unwrap().into_inner().messages;
    assert_eq!((&dead[0].reason[..], &dead[0].receipt[..]), ("no paper", ""));
    for (reason, count) in [("ink", 0), ("paper", 1)] {
        let queue = bytes("jobs");
        let reason = reason.to_owned();
        let redrive = RedriveRequest { queue, reason, ..RedriveRequest::default() };
        assert_eq!(queues.redrive(redrive).await.unwrap().into_inner().count, count);
    }
    assert_eq!(queues.purge(jobs()).await.unwrap().into_inner().count, 1);
    server.close().await;
}

#[tokio::test]
async fn dead_letters_of_several_shards_are_redriven_shard_by_shard() {
    let server = TestServer::open().await;
    let mut queues = QueuesClient::new(server.authenticated());
    let settings =
        QueueSettings { max_deliveries: Some(1), shards: Some(3), ..QueueSettings::default() };
    let configure = ConfigureQueueRequest { queue: bytes("jobs"), settings: Some(settings) };
    assert_eq!(queues.configure(configure).await.unwrap().into_inner().shards, Some(3));

    let words: Vec<_> = (0..9).map(|word| word.to_string()).collect();
    let messages = words.iter().flat_map(|word| push(word).messages).collect();
    let ids = queues.push(PushRequest { messages, ..push("") }).await.unwrap().into_inner().ids;
    assert!(ids.len() == 9 && !ids.contains(&0), "{ids:?}");
    for _ in 0..3 {
        let taken = queues.take(take(0)).await.unwrap().into_inner().messages;
        let receipts = taken.into_iter().map(|message| message.receipt).collect();
        let give_back = ReturnRequest { queue: bytes("jobs"), receipts, ..Default::default() };
        queues.r#return(give_back).await.unwrap();
    }

    let dead = queues.get_lengths(jobs()).await.unwrap().into_inner().dead;
    let mut after = 0;
    let mut shard = 0;
    let mut done = 0;
    loop {
        let queue = bytes("jobs");
        let count = 1;
        let reason = String::new();
        let redrive = RedriveRequest { queue, count, reason, after, shard };
        let response = queues.redrive(redrive).await.unwrap().into_inner();
        after = response.next;
        shard = response.shard;
        done += response.count;
        if (after, shard) == (0, 0) {
            break;
        }
    }

    assert_eq!((done, dead > 0), (dead, true));
    assert_eq!(queues.delete(jobs()).await.unwrap().into_inner().count, 1);
    assert_eq!(queues.delete(jobs()).await.unwrap().into_inner().count, 0);
    server.close().await;
}

#[tokio::test]
async fn invalid_queue_requests_return_descriptive_errors() {
    let server = TestServer::open().await;
    let mut queues = QueuesClient::new(server.authenticated());
    let high = queues.push(PushRequest { priority: 10, ..push("a") }).await.unwrap_err();
    assert_eq!(high.code(), Code::InvalidArgument);
    let receipts = vec!["nonsense".to_owned()];
    let acknowledge = AcknowledgeRequest { queue: bytes("jobs"), receipts };
    let malformed = queues.acknowledge(acknowledge).await.unwrap_err();
    assert!(malformed.message().contains("malformed receipt"), "{malformed}");
    server.keys().set(set("jobs", "text")).await.unwrap();
    let wrong = queues.push(push("a")).await.unwrap_err();
    assert_eq!(wrong.code(), Code::FailedPrecondition);
    server.close().await;
}

#[tokio::test]
async fn messages_of_a_group_wait_and_can_be_removed() {
    let server = TestServer::open().await;
    let mut queues = QueuesClient::new(server.authenticated());
    let message = Message { group: Some(bytes("ada")), ..Message::default() };
    let request = PushRequest { messages: vec![message; 3], ..push("") };
    let ids = queues.push(request).await.unwrap().into_inner().ids;
    assert_eq!(queues.take(take(0)).await.unwrap().into_inner().messages.len(), 1);

    let removed = queues.remove(RemoveRequest { queue: bytes("jobs"), ids }).await.unwrap();
    assert_eq!(removed.into_inner().count, 2, "the leased one stays");
    assert_eq!(queues.list(ListQueuesRequest {}).await.unwrap().into_inner().names, ["jobs"]);
    server.close().await;
}

#[tokio::test]
async fn unique_job_is_added_postponed_rejected_found_and_cancelled() {
    let server = TestServer::open().await;
    let mut queues = QueuesClient::new(server.authenticated());
    let job = add_request::Message {
        payload: bytes("a"),
        job_id: Some(bytes("x")),
        uniqueness: add_request::Uniqueness::Unique.into(),
        timeout_ms: 700,
        ..Default::default()
    };
    let too_late = add_request::Message { delay_ms: 5, ttl_ms: Some(5), ..Default::default() };

    let add = AddRequest { queue: bytes("jobs"), messages: vec![job.clone(), job, too_late] };
    let results = queues.add(add).await.unwrap().into_inner().results;
    let outcomes: Vec<_> = results.iter().map(add_response::Result::outcome).collect();
    assert_eq!(outcomes, [Added, Duplicate, Rejected]);
    assert!(results[2].error.contains("would expire"), "{results:?}");

    let taker = Some(Taker { name: bytes("worker"), sequence: 1, retry: false });
    let first = queues.take(TakeRequest { taker, ..take(0) }).await.unwrap().into_inner();
    let [first] = &first.messages[..] else { panic!("{first:?}") };
    assert_eq!((first.lease_ms, first.timeout_ms), (1_000, 700));
    let receipts = vec![first.receipt.clone()];
    queues.postpone(PostponeRequest { queue: bytes("jobs"), receipts, delay_ms: 0 }).await.unwrap();

    let receipts =
        vec![queues.take(take(0)).await.unwrap().into_inner().messages.remove(0).receipt];
    let reject = RejectRequest { queue: bytes("jobs"), receipts, reason: "never".into() };
    assert_eq!(queues.reject(reject).await.unwrap().into_inner().good, 1);

    let by_id = || JobRequest { queue: bytes("jobs"), job_id: bytes("x") };
    let found = queues.find(by_id()).await.unwrap().into_inner().message.unwrap();
    assert_eq!((found.id, &*found.state, &*found.reason), (results[0].id, "dead", "never"));
    assert_eq!(queues.cancel(by_id()).await.unwrap().into_inner().count, 1);
    assert_eq!(queues.find(by_id()).await.unwrap().into_inner().message, None);
    server.close().await;
}

#[tokio::test]
async fn invalid_schedule_is_rejected_with_the_reason_and_changes_nothing() {
    let server = TestServer::open().await;
    let mut queues = QueuesClient::new(server.authenticated());
    let configure = |schedule: &str, paused| {
        let schedule = Some(schedule.into());
        let settings = Some(QueueSettings { schedule, paused, ..Default::default() });
        ConfigureQueueRequest { queue: bytes("jobs"), settings }
    };

    let status = queues.configure(configure("0 25 * * *", Some(true))).await.unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument);
    assert_eq!(status.message(), "invalid schedule: the hour must be from 0 to 23, not '25'");

    let settings = queues.configure(configure("0 23 * * *", None)).await.unwrap().into_inner();
    assert_eq!((settings.schedule(), settings.paused()), ("0 23 * * *", false));
    server.close().await;
}
