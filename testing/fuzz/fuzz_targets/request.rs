//! Fuzzes the RESP request decoder. However the input is split into chunks, requests must either be
//! decoded within the limits or be rejected with a permanent error.
//!
//! The first byte selects the limits, and the second selects how the rest is split.

#![no_main]

use bytes::{BufMut, Bytes, BytesMut};
use flin_commands::Command;
use flin_fuzz::memory;
use flin_fuzz::stream::chunks;
use flin_resp::{Limits, ProtocolError, RequestDecoder};
use libfuzzer_sys::fuzz_target;

const LIMITS: [Limits; 3] = [
    Limits {
        request_bytes_max: 400,
        bulk_bytes_max: 60,
        payload_bytes_max: 0,
        arguments_max: 6,
        inline_bytes_max: 40,
    },
    Limits::UNAUTHENTICATED,
    Limits {
        request_bytes_max: 32 << 20,
        bulk_bytes_max: 16 << 20,
        payload_bytes_max: 0,
        arguments_max: 128 << 10,
        inline_bytes_max: 64 << 10,
    },
];

/// The allocation limit per input byte. In an inline request, even a one-letter word needs an
/// allocation and a handle.
const ALLOCATION_PER_INPUT_BYTE: usize = 128;
const BASE_ALLOCATION_BYTES: usize = 64 << 10;

type Decoded = (Vec<Vec<Bytes>>, Option<ProtocolError>);

fuzz_target!(|data: &[u8]| {
    let [choice, cuts, stream @ ..] = data else { return };
    let limits = LIMITS[usize::from(*choice) % LIMITS.len()];
    let whole =
        memory::within(stream.len() * ALLOCATION_PER_INPUT_BYTE + BASE_ALLOCATION_BYTES, || {
            decode(limits, &[stream])
        });
    assert_eq!(decode(limits, &chunks(stream, *cuts)), whole, "cut {cuts}");
    whole.0.iter().for_each(|request| check(limits, request));

    let (again, error) = decode(LIMITS[2], &[&multi_bulk(&whole.0)[..]]);
    assert_eq!((again, error), (whole.0, None));
});

/// Decodes a stream that arrives in the given chunks.
fn decode(limits: Limits, chunks: &[&[u8]]) -> Decoded {
    let mut decoder = RequestDecoder::new(limits);
    let mut input = BytesMut::new();
    let mut requests = Vec::new();
    for chunk in chunks {
        input.extend_from_slice(chunk);
        loop {
            match decoder.decode(&mut input) {
                Ok(Some(request)) => requests.push(request),
                Ok(None) => break,
                Err(error) => {
                    assert_eq!(
                        decoder.decode(&mut input),
                        Err(error.clone()),
                        "the decoder keeps returning the error"
                    );
                    return (requests, Some(error));
                }
            }
        }
        assert!(decoder.missing_bytes(input.len()) <= limits.bulk_bytes_max + 2);
    }
    (requests, None)
}

fn check(limits: Limits, request: &[Bytes]) {
    assert!(!request.is_empty() && request.len() <= limits.arguments_max);
    let longest = limits.bulk_bytes_max.max(limits.inline_bytes_max);
    assert!(request.iter().all(|argument| argument.len() <= longest));
    let bytes: usize = request.iter().map(Bytes::len).sum();
    assert!(bytes <= limits.request_bytes_max.max(limits.inline_bytes_max));

    // The command table is consulted before the arguments are validated, so it must cope with any
    // request.
    for command in Command::find(&request[0]).into_iter().chain(Command::all()) {
        let keys = command.keys(request).inspect(|key| assert!(request[1..].contains(key)));
        assert!(keys.count() < request.len());
    }
    if let [_, name, ..] = request {
        let found = Command::find(&request[0]).and_then(|command| command.subcommand(name));
        assert!(found.is_none_or(|command| command.name.as_bytes().eq_ignore_ascii_case(name)));
    }
}

fn multi_bulk(requests: &[Vec<Bytes>]) -> Vec<u8> {
    let mut wire = Vec::new();
    for request in requests {
        wire.put_slice(format!("*{}\r\n", request.len()).as_bytes());
        for argument in request {
            wire.put_slice(format!("${}\r\n", argument.len()).as_bytes());
            wire.put_slice(argument);
            wire.put_slice(b"\r\n");
        }
    }
    wire
}
