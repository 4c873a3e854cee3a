//! Records the panics of a run, such as failed assertions.
//!
//! Catching the unwinding is not enough. The executor and the script engine catch panics
//! themselves, so that one command cannot stop a node, and a panic's payload lacks its location.

use std::cell::RefCell;
use std::fmt;
use std::panic::{self, AssertUnwindSafe, PanicHookInfo};
use std::sync::Once;

thread_local! {
    /// The recording on this thread, while [`capture`] runs.
    static RECORDING: RefCell<Option<Recording>> = const { RefCell::new(None) };
}

struct Recording {
    seed: u64,
    first: Option<Panic>,
}

/// A panic in the product or in the simulation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Panic {
    /// The file and the line.
    pub location: String,
    /// The panic's message.
    pub message: String,
}

impl Panic {
    /// Returns whether the product or one of its dependencies panicked, rather than test code.
    pub fn is_in_product(&self) -> bool {
        !self.location.starts_with("testing/")
    }
}

impl fmt::Display for Panic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "panicked at {}: {}", self.location, self.message)
    }
}

/// Runs `work` for a seed. Returns its result unless it unwound, and its first panic, even if
/// `work` caught that panic itself.
pub(crate) fn capture<T>(seed: u64, work: impl FnOnce() -> T) -> (Option<T>, Option<Panic>) {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            record(info);
            print(info);
        }));
    });

    RECORDING.set(Some(Recording { seed, first: None }));
    let result = panic::catch_unwind(AssertUnwindSafe(work)).ok();
    (result, RECORDING.take().and_then(|recording| recording.first))
}

/// Returns whether the current [`capture`] has recorded a panic.
pub(crate) fn has_occurred() -> bool {
    RECORDING.with_borrow(|recording| recording.as_ref().is_some_and(|run| run.first.is_some()))
}

fn record(info: &PanicHookInfo<'_>) {
    RECORDING.with_borrow_mut(|recording| {
        let Some(Recording { seed, first: first @ None }) = recording else { return };

        // Print the seed now, because a second panic during the unwinding aborts the process.
        eprintln!("seed {seed} panics");
        let location = info.location().map(|at| format!("{}:{}", at.file(), at.line()));
        let payload = info.payload();
        let formatted = payload.downcast_ref::<String>().map(String::as_str);
        let message = formatted.or_else(|| payload.downcast_ref::<&str>().copied());
        let message = message.unwrap_or("no message").to_owned();
        *first = Some(Panic { location: location.unwrap_or_default(), message });
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_panic_is_recorded_even_if_the_work_catches_it() {
        let (result, panic) = capture(1, || {
            assert!(!has_occurred());
            let _ = panic::catch_unwind(|| panic!("first"));
            let _ = panic::catch_unwind(|| panic!("second"));
            has_occurred()
        });

        let panic = panic.unwrap();
        assert_eq!((result, &*panic.message), (Some(true), "first"));
        assert!(!panic.is_in_product(), "{panic}");
        assert_eq!(capture(2, || ()), (Some(()), None));
    }

    #[test]
    #[cfg(debug_assertions)]
    fn panic_in_the_product_is_told_apart_by_its_location() {
        let (result, panic) = capture(1, || flin_storage::ids::LogIndex(u64::MAX).next());
        assert_eq!(result, None);
        assert!(panic.unwrap().is_in_product());
    }
}
