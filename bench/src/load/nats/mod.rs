//! Keys, queues and topics in NATS JetStream, accessed through the official client.

mod bucket;
mod queue;
mod topic;

use std::fmt::Display;
use std::time::Duration;

use async_nats::ConnectOptions;
use async_nats::jetstream::consumer::PullConsumer;
use async_nats::jetstream::stream::{self, RetentionPolicy};
use async_nats::jetstream::{self, Context};

pub use self::bucket::Bucket;
pub(super) use self::queue::Queue;
pub(super) use self::topic::{Reader, Topic};
use super::REQUEST_TIMEOUT;
use super::messaging::until_accepted;

/// The number of replicas of each stream.
const REPLICAS: usize = 3;
/// How long the server waits for an acknowledgement before it redelivers a message.
const LEASE: Duration = Duration::from_secs(30);

/// Connects to the server at `host:port`. The client never switches to another server, so that the
/// connections stay evenly spread.
async fn connect(address: &str) -> Result<Context, String> {
    let options = ConnectOptions::new().ignore_discovered_servers();
    let client = options.connect(address).await.map_err(|why| format!("{address}: {why}"))?;

    let mut context = jetstream::new(client);
    context.set_timeout(REQUEST_TIMEOUT);
    Ok(context)
}

/// Creates a stream that keeps everything its `retention` policy allows. The stream may already
/// exist.
async fn create_stream(
    context: &Context,
    name: &str,
    subject: &str,
    retention: RetentionPolicy,
) -> Result<(), String> {
    let config = stream::Config {
        name: name.to_owned(),
        subjects: vec![subject.to_owned()],
        num_replicas: REPLICAS,
        retention,
        ..Default::default()
    };
    context.create_stream(config).await.map(drop).map_err(to_text)
}

/// Looks up a consumer. It retries, because a new consumer may not be known on every server yet.
async fn consumer(context: &Context, stream: &str, name: &str) -> Result<PullConsumer, String> {
    until_accepted(async || context.get_consumer_from_stream(name, stream).await.map_err(to_text))
        .await
}

fn to_text(error: impl Display) -> String {
    error.to_string()
}
