//! The gRPC service for streams and topics.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flin_batch::Batch;
use flin_commands::procedure::Limits;
use flin_commands::shards::publishing::{ENTRIES_MAX, Entry, PublishOptions};
use flin_commands::shards::topics::{self, ConsumerGroup, GroupMember, SESSION_MS, Topics};
use flin_data::operation::{
    AssignedShard, EntryId, Kind, Position, Producer, Read, Reply, StartPosition, StreamEntry,
    StreamRead, TopicGroupWrite, WaitFor,
};
use flin_dispatch::Services;
use flin_dispatch::keyspace::reply::{array, number, parse};
use flin_dispatch::keyspace::{Deadline, Keyspace, OperationError, SeenStreams, WaitOutcome};
use flin_proto::keys::fetch_response::Entry as Fetched;
use flin_proto::keys::join_response::Share;
use flin_proto::keys::publish_response::Place;
use flin_proto::keys::streams_server::Streams;
use flin_proto::keys::topic::Shard;
use flin_proto::keys::{
    CommitRequest, CommitResponse, ConfigureStreamRequest, CreateTopicRequest, DeleteGroupRequest,
    DeleteGroupResponse, DeleteTopicResponse, DrainRequest, DrainResponse, FetchRequest,
    FetchResponse, Field, JoinRequest, JoinResponse, LeaveRequest, LeaveResponse,
    ListGroupsResponse, ListTopicsRequest, ListTopicsResponse, PublishRequest, PublishResponse,
    SeekGroupRequest, StreamSettings, Topic, TopicGroup, TopicRequest, topic_group,
};
use tonic::{Request, Response, Status};

use super::caller::{Caller, authorized};
use super::keys::{convert, keyspace};
use super::memory_limit::{reservation_of, respond};
use super::queues::{names, text};
use crate::answer::GrpcResult;

/// The `flin.v1.Streams` service.
pub(super) struct StreamsService(pub(super) Arc<Services>);

impl StreamsService {
    fn topics(&self) -> Result<Topics<Keyspace<'_>>, Status> {
        Ok(keyspace(&self.0)?.topics())
    }

    async fn publish_batch(
        &self,
        name: &Bytes,
        batch: Bytes,
        options: &PublishOptions,
    ) -> GrpcResult<PublishResponse> {
        let batch = Batch::open(batch);
        let batch = batch.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let place = self.topics()?.publish_batch(name, batch, options).await?;
        let id = place.ids.map(|[first, _]| text(&first)).unwrap_or_default();
        Ok(Response::new(PublishResponse { places: vec![Place { stream: place.stream, id }] }))
    }
}

/// Builds the response that describes a topic or a stream.
fn topic(name: Bytes, topic: Option<topics::Topic>) -> GrpcResult<Topic> {
    let topic = topic.ok_or_else(|| Status::not_found("there is neither a topic nor a stream"))?;
    let [max_length, retention_ms, max_bytes, compact] = topic.limits.map(Some);
    let compact = compact.map(|compact| compact > 0);
    let shards = topic.shards.into_iter().map(|(stream, summary)| Shard {
        stream,
        length: summary.entries,
        bytes: summary.bytes,
        last_id: summary.last_id.to_string(),
    });
    let settings = Some(StreamSettings { max_length, retention_ms, max_bytes, compact });
    let has_groups = topic.has_consumer_groups;
    Ok(Response::new(Topic { name, settings, shards: shards.collect(), has_groups }))
}

/// Parses an entry id. An empty string means the position before the first entry.
fn id(text: &str) -> Result<EntryId, Status> {
    if text.is_empty() { Ok(EntryId::default()) } else { text.parse().map_err(convert::refusal) }
}

fn start(text: &str) -> Result<StartPosition, Status> {
    if text == "$" { Ok(StartPosition::Now) } else { id(text).map(StartPosition::After) }
}

fn limits(settings: Option<StreamSettings>) -> Limits {
    let settings = settings.unwrap_or_default();
    let compact = settings.compact.map(u64::from);
    [settings.max_length, settings.retention_ms, settings.max_bytes, compact]
}

fn fields(fields: Vec<Field>) -> Vec<Bytes> {
    fields.into_iter().flat_map(|field| [field.name, field.value]).collect()
}

/// Converts a reply that holds either a single entry or a compressed batch.
fn fetched(reply: Reply) -> Result<Fetched, Status> {
    if let Reply::Array(parts) = &reply
        && let [Reply::Bytes(id), skip @ Reply::Int(_), Reply::Bytes(batch)] = &parts[..]
    {
        let skip = u32::try_from(number(skip)?).unwrap_or(u32::MAX);
        return Ok(Fetched { id: text(id), batch: batch.clone(), skip, ..Fetched::default() });
    }

    let StreamEntry { id, fields, key } = parse(reply)?;
    let fields = fields.unwrap_or_default();
    let fields = fields.as_chunks::<2>().0.iter().cloned();
    let fields = fields.map(|[name, value]| Field { name, value }).collect();
    Ok(Fetched { id: text(&id), fields, key: key.unwrap_or_default(), ..Fetched::default() })
}

fn share(assigned: AssignedShard) -> Share {
    let AssignedShard { shard, stream, generation, position, wanted } = assigned;
    Share { shard, stream, generation, position: position.to_string(), wanted }
}

fn group(ConsumerGroup { description: group, lags }: ConsumerGroup) -> TopicGroup {
    let members = group.members.into_iter().map(|member| topic_group::Member {
        name: text(&member.name),
        shards: member.shards,
        idle_ms: member.idle_ms,
    });
    let shards = group.shards.into_iter().zip(lags).map(|(share, lag)| topic_group::Shard {
        shard: share.shard,
        owner: text(&share.owner.unwrap_or_default()),
        position: share.position.to_string(),
        lag,
    });
    TopicGroup { name: text(&group.name), members: members.collect(), shards: shards.collect() }
}

#[tonic::async_trait]
impl Streams for StreamsService {
    async fn publish(&self, request: Request<PublishRequest>) -> GrpcResult<PublishResponse> {
        let command = if request.get_ref().batch.is_empty() { "t.publish" } else { "t.batch" };
        let PublishRequest { name, entries, producer, batch, must_exist } =
            authorized(request, command, |body| &body.name)?;
        if entries.len() > ENTRIES_MAX {
            let message = format!("{} entries, {ENTRIES_MAX} is the most", entries.len());
            return Err(Status::invalid_argument(message));
        }

        let producer =
            producer.map(|producer| Producer { name: producer.name, sequence: producer.sequence });
        let options = PublishOptions { producer, must_exist, spreads: false };
        if !batch.is_empty() {
            if !entries.is_empty() {
                return Err(Status::invalid_argument("send either entries or a batch, not both"));
            }
            return self.publish_batch(&name, batch, &options).await;
        }

        let entries =
            entries.into_iter().map(|entry| Entry { key: entry.key, fields: fields(entry.fields) });
        let places = self.topics()?.publish(&name, entries.collect(), &options).await;
        let places = places?.into_iter().map(|place| Place {
            stream: place.stream,
            id: place.id.as_deref().map(text).unwrap_or_default(),
        });
        Ok(Response::new(PublishResponse { places: places.collect() }))
    }

    async fn fetch(&self, request: Request<FetchRequest>) -> GrpcResult<FetchResponse> {
        let reservation = reservation_of(&request);
        let mut caller = Caller::of(&request)?;
        let FetchRequest { stream, after, count, wait_ms, batches } = request.into_inner();
        let needed = ["t.read".into(), "streams".into(), stream.clone(), "0".into()];
        caller.check_request(&needed)?;

        let id = id(&after)?;
        let keyspace = keyspace(&self.0)?;
        let deadline = Deadline::after(self.0.clock(), Duration::from_millis(wait_ms));
        let read = match batches {
            true => StreamRead::Batches { id, count, with_keys: true },
            false => StreamRead::After { id, count, with_keys: true },
        };
        let read = Read::Stream { key: stream.clone(), read };
        let seen = SeenStreams::default();

        let found = loop {
            let found = array(seen.read(&keyspace, &stream, read.clone()).await?)?;
            let slice = deadline.next_slice();
            if !found.is_empty() || slice.is_zero() {
                let entries = found.into_iter().map(fetched).collect::<Result<_, _>>()?;
                break FetchResponse { entries };
            }

            let source = (stream.clone(), WaitFor::Entry { after: id });
            let outcome = keyspace.wait_for_any(None, [source], slice).await?;
            caller.check_request(&needed)?;
            if let WaitOutcome::Deleted(_) = outcome {
                seen.report_deleted(&stream)?;
            }
        };

        respond(reservation.as_deref(), found)
    }

    async fn create_topic(&self, request: Request<CreateTopicRequest>) -> GrpcResult<Topic> {
        let CreateTopicRequest { name, shards, settings } =
            authorized(request, "t.create", |body| &body.name)?;
        let topics = self.topics()?;
        topics.create(&name, shards, limits(settings)).await?;
        let described = topics.describe(&name).await.map_err(OperationError::into_unknown_outcome);
        topic(name, described?)
    }

    async fn configure(&self, request: Request<ConfigureStreamRequest>) -> GrpcResult<Topic> {
        let ConfigureStreamRequest { name, settings } =
            authorized(request, "t.config", |body| &body.name)?;
        let topics = self.topics()?;
        topics.limit(&name, limits(settings)).await?;
        let described = topics.describe(&name).await.map_err(OperationError::into_unknown_outcome);
        topic(name, described?)
    }

    async fn get_topic(&self, request: Request<TopicRequest>) -> GrpcResult<Topic> {
        let name = authorized(request, "t.info", |body| &body.name)?.name;
        let described = self.topics()?.describe(&name).await?;
        topic(name, described)
    }

    async fn list_topics(
        &self,
        request: Request<ListTopicsRequest>,
    ) -> GrpcResult<ListTopicsResponse> {
        let names = names(&self.0, request, "t.list", Kind::Topic).await?;
        Ok(Response::new(ListTopicsResponse { names }))
    }

    async fn delete_topic(
        &self,
        request: Request<TopicRequest>,
    ) -> GrpcResult<DeleteTopicResponse> {
        let deleted = self
            .topics()?
            .delete(&authorized(request, "t.delete", |body| &body.name)?.name)
            .await?;
        Ok(Response::new(DeleteTopicResponse { deleted }))
    }

    async fn join(&self, request: Request<JoinRequest>) -> GrpcResult<JoinResponse> {
        let JoinRequest { topic, group, member, session_ms, start } =
            authorized(request, "t.join", |body| &body.topic)?;
        let session_ms = if session_ms == 0 { SESSION_MS } else { session_ms };
        let group = group.into();
        let member = member.into();
        let start = self::start(&start)?;
        let membership = GroupMember { group, member, session_ms, start };
        let shares = self.topics()?.join(&topic, membership).await?;
        Ok(Response::new(JoinResponse { shares: shares.into_iter().map(share).collect() }))
    }

    async fn commit(&self, request: Request<CommitRequest>) -> GrpcResult<CommitResponse> {
        let releases = request.get_ref().positions.iter().any(|position| position.release);
        let command = if releases { "t.release" } else { "t.commit" };
        let CommitRequest { topic, group, positions } =
            authorized(request, command, |body| &body.topic)?;

        let positions = positions.into_iter().map(|given| {
            let shard = given.shard;
            let generation = given.generation;
            let release = given.release;
            Ok(Position { shard, generation, id: id(&given.id)?, release })
        });
        let positions = positions.collect::<Result<_, Status>>()?;

        let good = parse(self.topics()?.commit(&topic, &group.into(), positions).await?)?;
        Ok(Response::new(CommitResponse { good }))
    }

    async fn drain(&self, request: Request<DrainRequest>) -> GrpcResult<DrainResponse> {
        let DrainRequest { topic, group, member, cancel } =
            authorized(request, "t.drain", |body| &body.topic)?;
        let write = TopicGroupWrite::Drain { member: member.into(), cancel };
        let is_member = parse(self.topics()?.change(&topic, &group.into(), write).await?)?;
        Ok(Response::new(DrainResponse { is_member }))
    }

    async fn leave(&self, request: Request<LeaveRequest>) -> GrpcResult<LeaveResponse> {
        let LeaveRequest { topic, group, member } =
            authorized(request, "t.leave", |body| &body.topic)?;
        let write = TopicGroupWrite::Leave { member: member.into() };
        let left = parse(self.topics()?.change(&topic, &group.into(), write).await?)?;
        Ok(Response::new(LeaveResponse { left }))
    }

    async fn list_groups(&self, request: Request<TopicRequest>) -> GrpcResult<ListGroupsResponse> {
        let name = authorized(request, "t.groups", |body| &body.name)?.name;
        let groups = self.topics()?.groups(&name, None).await?.into_iter().map(group).collect();
        Ok(Response::new(ListGroupsResponse { groups }))
    }

    async fn seek_group(&self, request: Request<SeekGroupRequest>) -> GrpcResult<TopicGroup> {
        let SeekGroupRequest { topic, group, start } =
            authorized(request, "t.seek", |body| &body.topic)?;
        let topics = self.topics()?;
        let group = group.into();
        topics.seek(&topic, &group, self::start(&start)?).await?;
        let groups = topics.groups(&topic, Some(group)).await;
        let updated = groups.map_err(OperationError::into_unknown_outcome)?.pop().map(self::group);
        updated.map(Response::new).ok_or_else(|| Status::not_found("the group is gone again"))
    }

    async fn delete_group(
        &self,
        request: Request<DeleteGroupRequest>,
    ) -> GrpcResult<DeleteGroupResponse> {
        let DeleteGroupRequest { topic, group } =
            authorized(request, "t.forget", |body| &body.topic)?;
        let deleted = self.topics()?.change(&topic, &group.into(), TopicGroupWrite::Delete).await?;
        Ok(Response::new(DeleteGroupResponse { deleted: parse(deleted)? }))
    }
}
