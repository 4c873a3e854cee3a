//! The `flin topic` commands, which manage topics, their settings and their entries. A stream can
//! be used wherever a topic is expected.

mod place;
mod publish;
mod read;

use clap::{Args, Subcommand};
use flin_proto::keys::{
    ConfigureStreamRequest, CreateTopicRequest, ListTopicsRequest, StreamSettings, Topic,
    TopicRequest,
};
use serde::Serialize;

use crate::confirmation::Confirmation;
use crate::connection::Connection;
use crate::data::Data;
use crate::failure::Result;
use crate::output::{Format, NONE, Printable, columns, key_value_table, non_empty, or_none, print};
use crate::units::{bytes, parse_bytes, parse_ms, seconds};
pub(crate) use place::{Id, StartPosition};

/// The subcommands of `flin topic`.
#[derive(Debug, Subcommand)]
pub(crate) enum Task {
    /// List the names of all topics
    List,
    /// Create a topic. An existing topic is left unchanged
    Create {
        /// The topic name
        topic: Data,
        /// The number of streams that the entries are spread across. This cannot be changed later
        #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..=256))]
        shards: u32,
        #[command(flatten)]
        keep: Keep,
    },
    /// Show a topic's settings and shards
    Show {
        /// The topic name
        topic: Data,
    },
    /// Change a topic's retention settings. Settings that are not specified keep their values
    Configure {
        /// The topic name
        topic: Data,
        #[command(flatten)]
        keep: Keep,
    },
    /// Add entries, and print the id and stream of each
    Publish(publish::Publish),
    /// Print entries, oldest first
    Read(read::Read),
    /// Delete a topic, including its consumer groups and entries
    Delete {
        /// The topic name
        topic: Data,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

/// A topic's retention settings.
#[derive(Debug, Args)]
pub(crate) struct Keep {
    /// The approximate number of entries to keep per shard. 0 means unlimited
    #[arg(long, value_name = "NUMBER")]
    max_length: Option<u64>,
    /// How long entries are kept, such as 7d. 0 means forever
    #[arg(long = "retention", value_name = "TIME", value_parser = parse_ms)]
    retention_ms: Option<u64>,
    /// The approximate number of bytes to keep per shard, such as 1GiB. 0 means unlimited
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    max_bytes: Option<u64>,
    /// Whether to keep only the latest entry for each key
    #[arg(long, value_name = "BOOL")]
    compact: Option<bool>,
}

impl From<Keep> for StreamSettings {
    fn from(Keep { max_length, retention_ms, max_bytes, compact }: Keep) -> StreamSettings {
        StreamSettings { max_length, retention_ms, max_bytes, compact }
    }
}

/// Runs a command and prints its result.
///
/// # Errors
/// Returns [`Failure::Invalid`](crate::failure::Failure::Invalid) if the topic does not exist. Can
/// also return [`Failure::Unconfirmed`](crate::failure::Failure::Unconfirmed),
/// [`Failure::Input`](crate::failure::Failure::Input) or a connection error.
pub(crate) async fn run(connection: &Connection, format: Format, task: Task) -> Result<()> {
    let mut streams = connection.streams();
    let topic = match task {
        Task::Create { topic: Data(name), shards, keep } => {
            let request = CreateTopicRequest { name, shards, settings: Some(keep.into()) };
            connection.answer(streams.create_topic(request).await)?
        }
        Task::List => {
            let names = connection.answer(streams.list_topics(ListTopicsRequest {}).await)?.names;
            return print(&names.into_iter().map(Data).collect::<Vec<_>>(), format);
        }
        Task::Show { topic } => find(connection, &topic).await?,
        Task::Configure { topic: Data(name), keep } => {
            let request = ConfigureStreamRequest { name, settings: Some(keep.into()) };
            connection.answer(streams.configure(request).await)?
        }
        Task::Publish(publish) => return publish.run(connection, format).await,
        Task::Read(read) => return read.run(connection, format).await,
        Task::Delete { topic, confirmation } => {
            let found = find(connection, &topic).await?;
            let entries: u64 = found.shards.iter().map(|shard| shard.length).sum();
            confirmation.require(&format!("`{topic}`, its groups and its entries ({entries})"))?;
            let request = TopicRequest { name: topic.0 };
            connection.answer(streams.delete_topic(request).await)?;
            return Ok(());
        }
    };
    print(&TopicOverview::from_topic(topic), format)
}

async fn find(connection: &Connection, topic: &Data) -> Result<Topic> {
    let request = TopicRequest { name: topic.0.clone() };
    connection.answer(connection.streams().get_topic(request).await)
}

/// The settings and shards of a topic or stream.
#[derive(Debug, Serialize)]
struct TopicOverview {
    name: Data,
    #[serde(flatten)]
    settings: StreamSettings,
    shards: Vec<Shard>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Shard {
    stream: Data,
    length: u64,
    bytes: u64,
    last_id: Option<String>,
}

impl TopicOverview {
    fn from_topic(topic: Topic) -> TopicOverview {
        let settings = topic.settings.unwrap_or_default();
        let shards = topic.shards.into_iter().map(|shard| Shard {
            stream: Data(shard.stream),
            length: shard.length,
            bytes: shard.bytes,
            last_id: non_empty(shard.last_id),
        });
        TopicOverview { name: Data(topic.name), settings, shards: shards.collect() }
    }
}

impl Printable for TopicOverview {
    fn table(&self) -> String {
        let limit = |limit: u64, show: fn(u64) -> String| match limit {
            0 => NONE.to_owned(),
            limit => show(limit),
        };
        let kept = if self.settings.compact() { "the last entry" } else { "all" };
        let settings = key_value_table(&[
            ("Topic", self.name.to_string()),
            ("Max length", limit(self.settings.max_length(), |length| length.to_string())),
            ("Retention", limit(self.settings.retention_ms(), |ms| seconds(ms / 1_000))),
            ("Max bytes", limit(self.settings.max_bytes(), bytes)),
            ("Kept of each key", kept.to_owned()),
        ]);

        let shards = self.shards.iter().map(|shard| {
            let Shard { stream, length, bytes: size, last_id } = shard;
            vec![stream.to_string(), length.to_string(), bytes(*size), or_none(last_id.as_ref())]
        });
        let names = ["SHARD", "ENTRIES", "DATA", "LAST ID"];
        format!("{settings}\n{}", columns(&names, &["ENTRIES", "DATA"], shards))
    }
}
