//! XDELEX, XACKDEL, and the trims that depend on consumer groups or have a small limit.

use std::collections::BTreeSet;

use bytes::Bytes;
use flin_data::operation::{
    ConsumerGroupWrite, ENTRIES_MAX, EntryId, Refusal, Reply, StreamGroup, StreamRead, StreamWrite,
    Trim, TrimStrategy, Write,
};
use flin_resp::Value;

use super::arguments::ids;
use crate::arguments::item_count;
use crate::errors::{SYNTAX, constant};
use crate::redis::steps::rename_events;
use crate::{Args, Result, Stop, Tx};

/// The replies of XDELEX and XACKDEL for one id.
const ABSENT: i64 = -1;
const DELETED: i64 = 1;
const KEPT: i64 = 2;

/// How many entries a trim examines at a time.
const PAGE: u64 = 100;
/// A rough trim ends once it has passed so many entries that stay: XADD would go through them each
/// time.
const SKIPPED_ROUGHLY_MAX: usize = 100;
/// What an examined entry counts in the time slice of an executor.
const STEPS_PER_ENTRY: usize = 4;

/// What becomes of an entry that consumer groups refer to.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Policy {
    /// KEEPREF: it is deleted, and stays pending.
    #[default]
    KeepPending,
    /// DELREF: it is deleted, and is no longer pending.
    RemovePending,
    /// ACKED: it stays until every group has read and acknowledged it.
    OnlyAcknowledged,
}

impl Policy {
    /// Takes the next argument if it names a policy.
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

/// With a `group`, only the entries that are pending in it are acknowledged and deleted.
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

/// `[KEEPREF|DELREF|ACKED] IDS count id [id ...]`
fn policy_and_ids(args: &mut Args) -> Result<(Policy, Vec<EntryId>), Value> {
    const NO_COUNT: Value = constant("ERR Number of IDs must be a positive integer");
    const TOO_FEW: Value =
        constant("ERR The `numids` parameter must match the number of arguments");
    let mut policy = None;
    let mut listed = None;
    while !args.rest().is_empty() {
        if args.flag("ids") {
            let count = item_count(args.value()?).ok_or(NO_COUNT)?;
            listed = Some(args.values(count).ok_or(TOO_FEW)?);
        } else if policy.replace(Policy::take(args).ok_or(SYNTAX)?).is_some() {
            return Err(SYNTAX);
        }
    }
    Ok((policy.unwrap_or_default(), ids(listed.ok_or(SYNTAX)?)?))
}

/// Whether the operation alone does not do it: that knows no groups, and rounds a small limit down
/// to nothing.
pub(super) fn needs_transaction(trim: &Trim, policy: Policy) -> bool {
    let is_rounded = trim.roughly && matches!(trim.keep, TrimStrategy::Length(_));
    policy != Policy::KeepPending || (is_rounded && (1..Trim::ROUGH_STEP).contains(&trim.most))
}

/// Trims the stream at `key`, and returns how many entries it has removed.
pub(super) fn trim(tx: &mut Tx, key: &Bytes, trim: Trim, policy: Policy) -> Result {
    let length = tx.read_stream(key, StreamRead::Length)?;
    let length = length.to_integer().unwrap_or(0).cast_unsigned();
    let (excess, end) = match trim.keep {
        TrimStrategy::Length(kept) => {
            let step = if trim.roughly { Trim::ROUGH_STEP } else { 1 };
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
        if oldest > 0 {
            let keep = TrimStrategy::Length(length - oldest as u64);
            let trim = Trim { keep, roughly: false, most: 0 };
            stream.tx.write_stream(key, StreamWrite::Trim(trim))?;
        }
        stream.delete(ids[oldest..].to_vec())?;
        Ok(Value::Integer(ids.len() as i64))
    })
}

/// A stream from which entries are removed.
struct Stream<'s, 'a, 't> {
    tx: &'s mut Tx<'a, 't>,
    key: &'s Bytes,
    policy: Policy,
    /// The name and the last delivered id of each group, if the policy needs them.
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

    /// The first `count` entries up to `end` that may be removed, and how many of them precede all
    /// entries that stay.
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
        while (ids.len() as u64) < count && examined < ENTRIES_MAX as usize {
            // Pages grow, so that a trim of one entry reads little.
            let page = PAGE.min(examined as u64 + 1);
            let mut page = self.ids(StreamRead::After { id: after, count: page as u32 })?;
            page.retain(|id| *id <= end && !self.is_unread(*id));
            page.truncate(ENTRIES_MAX as usize - examined);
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
            if roughly && examined - ids.len() >= SKIPPED_ROUGHLY_MAX {
                break;
            }
            after = last;
        }
        Ok((ids, oldest))
    }

    /// Whether the entry stays because a group has yet to read it.
    fn is_unread(&self, id: EntryId) -> bool {
        self.policy == Policy::OnlyAcknowledged && self.groups.iter().any(|(_, last)| *last < id)
    }

    /// The entries of a range that stay because they are pending.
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

    /// Returns whether one of them was pending.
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
        let read = StreamRead::Range { from: id, to: id, count: Some(1), reversed: false };
        Ok(!self.rows(read)?.is_empty())
    }

    /// The ids with which the rows of a reply begin.
    fn ids(&mut self, read: StreamRead) -> Result<Vec<EntryId>> {
        let id = |row: Reply| match row.into_array().ok()?.first()? {
            Reply::Bytes(id) => EntryId::parse(id, 0).ok(),
            _ => None,
        };
        Ok(self.rows(read)?.into_iter().filter_map(id).collect())
    }

    fn rows(&mut self, read: StreamRead) -> Result<Vec<Reply>> {
        match self.tx.read_stream(self.key, read) {
            Err(Stop::Refused(Refusal::NoSuchKey)) => Ok(Vec::new()),
            reply => Ok(reply?.into_array().unwrap_or_default()),
        }
    }
}
