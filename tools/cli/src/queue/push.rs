//! The `flin queue push` command.

use clap::Args;
use flin_proto::keys::add_request::Uniqueness;
use flin_proto::keys::add_response::Outcome;
use flin_proto::keys::{AddRequest, PushRequest, add_request, add_response, push_request};
use serde::Serialize;

use super::config::read_settings;
use crate::connection::Connection;
use crate::data::Data;
use crate::failure::{Failure, Result};
use crate::output::{Count, Format, Printable, print};
use crate::units::{parse_ms, pluralize};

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
    /// Your own id for a single message, by which `find` and `cancel` know it. The message is a
    /// duplicate if the queue has seen this id within its deduplication time
    #[arg(long, value_name = "ID")]
    id: Option<Data>,
    /// Treat the message as a duplicate for as long as a message with the same id is ready, delayed
    /// or leased
    #[arg(long, requires = "id")]
    unique: bool,
    /// Like --unique, but replace a ready or delayed message with the same id
    #[arg(long, requires = "id", conflicts_with = "unique")]
    replace: bool,
    /// The time limit of each delivery, such as 10m. With 0, the queue's setting applies
    #[arg(long = "timeout", value_name = "TIME", default_value = "0", value_parser = parse_ms)]
    timeout_ms: u64,
}

/// The result of pushing a message with `--id`.
#[derive(Debug, Serialize)]
struct Added {
    count: u64,
    /// The id that the queue assigned to the message, or to the original of a duplicate.
    id: u64,
    outcome: &'static str,
    #[serde(skip)]
    summary: String,
}

impl Push {
    /// Adds the messages, and prints how many of them the queue accepted.
    ///
    /// # Errors
    /// Returns [`Failure::Refused`] if the queue did not have capacity for all of them, or a
    /// connection error.
    pub(super) async fn run(self, connection: &Connection, format: Format) -> Result<()> {
        self.check()?;

        // `Add` requires feature level 5, so it is only used for the options that `Push` lacks.
        let ids = if self.id.is_some() || self.timeout_ms > 0 {
            let results = self.add(connection).await?;
            if let (Some(_), [result]) = (&self.id, &results[..]) {
                return print(&Added::try_from(result)?, format);
            }
            results.iter().map(|result| result.id).collect()
        } else {
            self.push(connection).await?
        };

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

        let settings = read_settings(connection, &self.queue).await?;
        let reason = describe_rejected(&self.queue, &refused, ids.len(), settings.max_length());
        Err(Failure::Refused(reason))
    }

    fn check(&self) -> Result<()> {
        let problem = match &self.id {
            Some(id) if id.0.is_empty() => "--id must not be empty",
            Some(_) if self.payload.len() > 1 => {
                "--id identifies a single message\npush each payload separately, with its own id"
            }
            _ => return Ok(()),
        };
        Err(Failure::Invalid(problem.to_owned()))
    }

    async fn push(&self, connection: &Connection) -> Result<Vec<u64>> {
        let message = |Data(payload): &Data| push_request::Message {
            payload: payload.clone(),
            group: self.group.as_ref().map(|group| group.0.clone()),
            ..push_request::Message::default()
        };
        let request = PushRequest {
            queue: self.queue.0.clone(),
            messages: self.payload.iter().map(message).collect(),
            priority: self.priority,
            delay_ms: self.delay_ms,
            ttl_ms: self.ttl_ms,
        };
        Ok(connection.answer(connection.queues().push(request).await)?.ids)
    }

    async fn add(&self, connection: &Connection) -> Result<Vec<add_response::Result>> {
        let uniqueness = match (self.unique, self.replace) {
            (_, true) => Uniqueness::Replace,
            (true, _) => Uniqueness::Unique,
            _ => Uniqueness::Recent,
        };
        let message = |Data(payload): &Data| add_request::Message {
            payload: payload.clone(),
            job_id: self.id.as_ref().map(|id| id.0.clone()),
            uniqueness: uniqueness.into(),
            group: self.group.as_ref().map(|group| group.0.clone()),
            priority: self.priority,
            delay_ms: self.delay_ms,
            ttl_ms: self.ttl_ms,
            timeout_ms: self.timeout_ms,
            ..add_request::Message::default()
        };
        let messages = self.payload.iter().map(message).collect();
        let request = AddRequest { queue: self.queue.0.clone(), messages };
        Ok(connection.answer(connection.queues().add(request).await)?.results)
    }
}

impl TryFrom<&add_response::Result> for Added {
    type Error = Failure;

    fn try_from(result: &add_response::Result) -> Result<Added> {
        let id = result.id;
        let (count, outcome, detail) = match result.outcome() {
            Outcome::Added => (1, "added", String::new()),
            Outcome::Replaced => (1, "replaced", ": replaced the message with the same id".into()),
            Outcome::Duplicate => (0, "duplicate", format!(": duplicate of message {id}")),
            Outcome::Rejected => return Err(Failure::Refused(result.error.clone())),
        };
        let summary = format!("{} added{detail}\n", pluralize(count, "message"));
        Ok(Added { count, id, outcome, summary })
    }
}

impl Printable for Added {
    fn table(&self) -> String {
        self.summary.clone()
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
