//! Converts the results of operations to and from a [`Reply`].
//!
//! A result with several fields is a struct in its data type's `results.rs`. Its reply is an array
//! without field names, and `reply_array!` defines the field order for both directions. Replies are
//! hashed into digests and read by other nodes, so once a result has been released, its fields and
//! their order must not change.

use bytes::Bytes;

use crate::reply::{Reply, UnexpectedReply};

/// A type that can be the result of an operation, or a field of such a result.
pub trait ReplyForm: Sized {
    /// Converts the result to a reply. Callers should use [`Reply::of`].
    fn into_reply(self) -> Reply;

    /// Converts a reply to the result. Callers should use [`Reply::parse`].
    fn from_reply(reply: Reply) -> Result<Self, UnexpectedReply>;
}

impl Reply {
    /// Creates the reply that carries `result`.
    pub fn of(result: impl ReplyForm) -> Reply {
        result.into_reply()
    }

    /// Extracts the result that this reply carries.
    ///
    /// # Errors
    /// Returns [`UnexpectedReply`] if the reply is a rejection or has a different form.
    pub fn parse<T: ReplyForm>(self) -> Result<T, UnexpectedReply> {
        T::from_reply(self)
    }
}

/// Implements [`ReplyForm`] for a struct as an array of its fields, in the given order. Optional
/// fields at the end of the array may be missing.
macro_rules! reply_array {
    ($name:ident: $($field:ident),+) => {
        impl $crate::ReplyForm for $name {
            fn into_reply(self) -> Reply {
                Reply::Array(vec![$(Reply::of(self.$field)),+])
            }

            fn from_reply(reply: Reply) -> Result<Self, $crate::UnexpectedReply> {
                let mut fields = reply.into_array()?.into_iter();
                let result = $name { $($field: fields.next().unwrap_or(Reply::Nil).parse()?),+ };
                fields.next().map_or(Ok(result), |surplus| Err(surplus.unexpected()))
            }
        }
    };
}
pub(crate) use reply_array;

impl ReplyForm for u64 {
    fn into_reply(self) -> Reply {
        Reply::from_count(self)
    }

    fn from_reply(reply: Reply) -> Result<Self, UnexpectedReply> {
        reply.to_integer().map(i64::unsigned_abs)
    }
}

impl ReplyForm for u32 {
    fn into_reply(self) -> Reply {
        Reply::Int(self.into())
    }

    fn from_reply(reply: Reply) -> Result<Self, UnexpectedReply> {
        u32::try_from(reply.to_integer()?).map_err(|_| reply.unexpected())
    }
}

impl ReplyForm for bool {
    fn into_reply(self) -> Reply {
        Reply::Int(self.into())
    }

    fn from_reply(reply: Reply) -> Result<Self, UnexpectedReply> {
        Ok(reply.to_integer()? == 1)
    }
}

impl ReplyForm for Bytes {
    fn into_reply(self) -> Reply {
        Reply::Bytes(self)
    }

    fn from_reply(reply: Reply) -> Result<Self, UnexpectedReply> {
        if let Reply::Bytes(bytes) = reply { Ok(bytes) } else { Err(reply.unexpected()) }
    }
}

impl<T: ReplyForm> ReplyForm for Option<T> {
    fn into_reply(self) -> Reply {
        self.map_or(Reply::Nil, T::into_reply)
    }

    fn from_reply(reply: Reply) -> Result<Self, UnexpectedReply> {
        if matches!(reply, Reply::Nil) { Ok(None) } else { reply.parse().map(Some) }
    }
}

impl<T: ReplyForm> ReplyForm for Vec<T> {
    fn into_reply(self) -> Reply {
        Reply::Array(self.into_iter().map(T::into_reply).collect())
    }

    fn from_reply(reply: Reply) -> Result<Self, UnexpectedReply> {
        reply.into_array()?.into_iter().map(T::from_reply).collect()
    }
}
