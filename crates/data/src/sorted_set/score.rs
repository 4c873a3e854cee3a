//! Defines scores and how they are represented in replies.

use bytes::Bytes;

use crate::codec::{Decoder, Encoder, Malformed, Wire};
use crate::reply::Reply;

/// A floating-point number other than NaN and -0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Score(
    /// The bits of the magnitude, negated for a negative number. These integers sort in the same
    /// order as the numbers they represent.
    pub(super) i64,
);

impl Score {
    /// Creates a score from `number`. Returns `None` for NaN.
    pub fn new(number: f64) -> Option<Score> {
        let magnitude = number.abs().to_bits() as i64;
        (!number.is_nan()).then_some(Score(if number < 0.0 { -magnitude } else { magnitude }))
    }

    /// Returns the score as a floating-point number.
    pub fn get(self) -> f64 {
        f64::from_bits(self.0.unsigned_abs()).copysign(self.0 as f64)
    }

    /// Parses a score from an operation's reply.
    pub fn from_reply(reply: &Reply) -> Option<Score> {
        Score::new(Score(reply.to_integer().ok()?).get())
    }
}

impl Wire for Score {
    fn put(&self, out: &mut impl Encoder) {
        // Round numbers end in zero bytes. Swapping the bytes turns these into leading zeros, which
        // a varint omits.
        self.get().to_bits().swap_bytes().put(out);
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        input.take_as("score", |bits: u64| Score::new(f64::from_bits(bits.swap_bytes())))
    }
}

impl From<Score> for Reply {
    fn from(score: Score) -> Reply {
        Reply::Int(score.0)
    }
}

/// Parses a reply that contains *scored members*, which is an `Array` of alternating members and
/// scores.
pub fn scored_members(reply: Reply) -> Vec<(Bytes, Score)> {
    let mut parts = reply.into_array().unwrap_or_default().into_iter();
    let next = || {
        let Reply::Bytes(member) = parts.next()? else { return None };
        Some((member, Score::from_reply(&parts.next()?)?))
    };
    std::iter::from_fn(next).collect()
}
