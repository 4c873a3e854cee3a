//! Applies writes to sorted sets.

use bytes::Bytes;

use crate::apply::collection::Collection;
use crate::apply::context::{ApplyContext, WriteResult};
use crate::keys::Kind;
use crate::refusal::Refusal;
use crate::reply::Reply;
use crate::sorted_set::operation::{AddCondition, SortedSetWrite};
use crate::sorted_set::read::{members_at, window};
use crate::sorted_set::score::Score;
use crate::sorted_set::set::{Member, SortedSet};
use flin_storage::engine::Result;
use flin_storage::merge::Direction;

type Set<'a> = SortedSet<Collection<'a>>;

pub(crate) fn apply(
    context: &mut ApplyContext<'_>,
    key: &Bytes,
    write: SortedSetWrite,
) -> WriteResult {
    let may_rebuild = context.may_rebuild_values();
    let collection = context.collection(key, Kind::SortedSet)?.ok_or(Refusal::WrongType)?;
    let mut set = SortedSet::open(collection.metadata.clone(), collection)?;
    let reply = match write {
        SortedSetWrite::Add { members, condition } => add(&mut set, &members, condition)?,
        SortedSetWrite::Increment { member, by, condition } => {
            increment(&mut set, &Member::new(&member), by, condition)?
        }
        SortedSetWrite::Remove { members } => remove(&mut set, &members)?,
        SortedSetWrite::RemoveRange { range } => {
            let ranks = set.ranks(&range)?;
            if !(may_rebuild && set.rebuild_without(&ranks)?) {
                set.remove(ranks.clone())?;
            }
            Reply::from_count(ranks.end - ranks.start)
        }
        SortedSetWrite::Pop { count, direction } => pop(&mut set, count, direction)?,
    };
    set.tree.finish();
    Ok(reply)
}

fn add(set: &mut Set<'_>, members: &[(Bytes, Score)], condition: AddCondition) -> Result<Reply> {
    let mut added = 0;
    let mut updated = 0;
    for (member, score) in members {
        let member = Member::new(member);
        let old = set.score(&member)?;
        if old != Some(*score) && condition.allows(old, *score) {
            set.put(&member, old, *score)?;
            added += i64::from(old.is_none());
            updated += i64::from(old.is_some());
        }
    }
    Ok(Reply::Array(vec![Reply::Int(added), Reply::Int(updated)]))
}

fn increment(
    set: &mut Set<'_>,
    member: &Member<'_>,
    by: Score,
    condition: AddCondition,
) -> Result<Reply> {
    let old = set.score(member)?;
    Ok(match Score::new(old.unwrap_or_default().get() + by.get()) {
        Some(sum) if condition.allows(old, sum) => {
            if old != Some(sum) {
                set.put(member, old, sum)?;
            }
            sum.into()
        }
        None if !condition.if_absent => Refusal::ScoreNotANumber.into(),
        _ => Reply::Nil,
    })
}

fn remove(set: &mut Set<'_>, members: &[Bytes]) -> Result<Reply> {
    let mut removed = 0;
    for member in members.iter().map(Member::new) {
        if let Some(score) = set.score(&member)? {
            let rank = set.rank(&member, score)?;
            set.remove(rank..rank + 1)?;
            removed += 1;
        }
    }
    Ok(Reply::Int(removed))
}

fn pop(set: &mut Set<'_>, count: u32, direction: Direction) -> Result<Reply> {
    let ranks = window(0..set.tree.count(), direction, 0, count.into());
    let popped = members_at(set, [ranks.clone()], direction)?;
    if let Reply::Array(_) = popped {
        set.remove(ranks)?;
    }
    Ok(popped)
}
