//! Tests that invalid messages from peers are dropped with a reason and never cause a panic.

use bytes::Bytes;
use flin_replica::{Error, Malformed, Message, StepError, TERM_MAX, snapshot_message};
use flin_storage::ids::{GroupId, LogIndex, ReplicaId, Term};
use flin_storage::membership::Configuration;
use prost::Message as _;
use raft::eraftpb::{self, ConfChangeSingle, ConfChangeV2, MessageType};

use crate::cluster::{Cluster, Event, GROUP, InFlight};

/// Returns a cluster of three replicas in which replica 1 leads term 6 and all replicas have
/// entries 6 and 7.
pub fn cluster_with_leader() -> Cluster {
    let mut cluster = Cluster::new(3, 0);
    cluster.replica(ReplicaId(1)).campaign();
    settle(&mut cluster);
    cluster.replica(ReplicaId(1)).propose(Bytes::from_static(b"a")).unwrap();
    settle(&mut cluster);
    for _ in 0..2 {
        cluster.replica(ReplicaId(1)).tick(0);
    }
    settle(&mut cluster);
    assert_eq!(cluster.replica(ReplicaId(3)).status().commit, LogIndex(7));
    cluster
}

fn settle(cluster: &mut Cluster) {
    loop {
        let ids: Vec<_> = cluster.members.keys().copied().collect();
        ids.iter().for_each(|id| drop(cluster.run_ready_loop(*id, None)));
        if cluster.network.is_empty() {
            return;
        }
        for in_flight in std::mem::take(&mut cluster.network) {
            let to = in_flight.message.to;
            cluster.deliver(in_flight).unwrap();
            cluster.run_ready_loop(to, None);
        }
    }
}

pub fn encoded(inner: &eraftpb::Message) -> Message {
    let mut bytes = vec![1, inner.msg_type as u8];
    inner.encode(&mut bytes).unwrap();
    let from = ReplicaId(inner.from);
    let to = ReplicaId(inner.to);
    Message { group: GROUP, from, to, bytes: Bytes::from(bytes) }
}

pub fn message(kind: MessageType, from: u64, to: u64) -> eraftpb::Message {
    eraftpb::Message { msg_type: kind as i32, from, to, term: 6, ..eraftpb::Message::default() }
}

fn step(cluster: &mut Cluster, inner: &eraftpb::Message) -> Result<(), StepError> {
    cluster.replica(ReplicaId(inner.to)).step(encoded(inner))
}

fn is_impossible(result: Result<(), StepError>) -> bool {
    matches!(result, Err(StepError::Malformed(Malformed::Impossible(_))))
}

#[test]
fn late_rejection_does_not_send_a_snapshot_to_a_follower_that_has_everything() {
    let mut cluster = cluster_with_leader();
    let leader = ReplicaId(1);
    cluster.compact(leader, 0);
    cluster.replica(leader).report_unreachable(ReplicaId(2));
    let response = message(MessageType::MsgAppendResponse, 2, 1);
    step(&mut cluster, &eraftpb::Message { reject: true, index: 7, reject_hint: 5, ..response })
        .unwrap();
    cluster.run_ready_loop(leader, None);
    assert!(!cluster.network.iter().any(|in_flight| in_flight.message.is_snapshot()));
}

#[test]
fn message_for_another_group_or_replica_is_dropped() {
    let mut cluster = cluster_with_leader();
    let mut other = encoded(&message(MessageType::MsgHeartbeat, 1, 2));
    other.group = GroupId(2);
    let error = cluster.replica(ReplicaId(2)).step(other).unwrap_err();
    assert!(matches!(error, StepError::WrongGroup { found: GroupId(2), own: GROUP }));
    let other = encoded(&message(MessageType::MsgHeartbeat, 1, 9));
    let error = cluster.replica(ReplicaId(2)).step(other).unwrap_err();
    assert!(matches!(error, StepError::WrongReplica { found: ReplicaId(9), .. }));
}

#[test]
fn message_from_a_removed_replica_is_dropped_but_a_newer_replica_may_lead() {
    let mut cluster = Cluster::new(0, 0);
    let configuration = Configuration::from_voters(
        [4, 6, 8].map(|id| (ReplicaId(id), flin_storage::ids::NodeId(id))),
    );
    cluster.add(ReplicaId(6), LogIndex(5), Term(5), configuration);
    let stranger = message(MessageType::MsgRequestVote, 5, 6);
    assert_eq!(step(&mut cluster, &stranger), Err(StepError::NotMember(ReplicaId(5))));
    step(&mut cluster, &message(MessageType::MsgHeartbeat, 9, 6)).unwrap();
    assert_eq!(cluster.replica(ReplicaId(6)).leader(), Some(ReplicaId(9)));
    let answer = message(MessageType::MsgHeartbeatResponse, 9, 6);
    assert_eq!(step(&mut cluster, &answer), Err(StepError::NotMember(ReplicaId(9))));
}

#[test]
fn proposals_transfers_and_local_messages_are_not_accepted_from_peers() {
    let mut cluster = cluster_with_leader();
    for kind in [
        MessageType::MsgHup,
        MessageType::MsgBeat,
        MessageType::MsgPropose,
        MessageType::MsgUnreachable,
        MessageType::MsgSnapStatus,
        MessageType::MsgCheckQuorum,
        MessageType::MsgTransferLeader,
    ] {
        for to in [1, 2] {
            let result = step(&mut cluster, &message(kind, 3, to));
            assert!(matches!(result, Err(StepError::LocalMessage(_))), "{kind:?} {result:?}");
        }
    }
}

#[test]
fn error_names_the_unknown_message_version() {
    let mut cluster = cluster_with_leader();
    let mut other = encoded(&message(MessageType::MsgHeartbeat, 1, 2));
    let mut bytes = other.bytes.to_vec();
    bytes[0] = 2;
    other.bytes = Bytes::from(bytes);
    let error = cluster.replica(ReplicaId(2)).step(other).unwrap_err();
    assert_eq!(error, StepError::Malformed(Malformed::Version { found: 2, known: 1 }));
    assert_eq!(
        error.to_string(),
        "the message has envelope version 2, but this node supports version 1"
    );
}

#[test]
fn message_with_term_zero_or_an_impossibly_high_one_is_dropped() {
    let mut cluster = cluster_with_leader();
    let vote = message(MessageType::MsgRequestVote, 3, 2);
    assert!(is_impossible(step(&mut cluster, &eraftpb::Message { term: 0, ..vote.clone() })));
    let beyond = TERM_MAX.0 + 1;
    assert!(is_impossible(step(&mut cluster, &eraftpb::Message { term: beyond, ..vote })));
}

#[test]
fn heartbeat_that_commits_beyond_the_log_reveals_lost_entries() {
    let mut cluster = cluster_with_leader();
    let heartbeat = message(MessageType::MsgHeartbeat, 1, 2);
    let error = step(&mut cluster, &eraftpb::Message { commit: 9, ..heartbeat }).unwrap_err();
    assert_eq!(error, StepError::LostLog { commit: LogIndex(9), last: LogIndex(7) });
    // The same applies if the recipient is the leader of an older term, which would first become a
    // follower.
    let newer = eraftpb::Message { term: 7, commit: 9, ..message(MessageType::MsgHeartbeat, 2, 1) };
    assert!(matches!(step(&mut cluster, &newer), Err(StepError::LostLog { .. })));
}

#[test]
fn appends_with_gaps_or_descending_terms_are_dropped() {
    let mut cluster = cluster_with_leader();
    let entry = |index, term| eraftpb::Entry { index, term, ..eraftpb::Entry::default() };
    let append = |index, log_term, entries: Vec<eraftpb::Entry>| eraftpb::Message {
        index,
        log_term,
        entries,
        ..message(MessageType::MsgAppend, 1, 2)
    };
    let unknown = eraftpb::Entry { entry_type: 1, ..entry(8, 6) };
    let unreadable = eraftpb::Entry { entry_type: 2, data: vec![1], ..entry(8, 6) };

    for bad in [
        append(100, 0, vec![entry(101, 6)]),
        append(7, 6, vec![entry(9, 6)]),
        append(7, 6, vec![entry(8, 6), entry(8, 6)]),
        append(7, 6, vec![entry(8, 5)]),
        append(7, 6, vec![entry(8, 7)]),
        append(7, 7, vec![]),
        append(u64::MAX, 6, vec![entry(0, 6)]),
        append(7, 6, vec![unknown]),
    ] {
        assert!(is_impossible(step(&mut cluster, &bad)), "{bad:?}");
    }

    let result = step(&mut cluster, &append(7, 6, vec![unreadable]));
    assert!(matches!(result, Err(StepError::Malformed(Malformed::Change(_)))), "{result:?}");
    let change = eraftpb::Entry { entry_type: 2, data: change(2, &[3], &[1]), ..entry(8, 6) };
    step(&mut cluster, &append(7, 6, vec![change])).unwrap();
}

/// Encodes the data of a configuration change entry. `kind` selects the change: 0 adds a learner, 1
/// removes a learner, 2 exchanges voters, and 3 leaves the joint configuration.
pub fn change(kind: u8, promote: &[u64], remove: &[u64]) -> Vec<u8> {
    let single = |change_type| move |id: &u64| ConfChangeSingle { change_type, node_id: *id };
    let number = |number: u64| number.to_be_bytes();
    let list = |ids: &[u64]| -> Vec<u8> {
        let count_then_ids = std::iter::once(ids.len() as u64).chain(ids.iter().copied());
        count_then_ids.flat_map(number).collect()
    };
    let (transition, changes, rest) = match kind {
        0 => {
            let id = promote[0];
            (0, vec![single(2)(&id)], [number(id), number(id)].concat())
        }
        1 => (0, vec![single(1)(&remove[0])], number(remove[0]).to_vec()),
        2 => {
            let changes = promote.iter().map(single(0)).chain(remove.iter().map(single(1)));
            (2, changes.collect(), [list(promote), list(remove)].concat())
        }
        _ => (0, Vec::new(), Vec::new()),
    };
    let context = [&[1, kind + 1][..], &rest].concat();
    ConfChangeV2 { transition, changes, context }.encode_to_vec()
}

#[test]
fn acknowledgement_beyond_the_leaders_log_is_dropped() {
    let mut cluster = cluster_with_leader();
    let answer = message(MessageType::MsgAppendResponse, 2, 1);
    assert!(is_impossible(step(&mut cluster, &eraftpb::Message { index: 8, ..answer.clone() })));
    let reject = eraftpb::Message { index: 7, reject: true, reject_hint: u64::MAX, ..answer };
    assert!(is_impossible(step(&mut cluster, &reject)));
}

#[test]
fn response_with_a_commit_index_beyond_the_leaders_log_is_dropped() {
    let mut cluster = cluster_with_leader();
    for kind in [MessageType::MsgAppendResponse, MessageType::MsgHeartbeatResponse] {
        let answer = message(kind, 2, 1);
        assert!(is_impossible(step(
            &mut cluster,
            &eraftpb::Message { commit: 8, ..answer.clone() }
        )));
        step(&mut cluster, &eraftpb::Message { commit: 7, ..answer }).unwrap();
    }
}

#[test]
fn snapshot_request_without_a_term_is_dropped() {
    let mut cluster = cluster_with_leader();
    let response = message(MessageType::MsgAppendResponse, 2, 1);
    let request = eraftpb::Message { reject: true, request_snapshot: 100, ..response };
    assert!(is_impossible(step(&mut cluster, &request)));
}

/// Returns an append of the entry after `index`, from a leader of term 6.
fn append_after(index: u64, log_term: u64, from: u64, to: u64) -> eraftpb::Message {
    let entries = vec![eraftpb::Entry { index: index + 1, term: 6, ..Default::default() }];
    eraftpb::Message { index, log_term, entries, ..message(MessageType::MsgAppend, from, to) }
}

#[test]
fn vote_that_arrives_before_the_candidate_has_synced_is_dropped() {
    let mut cluster = cluster_with_leader();
    step(&mut cluster, &append_after(7, 6, 1, 2)).unwrap();
    step(&mut cluster, &message(MessageType::MsgTimeoutNow, 1, 2)).unwrap();

    let vote = eraftpb::Message { term: 7, ..message(MessageType::MsgRequestVoteResponse, 3, 2) };
    assert!(is_impossible(step(&mut cluster, &vote)));
}

#[test]
fn leadership_transfer_to_a_sole_voter_that_has_not_synced_is_dropped() {
    let mut cluster = Cluster::new(1, 0);
    step(&mut cluster, &append_after(5, 5, 9, 1)).unwrap();
    assert!(is_impossible(step(&mut cluster, &message(MessageType::MsgTimeoutNow, 9, 1))));
}

#[test]
fn read_index_of_an_earlier_incarnation_is_ignored() {
    let mut cluster = cluster_with_leader();
    cluster.replica(ReplicaId(2)).read_index(1).unwrap();
    cluster.run_ready_loop(ReplicaId(2), None);
    let asked: Vec<InFlight> = std::mem::take(&mut cluster.network);

    cluster.crash(ReplicaId(2), 0);
    cluster.start(ReplicaId(2));
    cluster.network = asked;

    let mut reads = 0;
    for _ in 0..4 {
        for in_flight in std::mem::take(&mut cluster.network) {
            let to = in_flight.message.to;
            cluster.deliver(in_flight).unwrap();
            let events = cluster.run_ready_loop(to, None);
            reads += events.iter().filter(|event| matches!(event, Event::Read(_))).count();
        }
    }
    assert_eq!(reads, 0);
}

#[test]
fn snapshot_head_can_be_replaced_by_a_newer_one_only() {
    let mut cluster = cluster_with_leader();
    let member = cluster.member(ReplicaId(1));
    let configuration = member.state.configuration.clone();
    let term = member.state.term;
    let head = |index| flin_replica::SnapshotHead {
        index: LogIndex(index),
        term,
        configuration: configuration.clone(),
    };

    let announced = {
        let snapshot = eraftpb::Snapshot {
            data: b"{\"voters\":[1],\"learners\":[],\"voters_outgoing\":[],\"learners_next\":[],\
                    \"auto_leave\":false,\"nodes\":{\"1\":1}}"
                .to_vec(),
            metadata: Some(eraftpb::SnapshotMetadata { index: 7, term: 6, conf_state: None }),
        };
        let snapshot = Some(snapshot);
        encoded(&eraftpb::Message { snapshot, ..message(MessageType::MsgSnapshot, 1, 2) })
    };

    assert!(announced.is_snapshot());
    assert!(snapshot_message(&announced, &head(6)).is_err());
    let newer = snapshot_message(&announced, &head(8)).unwrap();
    assert_eq!(newer.snapshot_head().unwrap(), head(8));
}

#[test]
fn snapshot_with_an_invalid_configuration_is_dropped() {
    let mut cluster = cluster_with_leader();
    for data in [
        "{}",
        "{\"voters\":[],\"learners\":[],\"voters_outgoing\":[],\"learners_next\":[],\
         \"auto_leave\":false,\"nodes\":{}}",
        "{\"voters\":[1,2],\"learners\":[2],\"voters_outgoing\":[],\"learners_next\":[],\
         \"auto_leave\":false,\"nodes\":{}}",
        "{\"voters\":[2],\"learners\":[],\"voters_outgoing\":[],\"learners_next\":[3],\
         \"auto_leave\":true,\"nodes\":{}}",
        "{\"voters\":[2],\"learners\":[],\"voters_outgoing\":[3],\"learners_next\":[],\
         \"auto_leave\":true,\"nodes\":{\"2\":2,\"3\":3}}",
        "{\"voters\":[2],\"learners\":[],\"voters_outgoing\":[3],\"learners_next\":[],\
         \"auto_leave\":false,\"nodes\":{\"2\":2}}",
        "{\"voters\":[0,2],\"learners\":[],\"voters_outgoing\":[],\"learners_next\":[],\
         \"auto_leave\":false,\"nodes\":{}}",
    ] {
        let metadata = Some(eraftpb::SnapshotMetadata { index: 9, term: 6, conf_state: None });
        let snapshot = Some(eraftpb::Snapshot { data: data.as_bytes().to_vec(), metadata });
        let bad = eraftpb::Message { snapshot, ..message(MessageType::MsgSnapshot, 1, 2) };
        let result = step(&mut cluster, &bad);
        assert!(matches!(result, Err(StepError::Malformed(_))), "{data} {result:?}");
    }
}

#[test]
fn replica_whose_log_cannot_be_read_stops_and_sends_nothing() {
    let mut cluster = cluster_with_leader();
    // A follower's rejection of an append makes the leader read its log.
    let answer = message(MessageType::MsgAppendResponse, 2, 1);
    cluster.replica(ReplicaId(1)).report_unreachable(ReplicaId(2));
    cluster.replica(ReplicaId(1)).propose(Bytes::from_static(b"b")).unwrap();
    cluster.run_ready_loop(ReplicaId(1), None);
    cluster.network.clear();

    cluster.member(ReplicaId(1)).log.fail_reads();
    let reject = eraftpb::Message { index: 7, reject: true, reject_hint: 5, log_term: 5, ..answer };
    step(&mut cluster, &reject).unwrap();

    let leader = cluster.replica(ReplicaId(1));
    assert!(matches!(leader.ready(), Err(Error::Log { .. })));
    assert_eq!(leader.step(encoded(&reject)), Err(StepError::Stopped));
    leader.tick(0);
    assert!(leader.propose(Bytes::from_static(b"c")).is_err());
    assert!(matches!(leader.ready(), Err(Error::Log { .. })));
}
