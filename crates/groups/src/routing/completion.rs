//! The results of batches that were handed over together.
//!
//! A pipeline of requests becomes one batch for each partition. They reach the worker as one message, and their sender
//! is woken once, when the last of them has its result, instead of once for each.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use crate::routing::requests::BatchResult;

/// Resolves when every batch has a result, or will never have one.
pub struct Completion {
    shared: Arc<Shared>,
}

/// Where the result of one batch goes. Dropped without one, it counts as complete all the same.
pub struct ReplySender {
    shared: Arc<Shared>,
    position: usize,
}

struct Shared(Mutex<State>);

struct State {
    results: Vec<Option<BatchResult>>,
    /// Senders that are still there.
    outstanding: usize,
    /// Whether nobody waits any more.
    is_closed: bool,
    waker: Option<Waker>,
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A completion of `count` batches, and the sender for each of them.
pub fn completion(count: usize) -> (Vec<ReplySender>, Completion) {
    let results = (0..count).map(|_| None).collect();
    let state = State { results, outstanding: count, is_closed: false, waker: None };
    let shared = Arc::new(Shared(Mutex::new(state)));
    let sender = |position| ReplySender { shared: shared.clone(), position };
    ((0..count).map(sender).collect(), Completion { shared })
}

impl ReplySender {
    /// A sender whose result nobody waits for.
    pub(crate) fn ignored() -> Self {
        let (mut senders, _completion) = completion(1);
        senders.remove(0)
    }

    /// Completes the batch; gives the result back if nobody waits for it.
    ///
    /// # Errors
    /// The result.
    pub fn send(self, result: BatchResult) -> Result<(), BatchResult> {
        let mut state = self.shared.state();
        if state.is_closed {
            return Err(result);
        }
        state.results[self.position] = Some(result);
        Ok(())
    }

    /// Whether nobody waits for the result any more.
    pub fn is_closed(&self) -> bool {
        self.shared.state().is_closed
    }
}

impl std::fmt::Debug for ReplySender {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReplySender").field("position", &self.position).finish_non_exhaustive()
    }
}

impl Drop for ReplySender {
    fn drop(&mut self) {
        let mut state = self.shared.state();
        state.outstanding -= 1;
        let waker = if state.outstanding == 0 { state.waker.take() } else { None };
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl Completion {
    /// The results so far; `None` for a batch that has none.
    pub fn take_results(&mut self) -> Vec<Option<BatchResult>> {
        std::mem::take(&mut self.shared.state().results)
    }
}

impl Future for &mut Completion {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let mut state = self.shared.state();
        if state.outstanding == 0 {
            return Poll::Ready(());
        }
        match &mut state.waker {
            Some(waker) => waker.clone_from(context.waker()),
            none => *none = Some(context.waker().clone()),
        }
        Poll::Pending
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        let mut state = self.shared.state();
        state.is_closed = true;
        // What comes from now on is refused, and what has come is not kept for the last sender.
        state.results.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use super::*;

    #[derive(Default)]
    struct Wakeups(AtomicUsize);

    impl Wake for Wakeups {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn waiter_is_woken_once_by_the_last_batch() {
        let wakeups = Arc::new(Wakeups::default());
        let waker = Waker::from(wakeups.clone());
        let mut context = Context::from_waker(&waker);
        let (senders, mut completion) = completion(3);
        assert!(pin!(&mut completion).poll(&mut context).is_pending());
        for (position, sender) in senders.into_iter().enumerate() {
            assert_eq!(wakeups.0.load(Ordering::Relaxed), 0);
            // The second batch is dropped without a result.
            if position != 1 {
                sender.send(Ok(Vec::new())).expect("somebody waits");
            }
        }
        assert_eq!(wakeups.0.load(Ordering::Relaxed), 1);
        assert!(pin!(&mut completion).poll(&mut context).is_ready());
        assert_eq!(completion.take_results(), [Some(Ok(Vec::new())), None, Some(Ok(Vec::new()))]);
    }

    #[test]
    fn result_that_nobody_waits_for_comes_back() {
        let (mut senders, completion) = completion(1);
        let sender = senders.remove(0);
        assert!(!sender.is_closed());
        drop(completion);
        assert!(sender.is_closed());
        assert_eq!(sender.send(Ok(Vec::new())), Err(Ok(Vec::new())));
    }
}
