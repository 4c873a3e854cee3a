//! Converts the results of operations to and from a [`Reply`].
//!
//! A result with several fields is a struct in the file `results.rs` of its data type. Its reply is
//! an array without names, and `reply_array!` gives the order of the fields for both directions.
//! Digests hash replies and other nodes read them, so a released result keeps its fields and their
//! order.

use bytes::Bytes;

use crate::reply::{Reply, UnexpectedReply};

/// A type that is a result of an operation, or a field of one.
pub trait ReplyForm: Sized {
    /// Use [`Reply::of`].
    fn into_reply(self) -> Reply;

    /// Use [`Reply::parse`].
    fn from_reply(reply: Reply) -> Result<Self, UnexpectedReply>;
}

impl Reply {
    /// The reply that carries `result`.
    pub fn of(result: impl ReplyForm) -> Reply {
        result.into_reply()
    }

    /// The result that this reply carries.
    ///
    /// # Errors
    /// [`UnexpectedReply`] if the reply is a refusal, or has another form.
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
        Reply::of_count(self)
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
