//! Property tests that no message from a peer makes a replica panic.

use bytes::Bytes;
use flin_replica::Message;
use flin_storage::ids::ReplicaId;
use proptest::prelude::*;
use raft::eraftpb;

use crate::cluster::{GROUP, InFlight, State};
use crate::invalid_messages::{change, cluster_with_leader, encoded};

/// Generates numbers close to the ones that the replicas in [`cluster_with_leader`] use, as well as
/// random numbers.
fn number() -> impl Strategy<Value = u64> {
    prop_oneof![6 => 0..12_u64, 1 => Just(u64::MAX), 1 => Just(u64::MAX - 1), 1 => any::<u64>()]
}

fn any_entry() -> impl Strategy<Value = eraftpb::Entry> {
    let data = prop_oneof![
        prop::collection::vec(any::<u8>(), 0..4),
        prop::collection::vec(any::<u8>(), 24..25)
    ];
    let arbitrary = (0..4_i32, data);
    let ids = || prop::collection::btree_set(1..6_u64, 1..3);
    let change = (0..4_u8, ids(), ids()).prop_map(|(kind, promote, remove)| {
        let list = |ids: std::collections::BTreeSet<u64>| ids.into_iter().collect::<Vec<_>>();
        (2, change(kind, &list(promote), &list(remove)))
    });
    let body = prop_oneof![1 => arbitrary, 2 => change];
    (body, number(), number()).prop_map(|((entry_type, data), term, index)| eraftpb::Entry {
        entry_type,
        term,
        index,
        data,
        ..eraftpb::Entry::default()
    })
}

fn any_snapshot() -> impl Strategy<Value = eraftpb::Snapshot> {
    let id = || prop::collection::vec(0..5_u64, 0..4);
    (id(), id(), id(), id(), prop::bool::weighted(0.1), number(), number()).prop_map(
        |(voters, learners, outgoing, next, leave, index, term)| {
            let nodes: std::collections::BTreeSet<_> =
                [&voters, &learners, &outgoing, &next].into_iter().flatten().collect();
            let nodes: Vec<_> = nodes.into_iter().map(|id| format!("\"{id}\":{id}")).collect();
            let nodes = nodes.join(",");
            let data = format!(
                "{{\"voters\":{voters:?},\"learners\":{learners:?},\
                 \"voters_outgoing\":{outgoing:?},\
                 \"learners_next\":{next:?},\"auto_leave\":{leave},\"nodes\":{{{nodes}}}}}"
            );
            let metadata = Some(eraftpb::SnapshotMetadata { index, term, conf_state: None });
            eraftpb::Snapshot { data: data.into_bytes(), metadata }
        },
    )
}

fn any_message() -> impl Strategy<Value = eraftpb::Message> {
    let head = (0..20_i32, 1..5_u64, 1..4_u64, number(), number(), number());
    let body = (
        prop::collection::vec(any_entry(), 0..3),
        number(),
        number(),
        prop::option::weighted(0.2, any_snapshot()),
        any::<bool>(),
        number(),
        prop::collection::vec(any::<u8>(), 0..3),
    );
    let request = prop_oneof![4 => Just(0), 1 => number()];
    (head, body, request, any::<bool>()).prop_map(|(head, body, request, is_consecutive)| {
        let (msg_type, from, to, term, log_term, index) = head;
        let (mut entries, commit, commit_term, snapshot, reject, reject_hint, context) = body;
        if is_consecutive {
            // Consecutive entries pass more of the checks than random ones.
            for (entry, place) in entries.iter_mut().zip(1..) {
                entry.index = index.wrapping_add(place);
                entry.term = term;
                entry.entry_type &= 2;
            }
        }
        eraftpb::Message {
            msg_type,
            from,
            to,
            term,
            log_term,
            index,
            entries,
            commit,
            commit_term,
            snapshot,
            reject,
            reject_hint,
            request_snapshot: request,
            context,
            ..eraftpb::Message::default()
        }
    })
}

proptest! {
    #![proptest_config(
        ProptestConfig { cases: 300, failure_persistence: None, ..Default::default() }
    )]

    #[test]
    fn no_message_makes_a_replica_panic(
        messages in prop::collection::vec((any_message(), any::<[bool; 2]>()), 1..20),
    ) {
        let mut cluster = cluster_with_leader();
        for (inner, [tick, ends_round]) in messages {
            // Run the ready loop as a node would, with a made-up state for a made-up snapshot.
            let message = encoded(&inner);
            let state = message.snapshot_head().ok().map(|head| State {
                index: head.index,
                term: head.term,
                configuration: head.configuration,
                commands: Vec::new(),
            });
            let is_snapshot = message.is_snapshot();
            let _ = cluster.deliver(InFlight { message, state });
            let replica = cluster.replica(ReplicaId(inner.to));
            if tick {
                replica.tick(0);
            }

            // A node steps many messages in one round, but a snapshot always ends the round.
            if ends_round || is_snapshot {
                cluster.run_ready_loop(ReplicaId(inner.to), None);
            }
            cluster.network.clear();
        }
    }

    #[test]
    fn no_bytes_make_a_replica_panic(
        kind in 0..20_u8,
        tail in prop::collection::vec(any::<u8>(), 0..64),
    ) {
        let mut cluster = cluster_with_leader();
        let bytes = [&[1, kind][..], &tail].concat();
        let from = ReplicaId(1);
        let to = ReplicaId(2);
        let message = Message { group: GROUP, from, to, bytes: Bytes::from(bytes) };
        prop_assert!(cluster.replica(to).step(message).is_err());
    }
}
