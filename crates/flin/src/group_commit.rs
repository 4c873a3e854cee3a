//! Group commit, which lets threads that write concurrently share one `fdatasync`.
//!
//! This works like the write queue in LevelDB and RocksDB. A thread that finds no other thread
//! writing becomes the leader and writes immediately. Threads that arrive in the meantime wait.
//! When the leader finishes, the first waiting thread becomes the next leader and writes on behalf
//! of all threads that are waiting by then. There is no separate writer thread.

use std::collections::VecDeque;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Mutex, MutexGuard};

use flin_data::operation::Reply;

use crate::error::{Error, Result};

/// The size at which a commit group stops taking more writes, not counting the leader's own write.
/// A single write can be larger.
const GROUP_BYTES: usize = 1 << 20;

/// The queue of writing threads. Its length is bounded by the number of threads.
pub(crate) struct GroupCommit<W> {
    queue: Mutex<Queue<W>>,
}

struct Queue<W> {
    has_leader: bool,
    followers: VecDeque<Follower<W>>,
}

/// A waiting thread and its write.
struct Follower<W> {
    bytes: usize,
    write: W,
    wake: SyncSender<Role<W>>,
}

/// The next action for a writing thread.
enum Role<W> {
    /// Return this result, because the leader has committed the thread's write.
    Done(Result<Reply>),
    /// Become the leader, and commit this write together with the writes queued behind it.
    Lead(W),
}

impl<W> GroupCommit<W> {
    pub fn new() -> Self {
        GroupCommit { queue: Mutex::new(Queue { has_leader: false, followers: VecDeque::new() }) }
    }

    /// Commits a `write` of size `bytes` together with other threads' writes, and returns its
    /// reply. If this thread becomes the leader, `commit` is called with the group's writes in
    /// order, and must return one reply per write.
    pub fn write(
        &self,
        bytes: usize,
        write: W,
        commit: impl FnOnce(Vec<W>) -> Result<Vec<Result<Reply>>>,
    ) -> Result<Reply> {
        match self.enqueue(bytes, write) {
            Role::Done(result) => result,
            Role::Lead(write) => self.lead(write, commit),
        }
    }

    /// Blocks until the write has been committed or this thread becomes the leader.
    fn enqueue(&self, bytes: usize, write: W) -> Role<W> {
        let mut queue = self.queue();
        if !queue.has_leader {
            queue.has_leader = true;
            return Role::Lead(write);
        }

        let (wake, woken) = sync_channel(1);
        queue.followers.push_back(Follower { bytes, write, wake });
        drop(queue);
        woken.recv().unwrap_or_else(|_| {
            Role::Done(Err(Error::stopped("the thread that wrote for this one panicked")))
        })
    }

    fn lead(
        &self,
        own: W,
        commit: impl FnOnce(Vec<W>) -> Result<Vec<Result<Reply>>>,
    ) -> Result<Reply> {
        let next_leader = NextLeader(self);
        let (writes, followers) = self.take_group(own);
        let result = commit(writes);

        // Hand over leadership first, so that the next group can be written while this group's
        // replies are delivered.
        drop(next_leader);

        // A follower whose thread is gone needs no reply. Its write has taken effect regardless.
        let reply = |wake: SyncSender<Role<W>>, result| drop(wake.send(Role::Done(result)));
        match result {
            Ok(replies) => {
                let mut replies = replies.into_iter();
                let own = replies.next().expect("there is a reply for each write");
                followers.into_iter().zip(replies).for_each(|(wake, result)| reply(wake, result));
                own
            }
            Err(error) => {
                followers.into_iter().for_each(|wake| reply(wake, Err(error.clone())));
                Err(error)
            }
        }
    }

    /// Takes the writes that are queued behind `own`, up to [`GROUP_BYTES`].
    fn take_group(&self, own: W) -> (Vec<W>, Vec<SyncSender<Role<W>>>) {
        let mut bytes = 0;
        let mut writes = vec![own];
        let mut followers = Vec::new();
        let mut queue = self.queue();
        while bytes < GROUP_BYTES
            && let Some(follower) = queue.followers.pop_front()
        {
            bytes += follower.bytes;
            writes.push(follower.write);
            followers.push(follower.wake);
        }
        (writes, followers)
    }

    fn queue(&self) -> MutexGuard<'_, Queue<W>> {
        self.queue.lock().expect("nothing panics while it holds the queue")
    }
}

/// A guard that makes the first waiting thread the leader when it is dropped, even if the current
/// leader panicked.
struct NextLeader<'a, W>(&'a GroupCommit<W>);

impl<W> Drop for NextLeader<'_, W> {
    fn drop(&mut self) {
        let mut queue = self.0.queue();
        match queue.followers.pop_front() {
            Some(next) => drop(next.wake.send(Role::Lead(next.write))),
            None => queue.has_leader = false,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::thread;
    use std::time::{Duration, Instant};

    use super::*;

    /// Waits until `count` threads are waiting.
    fn await_followers(group: &GroupCommit<&str>, count: usize) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while group.queue().followers.len() < count {
            assert!(Instant::now() < deadline, "timed out waiting for {count} threads to write");
            thread::yield_now();
        }
    }

    fn await_leader(group: &GroupCommit<&str>) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while !group.queue().has_leader {
            assert!(Instant::now() < deadline, "timed out waiting for the first thread to write");
            thread::yield_now();
        }
    }

    /// Replies to each write with the number of writes in its group.
    fn commit(writes: Vec<&str>) -> Result<Vec<Result<Reply>>> {
        Ok(writes.iter().map(|_| Ok(Reply::Int(writes.len() as i64))).collect())
    }

    #[test]
    fn writes_of_waiting_threads_are_committed_together() {
        let group = GroupCommit::new();
        thread::scope(|scope| {
            let first = scope.spawn(|| {
                group.write(1, "first", |writes| {
                    await_followers(&group, 3);
                    commit(writes)
                })
            });
            await_leader(&group);
            let others = ["a", "b", "c"].map(|name| scope.spawn(|| group.write(1, name, commit)));
            assert_eq!(first.join().unwrap().unwrap(), Reply::Int(1));
            for other in others {
                assert_eq!(other.join().unwrap().unwrap(), Reply::Int(3));
            }
        });
        assert_eq!(group.write(1, "later", commit).unwrap(), Reply::Int(1));
    }

    #[test]
    fn panic_of_a_leader_leaves_no_thread_waiting() {
        let group = GroupCommit::new();
        let panicking = |waiting| {
            let write = || {
                group.write(1, "any", |_| {
                    await_followers(&group, waiting);
                    panic!("deliberate panic")
                })
            };
            catch_unwind(AssertUnwindSafe(write))
        };

        thread::scope(|scope| {
            let first = scope.spawn(|| panicking(2));
            await_leader(&group);
            let others = [scope.spawn(|| panicking(0)), scope.spawn(|| panicking(0))];
            assert!(first.join().unwrap().is_err());
            // One of the two threads leads the group and panics, and the other receives an error.
            let outcomes = others.map(|other| other.join().unwrap());
            assert_eq!(outcomes.iter().filter(|outcome| outcome.is_err()).count(), 1);
            assert!(outcomes.iter().flatten().all(|reply| matches!(reply, Err(Error::Stopped(_)))));
        });
        assert_eq!(group.write(1, "later", commit).unwrap(), Reply::Int(1));
    }
}
