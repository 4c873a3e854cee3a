//! A busy event loop sends the replies to reads in bursts.
//!
//! It first runs the requests of all connections that are ready, and then sends. The code of each
//! step stays in the processor's caches, and a client with many connections wakes up once for many
//! replies. Writes are gathered by their commit anyway.

use std::cell::Cell;

use flin_groups::clock::yield_now;

/// So many replies leave at once after a loop has slept. With few clients, giving way would only
/// wake another loop.
const DIRECT_REPLIES: u32 = 2;

thread_local! {
    /// The replies since this thread last had nothing to do.
    static REPLIES: Cell<u32> = const { Cell::new(0) };
}

/// Says that the loop on this thread has nothing to do.
pub(crate) fn note_idle() {
    REPLIES.set(0);
}

/// Precedes the sending of a reply. On a busy loop it lets the other connections run first.
pub(super) async fn join() {
    if REPLIES.replace(REPLIES.get().saturating_add(1)) >= DIRECT_REPLIES {
        yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn only_a_busy_loop_holds_replies_back() {
        let are_direct = || [(); 4].map(|()| join().now_or_never().is_some());
        assert_eq!(are_direct(), [true, true, false, false]);
        note_idle();
        assert_eq!(are_direct(), [true, true, false, false]);
    }
}
