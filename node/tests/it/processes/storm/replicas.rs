//! Whether the replicas of each partition hold the same, read from the disks of nodes that ended.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::PathBuf;

use flin_data::keys::{GroupState, Space, space_range};
use flin_engine::data_dir::DataDir;
use flin_engine::rocks::{RocksEngine, RocksOptions};
use flin_storage::engine::Reader;
use flin_storage::ids::{GroupId, PartitionId};

/// How many replicas every group has.
const REPLICAS: usize = 3;

/// The records of a group: keys of the engine with their values.
type Records = BTreeMap<Vec<u8>, Vec<u8>>;

/// Compares what the nodes with these data directories hold, and says how many records that are. How far each has
/// applied its log may differ by entries without effect, which new leaders begin with.
pub fn assert_alike(data: &[PathBuf], partitions: u16) -> usize {
    let engines: Vec<RocksEngine> = data.iter().map(open).collect();
    let partitions = (0..partitions).map(|partition| PartitionId(partition).group());
    let mut count = 0;
    for group in partitions.chain([GroupId::META]) {
        let hosts = engines.iter().enumerate().filter(|(_, engine)| {
            GroupState::load(*engine, group).expect("the engine can be read").is_some()
        });
        let replicas: Vec<(usize, Records)> =
            hosts.map(|(node, engine)| (node, records(engine, group))).collect();
        assert_eq!(replicas.len(), REPLICAS, "replicas of group {group}");
        let (first, expected) = &replicas[0];
        for (node, found) in &replicas[1..] {
            let differs = expected
                .keys()
                .chain(found.keys())
                .find(|key| expected.get(*key) != found.get(*key));
            if let Some(key) = differs {
                let [one, other] = [expected, found].map(|records| records.get(key));
                let [one, other] = [one, other].map(|it| it.map(|value| value.escape_ascii()));
                panic!(
                    "group {group}: at {} node {first} has {}, and node {node} {}",
                    key.escape_ascii(),
                    one.map_or("nothing".into(), |value| value.to_string()),
                    other.map_or("nothing".into(), |value| value.to_string()),
                );
            }
        }
        count += expected.len();
    }
    count
}

fn open(data: &PathBuf) -> RocksEngine {
    let directory = DataDir::open(data).expect("its node has ended");
    RocksEngine::open(directory.state_dir(), RocksOptions::default()).expect("a whole engine")
}

/// Everything but the group's own record, which says how far it has applied its log.
fn records(engine: &RocksEngine, group: GroupId) -> Records {
    let mut records = Records::new();
    for space in [
        Space::Cluster,
        Space::Data,
        Space::Element,
        Space::Hash,
        Space::DatabaseHash,
        Space::Intent,
        Space::Expiry,
        Space::FieldExpiry,
    ] {
        let (from, to) = space_range(group, space);
        let scanned = engine.scan(&from, &to, &mut |key, value| {
            records.insert(key.to_vec(), value.to_vec());
            ControlFlow::Continue(())
        });
        scanned.expect("the engine can be read");
    }
    records
}
