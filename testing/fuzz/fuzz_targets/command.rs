//! Commands in the log of a partition, and the operations and replies that nodes exchange.
//!
//! The first byte selects the type that the rest is decoded as.

#![no_main]

use std::fmt::Debug;

use bytes::Bytes;
use flin_data::Malformed;
use flin_data::command::Command;
use flin_data::envelope::{Envelope, Section};
use flin_data::operation::{Read, Reply, Write};
use flin_fuzz::memory;
use libfuzzer_sys::fuzz_target;

/// The smallest operation is one byte, and the capacity of a list doubles as it grows.
const BYTES_PER_BYTE: usize = 512;
/// Lists reserve capacity for some items before the first is decoded, on every level of nesting.
const BYTES_ALWAYS: usize = 256 << 10;

fuzz_target!(|data: &[u8]| {
    let [kind, bytes @ ..] = data else { return };
    let bytes = Bytes::copy_from_slice(bytes);
    match kind % 4 {
        0 => {
            if let Some(command) = round_trip(bytes.clone(), Command::decode, Command::encode) {
                check(&command.writes);
            }
            if let Some(envelope) = round_trip(bytes, Envelope::decode, Envelope::encode) {
                envelope.sections.iter().for_each(check_section);
            }
        }
        1 => {
            if let Some(writes) = round_trip(bytes, Write::decode_all, |w| Write::encode_all(w)) {
                check(&writes);
            }
        }
        2 => {
            let reads = round_trip(bytes, Read::decode_all, |reads| Read::encode_all(reads));
            let refused = reads.iter().flatten().filter_map(|read| read.check().err());
            refused.for_each(|refusal| assert!(!refusal.error_for("get").is_empty()));
        }
        _ => drop(round_trip(bytes, Reply::decode_all, |replies| Reply::encode_all(replies))),
    }
});

/// Decodes `bytes`, and checks that the value survives another round trip.
fn round_trip<T: Debug + PartialEq>(
    bytes: Bytes,
    decode: fn(Bytes) -> Result<T, Malformed>,
    encode: impl Fn(&T) -> Bytes,
) -> Option<T> {
    let length = bytes.len();
    let decoded = memory::within(length * BYTES_PER_BYTE + BYTES_ALWAYS, || decode(bytes));
    let decoded = match decoded {
        Ok(decoded) => decoded,
        Err(Malformed { offset, .. }) => {
            assert!(offset <= length, "an error at {offset} of {length} bytes");
            return None;
        }
    };
    let encoded = encode(&decoded);
    // Only numbers have several encodings, and the encoder uses the shortest.
    assert!(encoded.len() <= length);
    assert_eq!(decode(encoded.clone()).as_ref(), Ok(&decoded));
    assert!(decode(encoded.slice(..encoded.len() - 1)).is_err(), "cut short, it is malformed");
    Some(decoded)
}

fn check_section(section: &Section) {
    let Ok(writes) = section.writes() else { return };
    check(&writes);
    assert_eq!(
        Section::new(section.partition, section.index, section.digest, &writes).writes(),
        Ok(writes)
    );
}

/// Limits on proposals use the sizes of writes, which must be exact.
fn check(writes: &[Write]) {
    for write in writes {
        // The version and the count of the list take a byte each.
        assert_eq!(Write::encode_all(std::slice::from_ref(write)).len(), 2 + write.size_bytes());
    }
    let refused = writes.iter().filter_map(|write| write.check().err());
    refused.for_each(|refusal| assert!(!refusal.error_for("set").is_empty()));
}
