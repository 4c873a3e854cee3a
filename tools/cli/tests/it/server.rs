//! A fake node that keeps keys, queues and topics in memory. It implements only the calls that
//! `flin` makes.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::sync::Mutex;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use flin_proto::keys::fetch_response::Entry;
use flin_proto::keys::keys_server::{Keys, KeysServer};
use flin_proto::keys::publish_response::Place;
use flin_proto::keys::queues_server::{Queues, QueuesServer};
use flin_proto::keys::scan_response::Pair;
use flin_proto::keys::set_request::Condition;
use flin_proto::keys::streams_server::{Streams, StreamsServer};
use flin_proto::keys::topic::Shard;
use flin_proto::keys::topic_group::{Member, Shard as Position};
use flin_proto::keys::*;
use flin_resp::{Limits, Protocol, RequestDecoder, Value};
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};

type RpcResult<T> = Result<Response<T>, Status>;

/// Serves gRPC requests until the tests finish.
pub(crate) async fn serve(listener: TcpListener) {
    let server = Server::builder()
        .add_service(KeysServer::new(MemoryKeys::default()))
        .add_service(QueuesServer::new(MemoryQueues::default()))
        .add_service(StreamsServer::new(MemoryStreams::default()));
    server.serve_with_incoming(TcpIncoming::from(listener)).await.unwrap();
}

/// Serves RESP `SET` and `GET` commands for a single value until the tests finish.
pub(crate) fn serve_resp(listener: &std::net::TcpListener) {
    for stream in listener.incoming() {
        let mut stream = stream.unwrap();
        std::thread::spawn(move || {
            let mut decoder = RequestDecoder::new(Limits::default());
            let mut input = BytesMut::new();
            let mut value = Value::Null;
            let mut piece = [0; 4096];
            while let Some(count) = stream.read(&mut piece).ok().filter(|count| *count > 0) {
                input.extend_from_slice(&piece[..count]);
                while let Ok(Some(request)) = decoder.decode(&mut input) {
                    let mut output = BytesMut::new();
                    let reply = match &request[0].to_ascii_uppercase()[..] {
                        b"SET" => {
                            value = Value::Bulk(request[2].clone());
                            Value::OK
                        }
                        b"GET" => value.clone(),
                        _ => Value::error("ERR unknown command"),
                    };
                    reply.encode(Protocol::Resp2, &mut output);
                    if stream.write_all(&output).is_err() {
                        return;
                    }
                }
            }
        });
    }
}

fn ok<T>(answer: T) -> RpcResult<T> {
    Ok(Response::new(answer))
}

#[derive(Default)]
struct MemoryKeys(Mutex<BTreeMap<Bytes, (Bytes, Option<u64>)>>);

#[tonic::async_trait]
impl Keys for MemoryKeys {
    async fn get(&self, request: Request<GetRequest>) -> RpcResult<GetResponse> {
        let found = self.0.lock().unwrap().get(&request.into_inner().key).cloned();
        let exists = found.is_some();
        let (value, ttl_ms) = found.unwrap_or_default();
        ok(GetResponse { found: exists, value, ttl_ms })
    }

    async fn set(&self, request: Request<SetRequest>) -> RpcResult<SetResponse> {
        let request = request.into_inner();
        let mut keys = self.0.lock().unwrap();
        let applied = match request.condition() {
            Condition::Always => true,
            Condition::IfAbsent => !keys.contains_key(&request.key),
            Condition::IfPresent => keys.contains_key(&request.key),
        };
        if applied {
            keys.insert(request.key, (request.value, request.ttl_ms));
        }
        ok(SetResponse { applied })
    }

    async fn delete(&self, request: Request<DeleteRequest>) -> RpcResult<DeleteResponse> {
        let mut keys = self.0.lock().unwrap();
        let removed =
            request.into_inner().keys.into_iter().filter(|key| keys.remove(key).is_some());
        ok(DeleteResponse { deleted: removed.count() as u64 })
    }

    async fn increment(&self, request: Request<IncrementRequest>) -> RpcResult<IncrementResponse> {
        let IncrementRequest { key, by } = request.into_inner();
        let mut keys = self.0.lock().unwrap();
        let (value, _) = keys.entry(key).or_insert_with(|| ("0".into(), None));
        let sum = str::from_utf8(value).ok().and_then(|text| text.parse::<i64>().ok());
        let sum = by + sum.ok_or_else(|| Status::failed_precondition("the value is no number"))?;
        *value = sum.to_string().into();
        ok(IncrementResponse { value: sum })
    }

    async fn scan(&self, request: Request<ScanRequest>) -> RpcResult<ScanResponse> {
        let ScanRequest { from, to, limit, .. } = request.into_inner();
        let keys = self.0.lock().unwrap();
        let mut range = keys.range(from..).filter(|(key, _)| to.is_empty() || **key < to);
        let pair = |(key, (value, _)): (&Bytes, &(Bytes, _))| Pair {
            key: key.clone(),
            value: value.clone(),
        };
        // A page may contain fewer pairs than were requested.
        let pairs = range.by_ref().take(limit.min(10) as usize).map(pair).collect();
        ok(ScanResponse { pairs, next: range.next().map(|(key, _)| key.clone()) })
    }

    async fn compare_and_set(
        &self,
        _: Request<CompareAndSetRequest>,
    ) -> RpcResult<CompareAndSetResponse> {
        Err(Status::unimplemented("compare_and_set"))
    }

    async fn transaction(&self, _: Request<TransactionRequest>) -> RpcResult<TransactionResponse> {
        Err(Status::unimplemented("transaction"))
    }

    async fn get_many(&self, _: Request<GetManyRequest>) -> RpcResult<GetManyResponse> {
        Err(Status::unimplemented("get_many"))
    }

    async fn batch(&self, _: Request<BatchRequest>) -> RpcResult<BatchResponse> {
        Err(Status::unimplemented("batch"))
    }
}

/// In-memory queues whose messages are never taken.
#[derive(Default)]
struct MemoryQueues(Mutex<BTreeMap<Bytes, MemoryQueue>>);

#[derive(Clone, Default)]
struct MemoryQueue {
    settings: QueueSettings,
    messages: Vec<Bytes>,
    /// The ids of the messages that have a job id.
    jobs: BTreeMap<Bytes, u64>,
}

impl MemoryQueues {
    fn queue<T>(&self, name: Bytes, act: impl FnOnce(&mut MemoryQueue) -> T) -> T {
        act(self.0.lock().unwrap().entry(name).or_default())
    }
}

#[tonic::async_trait]
impl Queues for MemoryQueues {
    async fn push(&self, request: Request<PushRequest>) -> RpcResult<PushResponse> {
        let PushRequest { queue, messages, .. } = request.into_inner();
        let ids = self.queue(queue, |queue| {
            let capacity = match queue.settings.max_length() {
                0 => usize::MAX,
                capacity => capacity as usize,
            };
            let mut push = |message: push_request::Message| {
                if queue.messages.len() >= capacity {
                    return 0;
                }
                queue.messages.push(message.payload);
                queue.messages.len() as u64
            };
            messages.into_iter().map(&mut push).collect()
        });
        ok(PushResponse { ids })
    }

    async fn add(&self, request: Request<AddRequest>) -> RpcResult<AddResponse> {
        use add_request::Uniqueness;
        use add_response::Outcome;

        let AddRequest { queue, messages } = request.into_inner();
        let results = self.queue(queue, |queue| {
            let add = |message: add_request::Message| {
                let known = message.job_id.as_ref().and_then(|id| queue.jobs.get(id)).copied();
                let next = queue.messages.len() as u64 + 1;
                let (id, outcome) = match (known, message.uniqueness()) {
                    (None, _) => (next, Outcome::Added),
                    (Some(_), Uniqueness::Replace) => (next, Outcome::Replaced),
                    (Some(id), _) => (id, Outcome::Duplicate),
                };
                if id == next {
                    queue.messages.push(message.payload);
                    queue.jobs.extend(message.job_id.map(|job_id| (job_id, id)));
                }
                add_response::Result { id, outcome: outcome.into(), error: String::new() }
            };
            messages.into_iter().map(add).collect()
        });
        ok(AddResponse { results })
    }

    async fn find(&self, request: Request<JobRequest>) -> RpcResult<FindResponse> {
        let JobRequest { queue, job_id } = request.into_inner();
        let message = self.queue(queue, |queue| {
            let id = *queue.jobs.get(&job_id)?;
            let payload = queue.messages[id as usize - 1].clone();
            Some(find_response::Message {
                id,
                state: "ready".into(),
                payload,
                ..Default::default()
            })
        });
        ok(FindResponse { message })
    }

    async fn cancel(&self, request: Request<JobRequest>) -> RpcResult<CountResponse> {
        let JobRequest { queue, job_id } = request.into_inner();
        let existed = self.queue(queue, |queue| queue.jobs.remove(&job_id).is_some());
        ok(CountResponse { count: existed.into() })
    }

    async fn postpone(&self, request: Request<PostponeRequest>) -> RpcResult<ReceiptsResponse> {
        ok(ReceiptsResponse { good: request.into_inner().receipts.len() as u64 })
    }

    async fn reject(&self, request: Request<RejectRequest>) -> RpcResult<ReceiptsResponse> {
        ok(ReceiptsResponse { good: request.into_inner().receipts.len() as u64 })
    }

    async fn r#return(&self, request: Request<ReturnRequest>) -> RpcResult<ReceiptsResponse> {
        ok(ReceiptsResponse { good: request.into_inner().receipts.len() as u64 })
    }

    async fn peek(&self, request: Request<PeekRequest>) -> RpcResult<MessagesResponse> {
        let PeekRequest { queue, .. } = request.into_inner();
        let payloads = self.queue(queue, |queue| queue.messages.clone());
        let message = |payload| messages_response::Message { payload, ..Default::default() };
        ok(MessagesResponse { messages: payloads.into_iter().map(message).collect() })
    }

    async fn get_lengths(&self, request: Request<QueueRequest>) -> RpcResult<Lengths> {
        let ready = self.queue(request.into_inner().queue, |queue| queue.messages.len() as u64);
        ok(Lengths { ready, ..Lengths::default() })
    }

    async fn configure(&self, request: Request<ConfigureQueueRequest>) -> RpcResult<QueueSettings> {
        let ConfigureQueueRequest { queue, settings } = request.into_inner();
        ok(self.queue(queue, |queue| {
            if let Some(settings) = settings {
                queue.settings = settings;
            }
            let paused = Some(queue.settings.paused());
            QueueSettings { paused, ..queue.settings.clone() }
        }))
    }

    async fn remove(&self, request: Request<RemoveRequest>) -> RpcResult<CountResponse> {
        ok(CountResponse { count: request.into_inner().ids.len() as u64 })
    }

    async fn list(&self, _: Request<ListQueuesRequest>) -> RpcResult<ListQueuesResponse> {
        ok(ListQueuesResponse { names: self.0.lock().unwrap().keys().cloned().collect() })
    }

    async fn take(&self, _: Request<TakeRequest>) -> RpcResult<MessagesResponse> {
        ok(MessagesResponse::default())
    }

    async fn acknowledge(&self, _: Request<AcknowledgeRequest>) -> RpcResult<ReceiptsResponse> {
        Err(Status::unimplemented("acknowledge"))
    }

    async fn extend(&self, _: Request<ExtendRequest>) -> RpcResult<ReceiptsResponse> {
        Err(Status::unimplemented("extend"))
    }

    async fn redrive(&self, _: Request<RedriveRequest>) -> RpcResult<RedriveResponse> {
        Err(Status::unimplemented("redrive"))
    }

    async fn purge(&self, _: Request<QueueRequest>) -> RpcResult<CountResponse> {
        Err(Status::unimplemented("purge"))
    }

    async fn delete(&self, _: Request<QueueRequest>) -> RpcResult<CountResponse> {
        Err(Status::unimplemented("delete"))
    }
}

/// In-memory streams. Ids come from one counter shared by all streams, so that tests know the order
/// of entries.
#[derive(Default)]
struct MemoryStreams {
    state: Mutex<State>,
    published: Notify,
}

#[derive(Default)]
struct State {
    last: u64,
    streams: BTreeMap<Bytes, Vec<Entry>>,
    topics: BTreeMap<Bytes, Topic>,
    /// The consumer group of each topic.
    groups: BTreeMap<Bytes, TopicGroup>,
}

impl State {
    fn topic(&self, name: &Bytes) -> Result<Topic, Status> {
        let stream = || Topic {
            name: name.clone(),
            shards: vec![Shard { stream: name.clone(), ..Shard::default() }],
            ..Topic::default()
        };
        let known = self.topics.get(name).cloned();
        let known = known.or_else(|| self.streams.contains_key(name).then(stream));
        let mut topic = known.ok_or_else(|| Status::not_found("there is no such topic"))?;
        for shard in &mut topic.shards {
            let entries = self.streams.get(&shard.stream).map(Vec::as_slice).unwrap_or_default();
            shard.length = entries.len() as u64;
            shard.last_id = entries.last().map(|entry| entry.id.clone()).unwrap_or_default();
        }
        Ok(topic)
    }
}

/// Returns the millisecond part of an id, which is unique on this fake node.
fn ms(id: &str) -> u64 {
    id.split_once('-').map_or(0, |(ms, _)| ms.parse().unwrap())
}

#[tonic::async_trait]
impl Streams for MemoryStreams {
    async fn list_topics(&self, _: Request<ListTopicsRequest>) -> RpcResult<ListTopicsResponse> {
        ok(ListTopicsResponse {
            names: self.state.lock().unwrap().topics.keys().cloned().collect(),
        })
    }

    async fn publish(&self, request: Request<PublishRequest>) -> RpcResult<PublishResponse> {
        let PublishRequest { name, entries, .. } = request.into_inner();
        let mut state = self.state.lock().unwrap();
        let shards = state.topics.get(&name).map_or(1, |topic| topic.shards.len());
        let mut places = Vec::new();

        for entry in entries {
            state.last += 1;
            let id = format!("{}-0", state.last);
            let shard = entry.key.iter().map(|byte| usize::from(*byte)).sum::<usize>() % shards;
            let topic = state.topics.get(&name);
            let stream = topic.map_or(name.clone(), |topic| topic.shards[shard].stream.clone());
            let entry =
                Entry { id: id.clone(), key: entry.key, fields: entry.fields, ..Entry::default() };
            state.streams.entry(stream.clone()).or_default().push(entry);
            places.push(Place { stream, id });
        }

        self.published.notify_waiters();
        ok(PublishResponse { places })
    }

    async fn fetch(&self, request: Request<FetchRequest>) -> RpcResult<FetchResponse> {
        let FetchRequest { stream, after, wait_ms, .. } = request.into_inner();
        let behind = || {
            let state = self.state.lock().unwrap();
            let entries = state.streams.get(&stream).into_iter().flatten();
            // Return at most two entries, so that readers have to fetch several pages.
            entries.filter(|entry| ms(&entry.id) > ms(&after)).take(2).cloned().collect::<Vec<_>>()
        };

        let wait = async {
            loop {
                let published = self.published.notified();
                let entries = behind();
                if !entries.is_empty() {
                    return entries;
                }
                published.await;
            }
        };

        let entries = tokio::time::timeout(Duration::from_millis(wait_ms), wait).await;
        ok(FetchResponse { entries: entries.unwrap_or_default() })
    }

    async fn create_topic(&self, request: Request<CreateTopicRequest>) -> RpcResult<Topic> {
        let CreateTopicRequest { name, shards, settings } = request.into_inner();
        let mut state = self.state.lock().unwrap();
        let shard = |number| {
            let stream = [&name[..], format!("[{number}]").as_bytes()].concat().into();
            Shard { stream, ..Shard::default() }
        };
        let shards: Vec<_> = (0..shards).map(shard).collect();

        let member = Member { name: "worker-1".into(), shards: 1, idle_ms: 2_000 };
        let position = Position { owner: "worker-1".into(), lag: 7, ..Position::default() };
        let group =
            TopicGroup { name: "billing".into(), members: vec![member], shards: vec![position] };
        state.groups.insert(name.clone(), group);
        state
            .topics
            .insert(name.clone(), Topic { name: name.clone(), settings, shards, has_groups: true });
        ok(state.topic(&name)?)
    }

    async fn configure(&self, request: Request<ConfigureStreamRequest>) -> RpcResult<Topic> {
        let ConfigureStreamRequest { name, settings } = request.into_inner();
        let mut state = self.state.lock().unwrap();
        let topic = state.topics.get_mut(&name);
        topic.ok_or_else(|| Status::not_found("there is no such topic"))?.settings = settings;
        ok(state.topic(&name)?)
    }

    async fn get_topic(&self, request: Request<TopicRequest>) -> RpcResult<Topic> {
        ok(self.state.lock().unwrap().topic(&request.into_inner().name)?)
    }

    async fn delete_topic(&self, request: Request<TopicRequest>) -> RpcResult<DeleteTopicResponse> {
        let topic = self.state.lock().unwrap().topics.remove(&request.into_inner().name);
        ok(DeleteTopicResponse { deleted: topic.is_some() })
    }

    async fn list_groups(&self, request: Request<TopicRequest>) -> RpcResult<ListGroupsResponse> {
        let group = self.state.lock().unwrap().groups.get(&request.into_inner().name).cloned();
        ok(ListGroupsResponse { groups: group.into_iter().collect() })
    }

    async fn seek_group(&self, request: Request<SeekGroupRequest>) -> RpcResult<TopicGroup> {
        let SeekGroupRequest { topic, start, .. } = request.into_inner();
        let mut state = self.state.lock().unwrap();
        let group = state.groups.get_mut(&topic);
        let group = group.ok_or_else(|| Status::not_found("there is no such group"))?;
        group.shards[0].position = start;
        ok(group.clone())
    }

    async fn delete_group(
        &self,
        request: Request<DeleteGroupRequest>,
    ) -> RpcResult<DeleteGroupResponse> {
        let group = self.state.lock().unwrap().groups.remove(&request.into_inner().topic);
        ok(DeleteGroupResponse { deleted: group.is_some() })
    }

    async fn join(&self, _: Request<JoinRequest>) -> RpcResult<JoinResponse> {
        Err(Status::unimplemented("join"))
    }

    async fn commit(&self, _: Request<CommitRequest>) -> RpcResult<CommitResponse> {
        Err(Status::unimplemented("commit"))
    }

    async fn drain(&self, _: Request<DrainRequest>) -> RpcResult<DrainResponse> {
        Err(Status::unimplemented("drain"))
    }

    async fn leave(&self, _: Request<LeaveRequest>) -> RpcResult<LeaveResponse> {
        Err(Status::unimplemented("leave"))
    }
}
