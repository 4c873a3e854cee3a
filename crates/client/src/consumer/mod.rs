//! Consumer groups: the shards of a topic are distributed over the members.

mod assignments;
mod member;

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::error::Result;
use crate::stream::{Entry, EntryId};
use crate::topic::Topic;
use assignments::{Finished, Position};
use member::Member;

/// How many entries the program may hold at a time; more are delivered once it has dropped some.
const HELD_MAX: usize = 1_000;

/// A member of a group, as a [`futures::Stream`] of the entries of its shards.
///
/// Entries of one shard come in order. While a member has a shard no entry is delivered twice,
/// unless the program drops it without [`done`](Delivery::done). A shard moves to another member
/// once the program has dropped all entries of it.
///
/// [`Error::ShardLost`](crate::Error::ShardLost) means that the session of this member has expired;
/// the stream continues. After any other error it ends. Dropping the consumer leaves the group too,
/// but errors are not reported.
#[derive(Debug)]
pub struct Consumer {
    entries: mpsc::Receiver<Result<Delivery>>,
    member: JoinHandle<Result<()>>,
}

/// How a program joins a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    /// A name that no other member has; random by default.
    pub member: String,
    /// The session timeout, 1 second to 1 hour: a member that is not heard of for so long loses its
    /// shards to others.
    pub session: Duration,
    /// Where a new group starts.
    pub start: Start,
}

/// Where a new group starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Start {
    /// With the oldest entry.
    #[default]
    Oldest,
    /// With what comes from now on.
    Now,
    /// With what is behind this place.
    After(EntryId),
}

/// An entry that was delivered to the program.
///
/// Call [`done`](Delivery::done) when it is processed. If it is dropped before, its shard goes back
/// to the group, which delivers again from the first entry that is not done.
#[derive(Debug)]
pub struct Delivery {
    /// The shard that it is from.
    pub stream: Bytes,
    /// What was published.
    pub entry: Entry,
    position: Position,
    is_done: bool,
    finished: mpsc::Sender<Finished>,
}

impl Default for Membership {
    fn default() -> Membership {
        Membership {
            member: format!("{:016x}", rand::random::<u64>()),
            session: Duration::from_secs(10),
            start: Start::default(),
        }
    }
}

impl Topic {
    /// Joins a group, which its first member creates.
    pub async fn consume(&self, group: &str) -> Result<Consumer> {
        self.consume_with(group, Membership::default()).await
    }

    /// The same, with a name, a session and a start.
    pub async fn consume_with(&self, group: &str, membership: Membership) -> Result<Consumer> {
        let (program, entries) = mpsc::channel(1);
        let member = Member::join(self.clone(), group.to_owned(), membership).await?;
        // The task runs until the member has left the group, also after the consumer is dropped.
        let member = tokio::spawn(member.run(program));
        Ok(Consumer { entries, member })
    }
}

impl Consumer {
    /// Commits what is done and leaves the group. Other members get the rest.
    ///
    /// # Errors
    /// If the group cannot be reached; it removes the member when the session expires.
    pub async fn close(self) -> Result<()> {
        drop(self.entries);
        self.member.await.expect("a member does not panic and is not aborted")
    }
}

impl futures::Stream for Consumer {
    type Item = Result<Delivery>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.entries.poll_recv(context)
    }
}

impl Delivery {
    /// Marks the entry as processed.
    ///
    /// This is committed within half a second; if the program ends before, the entry is delivered
    /// again.
    pub fn done(mut self) {
        self.is_done = true;
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        let finished = Finished { entry: self.position, is_done: self.is_done };
        // The channel has room for all entries that the program holds. If the member has left,
        // there is nothing to do.
        let _ = self.finished.try_send(finished);
    }
}
