//! Implements `XDELEX`, `XACKDEL`, and the trims that depend on consumer groups or have a small
//! limit.

use std::collections::BTreeSet;

use bytes::Bytes;
use flin_data::operation::{
    ConsumerGroupWrite, ENTRIES_MAX, EntryId, PREPARE_BYTES_MAX, Refusal, Reply, StreamGroup,
    StreamRead, StreamWrite, Trim, TrimStrategy, Write,
};
use flin_data::transaction::Abort;
use flin_resp::Value;
use flin_storage::ids::FeatureLevel;

use super::arguments::ids;
use crate::arguments::item_count;
use crate::errors::{SYNTAX, static_error};
use crate::redis::steps::rename_events;
use crate::{Args, HandlerStop, Result, Tx};

/// The per-id reply codes of `XDELEX` and `XACKDEL`.
const ABSENT: i64 = -1;
const DELETED: i64 = 1;
const KEPT: i64 = 2;

/// The maximum number of entries that a trim examines at a time.
const PAGE: u64 = 100;
/// The number of non-removable entries after which an approximate trim gives up. Without this
/// limit, every `XADD` would have to scan all of them.
const APPROXIMATE_TRIM_SKIP_LIMIT: usize = 100;
/// The cost of examining one entry, in steps of an executor's time slice.
const STEPS_PER_ENTRY: usize = 4;
/// The number of removed entries whose ids alone exceed what a transaction may change.
const REMOVED_IDS_MAX: usize = PREPARE_BYTES_MAX / size_of::<EntryId>();

/// The policy for deleting an entry that consumer groups still refer to.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Policy {
    /// `KEEPREF`: the entry is deleted, but stays in the pending lists.
    #[default]
    KeepPending,
    /// `DELREF`: the entry is deleted and removed from the pending lists.
    RemovePending,
    /// `ACKED`: the entry is kept until every group has read and acknowledged it.
    OnlyAcknowledged,
}

impl Policy {
    /// Consumes the next argument if it names a policy.
    pub(super) fn take(args: &mut Args) -> Option<Self> {
        let all = [
            ("keepref", Self::KeepPending),
            ("delref", Self::RemovePending),
            ("acked", Self::OnlyAcknowledged),
        ];
        all.into_iter().find_map(|(name, policy)| args.flag(name).then_some(policy))
    }
}

pub(super) fn xdelex(tx: &mut Tx, args: &mut Args) -> Result {
    delete(tx, args.value()?, None, args)
}

pub(super) fn xackdel(tx: &mut Tx, args: &mut Args) -> Result {
    delete(tx, args.value()?, Some(args.value()?), args)
}

/// Implements `XDELEX` and `XACKDEL`. If a `group` is given, only the entries that are pending in
/// that group are acknowledged and deleted.
fn delete(tx: &mut Tx, key: &Bytes, group: Option<&Bytes>, args: &mut Args) -> Result {
    let (policy, ids) = policy_and_ids(args)?;

    tx.begin()?;
    let mut stream = Stream::open(tx, key, policy)?;
    let mut replies = Vec::new();
    let mut deleted = BTreeSet::new();
    for id in ids {
        replies.push(Value::Integer(match group {
            Some(group) if !stream.acknowledge(group, vec![id])? => ABSENT,
            _ if stream.is_unread(id) || !stream.protected(id, id)?.is_empty() => KEPT,
            _ if (deleted.insert(id) && stream.has(id)?) || group.is_some() => DELETED,
            _ => ABSENT,
        }));
    }

    let deleted: Vec<_> = deleted.into_iter().collect();
    stream.remove_pending(&deleted)?;
    stream.delete(deleted)?;
    Ok(Value::Array(replies))
}

/// Parses `[KEEPREF|DELREF|ACKED] IDS count id [id ...]`.
fn policy_and_ids(args: &mut Args) -> Result<(Policy, Vec<EntryId>), Value> {
    const INVALID_ID_COUNT: Value = static_error("ERR Number of IDs must be a positive integer");
    const TOO_FEW: Value =
        static_error("ERR The `numids` parameter must match the number of arguments");

    let mut policy = None;
    let mut listed = None;
    while !args.rest().is_empty() {
        if args.flag("ids") {
            let count = item_count(args.value()?).ok_or(INVALID_ID_COUNT)?;
            listed = Some(args.values(count).ok_or(TOO_FEW)?);
        } else if policy.replace(Policy::take(args).ok_or(SYNTAX)?).is_some() {
            return Err(SYNTAX);
        }
    }
    Ok((policy.unwrap_or_default(), ids(listed.ok_or(SYNTAX)?)?))
}

/// Returns whether the trim needs a transaction instead of a single trim operation. The operation
/// ignores consumer groups, and rounds a small limit down to zero.
pub(super) fn needs_transaction(trim: &Trim, policy: Policy) -> bool {
    let is_rounded = trim.roughly && matches!(trim.keep, TrimStrategy::Length(_));
    policy != Policy::KeepPending
        || (is_rounded && (1..Trim::APPROXIMATE_STEP).contains(&trim.most))
}

/// Trims the stream at `key` and returns the number of entries that were removed.
pub(super) fn trim(tx: &mut Tx, key: &Bytes, trim: Trim, policy: Policy) -> Result {
    let length = tx.read_stream(key, StreamRead::Length)?;
    let length = length.to_integer().unwrap_or(0).cast_unsigned();
    let (excess, end) = match trim.keep {
        TrimStrategy::Length(kept) => {
            let step = if trim.roughly { Trim::APPROXIMATE_STEP } else { 1 };
            (length.saturating_sub(kept) / step * step, EntryId::MAX)
        }
        TrimStrategy::From(id) => (length, id.previous().unwrap_or_default()),
    };
    let count = if trim.most == 0 { excess } else { excess.min(trim.most) };
    if count == 0 {
        return Ok(Value::Integer(0));
    }

    rename_events(tx, &[(key, "xtrim")], |tx| {
        let mut stream = Stream::open(tx, key, policy)?;
        let (ids, oldest) = stream.removable(count, end, trim.roughly)?;
        stream.remove_pending(&ids)?;

        // Remove the contiguous prefix with one trim, and delete the remaining entries by id.
        if oldest > 0 {
            let keep = TrimStrategy::Length(length - oldest as u64);
            let trim = Trim { keep, roughly: false, most: 0 };
            stream.tx.write_stream(key, StreamWrite::Trim(trim))?;
        }
        stream.delete(ids[oldest..].to_vec())?;
        Ok(Value::Integer(ids.len() as i64))
    })
}

/// A stream that entries are being removed from.
struct Stream<'s, 'a, 't> {
    tx: &'s mut Tx<'a, 't>,
    key: &'s Bytes,
    policy: Policy,
    /// The name and last delivered id of each consumer group. The list is only loaded if the policy
    /// needs it.
    groups: Vec<(Bytes, EntryId)>,
}

impl<'s, 'a, 't> Stream<'s, 'a, 't> {
    fn open(tx: &'s mut Tx<'a, 't>, key: &'s Bytes, policy: Policy) -> Result<Self> {
        let mut stream = Stream { tx, key, policy, groups: Vec::new() };
        if policy != Policy::KeepPending {
            for row in stream.rows(StreamRead::Groups)? {
                if let Ok(StreamGroup { name, last_id, .. }) = row.parse() {
                    stream.groups.push((name, last_id));
                }
            }
        }
        Ok(stream)
    }

    /// Returns the first `count` removable entries up to `end`, and how many of them come before
    /// the first entry that has to be kept.
    fn removable(
        &mut self,
        count: u64,
        end: EntryId,
        roughly: bool,
    ) -> Result<(Vec<EntryId>, usize)> {
        let mut ids = Vec::new();
        let mut oldest = 0;
        let mut examined = 0;
        let mut after = EntryId::default();

        // Below feature level 6, the trim operation could not remove more entries.
        let is_limited = self.tx.environment()?.feature_level() < FeatureLevel::SIXTH;
        let examined_max = if is_limited { ENTRIES_MAX as usize } else { usize::MAX };

        while (ids.len() as u64) < count && examined < examined_max {
            if ids.len() > REMOVED_IDS_MAX {
                return Err(Abort::TooLarge.into());
            }

            // Start with small pages, so that trimming a single entry reads little data.
            let page = PAGE.min(examined as u64 + 1);
            let mut page =
                self.ids(StreamRead::After { id: after, count: page as u32, with_keys: false })?;
            page.retain(|id| *id <= end && !self.is_unread(*id));
            page.truncate(examined_max - examined);
            let (Some(&first), Some(&last)) = (page.first(), page.last()) else { break };

            self.tx.transaction()?.spend(page.len() * STEPS_PER_ENTRY)?;
            let protected = self.protected(first, last)?;
            for id in page {
                if (ids.len() as u64) < count && !protected.contains(&id) {
                    oldest += usize::from(oldest == examined);
                    ids.push(id);
                }
                examined += 1;
            }

            if roughly && examined - ids.len() >= APPROXIMATE_TRIM_SKIP_LIMIT {
                break;
            }
            after = last;
        }
        Ok((ids, oldest))
    }

    /// Returns whether the entry has to be kept because a consumer group has not read it yet.
    fn is_unread(&self, id: EntryId) -> bool {
        self.policy == Policy::OnlyAcknowledged && self.groups.iter().any(|(_, last)| *last < id)
    }

    /// Returns the entries in a range that have to be kept because they are pending.
    fn protected(&mut self, from: EntryId, to: EntryId) -> Result<BTreeSet<EntryId>> {
        let mut ids = BTreeSet::new();
        if self.policy == Policy::OnlyAcknowledged {
            for (group, _) in self.groups.clone() {
                let consumer = None;
                let count = u32::MAX;
                ids.extend(self.ids(StreamRead::PendingRange {
                    group,
                    consumer,
                    from,
                    to,
                    count,
                    idle_ms: 0,
                })?);
            }
        }
        Ok(ids)
    }

    fn remove_pending(&mut self, ids: &[EntryId]) -> Result<()> {
        if self.policy == Policy::RemovePending && !ids.is_empty() {
            for (group, _) in self.groups.clone() {
                self.acknowledge(&group, ids.to_vec())?;
            }
        }
        Ok(())
    }

    /// Acknowledges `ids` in `group`, and returns whether any of them was pending.
    fn acknowledge(&mut self, group: &Bytes, ids: Vec<EntryId>) -> Result<bool> {
        let write = ConsumerGroupWrite::Acknowledge { ids };
        Ok(self.tx.write_group(self.key, group, write)? != Reply::Int(0))
    }

    fn delete(&mut self, ids: Vec<EntryId>) -> Result<()> {
        if !ids.is_empty() {
            let write = Write::Stream { key: self.key.clone(), write: StreamWrite::Delete { ids } };
            self.tx.write_or_roll_back(write)?;
        }
        Ok(())
    }

    fn has(&mut self, id: EntryId) -> Result<bool> {
        let read = StreamRead::Range {
            from: id,
            to: id,
            count: Some(1),
            reversed: false,
            with_keys: false,
        };
        Ok(!self.rows(read)?.is_empty())
    }

    /// Executes `read` and returns the id at the start of each row in its reply.
    fn ids(&mut self, read: StreamRead) -> Result<Vec<EntryId>> {
        let id = |row: Reply| match row.into_array().ok()?.first()? {
            Reply::Bytes(id) => EntryId::parse(id, 0).ok(),
            _ => None,
        };
        Ok(self.rows(read)?.into_iter().filter_map(id).collect())
    }

    fn rows(&mut self, read: StreamRead) -> Result<Vec<Reply>> {
        match self.tx.read_stream(self.key, read) {
            Err(HandlerStop::Refused(Refusal::NoSuchKey)) => Ok(Vec::new()),
            reply => Ok(reply?.into_array().unwrap_or_default()),
        }
    }
}
