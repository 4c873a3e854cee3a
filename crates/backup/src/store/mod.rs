//! The stores in which backups are kept.

pub(crate) mod absent;
#[cfg(feature = "remote")]
pub(crate) mod cloud;
pub(crate) mod directory;
mod silence;

use bytes::Bytes;

use crate::error::Result;

/// A store of objects with path-like names, such as `a/b/c`. Every call has a timeout.
pub trait Store: Send + Sync {
    /// Fails if the store does not exist, as opposed to being empty. A store that cannot
    /// distinguish the two cases succeeds in both.
    fn check_exists(&self) -> Result<()> {
        Ok(())
    }

    /// Writes an object durably and atomically, so that readers never see a partial object.
    fn put(&self, name: &str, content: Bytes) -> Result<()>;

    /// Reads an object. Returns `None` if it does not exist.
    fn get(&self, name: &str) -> Result<Option<Bytes>>;

    /// Returns the last path component of each object and directory in `dir`, in no particular
    /// order. The root directory is `""`.
    fn list(&self, dir: &str) -> Result<Vec<String>>;

    /// Works like [`Store::list`] for a directory of objects, but only returns the names that sort
    /// after `after`.
    fn list_after(&self, dir: &str, after: &str) -> Result<Vec<String>> {
        Ok(self.list(dir)?.into_iter().filter(|name| **name > *after).collect())
    }

    /// Removes an object if it exists.
    fn delete(&self, name: &str) -> Result<()>;

    /// Removes a directory and all its contents, if it exists.
    fn delete_dir(&self, dir: &str) -> Result<()>;
}
