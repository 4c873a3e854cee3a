//! Lets many readers share one query to another node.
//!
//! A reader can use only a query that is sent after the reader has arrived, because an earlier one
//! may have been answered before a write that the reader must see. At most one query is in flight.
//! The readers that arrive in the meantime share the next one, so the number of queries does not
//! grow with the load, and a lone reader never waits for others.

use std::sync::{Arc, Mutex};

use flin_storage::mutant::{Bug, is_active};
use flin_storage::mutex::lock;
use tokio::sync::OnceCell;
use tokio::task::yield_now;

/// A sequence of queries, each of which has a question `Q` and an answer `A`.
pub(crate) struct SharedQuery<Q, A> {
    /// The query that has not been sent yet.
    next: Mutex<Arc<Query<Q, A>>>,
    in_flight: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct Query<Q, A> {
    question: Mutex<Q>,
    answer: OnceCell<A>,
}

impl<Q: Default, A: Default> Default for SharedQuery<Q, A> {
    fn default() -> Self {
        SharedQuery { next: Mutex::default(), in_flight: tokio::sync::Mutex::default() }
    }
}

impl<Q: Clone + Default, A: Clone + Default> SharedQuery<Q, A> {
    /// Returns the answer to a query that is sent during this call, and whose question includes
    /// what `extend` adds. One of the callers that share the query runs its `send`. If that caller
    /// is cancelled, another one takes over.
    pub(crate) async fn ask<F: Future<Output = A>>(
        &self,
        extend: impl FnOnce(&mut Q),
        send: impl FnOnce(Q) -> F,
    ) -> A {
        let query = {
            let next = lock(&self.next);
            extend(&mut lock(&next.question));
            next.clone()
        };

        // Most callers only wait, so their futures need no room for sending.
        query.answer.get_or_init(|| Box::pin(self.run(&query, send))).await.clone()
    }

    async fn run<F: Future<Output = A>>(
        &self,
        query: &Arc<Query<Q, A>>,
        send: impl FnOnce(Q) -> F,
    ) -> A {
        let _in_flight = self.in_flight.lock().await;
        // Let the event loop finish its other work and poll its sockets, so that more reads join.
        yield_now().await;

        if !is_active(Bug::ShareEarlierQuestion) {
            self.close(query);
        }
        let question = lock(&query.question).clone();
        let answer = send(question).await;

        if is_active(Bug::ShareEarlierQuestion) {
            self.close(query);
        }
        answer
    }

    /// Makes later callers wait for a later query.
    fn close(&self, query: &Arc<Query<Q, A>>) {
        let mut next = lock(&self.next);
        if Arc::ptr_eq(&next, query) {
            *next = Arc::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::pin::Pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    /// Numbers the queries from 1, and answers each with its number.
    #[derive(Default)]
    struct Peer {
        shared: SharedQuery<(), u32>,
        sent: Cell<u32>,
        answered: Cell<u32>,
    }

    type Reader<'a> = Pin<Box<dyn Future<Output = u32> + 'a>>;

    impl Peer {
        fn reader(&self) -> Reader<'_> {
            Box::pin(self.shared.ask(
                |()| {},
                async |()| {
                    let number = self.sent.get() + 1;
                    self.sent.set(number);
                    while self.answered.get() < number {
                        yield_now().await;
                    }
                    number
                },
            ))
        }
    }

    /// Polls the reader until it has its answer or waits for the peer.
    fn run(reader: &mut Reader<'_>) -> Option<u32> {
        for _ in 0..4 {
            if let Poll::Ready(answer) =
                reader.as_mut().poll(&mut Context::from_waker(Waker::noop()))
            {
                return Some(answer);
            }
        }
        None
    }

    #[test]
    fn readers_that_arrive_during_a_query_share_the_next_one() {
        let peer = Peer::default();
        let mut first = peer.reader();
        assert_eq!(run(&mut first), None);
        let mut later = [peer.reader(), peer.reader()];
        assert_eq!(later.each_mut().map(run), [None, None]);
        assert_eq!(peer.sent.get(), 1);

        peer.answered.set(1);
        assert_eq!(run(&mut first), Some(1));
        assert_eq!(later.each_mut().map(run), [None, None]);

        peer.answered.set(2);
        assert_eq!(later.each_mut().map(run), [Some(2), Some(2)]);
        assert_eq!(peer.sent.get(), 2);
    }

    #[test]
    fn another_reader_takes_over_from_a_cancelled_one() {
        let peer = Peer::default();
        let mut first = peer.reader();
        assert_eq!(run(&mut first), None);
        let mut cancelled = peer.reader();
        let mut waiting = peer.reader();
        assert_eq!((run(&mut cancelled), run(&mut waiting)), (None, None));

        drop(first);
        assert_eq!((run(&mut cancelled), peer.sent.get()), (None, 2));
        drop(cancelled);

        peer.answered.set(3);
        assert_eq!(run(&mut waiting), Some(3));
    }
}
