//! Tracks which node owns each hash slot, as last reported by the cluster.

use std::collections::BTreeMap;
use std::sync::{Arc, RwLock};

use redis::Value;

use super::reply::Reply as _;

/// The number of hash slots in the Redis Cluster protocol.
pub const SLOTS: u16 = 16_384;

/// Returns the hash slot of a key that has no hash tag, or of a hash tag without its braces.
pub fn slot_of(key: &[u8]) -> u16 {
    crc16::State::<crc16::XMODEM>::calculate(key) % SLOTS
}

/// Returns one key per partition, in partition order, each starting with `prefix`. A key's
/// partition is `slot * partitions / SLOTS`.
pub fn one_key_per_partition(prefix: &str, partitions: u16) -> Vec<String> {
    let mut keys = BTreeMap::new();
    for n in 0_u32.. {
        if keys.len() >= usize::from(partitions) {
            break;
        }
        let key = format!("{prefix}{n}");
        let slot = u32::from(slot_of(key.as_bytes()));
        keys.entry(slot * u32::from(partitions) / u32::from(SLOTS)).or_insert(key);
    }
    keys.into_values().collect()
}

/// The owner of every slot, shared by all connections of a run.
#[derive(Default)]
pub struct Topology {
    owners: RwLock<Vec<Option<Arc<str>>>>,
}

impl Topology {
    /// Returns the address of the owner of `slot`, or `None` if the owner is unknown.
    pub fn owner(&self, slot: u16) -> Option<Arc<str>> {
        let owners = self.owners.read().expect("the lock is not poisoned");
        owners.get(usize::from(slot)).cloned().flatten()
    }

    /// Records the new owner reported by a `MOVED` redirect.
    pub fn moved(&self, slot: u16, address: &str) {
        let mut owners = self.owners.write().expect("the lock is not poisoned");
        owners.resize(usize::from(SLOTS), None);
        owners[usize::from(slot % SLOTS)] = Some(address.into());
    }

    /// Forgets all slots owned by `address`. Called when that node does not respond.
    pub fn forget(&self, address: &str) {
        let mut owners = self.owners.write().expect("the lock is not poisoned");
        for owner in owners.iter_mut().filter(|owner| owner.as_deref() == Some(address)) {
            *owner = None;
        }
    }

    /// Replaces all owners with the owners listed in a `CLUSTER SLOTS` reply.
    ///
    /// # Errors
    /// Fails if the reply is malformed.
    pub fn learn(&self, answer: &Value) -> Result<(), String> {
        let mut fresh = vec![None; usize::from(SLOTS)];
        for (first, last, address) in parse_slots(answer)? {
            fresh[usize::from(first)..=usize::from(last)].fill(Some(Arc::from(address)));
        }
        *self.owners.write().expect("the lock is not poisoned") = fresh;
        Ok(())
    }
}

/// Parses a `CLUSTER SLOTS` reply into ranges: the first slot, the last slot and the owner's
/// `host:port`.
///
/// # Errors
/// Fails if the reply is malformed.
pub fn parse_slots(answer: &Value) -> Result<Vec<(u16, u16, String)>, String> {
    let unexpected_reply = || format!("CLUSTER SLOTS returned {answer:?}");
    let Value::Array(ranges) = answer else { return Err(unexpected_reply()) };
    ranges.iter().map(|range| parse_range(range).ok_or_else(unexpected_reply)).collect()
}

fn parse_range(range: &Value) -> Option<(u16, u16, String)> {
    let Value::Array(fields) = range else { return None };
    let [Value::Int(first), Value::Int(last), Value::Array(owner), ..] = fields.as_slice() else {
        return None;
    };
    let first = u16::try_from(*first).ok()?;
    let last = u16::try_from(*last).ok()?;
    let [host, Value::Int(port), ..] = owner.as_slice() else { return None };
    (first <= last && last < SLOTS).then_some((first, last, format!("{}:{port}", host.text()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(first: i64, last: i64, host: &str) -> Value {
        let owner = vec![Value::BulkString(host.into()), Value::Int(6_384)];
        Value::Array(vec![Value::Int(first), Value::Int(last), Value::Array(owner)])
    }

    #[test]
    fn the_slot_of_foo_is_the_published_one() {
        assert_eq!(slot_of(b"foo"), 12_182);
    }

    #[test]
    fn there_is_one_key_for_every_partition() {
        for partitions in [1, 8, 64, 1_024] {
            let keys = one_key_per_partition("k", partitions);
            let owners = keys.iter().map(|key| {
                u32::from(slot_of(key.as_bytes())) * u32::from(partitions) / u32::from(SLOTS)
            });
            assert!(owners.eq(0..u32::from(partitions)));
        }
    }

    #[test]
    fn owners_are_learnt_moved_and_forgotten() {
        let topology = Topology::default();
        assert_eq!(topology.owner(0), None);
        let answer = Value::Array(vec![range(0, 99, "a"), range(100, 16_383, "b")]);
        topology.learn(&answer).expect("a valid reply");
        assert_eq!(topology.owner(99).as_deref(), Some("a:6384"));
        topology.moved(99, "c:6384");
        assert_eq!(topology.owner(99).as_deref(), Some("c:6384"));
        topology.forget("b:6384");
        assert_eq!(topology.owner(100), None);
        assert_eq!(topology.owner(0).as_deref(), Some("a:6384"));
    }

    #[test]
    fn a_range_beyond_the_slots_is_rejected() {
        let answer = Value::Array(vec![range(0, 16_384, "a")]);
        assert!(Topology::default().learn(&answer).is_err());
    }
}
