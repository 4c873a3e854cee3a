//! `flin topic`: topics, their settings and their entries. A stream can be used wherever a topic
//! can.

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
use crate::output::{Format, NONE, Printable, columns, facts, known, or_none, print};
use crate::units::{bytes, parse_bytes, parse_ms, seconds};
pub(crate) use place::{Id, StartPosition};

/// What to do with a topic.
#[derive(Debug, Subcommand)]
pub(crate) enum Task {
    /// List the names of all topics
    List,
    /// Create a topic; one that exists stays as it is
    Create {
        /// Its name
        topic: Data,
        /// Over how many streams its entries are spread; this cannot be changed later
        #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..=256))]
        shards: u32,
        #[command(flatten)]
        keep: Keep,
    },
    /// Show the settings and shards of a topic
    Show {
        /// Its name
        topic: Data,
    },
    /// Change how much a topic keeps; what is not named stays
    Configure {
        /// Its name
        topic: Data,
        #[command(flatten)]
        keep: Keep,
    },
    /// Add entries, and print where each of them is
    Publish(publish::Publish),
    /// Print entries, oldest first
    Read(read::Read),
    /// Remove a topic with its groups and entries
    Delete {
        /// Its name
        topic: Data,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

/// How much is kept.
#[derive(Debug, Args)]
pub(crate) struct Keep {
    /// About how many entries of each shard are kept; 0: all
    #[arg(long, value_name = "NUMBER")]
    max_length: Option<u64>,
    /// How long entries are kept, as in 7d; 0: for ever
    #[arg(long = "retention", value_name = "TIME", value_parser = parse_ms)]
    retention_ms: Option<u64>,
    /// About how many bytes of each shard are kept, as in 1GiB; 0: all
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    max_bytes: Option<u64>,
    /// Whether only the last entry of each key is kept
    #[arg(long, value_name = "BOOL")]
    compact: Option<bool>,
}

impl From<Keep> for StreamSettings {
    fn from(Keep { max_length, retention_ms, max_bytes, compact }: Keep) -> StreamSettings {
        StreamSettings { max_length, retention_ms, max_bytes, compact }
    }
}

/// Runs a command, and prints its result.
///
/// # Errors
/// [`Failure::Invalid`](crate::failure::Failure::Invalid) for a topic that is not there,
/// [`Failure::Unconfirmed`](crate::failure::Failure::Unconfirmed),
/// [`Failure::Input`](crate::failure::Failure::Input), and those of the connection.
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
    print(&TopicOverview::of(topic), format)
}

async fn find(connection: &Connection, topic: &Data) -> Result<Topic> {
    let request = TopicRequest { name: topic.0.clone() };
    connection.answer(connection.streams().get_topic(request).await)
}

/// A topic, or a stream.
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
    fn of(topic: Topic) -> TopicOverview {
        let settings = topic.settings.unwrap_or_default();
        let shards = topic.shards.into_iter().map(|shard| Shard {
            stream: Data(shard.stream),
            length: shard.length,
            bytes: shard.bytes,
            last_id: known(shard.last_id),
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
        let settings = facts(&[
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
