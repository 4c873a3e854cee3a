//! A store that is backed by a directory in the file system.
//!
//! Backups contain all values and the password hashes, so only their owner can access them. The
//! exception is a directory with the setgid bit, which is how an administrator shares a directory
//! with a group, and how Kubernetes prepares a volume for a pod's `fsGroup`. Everything that is
//! created in such a directory gets the directory's group permissions.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;

use crate::error::{Error, Result};
use crate::format::object::check_size;
use crate::store::Store;
use crate::store::silence::Silence;

/// How long a call waits for a silent file system by default. A network file system blocks forever
/// if its server is gone.
const SILENCE_LIMIT: Duration = Duration::from_secs(120);
/// The size of the parts in which a file is read, each of which shows that the store answers.
const READ_BYTES: usize = 256 << 10;

const SETGID: u32 = 0o2000;
const OWNER_BITS: u32 = 0o700;
const GROUP_BITS: u32 = 0o070;
const OTHER_BITS: u32 = 0o007;
const READ_WRITE_BITS: u32 = 0o666;

/// A store that keeps each object in its own file. The directory is created when the first object
/// is written.
#[derive(Clone, Debug)]
pub struct DirectoryStore {
    root: PathBuf,
    silence: Silence,
}

impl DirectoryStore {
    /// Creates a store at `path`.
    pub fn new(path: impl Into<PathBuf>) -> DirectoryStore {
        DirectoryStore::with_silence_limit(path, None)
    }

    /// Creates a store whose calls fail with [`Error::Outage`] once the file system has delivered
    /// nothing for `limit`, which is two minutes by default.
    pub fn with_silence_limit(path: impl Into<PathBuf>, limit: Option<Duration>) -> DirectoryStore {
        DirectoryStore { root: path.into(), silence: Silence::new(limit.unwrap_or(SILENCE_LIMIT)) }
    }

    /// Calls `work` with the path of `name`. Returns `None` if there is no such file or directory.
    fn with_path<T: Send + 'static>(
        &self,
        verb: &str,
        name: &str,
        work: impl FnOnce(PathBuf) -> io::Result<T> + Send + 'static,
    ) -> Result<Option<T>> {
        let path = self.root.join(name);
        match with_timeout(&self.silence, move || work(path)) {
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
            {
                Ok(None)
            }
            done => done.map(Some).map_err(|error| self.storage_error(verb, name, &error)),
        }
    }

    fn storage_error(&self, verb: &str, name: &str, error: &io::Error) -> Error {
        let act = format!("{verb} {}", self.root.join(name).display());
        match error.kind() {
            ErrorKind::PermissionDenied => Error::Denied(format!(
                "cannot {act}: {error}\nrun the command as a user who has access to the store"
            )),
            ErrorKind::TimedOut => Error::outage(act, error),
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
                self.root.display()
            ))
        })
    }

    fn put(&self, name: &str, content: Bytes) -> Result<()> {
        let path = self.root.join(name);
        let cluster = name.split_once('/').map(|(directory, _)| self.root.join(directory));
        let written = with_timeout(&self.silence, move || {
            write(&std::path::absolute(path)?, &content)?;
            // Only the directory's owner can restrict it, and the new file is private anyway.
            if let Some(cluster) = cluster {
                let _ = restrict(&cluster);
            }
            Ok(())
        });
        written.map_err(|error| self.storage_error("write", name, &error))
    }

    fn get(&self, name: &str) -> Result<Option<Bytes>> {
        let Some(metadata) = self.with_path("read", name, fs::metadata)? else { return Ok(None) };
        check_size(name, metadata.len())?;

        let silence = self.silence.clone();
        self.with_path("read", name, move |path| {
            let mut file = File::open(path)?;
            let mut content = Vec::with_capacity(metadata.len() as usize);
            while (&mut file).take(READ_BYTES as u64).read_to_end(&mut content)? > 0 {
                silence.end();
            }
            Ok(content.into())
        })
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

/// Runs `work` until the silence reaches its limit. File system calls cannot be cancelled, so
/// `work` runs on a separate thread that is then abandoned.
fn with_timeout<T: Send + 'static>(
    silence: &Silence,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let started = Instant::now();
    let (result, done) = sync_channel(1);
    thread::Builder::new().spawn(move || drop(result.send(work())))?;

    loop {
        match done.recv_timeout(silence.limit.saturating_sub(silence.since(started))) {
            Ok(result) => return result,
            Err(RecvTimeoutError::Timeout) if silence.since(started) < silence.limit => {}
            Err(_) => {
                let seconds = silence.limit.as_secs();
                let message = format!("the file system has not answered for {seconds} s");
                return Err(io::Error::new(ErrorKind::TimedOut, message));
            }
        }
    }
}

/// Returns the mode for a new directory at `path`.
fn directory_mode(path: &Path) -> io::Result<u32> {
    let parent = fs::metadata(path.parent().unwrap_or(path))?.permissions().mode();
    Ok(if parent & SETGID == 0 { OWNER_BITS } else { SETGID | OWNER_BITS | (parent & GROUP_BITS) })
}

/// Gives the group of a shared directory the permissions that the umask has removed. Some network
/// file systems reject this, because they decide the permissions themselves.
fn share(path: &Path, mode: u32) {
    if mode & GROUP_BITS != 0 {
        let _ = fs::set_permissions(path, Permissions::from_mode(mode));
    }
}

/// Closes a cluster's directory if all users can access it, as in stores from before 0.6.0.
fn restrict(directory: &Path) -> io::Result<()> {
    if fs::metadata(directory)?.permissions().mode() & OTHER_BITS == 0 {
        return Ok(());
    }
    fs::set_permissions(directory, Permissions::from_mode(directory_mode(directory)?))
}

fn create_directory(path: &Path) -> io::Result<()> {
    let mode = directory_mode(path)?;
    match DirBuilder::new().mode(mode).create(path) {
        Ok(()) => share(path, mode),
        // Another thread was first, but may not have synced the directory yet.
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
        Err(error) => return Err(error),
    }
    sync_parent(path)
}

fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    let directory = path.parent().unwrap_or(path);
    let missing: Vec<_> =
        directory.ancestors().take_while(|directory| !directory.exists()).collect();
    missing.into_iter().rev().try_for_each(create_directory)?;

    // A temporary file starts with mode 0600.
    let mut file = tempfile::NamedTempFile::new_in(directory)?;
    share(file.path(), directory_mode(path)? & READ_WRITE_BITS);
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

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o7777
    }

    #[test]
    fn objects_are_private_unless_the_store_is_shared_with_a_group() {
        for (root_mode, expected) in [
            (0o777, [0o700, 0o700, 0o600]),
            (0o2775, [0o2770, 0o2770, 0o660]),
            (0o2750, [0o2750, 0o2750, 0o640]),
        ] {
            let root = tempfile::tempdir().unwrap();
            fs::set_permissions(root.path(), Permissions::from_mode(root_mode)).unwrap();
            DirectoryStore::new(root.path().join("path")).put("id/a", Bytes::new()).unwrap();

            let modes = ["path", "path/id", "path/id/a"].map(|name| mode(&root.path().join(name)));
            assert_eq!((mode(root.path()), modes), (root_mode, expected));
        }
    }

    #[test]
    fn write_closes_the_directory_of_an_older_version() {
        let root = tempfile::tempdir().unwrap();
        let cluster = root.path().join("id");
        fs::create_dir(&cluster).unwrap();
        fs::set_permissions(&cluster, Permissions::from_mode(0o755)).unwrap();
        DirectoryStore::new(root.path()).put("id/data/a", Bytes::new()).unwrap();
        assert_eq!(mode(&cluster), 0o700);
    }

    #[test]
    fn blocked_call_times_out() {
        let (_never, blocked) = sync_channel::<()>(0);
        let result = with_timeout(&Silence::new(Duration::ZERO), move || {
            blocked.recv().map_err(io::Error::other)
        });
        assert_eq!(result.unwrap_err().kind(), ErrorKind::TimedOut);
    }
}
