//! A store that gives up on another store after a fixed time.

use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;

use crate::error::{Error, Result};
use crate::store::Store;

/// The number of attempts that one call starts, at equal intervals.
const ATTEMPTS: u32 = 5;

/// Limits how long each call to a store can take, and retries the call within that time.
///
/// A store's own retries last for minutes and back off for many seconds. Each attempt therefore
/// runs on its own thread, which is abandoned if another attempt answers first or the time is up.
pub struct DeadlineStore {
    store: Arc<dyn Store>,
    limit: Duration,
}

impl DeadlineStore {
    /// Creates a store whose calls fail with [`Error::Storage`] if `store` has not served them
    /// within `limit`.
    pub fn new(store: Arc<dyn Store>, limit: Duration) -> Self {
        DeadlineStore { store, limit }
    }

    fn call<T: Send + 'static>(
        &self,
        name: &str,
        work: impl Fn(&dyn Store, &str) -> Result<T> + Clone + Send + 'static,
    ) -> Result<T> {
        let started = Instant::now();
        let (sender, results) = sync_channel(ATTEMPTS as usize);
        let silence = format!("no answer within {} s", self.limit.as_secs());
        let mut last_error = Error::storage(format!("access /{name} in the store"), silence);

        for attempt in 1..=ATTEMPTS {
            let store = Arc::clone(&self.store);
            let sender = sender.clone();
            let work = work.clone();
            let name = name.to_owned();
            thread::spawn(move || drop(sender.send(work(&*store, &name))));

            let next_attempt = started + self.limit * attempt / ATTEMPTS;
            let remaining = || next_attempt.saturating_duration_since(Instant::now());
            while let Ok(result) = results.recv_timeout(remaining()) {
                match result {
                    Err(error @ Error::Storage { .. }) => last_error = error,
                    result => return result,
                }
            }
        }
        Err(last_error)
    }
}

impl Store for DeadlineStore {
    fn check_exists(&self) -> Result<()> {
        self.call("", |store, _| store.check_exists())
    }

    fn put(&self, name: &str, content: Bytes) -> Result<()> {
        self.call(name, move |store, name| store.put(name, content.clone()))
    }

    fn get(&self, name: &str) -> Result<Option<Bytes>> {
        self.call(name, |store, name| store.get(name))
    }

    fn list(&self, dir: &str) -> Result<Vec<String>> {
        self.call(dir, |store, dir| store.list(dir))
    }

    fn list_after(&self, dir: &str, after: &str) -> Result<Vec<String>> {
        let after = after.to_owned();
        self.call(dir, move |store, dir| store.list_after(dir, &after))
    }

    fn delete(&self, name: &str) -> Result<()> {
        self.call(name, |store, name| store.delete(name))
    }

    fn delete_dir(&self, dir: &str) -> Result<()> {
        self.call(dir, |store, dir| store.delete_dir(dir))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

    use super::*;
    use crate::store::absent::AbsentStore;

    /// Makes a call whose attempts are numbered from 0.
    fn call(attempt: fn(u32) -> Result<u32>) -> Result<u32> {
        let store = DeadlineStore::new(Arc::new(AbsentStore), Duration::from_secs(2));
        let attempts = Arc::new(AtomicU32::new(0));
        store.call("name", move |_, _| attempt(attempts.fetch_add(1, SeqCst)))
    }

    fn hang() -> Result<u32> {
        loop {
            thread::park();
        }
    }

    #[test]
    fn attempts_that_hang_or_fail_are_retried() {
        let attempt = |number| match number {
            0 => hang(),
            1 => Err(Error::storage("read", "503")),
            _ => Ok(7),
        };
        assert_eq!(call(attempt).unwrap(), 7);
    }

    #[test]
    fn store_that_never_answers_fails_the_call() {
        assert!(call(|_| hang()).unwrap_err().to_string().contains("no answer within 2 s"));
    }

    #[test]
    fn rejected_credentials_are_not_retried() {
        let attempt = |number| if number == 0 { Err(Error::Denied("403".into())) } else { Ok(7) };
        assert!(matches!(call(attempt), Err(Error::Denied(_))));
    }
}
