//! Fuzzes the changes in the meta group's log, and the meta state in the form that nodes exchange.
//!
//! The first byte selects how the rest is interpreted: as a change, as a state, or as a list of
//! changes to apply, one per line.

#![no_main]

use bytes::Bytes;
use flin_data::command::{Committed, Content};
use flin_data::keys::GroupState;
use flin_fuzz::memory;
use flin_meta::{Change, ClusterState, apply_cluster};
use flin_storage::engine::WriteBatch;
use flin_storage::ids::{LogIndex, Term};
use flin_storage::membership::Configuration;
use libfuzzer_sys::fuzz_target;

/// The allocation limit per input byte. Even the smallest element in a list of members or moves
/// takes several bytes of JSON.
const ALLOCATION_PER_INPUT_BYTE: usize = 256;
const BASE_ALLOCATION_BYTES: usize = 64 << 10;

fuzz_target!(|data: &[u8]| {
    let [kind, bytes @ ..] = data else { return };
    let bound = bytes.len() * ALLOCATION_PER_INPUT_BYTE + BASE_ALLOCATION_BYTES;
    match kind % 3 {
        0 => {
            if let Ok(change) = memory::within(bound, || Change::decode(bytes)) {
                let encoded = change.encode();
                assert_eq!(Change::decode(&encoded), Ok(change));
                assert!(Change::decode(&encoded[..encoded.len() - 1]).is_err());
            }
        }
        1 => {
            if let Ok(state) = memory::within(bound, || ClusterState::from_json(bytes)) {
                let again = ClusterState::from_json(&state.to_json());
                assert_eq!(again.expect("it was just written"), state);
            }
        }
        _ => apply_changes(bytes),
    }
});

/// Applies the changes to an empty state and checks that rejected changes have no effect.
fn apply_changes(bytes: &[u8]) {
    let mut group = GroupState::initial(Configuration::default());
    let mut cluster = None;
    for (line, at) in bytes.split(|byte| *byte == b'\n').zip(6..) {
        let Ok(change) = Change::decode(&[&[1], line].concat()) else { continue };
        let before = cluster.clone();
        let command = Content::Command(change);
        let entry = Committed { index: LogIndex(at), term: Term(6), content: command };
        let mut batch = WriteBatch::default();
        let answers = apply_cluster(&mut group, &mut cluster, &[entry], &mut batch);

        let revision = |state: &Option<ClusterState>| state.as_ref().map_or(0, |s| s.revision);
        let changed = cluster != before;
        assert_eq!(revision(&cluster), revision(&before) + u64::from(changed));
        assert!(answers.iter().all(Result::is_ok) || !changed);
        assert_eq!(group.applied, LogIndex(at));
        // The group's record is always written, but the state is written only if it changed.
        assert_eq!(batch.edits.len(), 1 + usize::from(changed));
        if let Some(state) = &cluster {
            let again = ClusterState::from_json(&Bytes::from(state.to_json()));
            assert_eq!(again.expect("it was just written"), *state);
        }
    }
}
