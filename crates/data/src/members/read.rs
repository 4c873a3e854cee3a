//! Reads of hashes and sets.

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::collection::Elements;
use crate::collection::page::PageBuilder;
use crate::glob;
use crate::keys::Kind;
use crate::limits::{KEY_BYTES_MAX, REPLY_BYTES_MAX, SCAN_COUNT_MAX};
use crate::members::expiry::read::LiveMembers;
use crate::members::layout::{decode, hash_of_element, start_of_hash, value_of};
use crate::members::operation::{MemberPart, MembersRead};
use crate::members::random::{self, Random};
use crate::read::view::{PartitionView, ReadResult};
use crate::refusal::Refusal;
use crate::reply::{KeyPage, Reply};
use flin_storage::engine::Result;

pub(crate) fn read(
    view: &PartitionView<'_>,
    key: &[u8],
    kind: Kind,
    read: &MembersRead,
) -> ReadResult<Reply> {
    let members = LiveMembers::new(view, view.collection(key, kind)?, read.members())?;
    Ok(reply_to(&members, read)?)
}

fn reply_to(members: &LiveMembers<'_>, read: &MembersRead) -> Result<Reply> {
    let value = |member: &Bytes| value_of(members, member);
    let many = |wanted: &[Bytes], reply: fn(Option<Bytes>) -> Reply| {
        let mut replies = Replies::default();
        for member in wanted {
            if !replies.push(reply(value(member)?)) {
                return Ok(Refusal::ReplyTooLarge.into());
            }
        }
        Ok(Reply::Array(replies.all))
    };
    match read {
        MembersRead::Count => Ok(Reply::of_count(members.extent().count)),
        MembersRead::Get { member } => Ok(Reply::of_value(value(member)?)),
        MembersRead::GetMany { members } => many(members, Reply::of_value),
        MembersRead::Has { members } => {
            many(members, |value| Reply::Int(i64::from(value.is_some())))
        }
        MembersRead::Length { member } => {
            Ok(Reply::of_size(value(member)?.map_or(0, |value| value.len())))
        }
        MembersRead::Ttl { members: wanted, absolute } => wanted
            .iter()
            .map(|member| members.ttl(member, *absolute))
            .collect::<Result<_>>()
            .map(Reply::Array),
        MembersRead::All { part } => all(members, *part),
        MembersRead::Random { count, dice, part } => random_members(members, *count, *dice, *part),
        MembersRead::Scan { position, count, pattern, part } => {
            scan(members, *position, *count, pattern.as_deref(), *part).map(Reply::Keys)
        }
    }
}

/// The items of one array reply, as long as it is not too large.
#[derive(Default)]
struct Replies {
    all: Vec<Reply>,
    bytes: usize,
}

impl Replies {
    /// Adds an item; returns false once the reply is too large.
    fn push(&mut self, reply: Reply) -> bool {
        self.bytes += reply.value_bytes();
        self.all.push(reply);
        self.bytes <= REPLY_BYTES_MAX
    }

    /// Adds the wanted part of a member.
    fn push_part(&mut self, element: &[u8], stored: &[u8], part: MemberPart) -> bool {
        let (member, value) = decode(element, stored);
        let mut push = |bytes: &[u8]| self.push(Reply::Bytes(Bytes::copy_from_slice(bytes)));
        match part {
            MemberPart::Member => push(&member),
            MemberPart::Value => push(value),
            MemberPart::Both => push(&member) && push(value),
        }
    }
}

/// An array of every member.
pub(super) fn all(members: &dyn Elements, part: MemberPart) -> Result<Reply> {
    let (mut replies, mut fits) = (Replies::default(), true);
    members.visit(&[], &mut |element, value| {
        fits = replies.push_part(element, value, part);
        if fits { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    Ok(if fits { Reply::Array(replies.all) } else { Refusal::ReplyTooLarge.into() })
}

fn random_members(
    members: &dyn Elements,
    count: i64,
    seed: u64,
    part: MemberPart,
) -> Result<Reply> {
    let member_count = members.extent().count;
    if member_count == 0 || count == 0 {
        return Ok(Reply::Array(Vec::new()));
    }
    // A negative count allows repeated members.
    let distinct = u64::try_from(count).ok();
    if distinct.is_some_and(|count| count >= member_count) {
        return all(members, part);
    }
    let chosen = match distinct {
        Some(count) => random::distinct(members, count, seed)?.into_iter().collect(),
        None => {
            let mut random = Random::new(seed);
            let mut chosen = Vec::new();
            if count.unsigned_abs() > u64::from(SCAN_COUNT_MAX) {
                return Ok(Refusal::ReplyTooLarge.into());
            }
            for _ in 0..count.unsigned_abs() {
                chosen.extend(random::one(members, &mut random)?);
            }
            chosen
        }
    };
    let mut replies = Replies::default();
    for element in chosen {
        let value = members.get(&element)?.unwrap_or_default();
        if !replies.push_part(&element, &value, part) {
            return Ok(Refusal::ReplyTooLarge.into());
        }
    }
    Ok(Reply::Array(replies.all))
}

fn scan(
    members: &dyn Elements,
    position: u64,
    count: u32,
    pattern: Option<&[u8]>,
    part: MemberPart,
) -> Result<KeyPage> {
    let Some(mut page) = PageBuilder::new(position, count) else { return Ok(KeyPage::default()) };
    members.visit(&start_of_hash(position), &mut |element, value| {
        page.examine(hash_of_element(element))?;
        let (member, value) = decode(element, value);
        // Long members fill a page also if they do not match.
        page.add_bytes(member.len().saturating_sub(KEY_BYTES_MAX));
        if pattern.is_none_or(|pattern| glob::matches(pattern, &member)) {
            let mut push = |part: &[u8]| {
                page.add_bytes(part.len());
                page.push(part);
            };
            match part {
                MemberPart::Member => push(&member),
                MemberPart::Value => push(value),
                MemberPart::Both => [&member[..], value].into_iter().for_each(push),
            }
        }
        ControlFlow::Continue(())
    })?;
    Ok(page.finish())
}
