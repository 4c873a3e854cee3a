//! The commands that need a connection. They can be run from the command line, the shell and
//! `watch`.

use clap::Subcommand;

use crate::connection::Connection;
use crate::failure::{EXIT_CODES, Result};
use crate::input::Source;
use crate::output::Format;
use crate::{cluster, group, kv, queue, slow_log, topic, usage, user};

/// A command that needs a connection.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Show the state of a cluster, and move its replicas
    #[command(subcommand, after_help = EXIT_CODES)]
    Cluster(cluster::Task),
    /// Get, set and list keys
    #[command(subcommand, after_help = EXIT_CODES)]
    Kv(kv::Task),
    /// Show and configure queues, and push and take messages
    #[command(subcommand, after_help = EXIT_CODES)]
    Queue(queue::Task),
    /// Create topics, and publish and read entries
    #[command(subcommand, after_help = EXIT_CODES)]
    Topic(topic::Task),
    /// Show a topic's consumer groups, and change their positions
    #[command(subcommand, after_help = EXIT_CODES)]
    Group(group::Task),
    /// Create users, and change their permissions and passwords
    #[command(subcommand, after_help = EXIT_CODES)]
    User(user::Task),
    /// List the most recent slow requests of all nodes
    Slowlog(slow_log::Options),
    /// Show the number and the size of the keys by database and prefix
    ///
    /// The command reads every key that starts with the prefix. Sizes count names and
    /// values, before compression and replication.
    Du(usage::Options),
}

impl Command {
    /// Runs the command and prints its result.
    ///
    /// # Errors
    /// Returns the error that the command failed with.
    pub(crate) async fn run(self, connection: &Connection, output: Format) -> Result<()> {
        let result = match self {
            Command::Cluster(task) => cluster::run(connection, output, task).await,
            Command::Kv(task) => kv::run(connection, output, task).await,
            Command::Queue(task) => queue::run(connection, output, task).await,
            Command::Topic(task) => topic::run(connection, output, task).await,
            Command::User(task) => user::run(connection, output, task).await,
            Command::Slowlog(options) => slow_log::run(connection, output, options).await,
            Command::Du(options) => usage::run(connection, output, options).await,
            Command::Group(task) => group::run(connection, output, task).await,
        };
        let Err(failure) = result else { return Ok(()) };
        Err(connection.explain(failure).await)
    }

    /// Returns whether the command is read-only.
    pub(crate) fn is_read_only(&self) -> bool {
        use cluster::Task::{Members, Partitions, RaftGroups, Status};
        match self {
            Command::Cluster(RaftGroups(options)) => options.count().is_none(),
            Command::Cluster(Status | Members | Partitions)
            | Command::Kv(kv::Task::Get { .. } | kv::Task::Scan(_))
            | Command::Queue(
                queue::Task::Status { .. }
                | queue::Task::Find(_)
                | queue::Task::Dead(_)
                | queue::Task::Peek(_),
            )
            | Command::User(user::Task::List)
            | Command::Slowlog(_)
            | Command::Du(_)
            | Command::Topic(topic::Task::Show { .. })
            | Command::Group(group::Task::List { .. } | group::Task::Show(_)) => true,
            _ => false,
        }
    }

    /// Returns whether the command reads standard input.
    pub(crate) fn reads_stdin(&self) -> bool {
        let source = match self {
            Command::Kv(kv::Task::Set(set)) => set.file.as_ref(),
            Command::Topic(topic::Task::Publish(publish)) => publish.file.as_ref(),
            _ => None,
        };
        source.is_some_and(Source::is_stdin)
    }
}
