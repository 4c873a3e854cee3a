//! Tests of configuration changes on a single replica.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use flin_replica::{ProposeError, Replica, Role};
use flin_storage::ids::{LogIndex, NodeId, ReplicaId, Term};
use flin_storage::log::{Entry, EntryKind, HardState, Log, LogEdit};
use flin_storage::membership::{Configuration, ConfigurationChange, ImpossibleChange};
use prost::Message as _;
use raft::eraftpb::{self, MessageType};

use crate::cluster::{GROUP, options, wait_out_leader_stickiness};
use crate::invalid_messages::{change, encoded, message};
use crate::memory_log::MemoryLog;

const SELF: ReplicaId = ReplicaId(1);

fn voters(ids: &[u64]) -> Configuration {
    Configuration::from_voters(ids.iter().map(|id| (ReplicaId(*id), NodeId(*id))))
}

fn add(id: u64) -> ConfigurationChange {
    ConfigurationChange::AddLearner { replica: ReplicaId(id), node: NodeId(id) }
}

/// Returns a log for replica 1 that starts after index 5 in term 5 and contains `changes` in
/// term 6. The first `commit` changes are committed.
fn log_with(changes: &[Vec<u8>], commit: u64) -> Arc<MemoryLog> {
    let log = MemoryLog::default();
    let index = LogIndex(5);
    let term = Term(5);
    log.write(&[LogEdit::Create { group: GROUP, replica: SELF, index, term }]).unwrap();

    let entry = |(data, index): (&Vec<u8>, u64)| Entry {
        index: LogIndex(index),
        term: Term(6),
        kind: EntryKind::Configuration,
        data: Bytes::from(data.clone()),
    };
    let entries: Vec<_> = changes.iter().zip(6..).map(entry).collect();
    if !entries.is_empty() {
        let commit = LogIndex(5 + commit);
        let state = HardState { term: Term(6), vote: ReplicaId(0), commit };
        log.write(&[LogEdit::HardState { group: GROUP, state }]).unwrap();
        log.write(&[LogEdit::Append { group: GROUP, entries }]).unwrap();
    }
    log.sync().unwrap();
    Arc::new(log)
}

fn restore(log: &Arc<MemoryLog>, configuration: Configuration, applied: u64) -> Replica {
    let log = Arc::clone(log) as Arc<dyn Log>;
    Replica::restore(options(SELF, 0), log, configuration, LogIndex(applied)).unwrap()
}

/// Persists everything and returns the committed entries without applying them.
fn write(log: &MemoryLog, replica: &mut Replica) -> Vec<Entry> {
    let mut committed = Vec::new();
    while let Some(ready) = replica.ready().unwrap() {
        if ready.must_sync {
            log.write(&ready.edits).unwrap();
            log.sync().unwrap();
        }
        committed.extend(ready.committed);
        committed.extend(replica.advance(ready.number).unwrap().committed);
    }
    committed
}

/// Returns a sole voter that leads term 6 and has applied the first entry of that term.
fn sole_leader() -> (Arc<MemoryLog>, Replica) {
    let log = log_with(&[], 0);
    let mut replica = restore(&log, voters(&[1]), 5);
    replica.campaign();
    assert_eq!(write(&log, &mut replica).len(), 1);
    replica.applied(LogIndex(6));
    (log, replica)
}

#[test]
fn leader_reports_a_change_as_committed_only_after_persisting_the_commit() {
    let (log, mut replica) = sole_leader();
    replica.propose_configuration(&add(2)).unwrap();
    write(&log, &mut replica);
    replica.apply_configuration(LogIndex(7), &voters(&[1]).after(&add(2)).unwrap());
    write(&log, &mut replica);
    let answer = message(MessageType::MsgAppendResponse, 2, 1);
    replica.step(encoded(&eraftpb::Message { index: 7, ..answer })).unwrap();
    write(&log, &mut replica);

    replica.propose_configuration(&add(3)).unwrap();
    let ready = replica.ready().unwrap().unwrap();
    log.write(&ready.edits).unwrap();
    let advanced = replica.advance(ready.number).unwrap();
    assert_eq!(advanced.committed.last().unwrap().index, LogIndex(8));
    assert!(advanced.messages.is_empty(), "{:?}", advanced.messages);
    assert!(!replica.status().configuration_settled);

    let ready = replica.ready().unwrap().unwrap();
    let state = HardState { term: Term(6), vote: SELF, commit: LogIndex(8) };
    assert_eq!(ready.edits, [LogEdit::HardState { group: GROUP, state }]);
    assert!(ready.must_sync && ready.messages.is_empty());
    let told = ready
        .messages_after_sync
        .iter()
        .map(|message| eraftpb::Message::decode(message.bytes.slice(2..)).unwrap().commit);
    assert_eq!(told.max(), Some(8));
}

#[test]
fn follower_reports_a_change_as_committed_only_after_persisting_the_commit() {
    let log = log_with(&[change(0, &[4], &[])], 0);
    let mut replica = restore(&log, voters(&[1, 2, 3]), 5);
    let heartbeat = message(MessageType::MsgHeartbeat, 2, 1);
    replica.step(encoded(&eraftpb::Message { commit: 6, ..heartbeat.clone() })).unwrap();
    let ready = replica.ready().unwrap().unwrap();
    let state = HardState { term: Term(6), vote: ReplicaId(0), commit: LogIndex(6) };
    assert_eq!(ready.edits, [LogEdit::HardState { group: GROUP, state }]);
    assert!(ready.must_sync && ready.messages.is_empty());
    assert_eq!(ready.messages_after_sync[0].kind(), "heartbeat-response");
    log.write(&ready.edits).unwrap();
    replica.advance(ready.number).unwrap();

    // The commit index is written only once.
    replica.step(encoded(&eraftpb::Message { commit: 6, ..heartbeat })).unwrap();
    assert!(!replica.ready().unwrap().unwrap().must_sync);
}

#[test]
fn replica_does_not_campaign_before_it_has_applied_a_committed_change() {
    let log = log_with(&[change(0, &[4], &[])], 1);
    let mut replica = restore(&log, voters(&[1, 2, 3]), 5);
    wait_out_leader_stickiness(&mut replica);
    replica.campaign();
    assert_eq!(replica.status().role, Role::Follower);
    assert_eq!(write(&log, &mut replica).len(), 1);
    replica.campaign();
    assert_eq!(replica.status().role, Role::Follower);
    replica.apply_configuration(LogIndex(6), &voters(&[1, 2, 3]).after(&add(4)).unwrap());
    replica.campaign();
    assert_eq!(replica.status().role, Role::PreCandidate);
}

#[test]
fn replica_can_be_restored_in_a_joint_configuration_and_leave_it() {
    let exchange = ConfigurationChange::Exchange {
        promote: BTreeSet::new(),
        remove: BTreeSet::from([ReplicaId(2)]),
    };
    let joint = voters(&[1, 2]).after(&exchange).unwrap();
    let log = log_with(&[change(3, &[], &[])], 1);
    let mut replica = restore(&log, joint.clone(), 5);
    write(&log, &mut replica);
    replica.apply_configuration(LogIndex(6), &voters(&[1]));
    assert_eq!(*replica.configuration(), voters(&[1]));
    wait_out_leader_stickiness(&mut replica);
    replica.campaign();
    assert!(replica.leading(), "alone");
}

#[test]
fn impossible_change_changes_nothing() {
    let log = log_with(&[change(3, &[], &[]), change(0, &[3], &[])], 2);
    let mut replica = restore(&log, voters(&[1]), 5);
    write(&log, &mut replica);
    replica.apply_configuration(LogIndex(6), &voters(&[1]));
    let next = voters(&[1]).after(&add(3)).unwrap();
    replica.apply_configuration(LogIndex(7), &next);
    assert_eq!(*replica.configuration(), next);
    assert_eq!(replica.status().applied_to, LogIndex(7));
}

#[test]
fn only_valid_changes_are_proposed_and_one_at_a_time() {
    let (log, mut replica) = sole_leader();
    let leave = ConfigurationChange::LeaveJoint;
    let error = replica.propose_configuration(&leave).unwrap_err();
    assert_eq!(error, ProposeError::Impossible(ImpossibleChange::NotJoint));
    assert_eq!(replica.propose_configuration(&add(2)), Ok(LogIndex(7)));
    assert_eq!(replica.propose_configuration(&add(3)), Err(ProposeError::ConfigurationPending));
    write(&log, &mut replica);
    assert_eq!(replica.propose_configuration(&add(3)), Err(ProposeError::ConfigurationPending));
    replica.apply_configuration(LogIndex(7), &voters(&[1]).after(&add(2)).unwrap());
    assert_eq!(replica.propose_configuration(&add(3)), Ok(LogIndex(8)));
}

#[test]
#[should_panic(expected = "must be advanced first")]
fn panics_if_the_caller_reports_a_change_between_ready_and_advance() {
    let (log, mut replica) = sole_leader();
    replica.propose_configuration(&add(2)).unwrap();
    write(&log, &mut replica);
    replica.propose(Bytes::from_static(b"a")).unwrap();
    assert!(replica.ready().unwrap().is_some());
    replica.apply_configuration(LogIndex(7), &voters(&[1]).after(&add(2)).unwrap());
}

#[test]
fn change_that_is_compacted_before_it_is_reported_takes_effect() {
    let (log, mut replica) = sole_leader();
    replica.propose_configuration(&add(2)).unwrap();
    write(&log, &mut replica);
    // Compact the log before the applied index is reported.
    log.write(&[LogEdit::Compact { group: GROUP, index: LogIndex(7) }]).unwrap();
    replica.tick(0);
    let next = voters(&[1]).after(&add(2)).unwrap();
    assert_eq!(*replica.configuration(), next);
    replica.apply_configuration(LogIndex(7), &next);
    replica.applied(LogIndex(7));
    assert_eq!(replica.status().applied_to, LogIndex(7));
}

#[test]
#[should_panic(expected = "the change at 7 was not reported")]
fn panics_if_the_caller_does_not_report_a_change() {
    let (log, mut replica) = sole_leader();
    replica.propose_configuration(&add(2)).unwrap();
    write(&log, &mut replica);
    replica.applied(LogIndex(7));
}
