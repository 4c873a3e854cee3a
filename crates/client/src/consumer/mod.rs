//! Consumer groups, which distribute a topic's shards among their members.

mod assignments;
mod member;

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use crate::error::Result;
use crate::stream::{Entry, EntryId};
use crate::topic::Topic;
use assignments::{Finished, Position};
use member::Member;

/// The maximum number of entries that the application can hold at a time. Delivery resumes once the
/// application drops some of them.
const HELD_MAX: usize = 1_000;

/// A member of a consumer group, exposed as a [`futures::Stream`] of the entries in its shards.
///
/// Entries from the same shard arrive in order. While a member owns a shard, no entry is delivered
/// twice unless the application drops it without calling [`done`](Delivery::done). A shard moves to
/// another member only after the application has dropped all of that shard's entries.
///
/// [`Error::ShardLost`](crate::Error::ShardLost) means that this member's session has expired. The
/// stream continues after that error, but ends after any other. Dropping the consumer also leaves
/// the group, but does not report errors.
#[derive(Debug)]
pub struct Consumer {
    entries: mpsc::Receiver<Result<Delivery>>,
    /// Tells the member to wait for the entries that the application holds before it leaves.
    drain: oneshot::Sender<()>,
    member: JoinHandle<Result<()>>,
}

/// Options for joining a consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    /// The member's name, which must be unique within the group. Defaults to a random name.
    pub member: String,
    /// The session timeout, from 1 second to 1 hour. A member that sends no heartbeat for this long
    /// loses its shards to other members.
    pub session: Duration,
    /// The position at which a new group starts reading.
    pub start: Start,
}

/// The position at which a new consumer group starts reading.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Start {
    /// Start with the oldest entry.
    #[default]
    Oldest,
    /// Start with entries that are published from now on.
    Now,
    /// Start with the entries after this id.
    After(EntryId),
}

/// An entry that was delivered to the application.
///
/// Call [`done`](Delivery::done) once you have processed the entry. If you drop it without doing
/// so, its shard is released to the group, which redelivers from the first entry that is not done.
#[derive(Debug)]
pub struct Delivery {
    /// The shard that the entry came from.
    pub stream: Bytes,
    /// The published entry.
    pub entry: Entry,
    /// The key under which the entry was published. It is `None` if the key is empty, and may be
    /// `None` if the entry was published before the cluster's upgrade to 0.5.0 was finalized.
    pub key: Option<Bytes>,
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
    /// Joins a consumer group. The first member to join creates the group. If the topic does not
    /// exist yet, this logs a warning and waits for it, because services may start in any order.
    pub async fn consume(&self, group: &str) -> Result<Consumer> {
        self.consume_with(group, Membership::default()).await
    }

    /// Joins a consumer group with a custom member name, session timeout and start position.
    pub async fn consume_with(&self, group: &str, membership: Membership) -> Result<Consumer> {
        let (deliveries, entries) = mpsc::channel(1);
        let (drain, should_drain) = oneshot::channel();
        let member = Member::join(self.clone(), group.to_owned(), membership).await?;
        // The task runs until the member has left the group, even after the consumer is dropped.
        let member = tokio::spawn(member.run(deliveries, should_drain));
        Ok(Consumer { entries, drain, member })
    }
}

impl Consumer {
    /// Commits the entries that are done and leaves the group. The remaining entries go to other
    /// members.
    ///
    /// # Errors
    /// Fails if the group is unreachable for five seconds. The group then removes the member when
    /// its session expires.
    pub async fn close(self) -> Result<()> {
        drop(self.entries);
        self.member.await.expect("a member does not panic and is not aborted")
    }

    /// Stops delivering entries, waits until the application has dropped every [`Delivery`] that it
    /// holds, and then leaves the group. Idle shards go to other members immediately, and each
    /// remaining shard follows as soon as its entries are finished.
    ///
    /// The entries must be finished concurrently, for example in other tasks. This method never
    /// returns while its caller holds one.
    ///
    /// # Errors
    /// Fails in the same case as [`Consumer::close`].
    pub async fn drain(self) -> Result<()> {
        // The send fails only if the member has already stopped with an error.
        let _ = self.drain.send(());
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
    /// Returns whether the entry is a deletion marker for its [key](Delivery::key), as published by
    /// [`Topic::delete_key`]. Such an entry has no fields.
    pub fn is_deleted(&self) -> bool {
        self.key.is_some() && self.entry.fields.is_empty()
    }

    /// Marks the entry as processed.
    ///
    /// The progress is committed within half a second. If the application exits before then, the
    /// entry is redelivered.
    pub fn done(mut self) {
        self.is_done = true;
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        let finished = Finished { entry: self.position, is_done: self.is_done };
        // The channel has capacity for every entry that the application can hold, so this fails
        // only if the member has left. In that case there is nothing to do.
        let _ = self.finished.try_send(finished);
    }
}
