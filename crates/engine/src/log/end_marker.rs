//! A second place that says how far the log reaches.
//!
//! The segments alone cannot tell that the newest one was deleted, or replaced by an older copy. So
//! the name of an empty file has a position that was durable: `synced-<sequence>-<offset>`.
//! Persisted: keep stable.
//!
//! The marker may be behind the log, and is never ahead. So it needs no sync, a failure to move it
//! is harmless, and so is a version that ignores it.

use std::path::Path;
use std::sync::Mutex;

use flin_storage::disk::Disk;
use flin_storage::mutex::lock;

/// The end of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub sequence: u64,
    pub offset: u32,
}

impl Position {
    fn name(self) -> String {
        format!("synced-{}-{}", self.sequence, self.offset)
    }

    fn of_name(name: &str) -> Option<Position> {
        let (sequence, offset) = name.strip_prefix("synced-")?.split_once('-')?;
        Some(Position { sequence: sequence.parse().ok()?, offset: offset.parse().ok()? })
    }
}

/// The marker of a log, if it has one yet.
#[derive(Debug)]
pub(super) struct EndMarker(Mutex<Option<Position>>);

impl EndMarker {
    /// The furthest one among the `names` of a directory.
    pub fn find(names: &[String]) -> Self {
        EndMarker(Mutex::new(names.iter().filter_map(|name| Position::of_name(name)).max()))
    }

    pub fn position(&self) -> Option<Position> {
        *lock(&self.0)
    }

    /// Moves it forward to a position that is durable, in a segment whose name is durable.
    pub fn advance(&self, disk: &impl Disk, dir: &Path, to: Position) {
        let mut position = lock(&self.0);
        if *position >= Some(to) {
            return;
        }
        let path = dir.join(to.name());
        let is_renamed =
            position.is_some_and(|from| disk.rename(&dir.join(from.name()), &path).is_ok());
        if is_renamed || disk.create(&path).is_ok() {
            *position = Some(to);
        }
    }
}
