//! The operations as gRPC calls on one connection.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use flin_client::Bytes;
use flin_proto::keys::keys_client::KeysClient;
use flin_proto::keys::queues_client::QueuesClient;
use flin_proto::keys::streams_client::StreamsClient;
use flin_proto::keys::{
    AcknowledgeRequest, BatchRequest, CreateTopicRequest, FetchRequest, Field, GetManyRequest,
    GetRequest, PublishRequest, PushRequest, SetRequest, TakeRequest, batch_request,
    publish_request, push_request,
};
use tonic::transport::Endpoint;

use super::workload::{Operation, Workload};
use crate::loopback::store::Store;

pub(super) async fn time(
    store: &Store,
    workload: &Workload,
    operation: Operation,
    name: &str,
) -> Result<Duration> {
    let url = format!("http://127.0.0.1:{}", store.leader_grpc_port()?);
    let channel = Endpoint::from_shared(url)?.connect().await?;
    let mut keys_client = KeysClient::new(channel.clone());
    let mut queues = QueuesClient::new(channel.clone());
    let mut streams = StreamsClient::new(channel);

    let batch = workload.batch;
    let count = u32::try_from(batch)?;
    let keys: Vec<Bytes> = workload.keys(name).into_iter().map(Bytes::from).collect();
    let value = Bytes::from(workload.value());
    let queue = Bytes::from(format!("{name}-queue"));
    let topic = Bytes::from(format!("{name}-topic"));
    streams
        .create_topic(CreateTopicRequest { name: topic.clone(), shards: 1, settings: None })
        .await?;
    let set =
        |key: &Bytes| SetRequest { key: key.clone(), value: value.clone(), ..Default::default() };
    let mut position = "0".to_owned();

    let began = Instant::now();
    for keys in keys.chunks(batch) {
        match operation {
            Operation::Set if batch == 1 => {
                keys_client.set(set(&keys[0])).await?;
            }
            Operation::Set => {
                let writes = keys.iter().map(|key| batch_request::Write {
                    write: Some(batch_request::write::Write::Set(set(key))),
                });
                keys_client.batch(BatchRequest { writes: writes.collect() }).await?;
            }
            Operation::Get if batch == 1 => {
                let request = GetRequest { key: keys[0].clone(), ..Default::default() };
                ensure!(keys_client.get(request).await?.get_ref().found, "the key is missing");
            }
            Operation::Get => {
                let request = GetManyRequest { keys: keys.to_vec(), ..Default::default() };
                let results = keys_client.get_many(request).await?.into_inner().results;
                ensure!(results.iter().all(|result| result.found), "a key is missing");
            }
            Operation::Push => {
                let message =
                    push_request::Message { payload: value.clone(), ..Default::default() };
                let messages = vec![message; batch];
                queues
                    .push(PushRequest { queue: queue.clone(), messages, ..Default::default() })
                    .await?;
            }
            Operation::Work => {
                let request = TakeRequest { queue: queue.clone(), count, ..Default::default() };
                let messages = queues.take(request).await?.into_inner().messages;
                let receipts = messages.into_iter().map(|message| message.receipt).collect();
                queues.acknowledge(AcknowledgeRequest { queue: queue.clone(), receipts }).await?;
            }
            Operation::Publish => {
                let fields = vec![Field { name: "value".into(), value: value.clone() }];
                let entries = vec![publish_request::Entry { key: "key".into(), fields }; batch];
                streams
                    .publish(PublishRequest { name: topic.clone(), entries, ..Default::default() })
                    .await?;
            }
            Operation::Read => {
                let stream = format!("{name}-topic[0]").into();
                let request = FetchRequest { stream, after: position, count, ..Default::default() };
                let mut entries = streams.fetch(request).await?.into_inner().entries;
                ensure!(entries.len() == batch, "an entry is missing");
                position = entries.swap_remove(batch - 1).id;
            }
        }
    }
    Ok(began.elapsed())
}
