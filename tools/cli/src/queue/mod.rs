//! The `flin queue` commands, which show and configure queues, and push and take messages.

mod config;
mod push;
mod views;

use std::time::Duration;

use clap::{Args, Subcommand};
use flin_proto::keys::{
    AcknowledgeRequest, GetRequest, JobRequest, Lengths, ListQueuesRequest, PeekRequest,
    PostponeRequest, QueueRequest, RedriveRequest, RejectRequest, RemoveRequest, ReturnRequest,
    TakeRequest,
};
use tonic::Code;

use self::config::{Config, read_settings, set_paused};
use self::push::Push;
use self::views::{FoundMessage, MessageRow, Overview, rows};
use crate::confirmation::Confirmation;
use crate::connection::Connection;
use crate::data::Data;
use crate::failure::{Failure, Result};
use crate::output::{Count, Format, print};
use crate::units::parse_ms;

/// The maximum number of dead letters that a queue redrives in one batch.
const BATCH_MAX: u32 = 1_000;
/// The number of batches per second when the redrive is rate-limited.
const BATCHES_PER_SECOND: u32 = 10;

/// The subcommands of `flin queue`.
#[derive(Debug, Subcommand)]
pub(crate) enum Task {
    /// List the names of all queues
    List,
    /// Show a queue's message counts and settings
    Status {
        /// The queue
        queue: Data,
    },
    /// Add messages
    Push(Push),
    /// Lease messages, and print them with their receipts
    Take {
        #[command(flatten)]
        selection: Selection,
        /// How long the messages are hidden from other consumers, such as 30s. With 0, they are
        /// removed from the queue instead of leased
        #[arg(long = "visible", value_name = "TIME", value_parser = parse_ms)]
        visible_ms: Option<u64>,
        /// How long to wait for the first message, at most 15s
        #[arg(long = "wait", value_name = "TIME", default_value = "0", value_parser = parse_wait)]
        wait_ms: u64,
    },
    /// Acknowledge processed messages, which removes them
    Ack {
        /// The queue
        queue: Data,
        /// The receipts that `take` printed
        #[arg(required = true)]
        receipt: Vec<String>,
    },
    /// Return leased messages to the queue, so that they can be taken again
    Nack(Nack),
    /// Show the message that was pushed with `--id`, without taking it
    Find(Job),
    /// Remove the message that was pushed with `--id`, even if it is leased
    Cancel(Job),
    /// List the messages that would be taken next, without taking them
    Peek(Selection),
    /// List the dead letters, which are messages that were delivered too many times, with their
    /// reasons
    Dead(Selection),
    /// Change the specified settings, and print all settings
    Config(Config),
    /// Stop delivering messages. Running jobs continue, and the queue still accepts messages
    Pause {
        /// The queue
        queue: Data,
    },
    /// Deliver messages again after `pause`
    Resume {
        /// The queue
        queue: Data,
    },
    /// Make dead letters ready for delivery again
    Redrive(Redrive),
    /// Remove individual messages that are ready, delayed or dead
    Remove {
        /// The queue
        queue: Data,
        /// The message ids, as shown by `peek`, `dead` and the console
        #[arg(required = true)]
        id: Vec<u64>,
    },
    /// Remove all messages, but keep the settings
    Purge {
        /// The queue
        queue: Data,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Delete a queue, including its messages and settings
    Delete {
        /// The queue
        queue: Data,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Selection {
    /// The queue
    queue: Data,
    /// The maximum number of messages
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    count: u32,
}

#[derive(Debug, Args)]
pub(crate) struct Job {
    /// The queue
    queue: Data,
    /// The id that the producer gave the message
    id: Data,
}

#[derive(Debug, Args)]
pub(crate) struct Nack {
    /// The queue
    queue: Data,
    /// The receipts that `take` printed
    #[arg(required = true)]
    receipt: Vec<String>,
    /// The delay before the messages can be taken again, such as 5m. With 0, the queue's retry
    /// delay applies
    #[arg(long = "delay", value_name = "TIME", default_value = "0", value_parser = parse_ms)]
    delay_ms: u64,
    /// The reason for returning the messages. It is stored with any messages that become dead
    /// letters as a result
    #[arg(long, value_name = "WORDS", default_value = "", hide_default_value = true)]
    reason: String,
    /// Deliver the messages again after this time, without counting the delivery as an attempt
    #[arg(long = "postpone", value_name = "TIME", value_parser = parse_ms)]
    #[arg(conflicts_with_all = ["delay_ms", "reason", "dead"])]
    postpone_ms: Option<u64>,
    /// Turn the messages into dead letters, even if they have attempts left
    #[arg(long, conflicts_with = "delay_ms")]
    dead: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Redrive {
    /// The queue
    queue: Data,
    /// The maximum number of messages to redrive. By default, all current dead letters are redriven
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Redrive only the dead letters whose reason contains this text
    #[arg(long, value_name = "WORDS", default_value = "", hide_default_value = true)]
    reason: String,
    /// The maximum number of messages per second. If you interrupt the command, the remaining
    /// messages stay dead letters
    #[arg(long, value_name = "MESSAGES", value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
}

fn parse_wait(text: &str) -> Result<u64, &'static str> {
    parse_ms(text).ok().filter(|ms| *ms <= 15_000).ok_or("expected a duration of at most 15s")
}

/// Runs a command and prints its result.
///
/// # Errors
/// Fails on a connection error.
pub(crate) async fn run(connection: &Connection, format: Format, task: Task) -> Result<()> {
    let mut queues = connection.queues();
    let tell = |count, done| print(&Count { count, thing: "message", done }, format);
    match task {
        Task::List => {
            let names = connection.answer(queues.list(ListQueuesRequest {}).await)?.names;
            print(&names.into_iter().map(Data).collect::<Vec<_>>(), format)
        }
        Task::Remove { queue, id } => {
            let removed = queues.remove(RemoveRequest { queue: queue.0, ids: id }).await;
            tell(connection.answer(removed)?.count, "removed")
        }
        Task::Status { queue } => {
            let lengths = connection
                .answer(queues.get_lengths(QueueRequest { queue: queue.0.clone() }).await)?;
            let settings = read_settings(connection, &queue).await?.into();
            print(&Overview { lengths, settings }, format)?;
            if lengths == Lengths::default() && !exists(connection, &queue).await? {
                eprintln!("flin: there is no queue `{queue}` yet; its first message creates it");
            }
            Ok(())
        }
        Task::Push(push) => push.run(connection, format).await,
        Task::Take { selection: Selection { queue, count }, visible_ms, wait_ms } => {
            let request =
                TakeRequest { queue: queue.0.clone(), count, visible_ms, wait_ms, taker: None };
            let messages = connection.answer(queues.take(request).await)?.messages;
            // The note is a courtesy, so a user who may not read the settings gets no error.
            if messages.is_empty()
                && read_settings(connection, &queue).await.is_ok_and(|settings| settings.paused())
            {
                eprintln!("flin: queue `{queue}` is paused; `flin queue resume` resumes it");
            }
            print(&rows(messages), format)
        }
        Task::Ack { queue, receipt } => {
            let request = AcknowledgeRequest { queue: queue.0, receipts: receipt };
            let count = connection.answer(queues.acknowledge(request).await)?.good;
            tell(count, "removed")
        }
        Task::Nack(nack) => print(&nack.run(connection).await?, format),
        Task::Find(job) => print(&job.find(connection).await?, format),
        Task::Cancel(job) => {
            tell(connection.answer(queues.cancel(job.request()).await)?.count, "cancelled")
        }
        Task::Peek(selection) => print(&selection.peek(connection, false).await?, format),
        Task::Dead(selection) => print(&selection.peek(connection, true).await?, format),
        Task::Config(config) => print(&config.run(connection).await?, format),
        Task::Pause { queue } => print(&set_paused(connection, queue, true).await?, format),
        Task::Resume { queue } => print(&set_paused(connection, queue, false).await?, format),
        Task::Redrive(redrive) => tell(redrive.run(connection).await?, "ready again"),
        Task::Purge { queue, confirmation } => {
            confirmation.require(&format!("every message in `{queue}`"))?;
            let purged = queues.purge(QueueRequest { queue: queue.0 }).await;
            tell(connection.answer(purged)?.count, "removed")
        }
        Task::Delete { queue, confirmation } => {
            confirmation.require(&format!("the queue `{queue}` with all its messages"))?;
            let count =
                connection.answer(queues.delete(QueueRequest { queue: queue.0 }).await)?.count;
            print(&Count { count, thing: "queue", done: "deleted" }, format)
        }
    }
}

/// Returns whether the queue exists, by reading its key as a string. If the key holds any other
/// type, such as a queue, the read fails with a type error, which shows that the key exists.
async fn exists(connection: &Connection, queue: &Data) -> Result<bool> {
    let request = GetRequest { key: queue.0.clone(), ..GetRequest::default() };
    match connection.keys().get(request).await {
        Err(status) if status.code() == Code::FailedPrecondition => Ok(true),
        answer => Ok(connection.answer(answer)?.found),
    }
}

impl Selection {
    async fn peek(self, connection: &Connection, dead: bool) -> Result<Vec<MessageRow>> {
        let request = PeekRequest { queue: self.queue.0, count: self.count, dead };
        let messages = connection.answer(connection.queues().peek(request).await)?.messages;
        Ok(rows(messages))
    }
}

impl Job {
    fn request(&self) -> JobRequest {
        JobRequest { queue: self.queue.0.clone(), job_id: self.id.0.clone() }
    }

    async fn find(self, connection: &Connection) -> Result<FoundMessage> {
        let found = connection.answer(connection.queues().find(self.request()).await)?.message;
        found.map(FoundMessage::from).ok_or_else(|| {
            Failure::Invalid(format!(
                "queue `{}` has no message with the id `{}`\nthe message may have been processed, \
                 and an id that is not unique is only known for the deduplication time",
                self.queue, self.id
            ))
        })
    }
}

impl Nack {
    /// Ends the leases, and returns how many of them were still valid.
    async fn run(self, connection: &Connection) -> Result<Count> {
        let Nack { queue: Data(queue), receipt: receipts, delay_ms, reason, .. } = self;
        let mut queues = connection.queues();

        let (response, done) = if let Some(delay_ms) = self.postpone_ms {
            (queues.postpone(PostponeRequest { queue, receipts, delay_ms }).await, "postponed")
        } else if self.dead {
            let request = RejectRequest { queue, receipts, reason };
            (queues.reject(request).await, "moved to the dead letters")
        } else {
            let request = ReturnRequest { queue, receipts, delay_ms, reason };
            (queues.r#return(request).await, "given back")
        };
        Ok(Count { count: connection.answer(response)?.good, thing: "message", done })
    }
}

impl Redrive {
    /// Redrives dead letters in batches, and returns how many were redriven.
    async fn run(self, connection: &Connection) -> Result<u64> {
        let mut queues = connection.queues();
        let limit = self.count.unwrap_or(u64::MAX);
        let batch =
            self.rate.map_or(BATCH_MAX, |rate| (rate / BATCHES_PER_SECOND).clamp(1, BATCH_MAX));

        // A message that becomes a dead letter again keeps its id, and the cursor never visits an
        // id twice.
        let mut done = 0;
        let mut after = 0;
        let mut shard = 0;
        while done < limit {
            let count = u32::try_from(limit - done).unwrap_or(batch).min(batch);
            let queue = self.queue.0.clone();
            let reason = self.reason.clone();
            let request = RedriveRequest { queue, count, reason, after, shard };
            let response = connection.answer(queues.redrive(request).await)?;
            done += response.count;
            after = response.next;
            shard = response.shard;
            if (after, shard) == (0, 0) {
                break;
            }

            if let Some(rate) = self.rate {
                let pause = response.count as f64 / f64::from(rate);
                tokio::time::sleep(Duration::from_secs_f64(pause)).await;
            }
        }
        Ok(done)
    }
}
