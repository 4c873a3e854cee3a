//! Limits on the memory that a single request can use.

/// The maximum payload size of `DUMP` and `RESTORE`: 64 MiB of data plus framing.
pub const PAYLOAD_BYTES_MAX: usize = (64 << 20) + 64;

/// The limits on a single request. A request that exceeds one of them fails with an error that
/// describes the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum size of a whole request, counted as its bytes on the wire plus
    /// [`Limits::ARGUMENT_OVERHEAD_BYTES`] per argument.
    pub request_bytes_max: usize,
    /// The maximum size of one argument.
    pub bulk_bytes_max: usize,
    /// The maximum size of a `RESTORE` payload. A payload that exceeds the limit for ordinary
    /// arguments does not count towards the request size.
    pub payload_bytes_max: usize,
    /// The maximum number of arguments in a request, including the command name.
    pub arguments_max: usize,
    /// The maximum size of an inline request (a line of text without length prefixes).
    pub inline_bytes_max: usize,
}

impl Limits {
    /// The memory that an argument uses in addition to its bytes. If this were not counted, a
    /// request with many empty arguments could use several times more memory than its size on the
    /// wire.
    pub const ARGUMENT_OVERHEAD_BYTES: usize = size_of::<bytes::Bytes>();

    /// The limits that apply before authentication. They are large enough for any `HELLO` or
    /// `AUTH`, but let a client use very little memory (as in Redis since CVE-2021-32675).
    pub const UNAUTHENTICATED: Limits = Limits {
        request_bytes_max: 64 << 10,
        bulk_bytes_max: 16 << 10,
        payload_bytes_max: 0,
        arguments_max: 10,
        inline_bytes_max: 16 << 10,
    };

    /// Combines two sets of limits, taking the smaller value of each limit.
    pub fn min(self, other: Limits) -> Limits {
        Limits {
            request_bytes_max: self.request_bytes_max.min(other.request_bytes_max),
            bulk_bytes_max: self.bulk_bytes_max.min(other.bulk_bytes_max),
            payload_bytes_max: self.payload_bytes_max.min(other.payload_bytes_max),
            arguments_max: self.arguments_max.min(other.arguments_max),
            inline_bytes_max: self.inline_bytes_max.min(other.inline_bytes_max),
        }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            request_bytes_max: 32 << 20,
            bulk_bytes_max: 16 << 20,
            payload_bytes_max: PAYLOAD_BYTES_MAX,
            arguments_max: 128 << 10,
            inline_bytes_max: 64 << 10,
        }
    }
}

/// One of the [`Limits`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// [`Limits::request_bytes_max`]
    RequestBytes,
    /// [`Limits::bulk_bytes_max`]
    BulkBytes,
    /// [`Limits::arguments_max`]
    Arguments,
    /// [`Limits::inline_bytes_max`]
    InlineBytes,
}

impl Limit {
    /// Tells a client that a request has exceeded the limit of `max`, and what to do about it. Only
    /// the request size is a setting.
    pub(crate) fn advice(self, max: usize) -> String {
        match self {
            Limit::RequestBytes => format!("it exceeds max_request_bytes ({max})"),
            Limit::BulkBytes => format!("an argument exceeds {max} bytes; split the value"),
            Limit::Arguments => format!("it has more than {max} arguments; send several requests"),
            Limit::InlineBytes => format!("the line exceeds {max} bytes; use a Redis client"),
        }
    }
}
