//! A placeholder for commands that must not access any store.

use bytes::Bytes;

use crate::error::{Error, Result};
use crate::store::Store;

/// A store that rejects every call.
#[derive(Clone, Copy, Debug)]
pub struct AbsentStore;

fn rejected<T>() -> Result<T> {
    Err(Error::Refused("this command runs without a store".into()))
}

impl Store for AbsentStore {
    fn put(&self, _: &str, _: Bytes) -> Result<()> {
        rejected()
    }

    fn get(&self, _: &str) -> Result<Option<Bytes>> {
        rejected()
    }

    fn list(&self, _: &str) -> Result<Vec<String>> {
        rejected()
    }

    fn delete(&self, _: &str) -> Result<()> {
        rejected()
    }

    fn delete_dir(&self, _: &str) -> Result<()> {
        rejected()
    }
}
