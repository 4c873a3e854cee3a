//! Limits of the memory that one request can take.

/// The longest payload of `DUMP` and `RESTORE`: 64 MiB of data, and their framing.
pub const PAYLOAD_BYTES_MAX: usize = (64 << 20) + 64;

/// The limits of one request. If it exceeds one of them, the connection is closed with an error
/// that names the limit, because the next request cannot be found in the rest of the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// All of a request: its bytes on the wire plus [`Limits::ARGUMENT_OVERHEAD_BYTES`] per
    /// argument.
    pub request_bytes_max: usize,
    /// One argument.
    pub bulk_bytes_max: usize,
    /// The payload of `RESTORE`, if it is longer than other arguments may be. It then does not
    /// count for the request.
    pub payload_bytes_max: usize,
    /// The arguments of one request, its name included.
    pub arguments_max: usize,
    /// One inline request (a line of text without length prefixes).
    pub inline_bytes_max: usize,
}

impl Limits {
    /// The memory that an argument takes besides its bytes. Without it, a request with many empty
    /// arguments could take several times the memory of what was sent.
    pub const ARGUMENT_OVERHEAD_BYTES: usize = size_of::<bytes::Bytes>();

    /// The limits before authentication: enough for any `HELLO` or `AUTH`, but little memory
    /// (as in Redis since CVE-2021-32675).
    pub const UNAUTHENTICATED: Limits = Limits {
        request_bytes_max: 64 << 10,
        bulk_bytes_max: 16 << 10,
        payload_bytes_max: 0,
        arguments_max: 10,
        inline_bytes_max: 16 << 10,
    };

    /// The smaller of each pair of limits.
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

/// The name of a limit, as errors and the configuration spell it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Limit {
    /// [`Limits::request_bytes_max`]
    #[display("max_request_bytes")]
    RequestBytes,
    /// [`Limits::bulk_bytes_max`]
    #[display("max_bulk_bytes")]
    BulkBytes,
    /// [`Limits::arguments_max`]
    #[display("max_arguments")]
    Arguments,
    /// [`Limits::inline_bytes_max`]
    #[display("max_inline_bytes")]
    InlineBytes,
}
