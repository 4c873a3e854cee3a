//! Fuzzes the commands in a partition's log, and the operations and replies that nodes exchange.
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

/// The allocation limit per input byte. The smallest operation takes one byte, and a list doubles
/// its capacity as it grows.
const ALLOCATION_PER_INPUT_BYTE: usize = 512;
/// The fixed part of the allocation limit. At every nesting level, a list reserves capacity for
/// some items before it decodes the first one.
const BASE_ALLOCATION_BYTES: usize = 256 << 10;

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
            let rejections = reads.iter().flatten().filter_map(|read| read.check().err());
            rejections.for_each(|refusal| assert!(!refusal.error_for("get").is_empty()));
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
    let decoded =
        memory::within(length * ALLOCATION_PER_INPUT_BYTE + BASE_ALLOCATION_BYTES, || {
            decode(bytes)
        });
    let decoded = match decoded {
        Ok(decoded) => decoded,
        Err(Malformed { offset, .. }) => {
            assert!(offset <= length, "an error at {offset} of {length} bytes");
            return None;
        }
    };

    let encoded = encode(&decoded);
    // Only numbers have more than one encoding, and the encoder always uses the shortest.
    assert!(encoded.len() <= length);
    assert_eq!(decode(encoded.clone()).as_ref(), Ok(&decoded));
    assert!(
        decode(encoded.slice(..encoded.len() - 1)).is_err(),
        "a truncated command is malformed"
    );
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

/// Checks that the reported size of each write is exact, because the limits on proposals depend on
/// it.
fn check(writes: &[Write]) {
    for write in writes {
        // The version and the list length take one byte each.
        assert_eq!(Write::encode_all(std::slice::from_ref(write)).len(), 2 + write.size_bytes());
    }
    let rejections = writes.iter().filter_map(|write| write.check().err());
    rejections.for_each(|refusal| assert!(!refusal.error_for("set").is_empty()));
}
