//! Serves reads of sorted sets.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::arena::Arena;
use crate::collection::Elements;
use crate::collection::page::PageBuilder;
use crate::glob;
use crate::keys::hash_of;
use crate::limits::{PAGE_BYTES_MAX, REPLY_BYTES_MAX, SCAN_COUNT_MAX};
use crate::read::collection::StoredCollection;
use crate::refusal::Refusal;
use crate::reply::{KeyPage, Reply};
use crate::sorted_set::layout::{Entry, MemberKey, SCORE_BYTES, corruption_error, index_start};
use crate::sorted_set::operation::SortedSetRead;
use crate::sorted_set::set::{Member, SortedSet};
use flin_storage::engine::Result;
use flin_storage::merge::Direction;

/// The maximum size of a set for which a scan reads the tree instead of the index. The index may
/// contain any number of tombstones between the members.
const SCANNED_TREE_MEMBERS_MAX: u64 = 512;

/// The maximum size of a set that a scan returns in a single page, unless its members are long.
/// Applications rely on this Redis behaviour.
const ONE_PAGE_MEMBERS_MAX: u64 = 128;

type Set<'a> = SortedSet<StoredCollection<'a>>;

pub(crate) fn read(collection: StoredCollection<'_>, read: &SortedSetRead) -> Result<Reply> {
    let set = SortedSet::open(collection.metadata.clone(), collection)?;
    match read {
        SortedSetRead::Count { range } => {
            set.ranks(range).map(|ranks| Reply::from_count(ranks.end - ranks.start))
        }
        SortedSetRead::Scores { members } => {
            let score =
                |member| Ok(set.score(&Member::new(member))?.map_or(Reply::Nil, Reply::from));
            members.iter().map(score).collect::<Result<_>>().map(Reply::Array)
        }
        SortedSetRead::Rank { member, direction } => rank(&set, &Member::new(member), *direction),
        SortedSetRead::Range { range, direction, offset, limit } => {
            members_at(&set, [window(set.ranks(range)?, *direction, *offset, *limit)], *direction)
        }
        SortedSetRead::Random { count, seed } => random(&set, *count, *seed),
        SortedSetRead::Scan { position, count, pattern } => {
            scan(&set, *position, *count, pattern.as_deref())
        }
    }
}

/// Returns the subrange of `ranks` that skips `offset` ranks in `direction` and contains at most
/// `limit` ranks.
pub(super) fn window(
    ranks: Range<u64>,
    direction: Direction,
    offset: u64,
    limit: u64,
) -> Range<u64> {
    let count = ranks.end - ranks.start;
    let near = offset.min(count);
    let far = offset.saturating_add(limit).min(count);
    match direction {
        Direction::Ascending => ranks.start + near..ranks.start + far,
        Direction::Descending => ranks.end - far..ranks.end - near,
    }
}

/// Returns the scored members in the given `ranges` of ranks, or an error reply if the result is
/// too large.
pub(super) fn members_at(
    set: &SortedSet<impl Elements>,
    ranges: impl IntoIterator<Item = Range<u64>>,
    direction: Direction,
) -> Result<Reply> {
    let mut replies = Vec::new();
    let mut arena = Arena::default();
    let mut bytes = 0;
    for ranks in ranges {
        set.tree.visit(ranks, direction, &mut |entry| {
            bytes += entry.key.member_bytes() + SCORE_BYTES;
            if bytes > REPLY_BYTES_MAX {
                return Ok(ControlFlow::Break(()));
            }
            replies.extend([Reply::Bytes(set.member(entry.key, &mut arena)?), entry.score.into()]);
            Ok(ControlFlow::Continue(()))
        })?;
        if bytes > REPLY_BYTES_MAX {
            return Ok(Refusal::ReplyTooLarge.into());
        }
    }
    Ok(Reply::Array(replies))
}

fn rank(set: &Set<'_>, member: &Member<'_>, direction: Direction) -> Result<Reply> {
    let Some(score) = set.score(member)? else { return Ok(Reply::Nil) };
    let rank = set.rank(member, score)?;
    let rank = match direction {
        Direction::Ascending => rank,
        Direction::Descending => set.tree.count().saturating_sub(rank + 1),
    };
    Ok(Reply::Array(vec![Reply::from_count(rank), score.into()]))
}

fn random(set: &Set<'_>, count: i64, seed: u64) -> Result<Reply> {
    let size = set.tree.count();
    let draws = count.unsigned_abs();
    let may_repeat = count < 0;
    if size == 0 || (!may_repeat && draws >= size) {
        return members_at(set, std::iter::once(0..size), Direction::Descending);
    }

    if may_repeat && draws > u64::from(SCAN_COUNT_MAX) {
        return Ok(Refusal::ReplyTooLarge.into());
    }

    // Run a Fisher-Yates shuffle over all ranks, storing only the ranks that have moved.
    let mut moved = BTreeMap::new();
    let ranks = (0..draws).map(|draw| {
        let random = xxh3_64_with_seed(&draw.to_be_bytes(), seed);
        if may_repeat {
            return random % size;
        }
        let place = draw + random % (size - draw);
        let first = moved.get(&draw).copied().unwrap_or(draw);
        moved.insert(place, first).unwrap_or(place)
    });
    members_at(set, ranks.map(|rank| rank..rank + 1), Direction::Ascending)
}

fn scan(set: &Set<'_>, position: u64, count: u32, pattern: Option<&[u8]>) -> Result<Reply> {
    let page = page_of_entries(set, position, count)?;
    let mut found = Vec::new();
    let mut arena = Arena::default();
    let mut bytes = 0;
    for entry in &page.keys {
        let entry = Entry::parse(entry).ok_or_else(corruption_error)?;
        let member = set.member(entry.key, &mut arena)?;
        if pattern.is_none_or(|pattern| glob::matches(pattern, &member)) {
            bytes += member.len();
            found.extend([Reply::Bytes(member), entry.score.into()]);
        }
        if bytes > REPLY_BYTES_MAX {
            return Ok(Refusal::ReplyTooLarge.into());
        }
    }
    Ok(Reply::Array(vec![Reply::from_count(page.next.unwrap_or(0)), Reply::Array(found)]))
}

/// Returns a page of the index as encoded entries. For a small set, returns all entries in sorted
/// order instead.
fn page_of_entries(set: &Set<'_>, position: u64, count: u32) -> Result<KeyPage> {
    let Some(mut page) = PageBuilder::new(position, count) else { return Ok(KeyPage::default()) };
    if set.tree.count() <= ONE_PAGE_MEMBERS_MAX || set.tree.inline_leaf().is_some() {
        let mut all = KeyPage::default();
        let mut bytes = 0;
        set.tree.visit(0..set.tree.count(), Direction::Ascending, &mut |entry| {
            bytes += entry.key.member_bytes();
            all.keys.push(Bytes::copy_from_slice(&entry.encode()));
            Ok(ControlFlow::Continue(()))
        })?;
        if bytes <= PAGE_BYTES_MAX || set.tree.inline_leaf().is_some() {
            return Ok(all);
        }
    }

    let mut add = |hash, entry: Entry<'_>| {
        page.examine(hash)?;
        page.add_bytes(entry.key.member_bytes());
        page.push(&entry.encode());
        ControlFlow::Continue(())
    };
    if set.tree.count() <= SCANNED_TREE_MEMBERS_MAX {
        visit_tree_by_hash(set, position, &mut add)?;
    } else {
        visit_index(set, position, &mut add)?;
    }
    Ok(page.finish())
}

type VisitByHash<'a> = &'a mut dyn FnMut(u64, Entry<'_>) -> ControlFlow<()>;

/// Visits the entries whose hash is at least `position`, in hash order.
fn visit_index(set: &Set<'_>, position: u64, visit: VisitByHash<'_>) -> Result<()> {
    let mut result = Ok(());
    set.tree.elements.visit(&index_start(position), &mut |element, value| {
        let Some((hash, entry)) = Entry::parse_index(element, value) else {
            result = Err(corruption_error());
            return ControlFlow::Break(());
        };
        visit(hash, entry)
    })?;
    result
}

/// Like [`visit_index`], but reads the whole tree instead of the index.
fn visit_tree_by_hash(set: &Set<'_>, position: u64, visit: VisitByHash<'_>) -> Result<()> {
    let mut found = Vec::new();
    set.tree.visit(0..set.tree.count(), Direction::Ascending, &mut |Entry { score, key }| {
        let hash = hash_of(key.0);
        found.extend((hash >= position).then(|| (hash, key.0.to_vec(), score)));
        Ok(ControlFlow::Continue(()))
    })?;
    found.sort_unstable();
    let _ = found.iter().try_for_each(|(hash, key, score)| {
        visit(*hash, Entry { score: *score, key: MemberKey(key) })
    });
    Ok(())
}
