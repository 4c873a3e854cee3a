//! Builds requests.

use bytes::Bytes;

use crate::element::EntryId;

/// A command name followed by its arguments.
pub type Request = Vec<Bytes>;

/// Builds a [`Request`] from [`Argument`]s.
#[macro_export]
macro_rules! request {
    ($($argument:expr),+ $(,)?) => {{
        use $crate::commands::Argument as _;
        Vec::from([$($argument.to_argument()),+])
    }};
}

/// A value that can be used as a command argument.
pub trait Argument {
    /// Returns the bytes that represent this value in a request.
    fn to_argument(&self) -> Bytes;
}

impl Argument for Bytes {
    fn to_argument(&self) -> Bytes {
        self.clone()
    }
}

impl Argument for &'static str {
    fn to_argument(&self) -> Bytes {
        Bytes::from_static(self.as_bytes())
    }
}

macro_rules! displayed {
    ($($type:ty),+) => {$(
        impl Argument for $type {
            fn to_argument(&self) -> Bytes {
                self.to_string().into()
            }
        }
    )+};
}

displayed!(i64, u64, usize, EntryId);
