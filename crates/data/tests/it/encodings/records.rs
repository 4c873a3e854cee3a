//! Pins the encoding of envelopes, Raft group records and partition records.

use std::collections::BTreeSet;

use flin_data::digest::Digest;
use flin_data::envelope::{Envelope, Section};
use flin_data::handover::{Frozen, HandoverStep, Outcome, Ownership};
use flin_data::keys::{GroupState, PartitionState};
use flin_data::operation::Write;
use flin_storage::ids::{
    FeatureLevel, GroupId, HandoverId, LogIndex, NodeId, PartitionId, ReplicaId, Term, Timestamp,
};
use flin_storage::membership::Configuration;

use super::{pin, unhex};

fn partitions(number: u16) -> BTreeSet<PartitionId> {
    [PartitionId(1), PartitionId(number)].into()
}

fn replicas(number: u64) -> BTreeSet<ReplicaId> {
    [ReplicaId(number)].into()
}

#[test]
fn envelopes_encode_to_the_pinned_bytes() {
    let pin = |envelope, hex| pin(envelope, (&[], hex), Envelope::encode, Envelope::decode);
    let mut section = Section::new(PartitionId(300), LogIndex(5), Digest(0x0102), &[Write::Flush]);
    section.link = 7;
    let level = FeatureLevel::THIRD;
    let stamp = Timestamp(9);
    pin(
        Envelope { level, stamp, sections: vec![section], step: None },
        "030901ac0205070201000000000000010d",
    );

    let id = HandoverId(300);
    let step = Envelope::from_step;
    pin(
        step(HandoverStep::Freeze { id, target: GroupId(5), partitions: partitions(10) }),
        "030000ac020105020204",
    );
    pin(
        step(HandoverStep::TakeOver { id, partitions: partitions(7), confirmed: replicas(5) }),
        "030000ac020201820105",
    );
    pin(step(HandoverStep::CallOff { id }), "030000ac0203");
    pin(step(HandoverStep::Resolve(Outcome { id, is_taken: true })), "030000ac020401");
}

#[test]
fn group_record_encoding_is_stable() {
    let configuration = Configuration {
        voters: replicas(2),
        learners: replicas(3),
        voters_outgoing: replicas(4),
        learners_next: replicas(5),
        auto_leave: true,
        nodes: [(ReplicaId(6), NodeId(7))].into(),
    };
    let id = HandoverId(8);
    let target = GroupId(300);
    let ownership = Ownership {
        partitions: partitions(10),
        frozen: Some(Frozen { id, target, partitions: partitions(3), replicas: replicas(9) }),
        resolved: Outcome { id: HandoverId(10), is_taken: true },
        decided: Outcome { id: HandoverId(11), is_taken: false },
    };
    let state = GroupState {
        applied: LogIndex(12),
        applied_term: Term(13),
        configuration,
        ownership,
        is_separate: true,
        needed_snapshot: Some((LogIndex(14), Term(15))),
    };
    pin(
        state,
        (&[], "400c0d0102010301040105010106070202040a010b000108ac02010a01090e0f"),
        GroupState::encode,
        GroupState::decode,
    );
}

/// The record has private fields, so the test constructs it by decoding.
#[test]
fn partition_record_encoding_is_stable() {
    let hex = concat!(
        "04 10 11 12 13 14 15 16 17 18 19 02",
        "1a1b 04 1c 00 0107 1d 0161 0162 1e",
        "1f20 03 0102 03 21 00 22 00 00 00",
        "01 05 23 24 01 25 26 28",
    );
    let state = PartitionState::decode(unhex(hex)).unwrap();

    let shown = format!("{state:?}");
    for field in [
        "applied: LogIndex(16)",
        "applied_term: Term(17)",
        "last_time: Timestamp(18)",
        "keys: 19",
        "Frozen { epoch: HandoverId(20), target: GroupId(21) }",
        "due_from: Timestamp(22)",
        "fence: LogIndex(23), expired: LogIndex(24), commits: 25",
        "started: Timestamp(26), nonce: 27",
        "last_page: Some(LogIndex(28))",
        "phase: Running",
        "participants: [PartitionId(7)]",
        r#"since: LogIndex(29), locked: KeySet(b"a"), changed: KeySet(b"b"), intent_rows: 30"#,
        "phase: Prepared",
        "database: Some(Database(2)), next: (Database(3), 33)",
        "database_keys: {Database(5): 35}",
        "id: 36, is_running: true, index_offset: 37",
        "bytes: 38, counted_until: 39",
    ] {
        assert!(shown.contains(field), "{field} is not in {shown}");
    }
    pin(
        state.clone(),
        (&[], &hex.replace(' ', "")),
        PartitionState::encode,
        PartitionState::decode,
    );

    let mut of_level_4 = state;
    of_level_4.timers_indexed_until = 41;
    let hex = format!("05{}2a", hex[2..].replace(' ', ""));
    pin(of_level_4, (&[], &hex), PartitionState::encode, PartitionState::decode);
}
