//! Lets a task on an event loop block on disk I/O or run a long computation.

/// A function that calls its argument once, in a context where blocking is allowed. On a
/// multi-threaded tokio runtime this is `block_in_place`, which first hands the event loop to
/// another thread.
#[derive(Clone, Copy)]
pub struct Blocking(pub fn(&mut dyn FnMut()));

impl Blocking {
    /// A `Blocking` that calls the work directly, for threads that have no other tasks and for
    /// simulations.
    pub const DIRECT: Self = Blocking(|work| work());

    /// Calls `work`, which may block, and returns its result.
    pub fn run<T>(self, work: impl FnOnce() -> T) -> T {
        let mut work = Some(work);
        let mut result = None;
        (self.0)(&mut || result = work.take().map(|work| work()));
        result.expect("it was called once")
    }
}
