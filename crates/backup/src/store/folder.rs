//! A folder of the file system as a store.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;

use crate::error::{Error, Result};
use crate::format::object::check_size;
use crate::store::Store;

/// A store with a file for each object. The folder is created with the first one.
#[derive(Clone, Debug)]
pub struct Folder(PathBuf);

impl Folder {
    /// The store at `path`.
    pub fn new(path: impl Into<PathBuf>) -> Folder {
        Folder(path.into())
    }

    /// Does `work` at the path of `name`; `None` if there is no such file or folder.
    fn at<T>(
        &self,
        verb: &str,
        name: &str,
        work: impl FnOnce(PathBuf) -> io::Result<T>,
    ) -> Result<Option<T>> {
        match work(self.0.join(name)) {
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
            {
                Ok(None)
            }
            done => done.map(Some).map_err(|error| self.failed(verb, name, &error)),
        }
    }

    fn failed(&self, verb: &str, name: &str, error: &io::Error) -> Error {
        Error::storage(format!("{verb} {}", self.0.join(name).display()), error)
    }
}

impl Store for Folder {
    fn put(&self, name: &str, content: Bytes) -> Result<()> {
        let written =
            std::path::absolute(self.0.join(name)).and_then(|path| write(&path, &content));
        written.map_err(|error| self.failed("write", name, &error))
    }

    fn get(&self, name: &str) -> Result<Option<Bytes>> {
        let Some(metadata) = self.at("read", name, fs::metadata)? else { return Ok(None) };
        check_size(name, metadata.len())?;
        Ok(self.at("read", name, fs::read)?.map(Bytes::from))
    }

    fn list(&self, folder: &str) -> Result<Vec<String>> {
        let name =
            |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
        Ok(self
            .at("list", folder, |path| fs::read_dir(path)?.map(name).collect())?
            .unwrap_or_default())
    }

    fn delete(&self, name: &str) -> Result<()> {
        self.at("delete", name, |path| fs::remove_file(&path).and_then(|()| sync_parent(&path)))
            .map(drop)
    }

    fn delete_folder(&self, folder: &str) -> Result<()> {
        self.at("delete", folder, fs::remove_dir_all).map(drop)
    }
}

fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    let folder = path.parent().unwrap_or(path);
    let missing: Vec<_> = folder.ancestors().take_while(|folder| !folder.exists()).collect();
    fs::create_dir_all(folder)?;
    missing.into_iter().try_for_each(sync_parent)?;
    let mut file = tempfile::Builder::new().make_in(folder, |path| File::create_new(path))?;
    file.as_file_mut().write_all(content)?;
    file.as_file().sync_all()?;
    // Nobody reads it soon, and its pages would push out those of a node on the same machine.
    #[cfg(target_os = "linux")]
    let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed);
    file.persist(path)?;
    sync_parent(path)
}

fn sync_parent(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())
}
