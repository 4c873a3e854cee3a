//! A marker outside the segments that records where the log ends.
//!
//! The segments alone cannot reveal that the newest segment was deleted or replaced by an older
//! copy. The log therefore records a durable position in the name of an empty file:
//! `synced-<sequence>-<offset>`. The name format is persisted and must stay stable.
//!
//! The marker may lag behind the log, but is never ahead of it. It therefore needs no sync, a
//! failure to advance it is harmless, and a version of Flin that ignores it does no harm either.

use std::path::Path;
use std::sync::Mutex;

use flin_storage::disk::Disk;
use flin_storage::mutex::lock;

/// The position in the log at which a record ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub sequence: u64,
    pub offset: u32,
}

impl Position {
    fn name(self) -> String {
        format!("synced-{}-{}", self.sequence, self.offset)
    }

    fn from_file_name(name: &str) -> Option<Position> {
        let (sequence, offset) = name.strip_prefix("synced-")?.split_once('-')?;
        Some(Position { sequence: sequence.parse().ok()?, offset: offset.parse().ok()? })
    }
}

/// The log's end marker, which is `None` until the marker file has been created.
#[derive(Debug)]
pub(super) struct EndMarker(Mutex<Option<Position>>);

impl EndMarker {
    /// Finds the furthest marker among a directory's file `names`.
    pub fn find(names: &[String]) -> Self {
        EndMarker(Mutex::new(names.iter().filter_map(|name| Position::from_file_name(name)).max()))
    }

    pub fn position(&self) -> Option<Position> {
        *lock(&self.0)
    }

    /// Advances the marker to `to`. Both that position and its segment's directory entry must be
    /// durable.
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
