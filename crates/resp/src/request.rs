//! The decoder of requests: multi-bulk (from clients) and inline (typed into telnet).

use bytes::{Bytes, BytesMut};

use crate::inline;
use crate::limits::{Limit, Limits};

/// A line that announces a length: its type byte, a number and CRLF need no more.
const HEADER_BYTES_MAX: usize = 32;

/// The most arguments for which memory is reserved before they arrive.
const ARGUMENTS_TRUSTED: usize = 64;

/// The input is not RESP, or exceeds a limit. The connection has to be closed.
///
/// The message is that of Redis after `ERR Protocol error: `, where it has one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProtocolError {
    /// The number after `*` is no number.
    #[error("invalid multibulk length")]
    ArgumentCount,
    /// The number after `$` is no number, or negative.
    #[error("invalid bulk length")]
    BulkLength,
    /// An argument that does not begin with `$`.
    #[error("expected '$', got '{}'", .0.escape_ascii())]
    ExpectedBulk(u8),
    /// A length, or an argument, without CRLF where it ends.
    #[error("expected CRLF at the end of {0}")]
    ExpectedCrlf(&'static str),
    /// An inline request that opens a quote and does not close it.
    #[error("unbalanced quotes in request")]
    UnbalancedQuotes,
    /// A request beyond one of the [`Limits`].
    #[error("request too big: it exceeds {limit} ({max})")]
    TooBig {
        /// The limit it met.
        limit: Limit,
        /// The value of that limit.
        max: usize,
    },
}

type Result<T, E = ProtocolError> = std::result::Result<T, E>;

/// Decodes the requests of one connection, in whatever pieces they arrive.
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
    /// What it has beyond that, as a long payload of `RESTORE`.
    payload_bytes: usize,
}

#[derive(Debug)]
enum State {
    /// Between requests. The first `searched` bytes of the input hold no line end.
    Start { searched: usize },
    /// Inside a multi-bulk request, at the header of its next argument.
    Header(Arguments),
    /// Inside an argument of `len` bytes.
    Bulk(Arguments, usize),
    /// Inside a skipped request, of which this many bytes and then this many arguments are still to
    /// come.
    Skipping { bytes: usize, arguments: usize },
    /// After an error, which is returned again and again.
    Failed(ProtocolError),
}

#[derive(Debug)]
struct Arguments {
    expected: usize,
    done: Vec<Bytes>,
}

impl RequestDecoder {
    /// A decoder at the start of a stream.
    pub fn new(limits: Limits) -> Self {
        let state = State::Start { searched: 0 };
        RequestDecoder { limits, state, charged_bytes: 0, payload_bytes: 0 }
    }

    /// Changes the limits, from the next header on.
    pub fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
    }

    /// How many bytes the argument being received still lacks, given that `buffered` bytes are
    /// there: a hint for the size of the next read. Never more than an argument may have, and its
    /// line end.
    pub fn lacking_bytes(&self, buffered: usize) -> usize {
        match &self.state {
            State::Bulk(_, len) => (len + 2).saturating_sub(buffered),
            _ => 0,
        }
    }

    /// The memory that the current request takes once its current argument is complete; 0 between
    /// requests.
    pub fn request_bytes(&self) -> usize {
        match &self.state {
            State::Header(_) | State::Bulk(..) => self.charged_bytes + self.payload_bytes,
            _ => 0,
        }
    }

    /// Discards the request that is being received, because memory is short.
    /// [`RequestDecoder::decode`] then skips the rest of it. Returns false if no multi-bulk request
    /// is being received.
    pub fn skip(&mut self) -> bool {
        let (bytes, arguments) = match &self.state {
            State::Header(arguments) => (0, arguments.expected - arguments.done.len()),
            State::Bulk(arguments, len) => (len + 2, arguments.expected - arguments.done.len() - 1),
            _ => return false,
        };
        self.state = State::Skipping { bytes, arguments };
        true
    }

    /// Takes the next whole request off the front of `input`: its arguments, the command's name
    /// first, never empty. `None` when more input is needed; what was understood so far is
    /// remembered.
    ///
    /// # Errors
    /// [`ProtocolError`], and the same one for ever after: the stream's framing is lost.
    pub fn decode(&mut self, input: &mut BytesMut) -> Result<Option<Vec<Bytes>>> {
        self.advance(input).inspect_err(|error| self.state = State::Failed(error.clone()))
    }

    fn advance(&mut self, input: &mut BytesMut) -> Result<Option<Vec<Bytes>>> {
        loop {
            match std::mem::replace(&mut self.state, State::Start { searched: 0 }) {
                State::Failed(error) => return Err(error),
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
                State::Header(arguments) => match self.bulk_header(input, Some(&arguments.done))? {
                    None => {
                        self.state = State::Header(arguments);
                        return Ok(None);
                    }
                    Some(len) => self.state = State::Bulk(arguments, len),
                },
                State::Skipping { bytes, arguments } if bytes > 0 => {
                    let skipped = bytes.min(input.len());
                    bytes::Buf::advance(input, skipped);
                    self.state = State::Skipping { bytes: bytes - skipped, arguments };
                    if skipped < bytes {
                        return Ok(None);
                    }
                }
                State::Skipping { arguments: 0, .. } => {}
                State::Skipping { arguments, .. } => match self.bulk_header(input, None)? {
                    None => {
                        self.state = State::Skipping { bytes: 0, arguments };
                        return Ok(None);
                    }
                    Some(len) => {
                        self.state = State::Skipping { bytes: len + 2, arguments: arguments - 1 };
                    }
                },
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

    /// Begins a multi-bulk request from its first line; one of no arguments is skipped, as Redis
    /// does.
    fn begin(&mut self, header: &Header) -> Result<()> {
        let count = header.number.ok_or(ProtocolError::ArgumentCount)?;
        let Ok(expected @ 1..) = usize::try_from(count) else { return Ok(()) };
        self.check(Limit::Arguments, expected)?;
        (self.charged_bytes, self.payload_bytes) = (0, 0);
        self.charge(header.bytes)?;
        let done = Vec::with_capacity(expected.min(ARGUMENTS_TRUSTED));
        self.state = State::Header(Arguments { expected, done });
        Ok(())
    }

    /// The length of the next argument, once its header is there. It is checked against the limits
    /// before a byte of the argument is awaited. A skipped request has no `earlier` arguments.
    fn bulk_header(
        &mut self,
        input: &mut BytesMut,
        earlier: Option<&[Bytes]>,
    ) -> Result<Option<usize>> {
        if let Some(first) = input.first().filter(|byte| **byte != b'$') {
            return Err(ProtocolError::ExpectedBulk(*first));
        }
        let Some(header) = Header::take(input, "a bulk length")? else { return Ok(None) };
        let len = header.number.and_then(|len| usize::try_from(len).ok());
        let len = len.ok_or(ProtocolError::BulkLength)?;
        let is_restore = |earlier: &[Bytes]| matches!(earlier, [name, _, _] if name.eq_ignore_ascii_case(b"restore"));
        let Limits { bulk_bytes_max, payload_bytes_max, .. } = self.limits;
        if len > bulk_bytes_max && len <= payload_bytes_max && earlier.is_none_or(is_restore) {
            self.payload_bytes = len;
        } else {
            self.check(Limit::BulkBytes, len)?;
            self.charge(header.bytes + len + 2 + Limits::ARGUMENT_OVERHEAD_BYTES)?;
        }
        Ok(Some(len))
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

/// A line that announces a length.
struct Header {
    /// What follows its type byte; `None` when that is no number.
    number: Option<i64>,
    /// Its length with CRLF.
    bytes: usize,
}

impl Header {
    /// Takes a header off the input; `what` it announces is for the error.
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

/// A decimal integer with an optional minus sign and nothing else.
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
