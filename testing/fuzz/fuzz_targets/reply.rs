//! Fuzzes the reply decoder that our clients use. The result must not depend on how the input is
//! split into chunks, and every decoded reply must be encodable again.
//!
//! The first byte selects the limits, and the second selects how the rest is split.

#![no_main]

use bytes::BytesMut;
use flin_fuzz::memory;
use flin_fuzz::stream::chunks;
use flin_resp::{Limits, Protocol, ReplyDecoder, ReplyError, Value};
use libfuzzer_sys::fuzz_target;

const SMALL: Limits = Limits {
    request_bytes_max: 400,
    bulk_bytes_max: 60,
    payload_bytes_max: 0,
    arguments_max: 6,
    inline_bytes_max: 40,
};

/// Limits that are large enough for any decoded reply after it has been re-encoded. Re-encoding can
/// grow a reply, because invalid UTF-8 expands and a double is written with all of its digits.
const LARGE: Limits = Limits {
    request_bytes_max: 1 << 30,
    bulk_bytes_max: 1 << 30,
    payload_bytes_max: 0,
    arguments_max: 1 << 30,
    inline_bytes_max: 1 << 30,
};

/// The allocation limit per input byte. `_\r\n` is a complete value, and a list doubles its
/// capacity as it grows.
const ALLOCATION_PER_INPUT_BYTE: usize = 128;
const BASE_ALLOCATION_BYTES: usize = 64 << 10;

fuzz_target!(|data: &[u8]| {
    let [choice, cuts, stream @ ..] = data else { return };
    let limits = if *choice == 0 { Limits::default() } else { SMALL };
    let (values, error) =
        memory::within(stream.len() * ALLOCATION_PER_INPUT_BYTE + BASE_ALLOCATION_BYTES, || {
            decode(limits, &[stream])
        });
    let (in_pieces, error_in_pieces) = decode(limits, &chunks(stream, *cuts));
    assert_eq!((as_text(&in_pieces), error_in_pieces), (as_text(&values), error), "cut {cuts}");
    values.iter().for_each(check);
});

/// Decodes a stream that arrives in the given chunks.
fn decode(limits: Limits, chunks: &[&[u8]]) -> (Vec<Value>, Option<ReplyError>) {
    let decoder = ReplyDecoder::new(limits);
    let mut input = BytesMut::new();
    let mut values = Vec::new();
    for chunk in chunks {
        input.extend_from_slice(chunk);
        loop {
            match decoder.decode(&mut input) {
                Ok(Some(value)) => values.push(value),
                Ok(None) => break,
                Err(error) => return (values, Some(error)),
            }
        }
    }
    (values, None)
}

/// Formats values as text, so that a NaN compares equal to itself.
fn as_text(values: &[Value]) -> String {
    format!("{values:?}")
}

/// Encodes `value` and decodes it again.
fn round_trip(value: &Value, protocol: Protocol) -> (BytesMut, Value) {
    let mut wire = BytesMut::new();
    value.encode(protocol, &mut wire);
    let (values, error) = decode(LARGE, &[&wire[..]]);
    let [value]: [Value; 1] = values.try_into().expect("exactly one value was encoded");
    assert_eq!(error, None);
    (wire, value)
}

fn check(value: &Value) {
    assert!(value.approximate_bytes() > 0);
    // The first round trip replaces line breaks in simple strings with spaces.
    let (wire, once) = round_trip(value, Protocol::Resp3);
    let (wire_again, twice) = round_trip(&once, Protocol::Resp3);
    assert_eq!((&wire, format!("{once:?}")), (&wire_again, format!("{twice:?}")));

    // RESP3 has only one kind of null.
    let text = |value: &Value| format!("{value:?}").replace("NullArray", "Null");
    if !text(value).contains("\\r") {
        assert_eq!(text(value), text(&once));
    }

    let (plain, decoded) = round_trip(value, Protocol::Resp2);
    assert_eq!(plain, round_trip(&decoded, Protocol::Resp2).0);
}
