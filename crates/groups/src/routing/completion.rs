//! The results of batches that were handed over together.
//!
//! Their sender is woken once, when the last of them has its result, instead of once for each.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use crate::routing::requests::BatchResult;

/// Resolves when every batch has a result, or will never have one.
pub struct Completion<T = BatchResult> {
    shared: Arc<Shared<T>>,
}

/// Where the result of one batch goes. Dropped without one, it counts as complete all the same.
pub struct ReplySender<T = BatchResult> {
    shared: Arc<Shared<T>>,
    position: usize,
}

struct Shared<T>(Mutex<State<T>>);

struct State<T> {
    results: Vec<Option<T>>,
    /// Senders that are still there.
    outstanding: usize,
    /// Whether nobody waits any more.
    is_closed: bool,
    waker: Option<Waker>,
}

impl<T> Shared<T> {
    fn state(&self) -> MutexGuard<'_, State<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A completion of `count` batches, and the sender for each of them.
pub fn completion<T>(count: usize) -> (Vec<ReplySender<T>>, Completion<T>) {
    let completion = Completion::new(count);
    ((0..count).map(|position| completion.sender(position)).collect(), completion)
}

/// A completion of one batch, and its sender.
pub(crate) fn single_completion<T>() -> (ReplySender<T>, Completion<T>) {
    let completion = Completion::new(1);
    (completion.sender(0), completion)
}

impl<T> ReplySender<T> {
    /// A sender whose result nobody waits for.
    pub(crate) fn ignored() -> Self {
        single_completion().0
    }

    /// Completes the batch; gives the result back if nobody waits for it.
    ///
    /// # Errors
    /// The result.
    pub fn send(self, result: T) -> Result<(), T> {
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

impl<T> std::fmt::Debug for ReplySender<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReplySender").field("position", &self.position).finish_non_exhaustive()
    }
}

impl<T> Drop for ReplySender<T> {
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

impl<T> Completion<T> {
    fn new(count: usize) -> Self {
        let results = (0..count).map(|_| None).collect();
        let state = State { results, outstanding: count, is_closed: false, waker: None };
        Completion { shared: Arc::new(Shared(Mutex::new(state))) }
    }

    fn sender(&self, position: usize) -> ReplySender<T> {
        ReplySender { shared: self.shared.clone(), position }
    }

    /// Waits for the result of its only batch.
    pub(crate) async fn only(mut self) -> Option<T> {
        (&mut self).await;
        self.take_results().pop().flatten()
    }

    /// The results so far; `None` for a batch that has none.
    pub fn take_results(&mut self) -> Vec<Option<T>> {
        std::mem::take(&mut self.shared.state().results)
    }
}

impl<T> Future for &mut Completion<T> {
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

impl<T> Drop for Completion<T> {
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
        let (senders, mut completion) = completion::<BatchResult>(3);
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
        let (mut senders, completion) = completion::<BatchResult>(1);
        let sender = senders.remove(0);
        assert!(!sender.is_closed());
        drop(completion);
        assert!(sender.is_closed());
        assert_eq!(sender.send(Ok(Vec::new())), Err(Ok(Vec::new())));
    }
}
