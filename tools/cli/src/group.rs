//! The `flin group` commands, which manage a topic's consumer groups.

use clap::{Args, Subcommand};
use flin_proto::keys::topic_group::Member;
use flin_proto::keys::{DeleteGroupRequest, SeekGroupRequest, TopicGroup, TopicRequest};
use serde::Serialize;

use crate::confirmation::Confirmation;
use crate::connection::Connection;
use crate::data::Data;
use crate::failure::{Failure, Result};
use crate::output::{Format, Printable, columns, non_empty, or_none, print};
use crate::topic::StartPosition;
use crate::units::seconds;

/// The subcommands of `flin group`.
#[derive(Debug, Subcommand)]
pub(crate) enum Task {
    /// List a topic's consumer groups
    List {
        /// The topic
        topic: Data,
    },
    /// Show a group's members and its position in each shard
    Show(GroupName),
    /// Change the position of a group that has no members
    Seek {
        #[command(flatten)]
        group: GroupName,
        /// `beginning`, `now`, a time ago such as 10m, or an entry id to resume after
        place: StartPosition,
    },
    /// Delete a group. The topic keeps its entries
    Delete {
        #[command(flatten)]
        group: GroupName,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

/// The arguments that identify a consumer group.
#[derive(Debug, Args)]
pub(crate) struct GroupName {
    /// The topic
    topic: Data,
    /// The name of the group
    group: String,
}

/// Runs a command and prints its result.
///
/// # Errors
/// Returns [`Failure::Invalid`] if the group does not exist, [`Failure::Unconfirmed`] if a deletion
/// is not confirmed, or a connection error.
pub(crate) async fn run(connection: &Connection, format: Format, task: Task) -> Result<()> {
    let mut streams = connection.streams();
    match task {
        Task::List { topic } => print(&groups(connection, &topic).await?, format),
        Task::Show(group) => print(&group.find(connection).await?, format),
        Task::Seek { group, place } => {
            let start = match place {
                StartPosition::After(id) => id.to_string(),
                StartPosition::Now => "$".to_owned(),
            };
            let request = SeekGroupRequest { topic: group.topic.0, group: group.group, start };
            let group = connection.answer(streams.seek_group(request).await)?;
            print(&ConsumerGroup::of(group), format)
        }
        Task::Delete { group, confirmation } => {
            group.find(connection).await?;
            confirmation.require(&format!("group `{}` and its position", group.group))?;
            let request = DeleteGroupRequest { topic: group.topic.0, group: group.group };
            connection.answer(streams.delete_group(request).await)?;
            Ok(())
        }
    }
}

async fn groups(connection: &Connection, topic: &Data) -> Result<Vec<ConsumerGroup>> {
    let request = TopicRequest { name: topic.0.clone() };
    let groups = connection.answer(connection.streams().list_groups(request).await)?.groups;
    Ok(groups.into_iter().map(ConsumerGroup::of).collect())
}

impl GroupName {
    async fn find(&self, connection: &Connection) -> Result<ConsumerGroup> {
        let groups = groups(connection, &self.topic).await?;
        let missing =
            || Failure::Invalid(format!("`{}` has no group `{}`", self.topic, self.group));
        groups.into_iter().find(|group| group.name == self.group).ok_or_else(missing)
    }
}

#[derive(Debug, Serialize)]
struct ConsumerGroup {
    name: String,
    /// The number of entries that the group has not read yet.
    lag: u64,
    members: Vec<Member>,
    shards: Vec<Shard>,
}

#[derive(Debug, Serialize)]
struct Shard {
    shard: u32,
    owner: Option<String>,
    position: Option<String>,
    lag: u64,
}

impl ConsumerGroup {
    fn of(group: TopicGroup) -> ConsumerGroup {
        let shards = group.shards.into_iter().map(|shard| Shard {
            shard: shard.shard,
            owner: non_empty(shard.owner),
            position: non_empty(shard.position),
            lag: shard.lag,
        });
        let shards: Vec<_> = shards.collect();
        let lag = shards.iter().map(|shard| shard.lag).sum();
        ConsumerGroup { name: group.name, lag, members: group.members, shards }
    }
}

impl Printable for ConsumerGroup {
    fn table(&self) -> String {
        let members = self.members.iter().map(|member| {
            let Member { name, shards, idle_ms } = member;
            vec![name.clone(), shards.to_string(), format!("{} ago", seconds(idle_ms / 1_000))]
        });
        let shards = self.shards.iter().map(|shard| {
            let Shard { shard, owner, position, lag } = shard;
            let [owner, position] = [owner, position].map(|text| or_none(text.as_ref()));
            vec![shard.to_string(), owner, position, lag.to_string()]
        });
        let members = columns(&["MEMBER", "SHARDS", "LAST SEEN"], &["SHARDS"], members);
        let shards = columns(&["SHARD", "MEMBER", "POSITION", "LAG"], &["SHARD", "LAG"], shards);
        format!("{members}\n{shards}")
    }
}

impl Printable for Vec<ConsumerGroup> {
    fn table(&self) -> String {
        let rows = self.iter().map(|group| {
            vec![group.name.clone(), group.members.len().to_string(), group.lag.to_string()]
        });
        columns(&["GROUP", "MEMBERS", "LAG"], &["MEMBERS", "LAG"], rows)
    }
}
