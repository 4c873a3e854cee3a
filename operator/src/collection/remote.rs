//! Calls to clusters for queues and topics.

use flin_crds::{FlinQueue, FlinTopic};
use flin_proto::keys::queues_client::QueuesClient;
use flin_proto::keys::streams_client::StreamsClient;
use flin_proto::keys::{
    ConfigureQueueRequest, ConfigureStreamRequest, CreateTopicRequest, QueueRequest, QueueSettings,
    TopicRequest,
};
use tonic::Code;

use super::{Collections, Queue, Topic, TopicChange};
use crate::nodes::{NodeConnection, NodeError, RemoteNodes};
use crate::observe::ClusterEndpoint;

#[tonic::async_trait]
impl Collections<FlinQueue> for RemoteNodes {
    async fn get(&self, at: &ClusterEndpoint, key: &str) -> Result<Option<Queue>, NodeError> {
        queue(&at.connect().await?, key, None).await.map(Some)
    }

    async fn change(
        &self,
        at: &ClusterEndpoint,
        key: &str,
        settings: &QueueSettings,
    ) -> Result<Queue, NodeError> {
        queue(&at.connect().await?, key, Some(*settings)).await
    }

    async fn delete(&self, at: &ClusterEndpoint, key: &str) -> Result<(), NodeError> {
        let connection = at.connect().await?;
        let request = QueueRequest { queue: key.to_owned().into() };
        let response =
            QueuesClient::new(connection.channel()).delete(connection.request(request)).await;
        connection.check("delete queue", response).map(drop)
    }
}

#[tonic::async_trait]
impl Collections<FlinTopic> for RemoteNodes {
    async fn get(&self, at: &ClusterEndpoint, key: &str) -> Result<Option<Topic>, NodeError> {
        match topic(&at.connect().await?, key).await {
            Err(NodeError::Call { status, .. }) if status.code() == Code::NotFound => Ok(None),
            observed => observed.map(Some),
        }
    }

    async fn change(
        &self,
        at: &ClusterEndpoint,
        key: &str,
        change: &TopicChange,
    ) -> Result<Topic, NodeError> {
        let connection = at.connect().await?;
        let mut streams = StreamsClient::new(connection.channel());
        let name = key.to_owned().into();
        match change {
            TopicChange::Create { shards, settings } => {
                let settings = Some(*settings);
                let request = CreateTopicRequest { name, shards: *shards, settings };
                let response = streams.create_topic(connection.request(request)).await;
                connection.check("create topic", response)?;
            }
            TopicChange::Configure(settings) => {
                let request = ConfigureStreamRequest { name, settings: Some(*settings) };
                let response = streams.configure(connection.request(request)).await;
                connection.check("configure topic", response)?;
            }
        }
        topic(&connection, key).await
    }

    async fn delete(&self, at: &ClusterEndpoint, key: &str) -> Result<(), NodeError> {
        let connection = at.connect().await?;
        let request = TopicRequest { name: key.to_owned().into() };
        let mut streams = StreamsClient::new(connection.channel());
        let response = streams.delete_topic(connection.request(request)).await;
        connection.check("delete topic", response).map(drop)
    }
}

/// Gets a queue, after changing its settings if some are given.
async fn queue(
    connection: &NodeConnection,
    key: &str,
    settings: Option<QueueSettings>,
) -> Result<Queue, NodeError> {
    let mut queues = QueuesClient::new(connection.channel());
    let request = ConfigureQueueRequest { queue: key.to_owned().into(), settings };
    let response = queues.configure(connection.request(request)).await;
    let settings = connection.check("configure queue", response)?;
    let request = QueueRequest { queue: key.to_owned().into() };
    let lengths =
        connection.check("get lengths", queues.get_lengths(connection.request(request)).await)?;
    Ok(Queue { settings, lengths })
}

async fn topic(connection: &NodeConnection, key: &str) -> Result<Topic, NodeError> {
    let mut streams = StreamsClient::new(connection.channel());
    let request = TopicRequest { name: key.to_owned().into() };
    let response = streams.get_topic(connection.request(request.clone())).await;
    let topic = connection.check("get topic", response)?;
    if !topic.has_groups {
        return Ok(Topic { topic, groups: Vec::new() });
    }
    let response = streams.list_groups(connection.request(request)).await;
    let groups = connection.check("list groups", response)?.groups;
    Ok(Topic { topic, groups })
}
