//! Encodes configuration changes, which are the data of
//! [`flin_storage::log::EntryKind::Configuration`] entries.
//!
//! raft-rs has to be able to read these entries, so the data is its own `ConfChangeV2` message
//! (Protocol Buffers). That message cannot express everything, such as which node a replica is on.
//! The complete change is therefore stored in the message's context field, in the custom encoding
//! shown below. The other fields are derived from it, and the decoder checks that they agree:
//!
//! ```text
//! 0   version, 1
//! 1   kind: 1 add a learner, 2 remove a learner, 3 exchange, 4 leave the joint configuration
//! 2   1: the replica, the node   2: the replica   3: how many to promote, each, how many to remove, each
//! ```
//! Numbers are 8 bytes, big-endian. The replicas in an exchange are in ascending order. This format
//! is persisted and must remain stable.

use std::collections::BTreeSet;

use bytes::{Buf, BufMut};
use flin_storage::ids::{NodeId, ReplicaId};
use flin_storage::membership::ConfigurationChange;
use prost::Message as _;
use raft::eraftpb::{ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2};

use crate::error::Malformed;

const VERSION: u8 = 1;
const ADD_LEARNER: u8 = 1;
const REMOVE_LEARNER: u8 = 2;
const EXCHANGE: u8 = 3;
const LEAVE_JOINT: u8 = 4;

/// Decodes the data of an entry of kind [`flin_storage::log::EntryKind::Configuration`].
///
/// # Errors
/// Returns [`Malformed::Change`] if the version or kind is unknown, or if Raft would interpret the
/// entry differently. The node must not skip such an entry.
pub fn configuration_change(data: &[u8]) -> Result<ConfigurationChange, Malformed> {
    let raft = ConfChangeV2::decode(data).map_err(|error| Malformed::Change(error.to_string()))?;
    let change =
        decode_context(&raft.context).map_err(|what| Malformed::Change(what.to_owned()))?;
    if raft != to_raft(&change) {
        return Err(Malformed::Change("raft would make something else of it".to_owned()));
    }
    Ok(change)
}

/// Encodes a change for Raft.
///
/// Only an exchange goes through a joint configuration. It uses an explicit transition, so Raft
/// never leaves that configuration automatically. The leader leaves it by proposing an empty
/// change.
pub(crate) fn to_raft(change: &ConfigurationChange) -> ConfChangeV2 {
    let single = |kind: ConfChangeType, replica: &ReplicaId| ConfChangeSingle {
        change_type: kind as i32,
        node_id: replica.0,
    };
    let (transition, changes) = match change {
        ConfigurationChange::AddLearner { replica, .. } => {
            (ConfChangeTransition::Auto, vec![single(ConfChangeType::AddLearnerNode, replica)])
        }
        ConfigurationChange::RemoveLearner { replica } => {
            (ConfChangeTransition::Auto, vec![single(ConfChangeType::RemoveNode, replica)])
        }
        ConfigurationChange::Exchange { promote, remove } => {
            let promoted = promote.iter().map(|replica| single(ConfChangeType::AddNode, replica));
            let removed = remove.iter().map(|replica| single(ConfChangeType::RemoveNode, replica));
            (ConfChangeTransition::Explicit, promoted.chain(removed).collect())
        }
        ConfigurationChange::LeaveJoint => (ConfChangeTransition::Auto, Vec::new()),
    };
    ConfChangeV2 { transition: transition as i32, changes, context: encode_context(change) }
}

fn encode_context(change: &ConfigurationChange) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    match change {
        ConfigurationChange::AddLearner { replica, node } => {
            bytes.put_u8(ADD_LEARNER);
            bytes.put_u64(replica.0);
            bytes.put_u64(node.0);
        }
        ConfigurationChange::RemoveLearner { replica } => {
            bytes.put_u8(REMOVE_LEARNER);
            bytes.put_u64(replica.0);
        }
        ConfigurationChange::Exchange { promote, remove } => {
            bytes.put_u8(EXCHANGE);
            for replicas in [promote, remove] {
                bytes.put_u64(replicas.len() as u64);
                replicas.iter().for_each(|replica| bytes.put_u64(replica.0));
            }
        }
        ConfigurationChange::LeaveJoint => bytes.put_u8(LEAVE_JOINT),
    }
    bytes
}

fn decode_context(mut bytes: &[u8]) -> Result<ConfigurationChange, &'static str> {
    if byte(&mut bytes)? != VERSION {
        return Err("it is of a version that this node does not know");
    }
    let change = match byte(&mut bytes)? {
        ADD_LEARNER => {
            let replica = ReplicaId(number(&mut bytes)?);
            let node = NodeId(number(&mut bytes)?);
            ConfigurationChange::AddLearner { replica, node }
        }
        REMOVE_LEARNER => {
            ConfigurationChange::RemoveLearner { replica: ReplicaId(number(&mut bytes)?) }
        }
        EXCHANGE => {
            let promote = replicas(&mut bytes)?;
            let remove = replicas(&mut bytes)?;
            ConfigurationChange::Exchange { promote, remove }
        }
        LEAVE_JOINT => ConfigurationChange::LeaveJoint,
        _ => return Err("it is of a kind that this node does not know"),
    };
    if bytes.is_empty() { Ok(change) } else { Err("it goes on after its end") }
}

fn byte(bytes: &mut &[u8]) -> Result<u8, &'static str> {
    bytes.try_get_u8().map_err(|_| "it ends too early")
}

fn number(bytes: &mut &[u8]) -> Result<u64, &'static str> {
    bytes.try_get_u64().map_err(|_| "it ends too early")
}

fn replicas(bytes: &mut &[u8]) -> Result<BTreeSet<ReplicaId>, &'static str> {
    let count = number(bytes)?;
    let mut replicas = BTreeSet::new();
    for _ in 0..count {
        let replica = ReplicaId(number(bytes)?);
        if replicas.last().is_some_and(|last| *last >= replica) {
            return Err("its replicas do not ascend");
        }
        replicas.insert(replica);
    }
    Ok(replicas)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(ids: &[u64]) -> BTreeSet<ReplicaId> {
        ids.iter().copied().map(ReplicaId).collect()
    }

    fn every_kind() -> [ConfigurationChange; 6] {
        [
            ConfigurationChange::AddLearner { replica: ReplicaId(7), node: NodeId(4) },
            ConfigurationChange::RemoveLearner { replica: ReplicaId(7) },
            ConfigurationChange::Exchange { promote: ids(&[7, 8]), remove: ids(&[1, 2]) },
            ConfigurationChange::Exchange { promote: ids(&[7]), remove: ids(&[]) },
            ConfigurationChange::Exchange { promote: ids(&[]), remove: ids(&[3]) },
            ConfigurationChange::LeaveJoint,
        ]
    }

    #[test]
    fn every_change_is_decoded_as_it_was_encoded() {
        for change in every_kind() {
            let data = to_raft(&change).encode_to_vec();
            assert_eq!(configuration_change(&data), Ok(change));
        }
    }

    #[test]
    fn encoding_of_a_change_is_stable() {
        let change = ConfigurationChange::Exchange { promote: ids(&[7]), remove: ids(&[3]) };
        let number = |n: u8| [0, 0, 0, 0, 0, 0, 0, n];
        let context = [&[1, 3][..], &number(1), &number(7), &number(1), &number(3)].concat();
        let raft = [&[8, 2, 18, 2, 16, 7, 18, 4, 8, 1, 16, 3, 26, 34][..], &context].concat();
        assert_eq!(to_raft(&change).encode_to_vec(), raft);
    }

    #[test]
    fn only_leave_joint_has_no_changes_and_joint_state_is_never_left_automatically() {
        for change in every_kind() {
            let raft = to_raft(&change);
            assert_eq!(raft.leave_joint(), change == ConfigurationChange::LeaveJoint);
            let joint = matches!(change, ConfigurationChange::Exchange { .. });
            assert_eq!(raft.enter_joint(), joint.then_some(false));
        }
    }

    #[test]
    fn entry_that_raft_would_interpret_differently_is_rejected() {
        for change in every_kind() {
            for other in every_kind() {
                let mixed = ConfChangeV2 { context: encode_context(&other), ..to_raft(&change) };
                let read = configuration_change(&mixed.encode_to_vec());
                assert_eq!(read.is_ok(), change == other, "{change:?} with {other:?}");
            }
        }
    }

    #[test]
    fn corrupted_context_is_rejected() {
        for change in every_kind() {
            let context = encode_context(&change);
            for length in 0..context.len() {
                assert!(decode_context(&context[..length]).is_err(), "{change:?} cut to {length}");
            }
            assert!(decode_context(&[&context[..], &[0]].concat()).is_err());
            assert!(decode_context(&[&[2], &context[1..]].concat()).is_err());
            assert!(decode_context(&[&[1, 9], &context[2..]].concat()).is_err());
        }
        let twice = [&[1, 3][..], &2_u64.to_be_bytes(), &7_u64.to_be_bytes(), &7_u64.to_be_bytes()];
        assert!(decode_context(&[&twice.concat()[..], &0_u64.to_be_bytes()].concat()).is_err());
    }
}
