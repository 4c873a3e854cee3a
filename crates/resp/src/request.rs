//! The request decoder. It accepts multi-bulk requests, which clients send, and inline requests,
//! which users type into telnet.

use bytes::{Bytes, BytesMut};

use crate::inline;
use crate::limits::{Limit, Limits};

/// The maximum size of a length header. This is enough for a type byte, a number and CRLF.
const HEADER_BYTES_MAX: usize = 32;

/// The maximum number of arguments for which memory is reserved before they arrive.
const PREALLOCATED_ARGUMENTS_MAX: usize = 64;

/// The maximum length of an argument that is skipped, which is also the limit in Redis. A client
/// that announces a longer argument has probably lost its framing.
const SKIPPED_BYTES_MAX: usize = 512 << 20;

/// An error for input that is not valid RESP or that exceeds a limit. The connection must be
/// closed, unless the decoder can [skip the request](RequestDecoder::skip).
///
/// Where Redis has an equivalent error, the message matches the text that follows Redis's
/// `ERR Protocol error: ` prefix.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProtocolError {
    /// The argument count after `*` is not a number.
    #[error("invalid multibulk length")]
    ArgumentCount,
    /// The length after `$` is not a number, or is negative.
    #[error("invalid bulk length")]
    BulkLength,
    /// An argument does not begin with `$`.
    #[error("expected '$', got '{}'", .0.escape_ascii())]
    ExpectedBulk(u8),
    /// A length or an argument is not terminated by CRLF.
    #[error("expected CRLF at the end of {0}")]
    ExpectedCrlf(&'static str),
    /// An inline request opens a quote and does not close it.
    #[error("unbalanced quotes in request")]
    UnbalancedQuotes,
    /// The request exceeds one of the [`Limits`].
    #[error("request too big: {}", .limit.advice(*.max))]
    TooBig {
        /// The limit that was exceeded.
        limit: Limit,
        /// The value of that limit.
        max: usize,
    },
}

type Result<T, E = ProtocolError> = std::result::Result<T, E>;

/// Decodes the requests on one connection, regardless of how the input is split across reads.
///
/// ```
/// use bytes::{Bytes, BytesMut};
/// use flin_resp::{Limits, RequestDecoder};
///
/// let mut decoder = RequestDecoder::new(Limits::default());
/// let mut input = BytesMut::from(&b"*2\r\n$3\r\nGET\r\n$1\r\nk"[..]);
/// assert_eq!(decoder.decode(&mut input), Ok(None));
/// input.extend_from_slice(b"\r\n");
/// let arguments = vec![Bytes::from_static(b"GET"), Bytes::from_static(b"k")];
/// assert_eq!(decoder.decode(&mut input), Ok(Some(arguments)));
/// ```
#[derive(Debug)]
pub struct RequestDecoder {
    limits: Limits,
    state: State,
    /// The size of the current request so far, limited by `request_bytes_max`.
    charged_bytes: usize,
    /// The size of an oversized `RESTORE` payload, which is not included in `charged_bytes`.
    payload_bytes: usize,
}

#[derive(Debug)]
enum State {
    /// Between requests. The first `searched` bytes of the input are known to contain no newline.
    Start { searched: usize },
    /// Inside a multi-bulk request, at the header of its next argument.
    Header(Arguments),
    /// Inside an argument of `len` bytes.
    Bulk(Arguments, usize),
    /// Inside a skipped request.
    Skipping(Remainder),
    /// After an error, which every later call returns too. If a request was too big, the state
    /// contains the part of it that has not been decoded.
    Failed(ProtocolError, Option<Remainder>),
}

/// The rest of a request: `bytes` bytes, followed by `arguments` arguments.
#[derive(Clone, Copy, Debug)]
struct Remainder {
    bytes: usize,
    arguments: usize,
}

#[derive(Debug)]
struct Arguments {
    expected: usize,
    done: Vec<Bytes>,
}

impl Arguments {
    /// Returns the rest of the request after the header of an argument of `len` bytes.
    fn remainder_from(&self, len: usize) -> Remainder {
        Remainder { bytes: len + 2, arguments: self.expected - self.done.len() - 1 }
    }
}

impl RequestDecoder {
    /// Creates a decoder that is positioned at the start of a stream.
    pub fn new(limits: Limits) -> Self {
        let state = State::Start { searched: 0 };
        RequestDecoder { limits, state, charged_bytes: 0, payload_bytes: 0 }
    }

    /// Changes the limits. The new limits take effect at the next header.
    pub fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
    }

    /// Returns the number of bytes that are still missing from the current argument, given that
    /// `buffered` bytes have arrived. This is a hint for the size of the next read. It never
    /// exceeds the maximum argument size plus CRLF.
    pub fn missing_bytes(&self, buffered: usize) -> usize {
        match &self.state {
            State::Bulk(_, len) => (len + 2).saturating_sub(buffered),
            _ => 0,
        }
    }

    /// Returns the memory that the current request will use once its current argument is complete,
    /// or 0 between requests.
    pub fn request_bytes(&self) -> usize {
        match &self.state {
            State::Header(_) | State::Bulk(..) => self.charged_bytes + self.payload_bytes,
            _ => 0,
        }
    }

    /// Returns whether [`RequestDecoder::decode`] has failed, and will return the same error again.
    pub fn has_failed(&self) -> bool {
        matches!(self.state, State::Failed(..))
    }

    /// Discards the current request, because memory is low or because the request has turned out to
    /// be [too big](ProtocolError::TooBig). [`RequestDecoder::decode`] then skips the rest of that
    /// request. Returns false if no multi-bulk request is being received, or if its end cannot be
    /// found.
    pub fn skip(&mut self) -> bool {
        self.state = State::Skipping(match &self.state {
            State::Header(Arguments { expected, done }) => {
                Remainder { bytes: 0, arguments: expected - done.len() }
            }
            State::Bulk(arguments, len) => arguments.remainder_from(*len),
            State::Failed(_, Some(remainder)) => *remainder,
            _ => return false,
        });
        true
    }

    /// Removes the next complete request from the front of `input` and returns its arguments. The
    /// list is never empty and starts with the command name. Returns `None` if more input is
    /// needed, in which case the decoder remembers what it has parsed so far.
    ///
    /// # Errors
    /// Returns a [`ProtocolError`] if the input is invalid. Every later call returns the same
    /// error, unless the request is [skipped](RequestDecoder::skip).
    pub fn decode(&mut self, input: &mut BytesMut) -> Result<Option<Vec<Bytes>>> {
        self.advance(input).inspect_err(|error| {
            if !matches!(self.state, State::Failed(..)) {
                self.state = State::Failed(error.clone(), None);
            }
        })
    }

    /// Fails a request that is too big, and remembers its `remainder` so that it can be skipped.
    fn reject(&mut self, error: ProtocolError, remainder: Remainder) -> ProtocolError {
        let remainder = Some(remainder).filter(|rest| rest.bytes <= SKIPPED_BYTES_MAX + 2);
        self.state = State::Failed(error.clone(), remainder);
        error
    }

    /// Runs the state machine until a request is complete or the input is exhausted.
    fn advance(&mut self, input: &mut BytesMut) -> Result<Option<Vec<Bytes>>> {
        loop {
            match std::mem::replace(&mut self.state, State::Start { searched: 0 }) {
                State::Failed(error, _) => return Err(error),
                State::Start { searched } => match input.first() {
                    None => return Ok(None),
                    Some(b'*') => {
                        let Some(header) = Header::take(input, "a multibulk length")? else {
                            return Ok(None);
                        };
                        self.begin(&header)?;
                    }
                    Some(_) => match self.inline(input, searched)? {
                        None => return Ok(None),
                        Some(arguments) if arguments.is_empty() => {}
                        Some(arguments) => return Ok(Some(arguments)),
                    },
                },
                State::Header(arguments) => {
                    let Some((header, len)) = Header::take_bulk(input)? else {
                        self.state = State::Header(arguments);
                        return Ok(None);
                    };
                    self.admit_argument(&header, len, &arguments.done)
                        .map_err(|error| self.reject(error, arguments.remainder_from(len)))?;
                    self.state = State::Bulk(arguments, len);
                }
                State::Skipping(Remainder { bytes, arguments }) if bytes > 0 => {
                    let skipped = bytes.min(input.len());
                    bytes::Buf::advance(input, skipped);
                    self.state = State::Skipping(Remainder { bytes: bytes - skipped, arguments });
                    if skipped < bytes {
                        return Ok(None);
                    }
                }
                State::Skipping(Remainder { arguments: 0, .. }) => {}
                State::Skipping(remainder) => {
                    let Some((_, len)) = Header::take_bulk(input)? else {
                        self.state = State::Skipping(remainder);
                        return Ok(None);
                    };
                    if len > SKIPPED_BYTES_MAX {
                        return Err(ProtocolError::BulkLength);
                    }
                    let arguments = remainder.arguments - 1;
                    self.state = State::Skipping(Remainder { bytes: len + 2, arguments });
                }
                State::Bulk(arguments, len) if input.len() < len + 2 => {
                    self.state = State::Bulk(arguments, len);
                    return Ok(None);
                }
                State::Bulk(mut arguments, len) => {
                    if &input[len..len + 2] != b"\r\n" {
                        return Err(ProtocolError::ExpectedCrlf("an argument"));
                    }

                    arguments.done.push(input.split_to(len).freeze());
                    bytes::Buf::advance(input, 2);
                    if arguments.done.len() == arguments.expected {
                        return Ok(Some(arguments.done));
                    }
                    self.state = State::Header(arguments);
                }
            }
        }
    }

    /// Starts a multi-bulk request from its header line. A request with no arguments is skipped, as
    /// in Redis.
    fn begin(&mut self, header: &Header) -> Result<()> {
        let count = header.number.ok_or(ProtocolError::ArgumentCount)?;
        let Ok(expected @ 1..) = usize::try_from(count) else { return Ok(()) };
        self.check(Limit::Arguments, expected)
            .map_err(|error| self.reject(error, Remainder { bytes: 0, arguments: expected }))?;

        self.charged_bytes = 0;
        self.payload_bytes = 0;
        self.charge(header.bytes)?;

        let done = Vec::with_capacity(expected.min(PREALLOCATED_ARGUMENTS_MAX));
        self.state = State::Header(Arguments { expected, done });
        Ok(())
    }

    /// Checks the next argument's length against the limits, before the decoder waits for any of
    /// the argument's bytes. `earlier` contains the preceding arguments.
    fn admit_argument(&mut self, header: &Header, len: usize, earlier: &[Bytes]) -> Result<()> {
        // An oversized `RESTORE` payload has its own limit.
        let is_payload =
            || matches!(earlier, [name, _, _] if name.eq_ignore_ascii_case(b"restore"));
        let Limits { bulk_bytes_max, payload_bytes_max, .. } = self.limits;
        if len > bulk_bytes_max && len <= payload_bytes_max && is_payload() {
            self.payload_bytes = len;
            return Ok(());
        }

        self.check(Limit::BulkBytes, len)?;
        self.charge(header.bytes + len + 2 + Limits::ARGUMENT_OVERHEAD_BYTES)
    }

    fn charge(&mut self, bytes: usize) -> Result<()> {
        self.charged_bytes = self.charged_bytes.saturating_add(bytes);
        self.check(Limit::RequestBytes, self.charged_bytes)
    }

    fn inline(&mut self, input: &mut BytesMut, searched: usize) -> Result<Option<Vec<Bytes>>> {
        let searched = searched.min(input.len());
        let end = memchr::memchr(b'\n', &input[searched..]).map(|at| searched + at);
        self.check(Limit::InlineBytes, end.unwrap_or(input.len()))?;
        let Some(end) = end else {
            self.state = State::Start { searched: input.len() };
            return Ok(None);
        };

        let line = input.split_to(end + 1);
        let arguments = inline::split(line[..end].strip_suffix(b"\r").unwrap_or(&line[..end]))
            .ok_or(ProtocolError::UnbalancedQuotes)?;
        self.check(Limit::Arguments, arguments.len())?;
        Ok(Some(arguments))
    }

    fn check(&self, limit: Limit, size: usize) -> Result<()> {
        let max = match limit {
            Limit::RequestBytes => self.limits.request_bytes_max,
            Limit::BulkBytes => self.limits.bulk_bytes_max,
            Limit::Arguments => self.limits.arguments_max,
            Limit::InlineBytes => self.limits.inline_bytes_max,
        };
        if size > max { Err(ProtocolError::TooBig { limit, max }) } else { Ok(()) }
    }
}

/// A line that announces an argument count or an argument length.
struct Header {
    /// The number after the type byte, or `None` if it is not a valid number.
    number: Option<i64>,
    /// The length of the line, including CRLF.
    bytes: usize,
}

impl Header {
    /// Removes an argument's header from the front of `input`, and returns it with the argument's
    /// length.
    fn take_bulk(input: &mut BytesMut) -> Result<Option<(Header, usize)>> {
        if let Some(first) = input.first().filter(|byte| **byte != b'$') {
            return Err(ProtocolError::ExpectedBulk(*first));
        }

        let Some(header) = Header::take(input, "a bulk length")? else { return Ok(None) };
        let len = header.number.and_then(|len| usize::try_from(len).ok());
        Ok(Some((header, len.ok_or(ProtocolError::BulkLength)?)))
    }

    /// Removes a header from the front of `input`. `what` describes the header in error messages.
    fn take(input: &mut BytesMut, what: &'static str) -> Result<Option<Header>> {
        let window = &input[..input.len().min(HEADER_BYTES_MAX)];
        let Some(end) = window.iter().position(|byte| *byte == b'\n') else {
            if input.len() >= HEADER_BYTES_MAX {
                return Err(ProtocolError::ExpectedCrlf(what));
            }
            return Ok(None);
        };

        let line = input[..end].strip_suffix(b"\r").ok_or(ProtocolError::ExpectedCrlf(what))?;
        let header = Header { number: number(&line[1..]), bytes: end + 1 };
        bytes::Buf::advance(input, header.bytes);
        Ok(Some(header))
    }
}

/// Parses a decimal integer, which may only consist of an optional minus sign and digits.
pub(crate) fn number(text: &[u8]) -> Option<i64> {
    let (sign, digits) = text.strip_prefix(b"-").map_or((1, text), |digits| (-1, digits));
    let append = |number: i64, digit: &u8| {
        let digit = char::from(*digit).to_digit(10)?;
        number.checked_mul(10)?.checked_add(sign * i64::from(digit))
    };
    digits.iter().try_fold(0, append).filter(|_| !digits.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_has_only_digits_after_its_sign_and_fits_into_64_bits() {
        for expected in [0, 7, -1, i64::MAX, i64::MIN] {
            assert_eq!(number(expected.to_string().as_bytes()), Some(expected));
        }
        let too_large = ["9223372036854775808", "-9223372036854775809"];
        for text in ["", "-", "+1", "--1", "1-", " 1", "1.0", "a"].into_iter().chain(too_large) {
            assert_eq!(number(text.as_bytes()), None, "{text}");
        }
    }
}
