//! A store that is backed by a directory in the file system.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::Duration;

use bytes::Bytes;

use crate::error::{Error, Result};
use crate::format::object::check_size;
use crate::store::Store;

/// The timeout for one call. It is needed because a network file system blocks forever if its
/// server is gone.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A store that keeps each object in its own file. The directory is created when the first object
/// is written.
#[derive(Clone, Debug)]
pub struct DirectoryStore(PathBuf);

impl DirectoryStore {
    /// Creates a store at `path`.
    pub fn new(path: impl Into<PathBuf>) -> DirectoryStore {
        DirectoryStore(path.into())
    }

    /// Calls `work` with the path of `name`. Returns `None` if there is no such file or directory.
    fn with_path<T: Send + 'static>(
        &self,
        verb: &str,
        name: &str,
        work: impl FnOnce(PathBuf) -> io::Result<T> + Send + 'static,
    ) -> Result<Option<T>> {
        let path = self.0.join(name);
        match with_timeout(TIMEOUT, move || work(path)) {
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
            {
                Ok(None)
            }
            done => done.map(Some).map_err(|error| self.storage_error(verb, name, &error)),
        }
    }

    fn storage_error(&self, verb: &str, name: &str, error: &io::Error) -> Error {
        let act = format!("{verb} {}", self.0.join(name).display());
        match error.kind() {
            ErrorKind::PermissionDenied => Error::Denied(format!(
                "cannot {act}: {error}\nrun the command as a user who has access to the store"
            )),
            _ => Error::storage(act, error),
        }
    }
}

impl Store for DirectoryStore {
    fn check_exists(&self) -> Result<()> {
        self.with_path("list", "", |path| fs::read_dir(path).map(drop))?.ok_or_else(|| {
            Error::Refused(format!(
                "the folder {} does not exist: check the path of the store, and that its volume is \
                 mounted here",
                self.0.display()
            ))
        })
    }

    fn put(&self, name: &str, content: Bytes) -> Result<()> {
        let path = self.0.join(name);
        let written = with_timeout(TIMEOUT, move || write(&std::path::absolute(path)?, &content));
        written.map_err(|error| self.storage_error("write", name, &error))
    }

    fn get(&self, name: &str) -> Result<Option<Bytes>> {
        let Some(metadata) = self.with_path("read", name, fs::metadata)? else { return Ok(None) };
        check_size(name, metadata.len())?;
        Ok(self.with_path("read", name, fs::read)?.map(Bytes::from))
    }

    fn list(&self, dir: &str) -> Result<Vec<String>> {
        let name =
            |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
        Ok(self
            .with_path("list", dir, move |path| fs::read_dir(path)?.map(name).collect())?
            .unwrap_or_default())
    }

    fn delete(&self, name: &str) -> Result<()> {
        self.with_path("delete", name, |path| {
            fs::remove_file(&path).and_then(|()| sync_parent(&path))
        })
        .map(drop)
    }

    fn delete_dir(&self, dir: &str) -> Result<()> {
        if !self.with_path("delete", dir, fs::symlink_metadata)?.is_some_and(|found| found.is_dir())
        {
            return self.with_path("delete", dir, fs::remove_file).map(drop);
        }
        // Delete the files one by one, because a long log has too many files to delete within one
        // timeout.
        for name in self.list(dir)? {
            self.delete_dir(&format!("{dir}/{name}"))?;
        }
        self.with_path("delete", dir, fs::remove_dir_all).map(drop)
    }
}

/// Runs `work` with a timeout. File system calls cannot be cancelled, so `work` runs on a separate
/// thread that is abandoned after `timeout`.
fn with_timeout<T: Send + 'static>(
    timeout: Duration,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (result, done) = sync_channel(1);
    thread::Builder::new().spawn(move || drop(result.send(work())))?;
    done.recv_timeout(timeout).unwrap_or_else(|_| {
        let message = format!("the file system has not answered for {} s", timeout.as_secs());
        Err(io::Error::new(ErrorKind::TimedOut, message))
    })
}

fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    let directory = path.parent().unwrap_or(path);
    let missing: Vec<_> =
        directory.ancestors().take_while(|directory| !directory.exists()).collect();
    fs::create_dir_all(directory)?;
    missing.into_iter().try_for_each(sync_parent)?;

    let mut file = tempfile::Builder::new().make_in(directory, |path| File::create_new(path))?;
    file.as_file_mut().write_all(content)?;
    file.as_file().sync_all()?;

    // The file will not be read soon, and its pages in the page cache would displace the pages of a
    // Flin node on the same host.
    #[cfg(target_os = "linux")]
    let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed);

    file.persist(path)?;
    sync_parent(path)
}

fn sync_parent(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleting_a_directory_does_not_delete_symlink_targets() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        let store = DirectoryStore::new(directory.path());
        for name in ["old/log/a", "old/b", "other/c"] {
            store.put(name, Bytes::new()).unwrap();
        }
        std::os::unix::fs::symlink(root.join("other"), root.join("old/link")).unwrap();
        store.delete_dir("old").unwrap();
        assert_eq!([store.list("").unwrap(), store.list("other").unwrap()], [["other"], ["c"]]);
    }

    #[test]
    fn blocked_call_times_out() {
        let (_never, blocked) = sync_channel::<()>(0);
        let result = with_timeout(Duration::ZERO, move || blocked.recv().map_err(io::Error::other));
        assert_eq!(result.unwrap_err().kind(), ErrorKind::TimedOut);
    }
}
