//! Distinguishes corruption from other errors. Only corruption justifies discarding a node's data.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::iter::successors;

use flin_groups::{Fatal, HostError};
use flin_replica::Error as ReplicaError;
use flin_storage::engine::EngineError;
use flin_storage::log::LogError;
use flin_storage::mutant::{Bug, is_active};

// RocksDB only reports the cause of an error in the message text.
const CORRUPTION: &str = "Corruption: ";
const IO_ERROR: &str = "IO error";
const MISSING_FILE: [&str; 2] = ["While open a file for random read", "No such file or directory"];

/// The messages of I/O errors that persist until an administrator intervenes. The node reports
/// these errors and exits.
const PERSISTENT_ERRORS: [&str; 7] = [
    "No space left on device",
    "Disk quota exceeded",
    "Permission denied",
    "Operation not permitted",
    "Read-only file system",
    "Not a directory",
    "File exists",
];

/// The kind of problem with a node's files that an error indicates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A checksum does not match, a file is missing, or files contradict each other.
    Corruption,
    /// An I/O error that may be temporary, for example because a network disk is unreachable.
    Transient,
}

impl Fault {
    /// Classifies `error`. Returns `None` for a full disk, a bug, or data that was written by a
    /// newer version.
    pub fn of(error: &(dyn Error + 'static)) -> Option<Fault> {
        let causes = || successors(Some(error), |error| (*error).source());
        let text = causes().map(ToString::to_string).collect::<Vec<_>>().join(": ");
        if is_active(Bug::TakeErrorsForCorruption) {
            return Some(Fault::Corruption);
        }
        if PERSISTENT_ERRORS.iter().any(|message| text.contains(message)) {
            return None;
        }

        // RocksDB reports some I/O errors as corruption when it opens its files.
        let is_missing_file = MISSING_FILE.iter().all(|words| text.contains(words));
        let is_os_error = |cause: &(dyn Error + 'static)| {
            cause.downcast_ref::<io::Error>().is_some_and(|error| error.raw_os_error().is_some())
        };
        if causes().any(is_os_error) || (text.contains(IO_ERROR) && !is_missing_file) {
            return Some(Fault::Transient);
        }

        let is_corrupt =
            is_missing_file || text.contains(CORRUPTION) || causes().any(is_corruption);
        is_corrupt.then_some(Fault::Corruption)
    }
}

fn is_corruption(error: &(dyn Error + 'static)) -> bool {
    let engine_cause =
        error.downcast_ref().and_then(|error: &EngineError| error.source.downcast_ref());

    matches!(error.downcast_ref(), Some(LogError::Corrupt { .. }))
        || matches!(error.downcast_ref(), Some(Fatal::LostLog { .. } | Fatal::LostPartition { .. }))
        || matches!(error.downcast_ref(), Some(HostError::StateMissing { .. }))
        || matches!(
            error.downcast_ref(),
            Some(ReplicaError::StateBehindLog { .. } | ReplicaError::LogBehindState { .. })
        )
        || matches!(
            error.downcast_ref(),
            Some(ReplicaError::Log { source, .. }) if is_corruption(&**source)
        )
        || engine_cause.map(io::Error::kind) == Some(ErrorKind::InvalidData)
}

#[cfg(test)]
mod tests {
    use flin_storage::ids::GroupId;

    use super::*;

    const EIO: i32 = 5;
    const ENFILE: i32 = 23;
    const ENOSPC: i32 = 28;

    #[test]
    fn io_errors_of_rocksdb_are_never_corruption() {
        use Fault::{Corruption, Transient};
        let missing =
            "IO error: No such file or directory: While open a file for random read: 7.sst";
        for (text, fault) in [
            ("Corruption: block checksum mismatch", Some(Corruption)),
            (missing, Some(Corruption)),
            ("IO error: While pread offset 9 len 4: 7.sst: Input/output error", Some(Transient)),
            ("Corruption: IO error: While pread: 7.sst: Input/output error", Some(Transient)),
            ("IO error: While open a file for random read: Too many open files", Some(Transient)),
            ("IO error: While fdatasync: 7.sst: Input/output error", Some(Transient)),
            ("IO error: While appending to file: 7.sst: No space left on device", None),
            ("Corruption: IO error: While open a file: 7.sst: Permission denied", None),
            ("Invalid argument: an unknown option", None),
        ] {
            let error = Fatal::from(EngineError::new("read", text.to_owned()));
            assert_eq!(Fault::of(&error), fault, "{text}");
        }
    }

    #[test]
    fn only_a_log_that_was_read_can_be_corrupt() {
        let fault = |error: LogError| {
            let group = GroupId(1);
            let source = ReplicaError::Log { group, source: error.into() };
            Fault::of(&Fatal::Replica { group, source })
        };
        let of_disk = |errno| {
            fault(LogError::Disk {
                act: "read".into(),
                source: io::Error::from_raw_os_error(errno),
            })
        };

        let corrupt = LogError::Corrupt { place: "1.log:64".into(), what: "a checksum".into() };
        assert_eq!(fault(corrupt), Some(Fault::Corruption));
        assert_eq!([EIO, ENFILE].map(of_disk), [Some(Fault::Transient); 2]);
        assert_eq!(of_disk(ENOSPC), None);
    }
}
