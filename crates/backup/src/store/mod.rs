//! Where backups are kept.

pub(crate) mod folder;
#[cfg(feature = "remote")]
pub(crate) mod s3;

use bytes::Bytes;

use crate::error::Result;

/// Objects with names like paths: `a/b/c`. Every call has a deadline.
pub trait Store: Send + Sync {
    /// Fails if there is no such store, as opposed to an empty one. A store that cannot tell them
    /// apart accepts both.
    fn check_exists(&self) -> Result<()> {
        Ok(())
    }

    /// Writes an object durably. Nobody ever sees a part of it.
    fn put(&self, name: &str, content: Bytes) -> Result<()>;

    /// Reads an object; `None` if there is none.
    fn get(&self, name: &str) -> Result<Option<Bytes>>;

    /// The last parts of the names of the objects and folders in `folder`, in any order. The top
    /// folder is `""`.
    fn list(&self, folder: &str) -> Result<Vec<String>>;

    /// As [`Store::list`] for a folder of objects, without the names up to `after`.
    fn list_after(&self, folder: &str, after: &str) -> Result<Vec<String>> {
        Ok(self.list(folder)?.into_iter().filter(|name| **name > *after).collect())
    }

    /// Removes an object if it exists.
    fn delete(&self, name: &str) -> Result<()>;

    /// Removes a folder with everything in it, if it exists.
    fn delete_folder(&self, folder: &str) -> Result<()>;
}
