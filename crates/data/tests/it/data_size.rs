//! Tests that a partition tracks its size exactly, which [`Partition::records`] verifies, and that
//! it evicts nothing while it is below its limit.

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{DatabaseWrite, Message, QueueWrite, Reply, Write};
use flin_storage::ids::FeatureLevel;
use proptest::prelude::*;

use crate::partition::Partition;
use crate::strategies::commands;

const COUNT: Write = Write::Database(DatabaseWrite::CountBytes);

fn evict(keys: &[Bytes], down_to_bytes: u64, all_keys: bool) -> Write {
    Write::Database(DatabaseWrite::Evict { keys: keys.to_vec(), down_to_bytes, all_keys })
}

/// Adds keys that are 100 bytes each, including their values.
fn fill(partition: &mut Partition, database: Database, count: u32) -> Vec<Bytes> {
    let keys: Vec<_> = (0..count).map(|number| database.key(&number.to_string().into())).collect();
    let pairs = keys.iter().map(|key| (key.clone(), vec![7; 100 - key.len()].into())).collect();
    partition.write(0, Write::SetMany { pairs });
    keys
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    #[test]
    fn old_keys_are_counted_once_despite_concurrent_writes(
        old in commands(),
        mut new in commands(),
    ) {
        new.iter_mut().for_each(|command| command.writes.push(COUNT));
        let [whole, single] = [new.len().max(1), 1].map(|run| {
            let mut partition = Partition::default();
            partition.run(old.clone());
            fill(&mut partition, Database::DEFAULT, 400);
            fill(&mut partition, Database::SYSTEM, 3);
            partition.level = FeatureLevel::THIRD;
            new.chunks(run).for_each(|run| drop(partition.run(run.to_vec())));
            (0..6).for_each(|_| drop(partition.write(0, COUNT)));
            partition.records();
            partition
        });
        prop_assert!(whole.state.data_bytes().is_some());
        prop_assert_eq!(whole.store, single.store);
    }
}

#[test]
fn eviction_stops_at_the_limit_however_often_it_is_proposed() {
    let mut partition = Partition::at_level_3();
    let keys = fill(&mut partition, Database::DEFAULT, 10);
    for evicted in [3, 0] {
        assert_eq!(partition.write(1, evict(&keys, 700, true)), Reply::Int(evicted));
        assert_eq!(partition.state.data_bytes(), Some(700));
    }
}

#[test]
fn eviction_spares_keys_outside_its_policy() {
    let mut partition = Partition::at_level_3();
    let without_ttl = fill(&mut partition, Database::DEFAULT, 1);
    assert_eq!(partition.write(1, evict(&without_ttl, 0, false)), Reply::Int(0));

    let scripts = fill(&mut partition, Database::SYSTEM, 1).remove(0);
    let write = QueueWrite::Push {
        messages: vec![Message::default()],
        priority: 5,
        delay_ms: 0,
        ttl_ms: None,
        to_shard: false,
    };
    partition.write(1, Write::Queue { key: "jobs".into(), write });
    partition.write(1, evict(&[scripts, "jobs".into()], 0, true));
    assert_eq!(partition.state.keys, 3);
}
