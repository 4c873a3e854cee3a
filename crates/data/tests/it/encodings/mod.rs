//! Pins the encoding of every variant of every operation and reply to the bytes that released
//! versions wrote. Existing logs and other nodes depend on these bytes, so never change a line
//! here. Add a new line for each new variant.
//!
//! Fields of the same type are given different values, so that the tests notice if they are
//! reordered.

mod reads;
mod records;
mod writes;

use std::fmt::Debug;

use bytes::Bytes;
use flin_data::Malformed;
use flin_data::operation::{EntryId, KeyPage, Kind, PairPage, Read, Refusal, Reply, Write};

/// The header of a list with one item: the format version, followed by the item count.
const LIST_OF_ONE: [u8; 2] = [1, 1];

/// Checks that `value` encodes to `head` followed by `hex`, and that these bytes decode to `value`
/// but no shorter prefix of them does.
#[track_caller]
fn pin<T: Debug + PartialEq>(
    value: T,
    (head, hex): (&[u8], &str),
    encode: impl Fn(&T) -> Bytes,
    decode: impl Fn(Bytes) -> Result<T, Malformed>,
) {
    let bytes = encode(&value);
    assert_eq!(hex::encode(&bytes), hex::encode(head) + hex, "{value:?}");
    for length in 0..bytes.len() {
        assert_ne!(decode(bytes.slice(..length)).as_ref(), Ok(&value));
    }
    assert_eq!(decode(bytes), Ok(value));
}

#[track_caller]
fn pin_write(write: Write, hex: &str) {
    assert_eq!(write.size_bytes(), hex.len() / 2, "the size of {write:?}");
    pin(vec![write], (&LIST_OF_ONE, hex), |writes| Write::encode_all(writes), Write::decode_all);
}

#[track_caller]
fn pin_read(read: Read, hex: &str) {
    pin(vec![read], (&LIST_OF_ONE, hex), |reads| Read::encode_all(reads), Read::decode_all);
}

#[track_caller]
fn pin_reply(reply: Reply, hex: &str) {
    pin(vec![reply], (&LIST_OF_ONE, hex), |replies| Reply::encode_all(replies), Reply::decode_all);
}

/// Decodes `hex`, which may contain spaces between its fields.
fn unhex(hex: &str) -> Bytes {
    hex::decode(hex.replace(' ', "")).expect("hexadecimal").into()
}

fn list_of_one(hex: &str) -> Bytes {
    [&LIST_OF_ONE[..], &unhex(hex)].concat().into()
}

fn k() -> Bytes {
    "k".into()
}

fn a() -> Bytes {
    "a".into()
}

fn b() -> Bytes {
    "b".into()
}

fn id(ms: u64) -> EntryId {
    EntryId { ms, sequence: ms + 1 }
}

#[test]
fn reply_encoding_is_stable() {
    use Reply::*;
    pin_reply(Ok, "01");
    pin_reply(Nil, "02");
    pin_reply(Int(-300), "03d704");
    pin_reply(Bytes(a()), "040161");
    pin_reply(Array(vec![Nil, Array(vec![Ok])]), "050202050101");
    pin_reply(Type(None), "0600");
    pin_reply(
        Array(Kind::ALL.map(|kind| Type(Some(kind))).into()),
        "050906010602060306040605060606070608060a",
    );
    pin_reply(Keys(KeyPage { keys: vec![a(), b()], next: Some(300) }), "07020161016201ac02");
    pin_reply(Keys(KeyPage::default()), "070000");
    pin_reply(Pairs(PairPage { pairs: vec![(a(), b())], next: Some(k()) }), "08010161016201016b");
    pin_reply(Refused(Refusal::Restoring), "0950");
}

#[test]
fn lists_that_are_nested_too_deeply_are_replaced() {
    let array = (0..7).fold(Reply::Ok, |reply, _| Reply::Array(vec![reply]));
    assert_eq!(Reply::encode_all(&[array]), list_of_one("0501 0501 0501 0501 0501 090a"));

    let batch = |writes, _| vec![Write::IfUnchanged { marks: Vec::new(), writes }];
    let writes = (0..6).fold(vec![Write::Flush], batch);
    assert_eq!(Write::encode_all(&writes), list_of_one("130001 130001 130001 130001 130001 0500"));
}

#[test]
fn out_of_range_field_values_are_malformed() {
    for (hex, problem) in [
        ("01 016b 0161 00 03", "no such condition"),
        ("01 016b 0161 00 83", "no such condition beside the flag"),
        ("0e 8080808010", "a limit of more than 32 bits"),
        ("0f 016b 04 02 00", "members of a list"),
        ("10 016b 02 01 02", "no such end"),
        ("12 016b 07 00 0161 00 00", "a batch without entries"),
        ("17 016b 02 0161 fff003 00000000", "a score that is no number"),
        ("18 016b 03 01 40 00 00 01", "64 bits without a sign"),
        ("1b 02 10", "no such database"),
        ("16 0102 02 00 00 00 01 016b 01 00 00 00 00 00", "an empty record"),
        ("16 0102 02 00 00 00 01 016b 01 0103 00 00 00 00", "a hash without an extent"),
        ("130001 130001 130001 130001 130001 130000", "too many batches"),
        ("05 ffffffff0f", "more keys than bytes"),
    ] {
        assert!(Write::decode_all(list_of_one(hex)).is_err(), "{problem}");
    }
    assert!(Read::decode_all(list_of_one("0d 016b 04 01")).is_err(), "a list is not a hash or set");
    assert!(Read::decode_all(list_of_one("10 016b 01 00")).is_err(), "waiting for a string");
}
