//! Executes reads on hashes and sets.

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::arena::Arena;
use crate::collection::page::PageBuilder;
use crate::collection::{Elements, continue_if};
use crate::glob;
use crate::keys::{Kind, Layout};
use crate::limits::{KEY_BYTES_MAX, REPLY_BYTES_MAX, SCAN_COUNT_MAX};
use crate::members::expiry::read::LiveMembers;
use crate::members::layout::{decode, hash_of_element, start_of_hash, value_of};
use crate::members::operation::{MemberPart, MembersRead, NO_EXPIRY, NO_FIELD};
use crate::members::packed::Packed;
use crate::members::random::Sampler;
use crate::read::view::{PartitionView, ReadResult};
use crate::refusal::Refusal;
use crate::reply::{KeyPage, Reply};
use flin_storage::engine::Result;

/// The maximum number of members for which a reply reserves memory in advance. A read may be
/// stopped long before it has seen all members.
const RESERVED_MEMBERS_MAX: u64 = 16 << 10;

enum Members<'a> {
    Packed(Packed),
    Rows(LiveMembers<'a>),
}

pub(crate) fn read(
    view: &PartitionView<'_>,
    key: &[u8],
    kind: Kind,
    read: &MembersRead,
) -> ReadResult {
    let stored = view.collection(key, kind)?;
    let members = match stored.layout {
        Layout::Blocks => Members::Packed(Packed::decode(stored.metadata)?),
        _ => Members::Rows(LiveMembers::new(view, stored, read.members())?),
    };
    Ok(reply_to(&members, read)?)
}

fn reply_to(members: &Members<'_>, read: &MembersRead) -> Result<Reply> {
    let value = |member: &Bytes| members.get(member);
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
        MembersRead::Count => Ok(Reply::from_count(members.count())),
        MembersRead::Get { member } => Ok(Reply::from_value(value(member)?)),
        MembersRead::GetMany { members } => many(members, Reply::from_value),
        MembersRead::Has { members } => many(members, |value| Reply::of(value.is_some())),
        MembersRead::Length { member } => {
            Ok(Reply::from_size(value(member)?.map_or(0, |value| value.len())))
        }
        MembersRead::Ttl { members: wanted, absolute } => {
            let ttls = wanted.iter().map(|member| members.ttl(member, *absolute));
            ttls.collect::<Result<_>>().map(Reply::Array)
        }
        MembersRead::All { part } => members.all(*part),
        MembersRead::Random { count, dice, part } => members.random(*count, *dice, *part),
        MembersRead::Scan { position, count, pattern, part } => {
            members.scan(*position, *count, pattern.as_deref(), *part).map(Reply::Keys)
        }
    }
}

impl Members<'_> {
    fn count(&self) -> u64 {
        match self {
            Members::Packed(packed) => packed.count() as u64,
            Members::Rows(rows) => rows.extent().count,
        }
    }

    fn get(&self, member: &[u8]) -> Result<Option<Bytes>> {
        match self {
            Members::Packed(packed) => Ok(packed.get(member)),
            Members::Rows(rows) => value_of(rows, member),
        }
    }

    fn ttl(&self, member: &[u8], absolute: bool) -> Result<Reply> {
        match self {
            Members::Packed(packed) => Ok(packed.get(member).map_or(NO_FIELD, |_| NO_EXPIRY)),
            Members::Rows(rows) => rows.ttl(member, absolute),
        }
    }

    fn all(&self, part: MemberPart) -> Result<Reply> {
        match self {
            Members::Packed(packed) => Ok(array(packed.pairs(), part)),
            Members::Rows(rows) => all(rows, part),
        }
    }

    /// Returns random members. A negative `count` allows members to repeat.
    fn random(&self, count: i64, seed: u64, part: MemberPart) -> Result<Reply> {
        let draws = Sampler { count: count.unsigned_abs(), may_repeat: count < 0, seed };
        if self.count() == 0 || (!draws.may_repeat && draws.count >= self.count()) {
            return self.all(part);
        }
        if draws.may_repeat && draws.count > u64::from(SCAN_COUNT_MAX) {
            return Ok(Refusal::ReplyTooLarge.into());
        }
        match self {
            Members::Packed(packed) => Ok(array(draws.among(packed.pairs().collect()), part)),
            Members::Rows(rows) => random(rows, draws, part),
        }
    }

    /// Returns one page of a scan. A packed collection is returned in a single page, regardless of
    /// how far an earlier scan of its rows had progressed.
    fn scan(
        &self,
        position: u64,
        count: u32,
        pattern: Option<&[u8]>,
        part: MemberPart,
    ) -> Result<KeyPage> {
        let is_wanted = |member: &[u8]| {
            pattern.is_none_or(|wanted_pattern| glob::matches(wanted_pattern, member))
        };
        let rows = match self {
            Members::Packed(packed) => {
                let wanted = packed.pairs().filter(|(member, _)| is_wanted(member));
                let keys = wanted.flat_map(|pair| parts(pair, part)).map(Bytes::copy_from_slice);
                return Ok(KeyPage { keys: keys.collect(), next: None });
            }
            Members::Rows(rows) => rows,
        };

        let Some(mut page) = PageBuilder::new(position, count) else {
            return Ok(KeyPage::default());
        };
        rows.visit(&start_of_hash(position), &mut |element, value| {
            page.examine(hash_of_element(element))?;
            let (member, value) = decode(element, value);
            // Long members count towards the page size even if they do not match.
            page.add_bytes(member.len().saturating_sub(KEY_BYTES_MAX));
            if is_wanted(&member) {
                for part in parts((&*member, value), part) {
                    page.add_bytes(part.len());
                    page.push(part);
                }
            }
            ControlFlow::Continue(())
        })?;
        Ok(page.finish())
    }
}

/// Returns the requested parts of a member-value pair.
fn parts<T>((member, value): (T, T), part: MemberPart) -> impl Iterator<Item = T> {
    let member = (part != MemberPart::Value).then_some(member);
    member.into_iter().chain((part != MemberPart::Member).then_some(value))
}

fn array<'p>(pairs: impl IntoIterator<Item = (&'p [u8], &'p [u8])>, part: MemberPart) -> Reply {
    let parts = pairs.into_iter().flat_map(|pair| parts(pair, part));
    Reply::Array(parts.map(|bytes| Reply::Bytes(Bytes::copy_from_slice(bytes))).collect())
}

/// The items of one array reply, with a running total to enforce the size limit.
#[derive(Default)]
struct Replies {
    all: Vec<Reply>,
    bytes: usize,
    arena: Arena,
}

impl Replies {
    /// Adds an item. Returns false once the reply is too large.
    fn push(&mut self, reply: Reply) -> bool {
        self.bytes += reply.value_bytes();
        self.all.push(reply);
        self.bytes <= REPLY_BYTES_MAX
    }

    /// Adds the requested parts of a member. Returns false once the reply is too large.
    fn push_part(&mut self, element: &[u8], stored: &[u8], part: MemberPart) -> bool {
        let (member, value) = decode(element, stored);
        let mut push = |bytes: &[u8]| {
            self.bytes += bytes.len();
            self.all.push(Reply::Bytes(self.arena.copy(bytes)));
        };

        if part != MemberPart::Value {
            push(&member);
        }
        if part != MemberPart::Member {
            push(value);
        }
        self.bytes <= REPLY_BYTES_MAX
    }
}

/// Returns an array of all members.
pub(super) fn all(members: &dyn Elements, part: MemberPart) -> Result<Reply> {
    let mut replies = Replies::default();
    let count = members.extent().count.min(RESERVED_MEMBERS_MAX) as usize;
    replies.all.reserve(if part == MemberPart::Both { 2 * count } else { count });

    let mut fits = true;
    members.visit(&[], &mut |element, value| {
        fits = replies.push_part(element, value, part);
        continue_if(fits)
    })?;
    Ok(if fits { Reply::Array(replies.all) } else { Refusal::ReplyTooLarge.into() })
}

fn random(members: &dyn Elements, draws: Sampler, part: MemberPart) -> Result<Reply> {
    let mut replies = Replies::default();
    for element in draws.draw_from_rows(members)? {
        let value = members.get(&element)?.unwrap_or_default();
        if !replies.push_part(&element, &value, part) {
            return Ok(Refusal::ReplyTooLarge.into());
        }
    }
    Ok(Reply::Array(replies.all))
}
