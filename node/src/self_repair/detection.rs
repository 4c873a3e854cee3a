//! Which errors say that files are damaged. A full disk, a bug or data of a newer version are no reason to give the data up.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::iter::successors;

use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::{Fatal, HostError};
use flin_replica::Error as ReplicaError;
use flin_storage::engine::EngineError;
use flin_storage::log::LogError;
use tracing::error;

use crate::error_chain::error_chain;

/// RocksDB tells the cause of an error only in its text. Each of these pairs is in that of one kind of damage.
const WORDS_OF_ROCKSDB: [[&str; 2]; 3] = [
    ["Corruption", ": "],
    ["While pread", "Input/output error"],
    ["While open a file for random read", "No such file or directory"],
];

/// Whether `error` or one of its causes is damage.
pub(crate) fn is_damage(error: &(dyn Error + 'static)) -> bool {
    successors(Some(error), |error| (*error).source()).any(|error| {
        matches!(error.downcast_ref(), Some(LogError::Corrupt { .. }))
            || matches!(error.downcast_ref(), Some(Fatal::LostLog { .. }))
            || matches!(error.downcast_ref(), Some(HostError::StateMissing { .. }))
            || error.downcast_ref().is_some_and(is_damaged_replica)
            || error.downcast_ref().is_some_and(is_damaged_engine)
    })
}

/// Reports `error` to the cluster if it is damage, and returns whether it is.
pub(crate) fn note_damage(cluster_view: &ClusterView, error: &(dyn Error + 'static)) -> bool {
    let is_damage = is_damage(error);
    if is_damage && cluster_view.defects.own().damage.is_empty() {
        let cause = error_chain(error);
        error!(cause, "a file is damaged: giving all leaderships away until the node is repaired");
        cluster_view.defects.note_damage(&cause);
    }
    is_damage
}

fn is_damaged_replica(error: &ReplicaError) -> bool {
    match error {
        ReplicaError::StateBehindLog { .. } | ReplicaError::LogBehindState { .. } => true,
        ReplicaError::Log { source, .. } => is_damage(&**source),
        _ => false,
    }
}

fn is_damaged_engine(error: &EngineError) -> bool {
    let (kind, text) = (error.source.downcast_ref().map(io::Error::kind), error_chain(error));
    kind == Some(ErrorKind::InvalidData)
        || WORDS_OF_ROCKSDB.iter().any(|words| words.iter().all(|word| text.contains(word)))
}

#[cfg(test)]
mod tests {
    use flin_storage::ids::GroupId;

    use super::*;

    #[test]
    fn only_unreadable_files_are_damage() {
        let of_engine =
            |why: &str| is_damage(&Fatal::from(EngineError::new("read", why.to_owned())));
        assert!(of_engine("Corruption: block checksum mismatch"));
        assert!(of_engine("IO error: While pread offset 9 len 4: 7.sst: Input/output error"));
        assert!(!of_engine("IO error: While appending to file: 7.sst: No space left on device"));
        assert!(!of_engine("IO error: While open a file for random read: Too many open files"));
        assert!(!of_engine("IO error: While fdatasync: 7.sst: Input/output error"));

        let of_log = |error: LogError| {
            let (group, source) = (GroupId(1), error.into());
            is_damage(&Fatal::Replica { group, source: ReplicaError::Log { group, source } })
        };
        assert!(of_log(LogError::Corrupt { place: "1.log:64".into(), what: "a checksum".into() }));
        assert!(!of_log(LogError::Disk { act: "sync".into(), source: ErrorKind::Other.into() }));
    }
}
