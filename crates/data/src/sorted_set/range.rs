//! Ranges of a sorted set.

use bytes::Bytes;

use crate::codec::{Decoder, Malformed, put_bytes, put_signed};
use crate::sorted_set::score::Score;

/// Consecutive members of a sorted set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SortedRange {
    /// From one rank to another, both included. The lowest score has rank 0, the highest also -1.
    Rank(i64, i64),
    /// From a lower boundary of scores to a higher one.
    Score(Boundary<Score>, Boundary<Score>),
    /// From a lower boundary of members to a higher one. The result is unspecified unless all scores are equal.
    Lex(Boundary<Bytes>, Boundary<Bytes>),
}

/// A place between values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Boundary<T> {
    /// Before all values.
    Start,
    /// Just before this one.
    Before(T),
    /// Just after this one.
    After(T),
    /// After all values.
    End,
}

impl SortedRange {
    /// Every member.
    pub const ALL: SortedRange = SortedRange::Rank(0, -1);

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        match self {
            SortedRange::Rank(start, stop) => {
                out.push(1);
                put_signed(out, *start);
                put_signed(out, *stop);
            }
            SortedRange::Score(min, max) => {
                out.push(2);
                for boundary in [min, max] {
                    boundary.put(out, |out, score| score.put(out));
                }
            }
            SortedRange::Lex(min, max) => {
                out.push(3);
                for boundary in [min, max] {
                    boundary.put(out, |out, member| put_bytes(out, member));
                }
            }
        }
    }

    pub(super) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("range of a sorted set");
        let score = |input: &mut Decoder| Boundary::take(input, Score::take);
        let member = |input: &mut Decoder| Boundary::take(input, Decoder::bytes);
        Ok(match input.byte()? {
            1 => SortedRange::Rank(input.signed()?, input.signed()?),
            2 => SortedRange::Score(score(input)?, score(input)?),
            3 => SortedRange::Lex(member(input)?, member(input)?),
            _ => return Err(error),
        })
    }

    pub(super) fn size_hint(&self) -> usize {
        let length = |boundary: &Boundary<Bytes>| match boundary {
            Boundary::Before(member) | Boundary::After(member) => member.len(),
            Boundary::Start | Boundary::End => 0,
        };
        24 + if let SortedRange::Lex(min, max) = self { length(min) + length(max) } else { 0 }
    }
}

impl<T> Boundary<T> {
    fn put(&self, out: &mut Vec<u8>, put: fn(&mut Vec<u8>, &T)) {
        out.push(match self {
            Boundary::Start => 1,
            Boundary::Before(_) => 2,
            Boundary::After(_) => 3,
            Boundary::End => 4,
        });
        if let Boundary::Before(value) | Boundary::After(value) = self {
            put(out, value);
        }
    }

    fn take(
        input: &mut Decoder,
        take: fn(&mut Decoder) -> Result<T, Malformed>,
    ) -> Result<Self, Malformed> {
        let error = input.expected("boundary");
        Ok(match input.byte()? {
            1 => Boundary::Start,
            2 => Boundary::Before(take(input)?),
            3 => Boundary::After(take(input)?),
            4 => Boundary::End,
            _ => return Err(error),
        })
    }
}
