//! How a task on an event loop waits for a disk, or computes for long.

/// Calls its argument once, in a way that lets it block. On a multi-threaded tokio runtime that is
/// `block_in_place`, which hands the loop to another thread first.
#[derive(Clone, Copy)]
pub struct Blocking(pub fn(&mut dyn FnMut()));

impl Blocking {
    /// For a thread that has no other tasks, and for simulations.
    pub const DIRECT: Self = Blocking(|work| work());

    /// Calls `work`, which may block, and returns its result.
    pub fn run<T>(self, work: impl FnOnce() -> T) -> T {
        let mut work = Some(work);
        let mut result = None;
        (self.0)(&mut || result = work.take().map(|work| work()));
        result.expect("it was called once")
    }
}
