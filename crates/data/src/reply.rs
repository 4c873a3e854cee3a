//! The replies to operations.

use bytes::Bytes;

use crate::codec::{self, Malformed, Nested, Nesting, ZeroIsNone, wire};
use crate::keys::Kind;
use crate::refusal::Refusal;

/// The reply to one operation. Each operation documents which variant it returns.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq, derive_more::From)]
pub enum Reply {
    /// The operation succeeded.
    Ok = 1,
    /// Nothing was found, or a condition did not hold.
    Nil = 2,
    /// A number.
    Int(i64) = 3,
    /// A value.
    Bytes(Bytes) = 4,
    /// Several replies.
    Array(#[wire(Nested)] Vec<Reply>) = 5,
    /// The data type of a key, or `None` if the key does not exist.
    Type(#[wire(ZeroIsNone)] Option<Kind>) = 6,
    /// A page of keys in hash order.
    Keys(KeyPage) = 7,
    /// A page of pairs in key order.
    Pairs(PairPage) = 8,
    /// The operation was rejected and changed nothing.
    #[from]
    Refused(Refusal) = 9,
}

/// A page of a scan in hash order.
#[wire]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyPage {
    /// The matching keys, or alternating members and values. A page can be empty even if more pages
    /// follow.
    pub keys: Vec<Bytes>,
    /// The position of the next page, which is below 2^48, or `None` if this is the last page.
    pub next: Option<u64>,
}

/// A page of a scan in key order.
#[wire]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PairPage {
    /// The keys and their values. A page can be empty even if more pages follow.
    pub pairs: Vec<(Bytes, Bytes)>,
    /// The first key of the next page, or `None` if this is the last page.
    pub next: Option<Bytes>,
}

impl Reply {
    /// The reply to [`Read::Await`](crate::operation::Read::Await) when the awaited data is already
    /// available, so that the time to wait is 0 ms.
    pub const AVAILABLE: Reply = Reply::Int(0);

    /// The reply to [`Read::Await`](crate::operation::Read::Await) when the awaited stream was
    /// deleted during the wait. The key may already hold a new stream.
    pub const DELETED: Reply = Reply::Int(-1);

    /// Encodes a list of replies.
    pub fn encode_all(replies: &[Reply]) -> Bytes {
        codec::encode_all(replies)
    }

    /// Decodes the output of [`Reply::encode_all`].
    ///
    /// # Errors
    /// Returns [`Malformed`] for any input that the encoder does not produce, including input from
    /// a later version.
    pub fn decode_all(bytes: Bytes) -> Result<Vec<Reply>, Malformed> {
        codec::decode_all(bytes)
    }

    /// Creates a reply that contains `value`, or `Nil` if there is no value.
    pub fn from_value(value: Option<Bytes>) -> Reply {
        value.map_or(Reply::Nil, Reply::Bytes)
    }

    /// Returns the total length of the keys and values in the reply.
    pub fn value_bytes(&self) -> usize {
        match self {
            Reply::Bytes(bytes) => bytes.len(),
            Reply::Array(replies) => replies.iter().map(Reply::value_bytes).sum(),
            Reply::Keys(page) => page.keys.iter().map(Bytes::len).sum(),
            Reply::Pairs(page) => page.pairs.iter().map(|(k, v)| k.len() + v.len()).sum(),
            Reply::Ok | Reply::Nil | Reply::Int(_) | Reply::Type(_) | Reply::Refused(_) => 0,
        }
    }

    /// Returns the approximate amount of memory that the reply occupies.
    pub fn memory_bytes(&self) -> usize {
        let content = match self {
            Reply::Array(replies) => replies.iter().map(Reply::memory_bytes).sum(),
            Reply::Keys(page) => page.keys.len() * size_of::<Bytes>() + self.value_bytes(),
            Reply::Pairs(page) => page.pairs.len() * 2 * size_of::<Bytes>() + self.value_bytes(),
            _ => self.value_bytes(),
        };
        size_of::<Reply>() + content
    }

    /// Creates an integer reply from a count.
    pub fn from_count(count: u64) -> Reply {
        Reply::Int(i64::try_from(count).unwrap_or(i64::MAX))
    }

    /// Creates an integer reply from a count or a length.
    pub(crate) fn from_size(size: usize) -> Reply {
        Reply::Int(i64::try_from(size).unwrap_or(i64::MAX))
    }
}

/// The reason why a reply does not have the form that its operation documents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnexpectedReply {
    /// The operation was rejected.
    #[error(transparent)]
    Refused(Refusal),
    /// The reply has an unexpected form, which the value describes. Its sender runs a different
    /// version or has a bug.
    #[error("the partition answered with {0}")]
    Form(&'static str),
}

/// Accessors for a reply whose form is known from its operation. Any other form results in an
/// [`UnexpectedReply`].
impl Reply {
    /// Returns the reply, or an error if it is a rejection.
    pub fn accepted(self) -> Result<Reply, Refusal> {
        if let Reply::Refused(refusal) = self { Err(refusal) } else { Ok(self) }
    }

    /// Returns the number in an integer reply.
    pub fn to_integer(&self) -> Result<i64, UnexpectedReply> {
        if let Reply::Int(number) = self { Ok(*number) } else { Err(self.unexpected()) }
    }

    /// Returns the elements of an array.
    pub fn into_array(self) -> Result<Vec<Reply>, UnexpectedReply> {
        if let Reply::Array(replies) = self { Ok(replies) } else { Err(self.unexpected()) }
    }

    /// Returns the elements of an array that must have exactly `N` elements.
    pub fn into_parts<const N: usize>(self) -> Result<[Reply; N], UnexpectedReply> {
        <[Reply; N]>::try_from(self.into_array()?).map_err(|all| Reply::Array(all).unexpected())
    }

    /// Returns the error for a caller that expected another form. The error does not include keys
    /// or values.
    pub fn unexpected(&self) -> UnexpectedReply {
        UnexpectedReply::Form(match self {
            Reply::Refused(refusal) => return UnexpectedReply::Refused(*refusal),
            Reply::Ok => "ok",
            Reply::Nil => "nothing",
            Reply::Int(_) => "a number",
            Reply::Bytes(_) => "a value",
            Reply::Array(_) => "a list",
            Reply::Type(_) => "a type",
            Reply::Keys(_) | Reply::Pairs(_) => "a page",
        })
    }
}

impl Nesting for Reply {
    /// Replaces an array that is nested too deeply with an error. No operation returns such a
    /// reply.
    fn too_deep_placeholder(&self) -> Option<Reply> {
        matches!(self, Reply::Array(_)).then(|| Refusal::ReplyTooLarge.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decoding_distinguishes_a_rejection_from_an_unexpected_reply_type() {
        let refused = Reply::Refused(Refusal::WrongType);
        assert_eq!(refused.to_integer(), Err(UnexpectedReply::Refused(Refusal::WrongType)));
        assert_eq!(Reply::Nil.into_array(), Err(UnexpectedReply::Form("nothing")));
    }

    #[test]
    fn into_parts_requires_the_expected_number_of_elements() {
        let one = Reply::Array(vec![Reply::Ok]);
        assert_eq!(one.clone().into_parts::<1>(), Ok([Reply::Ok]));
        assert_eq!(one.into_parts::<2>(), Err(UnexpectedReply::Form("a list")));
    }
}
