//! Files that keep what a node has found out about its data, until the directory is emptied.

use std::fs::{self, File};
use std::io::Write as _;

use super::{DataDir, DataDirError, failed, sync_dir};

/// Something that is wrong with the data of a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// A file cannot be read.
    Damaged,
    /// The log lacks entries that the node has acknowledged, although it can be read. The node must not vote with it.
    LogLost,
    /// A replica has computed another result than its leader.
    Differs,
}

impl Mark {
    pub(super) const ALL: [Mark; 3] = [Mark::Damaged, Mark::LogLost, Mark::Differs];

    pub(super) const fn file(self) -> &'static str {
        match self {
            Mark::Damaged => "damaged",
            Mark::LogLost => "log-lost",
            Mark::Differs => "differs",
        }
    }
}

impl DataDir {
    /// Marks the directory, durably. `cause` is for people, and a crash or a full disk may lose it.
    pub fn mark(&self, mark: Mark, cause: &str) -> Result<(), DataDirError> {
        let path = self.path.join(mark.file());
        let write = || {
            let mut file = File::create(&path)?;
            let _ = file.write_all(cause.as_bytes());
            file.sync_all()
        };
        write().map_err(failed("write", &path))?;
        sync_dir(&self.path)
    }

    /// The cause of a mark, which is never empty; `None` if the directory does not have it.
    pub fn marked(&self, mark: Mark) -> Option<String> {
        let cause = fs::read(self.path.join(mark.file())).ok()?;
        let cause = String::from_utf8_lossy(&cause).into_owned();
        Some(if cause.is_empty() { "an unknown cause".to_owned() } else { cause })
    }
}
