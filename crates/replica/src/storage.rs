//! The storage that raft-rs reads from, which is one group's part of the shared log.
//!
//! raft-rs panics if its storage fails. When the log fails, this storage therefore returns a
//! harmless result and records the error. The replica checks for that error before it returns any
//! output that Raft has produced since the failure.

use std::cell::RefCell;
use std::sync::{Arc, OnceLock};

use flin_storage::ids::{GroupId, LogIndex};
use flin_storage::log::{Entry, Log, LogError};
use flin_storage::membership::Configuration;
use raft::eraftpb;
use raft::{GetEntriesContext, RaftState, Storage, StorageError};

use crate::catch_up::CatchUpMessages;
use crate::convert;
use crate::message::{self, SnapshotHead};

/// The maximum size of the entries held in memory at one time while Raft scans for configuration
/// changes.
const PAGE_BYTES: u64 = 1 << 20;

/// Entries that were read for Raft.
type Page = Result<Vec<eraftpb::Entry>, LogError>;

/// An adapter that presents one group of the shared log as raft-rs storage.
pub(crate) struct GroupLog {
    pub group: GroupId,
    pub log: Arc<dyn Log>,
    /// The hard state at startup.
    pub hard_state: eraftpb::HardState,
    /// The last applied index. A snapshot taken now covers at least this index.
    pub applied: LogIndex,
    /// The configuration at `applied`.
    pub configuration: Configuration,
    /// The in-flight messages that contain old entries.
    pub catch_up: RefCell<CatchUpMessages>,
    /// The first failure of the log.
    pub failure: OnceLock<Arc<LogError>>,
}

impl GroupLog {
    /// Returns as many of the entries `low..high` as fit into `bytes_max`, but at least one.
    fn page(&self, low: u64, high: u64, bytes_max: u64) -> Page {
        let entries = self.log.entries(self.group, LogIndex(low), LogIndex(high), bytes_max)?;
        Ok(entries_that_fit(entries, bytes_max))
    }

    /// Works like `page`, but for a follower that is catching up. Returns no entries if the
    /// follower has to wait for its turn or for the disk.
    fn catch_up_page(&self, low: u64, high: u64, bytes_max: u64) -> Page {
        let mut catch_up = self.catch_up.borrow_mut();
        let Some(allowed) = catch_up.allowed_bytes() else { return Ok(Vec::new()) };

        let from = LogIndex(low);
        let to = LogIndex(high);
        let bytes_max = bytes_max.min(allowed);
        let page = entries_that_fit(
            self.log.prefetched_entries(self.group, from, to, bytes_max)?,
            bytes_max,
        );
        catch_up.sent(&page);
        Ok(page)
    }

    /// Returns the entries `low..high` without their data. Before an election, raft-rs 0.7 reads
    /// all unapplied entries in one call just to check their types (tikv/raft-rs#530). All its
    /// other reads specify a size limit.
    fn headers(&self, mut low: u64, high: u64) -> Page {
        let mut headers = Vec::new();
        while low < high {
            let page = self.page(low, high, PAGE_BYTES)?;
            low = page.last().map_or(high, |entry| entry.index + 1);
            headers
                .extend(page.into_iter().map(|entry| eraftpb::Entry { data: Vec::new(), ..entry }));
        }
        Ok(headers)
    }

    /// Records the first failure, which is the cause of all later ones.
    fn fail(&self, error: LogError) {
        let _ = self.failure.set(Arc::new(error));
    }
}

/// Converts as many entries as fit into `bytes_max`, but at least one. The limit is enforced here
/// because the log may return one entry too many, and messages have a maximum size.
fn entries_that_fit(entries: Vec<Entry>, bytes_max: u64) -> Vec<eraftpb::Entry> {
    let mut bytes = 0;
    let fits = entries.into_iter().enumerate().take_while(|(position, entry)| {
        bytes += entry.data.len() as u64;
        *position == 0 || bytes <= bytes_max
    });
    fits.map(|(_, entry)| convert::entry_to_raft(entry)).collect()
}

impl Storage for GroupLog {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard_state.clone(), convert::conf_state(&self.configuration)))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<eraftpb::Entry>> {
        // Only reads for a message to a follower can be deferred.
        let is_catch_up = context.can_async() && low <= self.applied.0;
        let entries = match max_size.into() {
            None => self.headers(low, high),
            Some(bytes_max) if is_catch_up => match self.catch_up_page(low, high, bytes_max) {
                Ok(page) if page.is_empty() => {
                    return Err(StorageError::LogTemporarilyUnavailable.into());
                }
                result => result,
            },
            Some(bytes_max) => self.page(low, high, bytes_max),
        };

        match entries {
            Ok(entries) => Ok(entries),
            Err(LogError::Compacted { .. }) => Err(StorageError::Compacted.into()),
            Err(error) => {
                self.fail(error);
                // If it gets no entries, Raft neither sends nor applies anything, and does not
                // panic.
                match context.can_async() {
                    true => Err(StorageError::LogTemporarilyUnavailable.into()),
                    false => Ok(Vec::new()),
                }
            }
        }
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        match self.log.term(self.group, LogIndex(index)) {
            Ok(term) => Ok(term.0),
            Err(LogError::Compacted { .. }) => Err(StorageError::Compacted.into()),
            Err(LogError::Unavailable { .. }) => Err(StorageError::Unavailable.into()),
            Err(error) => {
                self.fail(error);
                Ok(0)
            }
        }
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.log.first_index(self.group).0)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.log.last_index(self.group).0)
    }

    fn snapshot(&self, request_index: u64, _to: u64) -> raft::Result<eraftpb::Snapshot> {
        let unavailable = Err(StorageError::SnapshotTemporarilyUnavailable.into());
        if self.applied.0 < request_index {
            return unavailable;
        }

        // Compaction only removes entries before the last applied entry, so that entry's term is
        // known.
        match self.log.term(self.group, self.applied) {
            Ok(term) if term.0 > 0 => {
                let configuration = self.configuration.clone();
                let head = SnapshotHead { index: self.applied, term, configuration };
                Ok(message::encode_head(&head))
            }
            Ok(_) => unavailable,
            Err(error) => {
                self.fail(error);
                unavailable
            }
        }
    }
}
