//! Tests that the binary encodings round-trip, and that invalid input is rejected without a panic.

use bytes::Bytes;
use flin_data::command::Command;
use flin_data::operation::{KeyPage, Kind, PairPage, QueueWrite, Read, Refusal, Reply, Write};
use flin_storage::ids::Timestamp;
use proptest::prelude::*;

use crate::strategies::{any_read, any_write, value};

fn reply() -> impl Strategy<Value = Reply> {
    let refusal = prop::sample::select(vec![
        Refusal::NotAnInteger,
        Refusal::Overflow,
        Refusal::KeyTooLong,
        Refusal::ValueTooLong,
        Refusal::PatternTooLong,
        Refusal::OffsetOutOfRange,
        Refusal::InvalidExpire,
        Refusal::NestedBatch,
        Refusal::BatchTooLarge,
        Refusal::ReplyTooLarge,
        Refusal::WrongType,
        Refusal::MemberNotAnInteger,
        Refusal::NoSuchKey,
        Refusal::IndexOutOfRange,
        Refusal::MalformedReceipt,
        Refusal::QueueSettingOutOfRange,
        Refusal::QueueFull,
        Refusal::MalformedEntryId,
        Refusal::EntryIdTooSmall,
        Refusal::EntryIdsExhausted,
        Refusal::NoStream,
        Refusal::NoGroup,
        Refusal::GroupExists,
        Refusal::NotInBatch,
        Refusal::ShardsOutOfRange,
        Refusal::ShardsAreFixed,
        Refusal::NoTopic,
        Refusal::GroupFull,
        Refusal::GroupInUse,
        Refusal::SessionOutOfRange,
        Refusal::TagWithShards,
        Refusal::SequenceTooSmall,
        Refusal::TooManyGroups,
        Refusal::NameTooLong,
        Refusal::FewerShards,
        Refusal::NoShard,
        Refusal::SpreadQueue,
        Refusal::BatchNeedsShard,
    ]);
    let leaf = prop_oneof![
        Just(Reply::Ok),
        Just(Reply::Nil),
        any::<i64>().prop_map(Reply::Int),
        value().prop_map(Reply::Bytes),
        prop::option::of(prop::sample::select(Kind::ALL.to_vec())).prop_map(Reply::Type),
        (prop::collection::vec(value(), 0..4), any::<Option<u64>>())
            .prop_map(|(keys, next)| Reply::Keys(KeyPage { keys, next })),
        (prop::collection::vec((value(), value()), 0..4), prop::option::of(value()))
            .prop_map(|(pairs, next)| Reply::Pairs(PairPage { pairs, next })),
        refusal.prop_map(Reply::Refused),
    ];
    leaf.prop_recursive(2, 16, 4, |inner| prop::collection::vec(inner, 0..4).prop_map(Reply::Array))
}

proptest! {
    #[test]
    fn writes_round_trip(writes in prop::collection::vec(any_write(), 0..6)) {
        prop_assert_eq!(Write::decode_all(Write::encode_all(&writes)), Ok(writes));
    }

    #[test]
    fn reads_round_trip(reads in prop::collection::vec(any_read(), 0..6)) {
        prop_assert_eq!(Read::decode_all(Read::encode_all(&reads)), Ok(reads));
    }

    #[test]
    fn replies_round_trip(replies in prop::collection::vec(reply(), 0..6)) {
        prop_assert_eq!(Reply::decode_all(Reply::encode_all(&replies)), Ok(replies));
    }

    #[test]
    fn commands_round_trip(stamp: u64, writes in prop::collection::vec(any_write(), 0..6)) {
        let command = Command { stamp: Timestamp(stamp), writes };
        prop_assert_eq!(Command::decode(command.encode()), Ok(command));
    }

    #[test]
    fn truncated_or_overlong_command_is_malformed(
        writes in prop::collection::vec(any_write(), 1..4), cut in any::<prop::sample::Index>(),
    ) {
        let bytes = Command { stamp: Timestamp(1), writes }.encode();
        prop_assert!(Command::decode(bytes.slice(..cut.index(bytes.len()))).is_err());
        let longer = [&bytes[..], b"\0"].concat();
        prop_assert!(Command::decode(longer.into()).is_err());
    }

    #[test]
    fn any_bytes_are_decoded_or_rejected(mut bytes: Vec<u8>, versioned: bool) {
        if let Some(first) = bytes.first_mut().filter(|_| versioned) {
            *first = 1;
        }
        let bytes = Bytes::from(bytes);
        let _ = (Write::decode_all(bytes.clone()), Read::decode_all(bytes.clone()));
        let _ = (Reply::decode_all(bytes.clone()), Command::decode(bytes));
    }

    #[test]
    fn a_flipped_bit_is_decoded_or_rejected(
        writes in prop::collection::vec(any_write(), 1..4), at in any::<prop::sample::Index>(),
        bit in 0..8_u8,
    ) {
        let mut bytes = Write::encode_all(&writes).to_vec();
        let at = at.index(bytes.len());
        bytes[at] ^= 1 << bit;
        let _ = Write::decode_all(bytes.into());
    }
}

#[test]
fn newer_version_is_rejected_with_a_specific_error() {
    let malformed = Command::decode(Bytes::from_static(&[2, 0, 0])).expect_err("unknown version");
    assert_eq!(malformed.to_string(), "malformed version at byte 0");
}

#[test]
fn unknown_operation_is_rejected_with_a_specific_error() {
    let malformed = Command::decode(Bytes::from_static(&[1, 0, 1, 99])).expect_err("unknown");
    assert_eq!(malformed.to_string(), "malformed write at byte 3");
}

/// Returns a value nested inside `depth` arrays.
fn nested(depth: usize) -> Reply {
    (0..depth).fold(Reply::Int(1), |reply, _| Reply::Array(vec![reply]))
}

#[test]
fn anything_that_encodes_also_decodes_at_any_nesting_depth() {
    for depth in 0..=5 {
        let replies = vec![nested(depth)];
        assert_eq!(Reply::decode_all(Reply::encode_all(&replies)), Ok(replies));
    }
    for depth in 6..100 {
        assert!(Reply::decode_all(Reply::encode_all(&[nested(depth)])).is_ok(), "{depth}");
        let batch = |write, _| Write::Atomic(vec![write]);
        let writes = vec![(0..depth).fold(Write::Flush, batch)];
        assert!(Write::decode_all(Write::encode_all(&writes)).is_ok(), "{depth}");
        assert!(Command::decode(Command { stamp: Timestamp(1), writes }.encode()).is_ok());
    }
}

#[test]
fn maximum_duration_is_not_decoded_as_none() {
    let write = QueueWrite::Lease { count: 1, visible_ms: Some(u64::MAX), taker: None };
    let write = Write::Queue { key: "jobs".into(), write };
    let decoded = Write::decode_all(Write::encode_all(&[write])).expect("decodable").remove(0);
    assert_eq!(decoded.check(), Err(Refusal::QueueSettingOutOfRange));
}

#[test]
fn deep_nesting_is_rejected_without_deep_recursion() {
    let batches = [12, 1].repeat(1_000_000);
    let bytes = [&[1, 1][..], &batches].concat();
    assert!(Write::decode_all(bytes.into()).is_err());
    let arrays = [5, 1].repeat(1_000_000);
    let bytes = [&[1, 1][..], &arrays].concat();
    assert!(Reply::decode_all(bytes.into()).is_err());
}

/// This encoding has been persisted since version 1, so changing it is a format change.
#[test]
fn command_encoding_is_stable() {
    let command = Command {
        stamp: Timestamp(300),
        writes: vec![
            Write::set("key", "value"),
            Write::Increment { key: "n".into(), by: -1 },
            Write::Flush,
        ],
    };
    let expected = b"\x01\xac\x02\x03\x01\x03key\x05value\x00\x00\x06\x01n\x01\x0d";
    assert_eq!(&command.encode()[..], expected);
}
