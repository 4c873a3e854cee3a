//! Keeps this node's most recent denials for `ACL LOG`.

use std::collections::VecDeque;
use std::sync::Mutex;

use flin_commands::acl::User;
use flin_storage::mutex::lock;

use super::audit::Client;

const ENTRIES_MAX: usize = 128;
/// The time window within which identical denials are merged into one entry, as in Redis.
const MERGE_WINDOW_MS: i64 = 60_000;

/// The context in which a client sent a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestContext {
    TopLevel,
    Multi,
    Script,
}

/// A denied login or request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    /// The reason for the denial: `auth`, `command`, `key` or `channel`.
    pub(crate) reason: &'static str,
    pub(crate) context: RequestContext,
    pub(crate) object: String,
    pub(crate) user: String,
}

/// A log entry that groups identical denials.
#[derive(Clone, Debug)]
pub(crate) struct LoggedRefusal {
    pub(crate) refusal: Refusal,
    pub(crate) id: i64,
    pub(crate) count: i64,
    /// The client of the most recent denial.
    pub(crate) client: Client,
    pub(crate) first_ms: i64,
    pub(crate) last_ms: i64,
}

/// A bounded list of denials.
#[derive(Debug, Default)]
pub(crate) struct RefusalLog(Mutex<Entries>);

#[derive(Debug, Default)]
struct Entries {
    latest_first: VecDeque<LoggedRefusal>,
    next_id: i64,
}

impl RefusalLog {
    pub(super) fn record(&self, refusal: Refusal, client: Client) {
        let now_ms = jiff::Timestamp::now().as_millisecond();
        let Entries { latest_first, next_id } = &mut *lock(&self.0);

        let is_same = |entry: &LoggedRefusal| {
            entry.refusal == refusal && now_ms - entry.last_ms < MERGE_WINDOW_MS
        };
        let earlier = latest_first.iter().position(is_same).and_then(|at| latest_first.remove(at));
        let (id, count, first_ms) = earlier
            .map_or((*next_id, 1, now_ms), |entry| (entry.id, entry.count + 1, entry.first_ms));
        *next_id = (id + 1).max(*next_id);

        latest_first.push_front(LoggedRefusal {
            refusal,
            id,
            count,
            client,
            first_ms,
            last_ms: now_ms,
        });
        latest_first.truncate(ENTRIES_MAX);
    }

    /// Returns up to `count` of the latest entries that `reader` may see. Key and channel names are
    /// truncated and sanitized in this log, so they cannot be matched against the reader's
    /// patterns. Such entries are only shown to a reader who may see all keys or all channels.
    pub(crate) fn latest(&self, reader: &User, count: usize) -> Vec<LoggedRefusal> {
        let is_visible = |entry: &&LoggedRefusal| match entry.refusal.reason {
            "key" => reader.sees_all_under(b""),
            "channel" => reader.sees_all_channels(),
            _ => true,
        };
        lock(&self.0).latest_first.iter().filter(is_visible).take(count).cloned().collect()
    }

    pub(crate) fn clear(&self) {
        lock(&self.0).latest_first.clear();
    }
}
