//! The gRPC calls that manage queues and topics in a cluster.

use flin_crds::{FlinQueue, FlinTopic};
use flin_proto::keys::queues_client::QueuesClient;
use flin_proto::keys::streams_client::StreamsClient;
use flin_proto::keys::{
    ConfigureQueueRequest, ConfigureStreamRequest, CreateTopicRequest, QueueRequest, QueueSettings,
    TopicRequest,
};
use tonic::Code;

use super::{Collections, Queue, Topic, TopicChange};
use crate::nodes::{ClusterEndpoint, NodeConnection, NodeError, RemoteNodes, Result};

#[tonic::async_trait]
impl Collections<FlinQueue> for RemoteNodes {
    async fn get(&self, at: &ClusterEndpoint, key: &str) -> Result<Option<Queue>> {
        queue(at, key, None).await.map(Some)
    }

    async fn change(
        &self,
        at: &ClusterEndpoint,
        key: &str,
        settings: &QueueSettings,
    ) -> Result<Queue> {
        queue(at, key, Some(settings.clone())).await
    }

    async fn delete(&self, at: &ClusterEndpoint, key: &str) -> Result<()> {
        let connection = at.connect().await?;
        let request = QueueRequest { queue: key.to_owned().into() };
        let response = QueuesClient::new(connection.channel()).delete(request).await;
        connection.check("delete queue", response).map(drop)
    }
}

#[tonic::async_trait]
impl Collections<FlinTopic> for RemoteNodes {
    async fn get(&self, at: &ClusterEndpoint, key: &str) -> Result<Option<Topic>> {
        match topic(&at.connect().await?, key).await {
            Err(NodeError::Call { status, .. }) if status.code() == Code::NotFound => Ok(None),
            observed => observed.map(Some),
        }
    }

    async fn change(&self, at: &ClusterEndpoint, key: &str, change: &TopicChange) -> Result<Topic> {
        let connection = at.connect().await?;
        let mut streams = StreamsClient::new(connection.channel());
        let name = key.to_owned().into();
        match *change {
            TopicChange::Create { shards, settings } => {
                let request = CreateTopicRequest { name, shards, settings: Some(settings) };
                connection.check("create topic", streams.create_topic(request).await)?;
            }
            TopicChange::Configure(settings) => {
                let request = ConfigureStreamRequest { name, settings: Some(settings) };
                connection.check("configure topic", streams.configure(request).await)?;
            }
        }
        topic(&connection, key).await
    }

    async fn delete(&self, at: &ClusterEndpoint, key: &str) -> Result<()> {
        let connection = at.connect().await?;
        let request = TopicRequest { name: key.to_owned().into() };
        let mut streams = StreamsClient::new(connection.channel());
        connection.check("delete topic", streams.delete_topic(request).await).map(drop)
    }
}

/// Fetches a queue, after first applying `settings` if they are given.
async fn queue(at: &ClusterEndpoint, key: &str, settings: Option<QueueSettings>) -> Result<Queue> {
    let connection = at.connect().await?;
    let mut queues = QueuesClient::new(connection.channel());
    let request = ConfigureQueueRequest { queue: key.to_owned().into(), settings };
    let settings = connection.check("configure queue", queues.configure(request).await)?;
    let request = QueueRequest { queue: key.to_owned().into() };
    let lengths = connection.check("get lengths", queues.get_lengths(request).await)?;
    Ok(Queue { settings, lengths })
}

async fn topic(connection: &NodeConnection, key: &str) -> Result<Topic> {
    let mut streams = StreamsClient::new(connection.channel());
    let request = TopicRequest { name: key.to_owned().into() };
    let topic = connection.check("get topic", streams.get_topic(request.clone()).await)?;
    if !topic.has_groups {
        return Ok(Topic { topic, groups: Vec::new() });
    }
    let groups = connection.check("list groups", streams.list_groups(request).await)?.groups;
    Ok(Topic { topic, groups })
}
