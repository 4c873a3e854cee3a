//! Read and write operations on hashes and sets. A set is stored as a hash whose members have empty
//! values.

use bytes::Bytes;

use crate::codec::{Decoder, Encoder, Malformed, Wire, wire};
use crate::keys::Kind;
use crate::refusal::{Refusal, check_pattern, check_value};
use crate::reply::Reply;
use crate::string::float::LongDouble;
use crate::string::operation::{ExpireCondition, ExpireTime};

/// The replies of expiry operations for an absent field and for a field without an expiry.
pub(super) const NO_FIELD: Reply = Reply::Int(-2);
pub(super) const NO_EXPIRY: Reply = Reply::Int(-1);

/// A write to a hash or set. The collection is created with its first member and removed with its
/// last.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembersWrite {
    /// Sets members to the given values, which are empty for a set. If a member is repeated, its
    /// last value wins. With `if_absent`, existing members keep their values. Returns `Int`: the
    /// number of new members.
    Put { members: Vec<(Bytes, Bytes)>, if_absent: bool } = 1,
    /// Removes members. Returns `Int`: the number of members that existed.
    Remove { members: Vec<Bytes> } = 2,
    /// Adds to a decimal counter, which starts at zero. Returns `Int`: the new value.
    Increment { member: Bytes, by: i64 } = 3,
    /// Adds the decimal string `by` to a floating-point counter, which starts at zero. Returns
    /// `Bytes`: the new value.
    IncrementFloat { member: Bytes, by: Bytes } = 5,
    /// Sets the expiry time of hash fields. Returns an `Array` with one `Int` per field: 1 if the
    /// expiry was set, 2 if the field was removed because the time has already passed, 0 if the
    /// condition does not hold, or -2 if the field is absent.
    Expire { members: Vec<Bytes>, at: ExpireTime, condition: ExpireCondition } = 40,
    /// Removes the expiry from fields. Returns an `Array` with one `Int` per field: 1 if the expiry
    /// was removed, -1 if the field has no expiry, or -2 if the field is absent.
    Persist { members: Vec<Bytes> } = 41,
    /// Removes at most `count` random members and returns them as an `Array`. `dice` is the random
    /// seed, an unpredictable number chosen by the node that proposes the write.
    Pop { count: u32, dice: u64 } = 4,
}

/// The part of each member that a read returns.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberPart {
    /// The member.
    Member = 0,
    /// The member's value.
    Value = 1,
    /// The member followed by its value.
    Both = 2,
}

/// A read from a hash or set. A missing collection is treated as empty.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembersRead {
    /// Returns `Int`: the number of members.
    Count = 1,
    /// Returns `Bytes`: the value of a member, or `Nil`.
    Get { member: Bytes } = 2,
    /// Returns an `Array` with a value or `Nil` for each member.
    GetMany { members: Vec<Bytes> } = 3,
    /// Returns an `Array` with one `Int` per member: 1 if the member exists and 0 otherwise.
    Has { members: Vec<Bytes> } = 4,
    /// Returns `Int`: the length of a member's value, or 0 if the member is absent.
    Length { member: Bytes } = 5,
    /// Returns an `Array` with one `Int` per field: the milliseconds until the field expires, -1 if
    /// it does not expire, or -2 if it is absent. If `absolute` is set, the times are relative to
    /// the Unix epoch.
    Ttl { members: Vec<Bytes>, absolute: bool } = 40,
    /// Returns an `Array` of all members.
    All { part: MemberPart } = 6,
    /// Returns an `Array` of at most `count` distinct members, chosen with the seed `dice`. If
    /// `count` is negative, the length of the array is exactly its absolute value, and members may
    /// repeat.
    Random { count: i64, dice: u64, part: MemberPart } = 7,
    /// Returns `Keys`: the matching members starting at the hash `position`, as
    /// [`Read::ScanByHash`](crate::operation::Read::ScanByHash) does for keys.
    Scan { position: u64, count: u32, pattern: Option<Bytes>, part: MemberPart } = 8,
}

impl MembersWrite {
    /// Returns the members that the write names.
    pub(crate) fn members(&self) -> impl Iterator<Item = &Bytes> {
        let (pairs, members): (&[(Bytes, Bytes)], &[Bytes]) = match self {
            MembersWrite::Put { members, .. } => (members, &[]),
            MembersWrite::Remove { members }
            | MembersWrite::Expire { members, .. }
            | MembersWrite::Persist { members } => (&[], members),
            MembersWrite::Increment { member, .. }
            | MembersWrite::IncrementFloat { member, .. } => (&[], std::slice::from_ref(member)),
            MembersWrite::Pop { .. } => (&[], &[]),
        };
        pairs.iter().map(|(member, _)| member).chain(members)
    }

    pub(crate) fn grows(&self) -> bool {
        !matches!(self, Self::Remove { .. } | Self::Persist { .. } | Self::Pop { .. })
    }

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            MembersWrite::Put { members, .. } => members
                .iter()
                .try_for_each(|(member, value)| check_value(member).and(check_value(value))),
            MembersWrite::IncrementFloat { member, by } => match LongDouble::parse(by) {
                Some(by) if by.is_finite() => check_value(member),
                Some(_) => Err(Refusal::InfiniteIncrement),
                None => Err(Refusal::NotAFloat),
            },
            _ => self.members().try_for_each(check_value),
        }
    }
}

impl MembersRead {
    /// Returns the members that the read names.
    pub(crate) fn members(&self) -> &[Bytes] {
        match self {
            MembersRead::Get { member } | MembersRead::Length { member } => {
                std::slice::from_ref(member)
            }
            MembersRead::GetMany { members }
            | MembersRead::Has { members }
            | MembersRead::Ttl { members, .. } => members,
            _ => &[],
        }
    }

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            MembersRead::Scan { pattern: Some(pattern), .. } => check_pattern(pattern),
            _ => self.members().iter().try_for_each(check_value),
        }
    }
}

/// The encoding of the data type in a member operation, which only accepts a hash or a set.
pub(crate) struct HashOrSet;

impl HashOrSet {
    pub fn put(kind: &Kind, out: &mut impl Encoder) {
        kind.put(out);
    }

    pub fn take(input: &mut Decoder) -> Result<Kind, Malformed> {
        input.take_as("hash or set", |kind: Kind| kind.has_members().then_some(kind))
    }
}
