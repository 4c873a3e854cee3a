//! The `flin queue` commands, which show and configure queues, and push and take messages.

mod views;

use std::time::Duration;

use clap::{Args, Subcommand};
use flin_proto::keys::push_request::Message;
use flin_proto::keys::{
    AcknowledgeRequest, ConfigureQueueRequest, GetRequest, Lengths, ListQueuesRequest, PeekRequest,
    PushRequest, QueueRequest, QueueSettings, RedriveRequest, RemoveRequest, ReturnRequest,
    TakeRequest,
};
use tonic::Code;

use self::views::{MessageRow, Overview, rows};
use crate::confirmation::Confirmation;
use crate::connection::Connection;
use crate::data::Data;
use crate::failure::{Failure, Result};
use crate::output::{Count, Format, print};
use crate::units::{parse_ms, pluralize};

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
    Nack {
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
    },
    /// List the messages that would be taken next, without taking them
    Peek(Selection),
    /// List the dead letters, which are messages that were delivered too many times, with their
    /// reasons
    Dead(Selection),
    /// Change the specified settings, and print all settings
    Config(Config),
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
pub(crate) struct Push {
    /// The queue
    queue: Data,
    /// The message payloads
    #[arg(required = true)]
    payload: Vec<Data>,
    /// The priority. Messages with a higher priority are delivered first
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u32).range(0..=9))]
    priority: u32,
    /// The delay before the messages can be taken, such as 5m
    #[arg(long = "delay", value_name = "TIME", default_value = "0", value_parser = parse_ms)]
    delay_ms: u64,
    /// How long the messages are kept, such as 7d
    #[arg(long = "ttl", value_name = "TIME", value_parser = parse_ms)]
    ttl_ms: Option<u64>,
    /// The FIFO group. Messages in a group are leased one at a time, in order
    #[arg(long, value_name = "NAME")]
    group: Option<Data>,
}

#[derive(Debug, Args)]
pub(crate) struct Config {
    /// The queue
    queue: Data,
    /// The number of deliveries after which a message becomes a dead letter. 0 means never
    #[arg(long, value_name = "NUMBER")]
    max_deliveries: Option<u64>,
    /// How long a taken message is leased, such as 30s
    #[arg(long = "visibility", value_name = "TIME", value_parser = parse_ms)]
    visibility_ms: Option<u64>,
    /// How long messages are kept, such as 7d. 0 means forever
    #[arg(long = "retention", value_name = "TIME", value_parser = parse_ms)]
    retention_ms: Option<u64>,
    /// The maximum number of messages, not counting dead letters. 0 means unlimited
    #[arg(long, value_name = "NUMBER")]
    max_length: Option<u64>,
    /// Whether a full queue drops its oldest message instead of rejecting new messages
    #[arg(long, value_name = "BOOL")]
    drop_oldest: Option<bool>,
    /// How long message ids are remembered for deduplication, such as 5m
    #[arg(long = "deduplication", value_name = "TIME", value_parser = parse_ms)]
    deduplication_ms: Option<u64>,
    /// The number of partitions that the queue is spread across. It can be increased later, but not
    /// decreased
    #[arg(long, value_name = "NUMBER")]
    shards: Option<u64>,
    /// The delay after the first failed delivery, such as 1s. It doubles with each further failure
    #[arg(long = "retry-delay", value_name = "TIME", value_parser = parse_ms)]
    retry_delay_ms: Option<u64>,
    /// The maximum retry delay, such as 15m
    #[arg(long = "retry-delay-max", value_name = "TIME", value_parser = parse_ms)]
    retry_delay_max_ms: Option<u64>,
}

impl Config {
    /// Returns the settings to change, or `None` if no setting is specified.
    fn settings(&self) -> Option<QueueSettings> {
        let settings = QueueSettings {
            max_deliveries: self.max_deliveries,
            visibility_ms: self.visibility_ms,
            retention_ms: self.retention_ms,
            max_length: self.max_length,
            drop_oldest: self.drop_oldest,
            deduplication_ms: self.deduplication_ms,
            shards: self.shards,
            retry_delay_ms: self.retry_delay_ms,
            retry_delay_max_ms: self.retry_delay_max_ms,
            ..QueueSettings::default()
        };
        (settings != QueueSettings::default()).then_some(settings)
    }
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
            let configure = ConfigureQueueRequest { queue: queue.0.clone(), settings: None };
            let settings = connection.answer(queues.configure(configure).await)?;
            print(&Overview { lengths, settings }, format)?;
            if lengths == Lengths::default() && !exists(connection, &queue).await? {
                eprintln!("flin: there is no queue `{queue}` yet; its first message creates it");
            }
            Ok(())
        }
        Task::Push(push) => push.run(connection, format).await,
        Task::Take { selection: Selection { queue, count }, visible_ms, wait_ms } => {
            let request = TakeRequest { queue: queue.0, count, visible_ms, wait_ms, taker: None };
            let messages = connection.answer(queues.take(request).await)?.messages;
            print(&rows(messages), format)
        }
        Task::Ack { queue, receipt } => {
            let request = AcknowledgeRequest { queue: queue.0, receipts: receipt };
            let count = connection.answer(queues.acknowledge(request).await)?.good;
            tell(count, "removed")
        }
        Task::Nack { queue, receipt, delay_ms, reason } => {
            let request = ReturnRequest { queue: queue.0, receipts: receipt, delay_ms, reason };
            let count = connection.answer(queues.r#return(request).await)?.good;
            tell(count, "given back")
        }
        Task::Peek(selection) => print(&selection.peek(connection, false).await?, format),
        Task::Dead(selection) => print(&selection.peek(connection, true).await?, format),
        Task::Config(config) => {
            let request =
                ConfigureQueueRequest { settings: config.settings(), queue: config.queue.0 };
            print(&connection.answer(queues.configure(request).await)?, format)
        }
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

impl Push {
    /// Adds the messages, and prints how many of them the queue accepted.
    ///
    /// # Errors
    /// Returns [`Failure::Refused`] if the queue did not have capacity for all of them, or a
    /// connection error.
    async fn run(self, connection: &Connection, format: Format) -> Result<()> {
        let mut queues = connection.queues();
        let message = |Data(payload): &Data| Message {
            payload: payload.clone(),
            group: self.group.as_ref().map(|group| group.0.clone()),
            ..Message::default()
        };
        let request = PushRequest {
            queue: self.queue.0.clone(),
            messages: self.payload.iter().map(message).collect(),
            priority: self.priority,
            delay_ms: self.delay_ms,
            ttl_ms: self.ttl_ms,
        };

        let ids = connection.answer(queues.push(request).await)?.ids;
        let refused: Vec<_> = self
            .payload
            .iter()
            .zip(&ids)
            .filter(|(_, id)| **id == 0)
            .map(|(data, _)| data)
            .collect();
        let count = (ids.len() - refused.len()) as u64;
        print(&Count { count, thing: "message", done: "added" }, format)?;
        if refused.is_empty() {
            return Ok(());
        }

        let configure = ConfigureQueueRequest { queue: self.queue.0.clone(), settings: None };
        let settings = connection.answer(queues.configure(configure).await)?;
        let reason = describe_rejected(&self.queue, &refused, ids.len(), settings.max_length());
        Err(Failure::Refused(reason))
    }
}

/// Describes which pushed messages were rejected because the queue was full, and what to do about
/// it.
fn describe_rejected(queue: &Data, refused: &[&Data], pushed: usize, max_length: u64) -> String {
    const SHOWN_MAX: usize = 10;
    let mut payloads: Vec<_> =
        refused.iter().take(SHOWN_MAX).map(|payload| format!("`{payload}`")).collect();
    if refused.len() > SHOWN_MAX {
        payloads.push(format!("and {} more", refused.len() - SHOWN_MAX));
    }
    format!(
        "queue `{queue}` is full (max-length {max_length}): {} of {pushed} not added: {}\nadd them \
         again once messages have been processed, or raise the limit: flin queue config {queue} \
         --max-length NUMBER",
        pluralize(refused.len() as u64, "message"),
        payloads.join(", ")
    )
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
            (done, after, shard) = (done + response.count, response.next, response.shard);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_that_do_not_fit_are_reported_with_the_reason() {
        let data = |text: &'static str| Data(text.into());
        let queue = data("jobs");
        let three = data("three");
        let four = data("four");
        let message = describe_rejected(&queue, &[&three, &four], 3, 2);
        let expected =
            "queue `jobs` is full (max-length 2): 2 messages of 3 not added: `three`, `four`\n";
        assert!(message.starts_with(expected), "{message}");
        let many = vec![&three; 12];
        assert!(describe_rejected(&queue, &many, 12, 2).contains("`three`, and 2 more\n"));
    }
}
