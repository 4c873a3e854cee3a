//! Assigns keys to partitions. A key is assigned by its [slot](crate::slot) unless it belongs to a
//! key family.

pub use flin_families::KeyFamilies;
use flin_storage::ids::PartitionId;

use crate::database::Database;
use crate::slot::{hash_tag, partition_of, slot_of_part};

/// The rule by which a cluster assigns keys to partitions. It is fixed before the first key is
/// stored, because a key never moves to another partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partitioner {
    partitions: u16,
    families: KeyFamilies,
}

/// The slot and partition that a key maps to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyLocation {
    /// The slot that Redis Cluster clients compute.
    pub slot: u16,
    /// The partition that stores the key.
    pub partition: PartitionId,
    /// Whether the partition is determined by a key family rather than by the slot.
    pub has_family: bool,
}

impl Partitioner {
    /// Creates the rule for a cluster without key families.
    pub fn new(partitions: u16) -> Self {
        Partitioner { partitions, families: KeyFamilies::default() }
    }

    /// Returns a rule with the same number of partitions and the given `families`.
    #[must_use]
    pub fn with_families(self, families: KeyFamilies) -> Self {
        Partitioner { families, ..self }
    }

    /// Returns the number of partitions.
    pub fn partitions(&self) -> u16 {
        self.partitions
    }

    /// Returns the partition of a stored key.
    pub fn partition_of(&self, key: &[u8]) -> PartitionId {
        let hashed = self.colocation_key(key).unwrap_or(key);
        partition_of(slot_of_part(hashed), self.partitions)
    }

    /// Returns the slot and the partition of a stored key.
    pub fn locate(&self, key: &[u8]) -> KeyLocation {
        let tag = hash_tag(key);
        let slot = slot_of_part(tag.unwrap_or(key));
        let family = self.family_prefix(key, tag);
        let partition = partition_of(family.map_or(slot, slot_of_part), self.partitions);
        KeyLocation { slot, partition, has_family: family.is_some() }
    }

    /// Returns whether a stored key belongs to a key family.
    pub fn has_family(&self, key: &[u8]) -> bool {
        self.family_prefix(key, hash_tag(key)).is_some()
    }

    /// Returns the family prefix or hash tag of a stored key. Keys with the same prefix or tag
    /// share a partition in every layout.
    pub fn colocation_key<'k>(&self, key: &'k [u8]) -> Option<&'k [u8]> {
        let tag = hash_tag(key);
        self.family_prefix(key, tag).or(tag)
    }

    /// Returns the key's family prefix, if any. A hash tag is matched in place of the key's name,
    /// so keys with equal tags always stay together.
    fn family_prefix<'k>(&self, key: &'k [u8], tag: Option<&'k [u8]>) -> Option<&'k [u8]> {
        self.families.matched_prefix(tag.unwrap_or_else(|| Database::name_of(key)))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;
    use crate::slot::slot_of;

    fn with_bull() -> Partitioner {
        Partitioner::new(64).with_families(KeyFamilies::default_for_new_cluster())
    }

    #[test]
    fn keys_of_a_family_share_the_partition_of_their_prefix() {
        let expected = partition_of(slot_of(b"bull:mails:"), 64);
        let in_database = Database::new(3).unwrap().key(&Bytes::from("bull:mails:17"));

        for key in
            [&b"bull:mails:wait"[..], b"bull:mails:17:lock", b"x{bull:mails:1}", &in_database]
        {
            let location =
                KeyLocation { slot: slot_of(key), partition: expected, has_family: true };
            assert_eq!(with_bull().locate(key), location);
        }
    }

    #[test]
    fn hash_tag_takes_priority_over_the_name() {
        let location = with_bull().locate(b"bull:mails:{user1}");
        assert_eq!(location, with_bull().locate(b"user1"));
        assert!(!location.has_family);
    }

    proptest! {
        #[test]
        fn other_keys_are_partitioned_by_slot(key in "(bull:)?[ab:{}]{0,8}") {
            let key = key.as_bytes();
            let by_slot = partition_of(slot_of(key), 64);
            let location = with_bull().locate(key);

            prop_assert_eq!(Partitioner::new(64).partition_of(key), by_slot);
            prop_assert_eq!(with_bull().partition_of(key), location.partition);
            prop_assert!(location.has_family || location.partition == by_slot);
        }
    }
}
