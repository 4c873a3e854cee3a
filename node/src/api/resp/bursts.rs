//! Makes a busy event loop send read replies in bursts.
//!
//! The loop first executes the requests of all ready connections, and then sends the replies. This
//! keeps each step's code in the CPU caches, and a client with many connections wakes up once for
//! many replies. Write replies are already batched by their commit.

use std::cell::Cell;

use flin_groups::clock::yield_now;

/// The number of replies that are sent immediately after a loop wakes up. With few clients,
/// yielding would only wake another loop.
const DIRECT_REPLIES: u32 = 2;

thread_local! {
    /// The number of replies since this thread was last idle.
    static REPLIES: Cell<u32> = const { Cell::new(0) };
}

/// Records that this thread's event loop is idle.
pub(crate) fn note_idle() {
    REPLIES.set(0);
}

/// Yields to the other connections if the loop is busy. Call this before sending a reply.
pub(super) async fn yield_if_busy() {
    if REPLIES.replace(REPLIES.get().saturating_add(1)) >= DIRECT_REPLIES {
        yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn only_a_busy_event_loop_delays_replies() {
        let are_direct = || [(); 4].map(|()| yield_if_busy().now_or_never().is_some());
        assert_eq!(are_direct(), [true, true, false, false]);
        note_idle();
        assert_eq!(are_direct(), [true, true, false, false]);
    }
}
