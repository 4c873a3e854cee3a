//! Fuzzes Raft messages, snapshot heads and configuration changes. Any input must be either decoded
//! or rejected, and a snapshot head must survive a round trip.
//!
//! The first byte selects how the rest is interpreted.

#![no_main]

use bytes::Bytes;
use flin_fuzz::input::Input;
use flin_fuzz::memory;
use flin_fuzz::raft::{RaftMessage, kind};
use flin_replica::{Message, SnapshotHead, configuration_change, snapshot_message};
use flin_storage::ids::{GroupId, LogIndex, NodeId, ReplicaId, Term};
use flin_storage::membership::Configuration;
use libfuzzer_sys::fuzz_target;

const GROUP: GroupId = GroupId(1);
/// The allocation limit per input byte. A list doubles its capacity as it grows, and an empty entry
/// takes two bytes on the wire.
const ALLOCATION_PER_INPUT_BYTE: usize = 256;
const BASE_ALLOCATION_BYTES: usize = 64 << 10;

fuzz_target!(|data: &[u8]| {
    let [choice, bytes @ ..] = data else { return };
    match choice % 3 {
        0 => check_raw_message(bytes),
        1 => check_configuration_change(bytes),
        _ => head(&mut Input::new(bytes)),
    }
});

/// Checks a message envelope with arbitrary content.
fn check_raw_message(bytes: &[u8]) {
    let from = ReplicaId(1);
    let to = ReplicaId(2);
    let message = Message { group: GROUP, from, to, bytes: Bytes::copy_from_slice(bytes) };
    let bound = bytes.len() * ALLOCATION_PER_INPUT_BYTE + BASE_ALLOCATION_BYTES;
    let head = memory::within(bound, || message.snapshot_head());
    assert!(!message.kind().is_empty());
    if let Ok(head) = head {
        assert!(message.is_snapshot() && message.kind() == "snapshot");
        check_head_replacement(&message, &head);
    }
}

/// Checks a snapshot message with arbitrary configuration data.
fn head(input: &mut Input<'_>) {
    let index = input.number();
    let term = input.number();
    let sent_term = input.number();
    let data = input.rest().to_vec();
    let snapshot = Some((index, term, data));
    let kind = kind::SNAPSHOT;
    let message =
        RaftMessage { kind, from: 1, to: 2, term: sent_term, snapshot, ..Default::default() };
    let message = message.seal(GROUP);
    if let Ok(head) = message.snapshot_head() {
        assert_eq!((head.index, head.term), (LogIndex(index), Term(term)));
        check_head_replacement(&message, &head);
    }
}

/// Checks that replacing a message's head yields a message with the new head, and that an older
/// head is rejected.
fn check_head_replacement(message: &Message, head: &SnapshotHead) {
    let again = snapshot_message(message, head).expect("its own head");
    assert_eq!(again.snapshot_head().as_ref(), Ok(head));
    let configuration = Configuration::from_voters([(ReplicaId(1), NodeId(1))]);
    let other =
        |index| SnapshotHead { index, term: head.term, configuration: configuration.clone() };
    let newer = other(LogIndex(head.index.0.saturating_add(1)));
    let again = snapshot_message(message, &newer).expect("a newer head");
    assert_eq!(again.snapshot_head(), Ok(newer));
    assert!(snapshot_message(message, &other(LogIndex(head.index.0 - 1))).is_err());
}

/// Decodes an entry's configuration change the way the applier does, and applies it.
fn check_configuration_change(bytes: &[u8]) {
    let data = Bytes::copy_from_slice(bytes);
    let bound = bytes.len() * ALLOCATION_PER_INPUT_BYTE + BASE_ALLOCATION_BYTES;
    let Ok(change) = memory::within(bound, || configuration_change(&data)) else {
        return;
    };
    let mut configuration =
        Configuration::from_voters([1, 2, 3].map(|id| (ReplicaId(id), NodeId(id))));
    for _ in 0..2 {
        if let Ok(next) = configuration.after(&change) {
            assert_ne!(next, configuration, "a valid change has an effect");
            assert!(!next.voters.is_empty());
            configuration = next;
        }
    }
}
