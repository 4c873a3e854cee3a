//! Checks that all replicas of each partition contain the same data, by reading the disks of
//! stopped nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::path::PathBuf;

use flin_data::keys::{CLUSTER_KEY, PartitionState, Space, space_range};
use flin_engine::data_dir::DataDir;
use flin_engine::rocks::{RocksEngine, RocksOptions};
use flin_storage::engine::Reader;
use flin_storage::ids::PartitionId;

use crate::processes::cluster::Cluster;
use crate::processes::settled;

/// The number of replicas in every Raft group.
const REPLICAS: usize = 3;

/// A partition's records, as a map from storage engine keys to values.
type Records = BTreeMap<Vec<u8>, Vec<u8>>;

/// Asserts that the replicas in the given data directories are identical, and returns the number of
/// records. The applied index is not compared, because it may differ by the no-op entries that new
/// leaders append.
pub fn assert_replicas_equal(data: &[PathBuf], partitions: u16) -> usize {
    let engines: Vec<RocksEngine> = data.iter().map(open).collect();
    let mut count = 0;

    // `None` stands for the meta group.
    for partition in (0..partitions).map(|number| Some(PartitionId(number))).chain([None]) {
        let replicas = engines
            .iter()
            .enumerate()
            .filter_map(|(node, engine)| Some((node, records(engine, partition)?)));
        let replicas: Vec<(usize, Records)> = replicas.collect();
        assert_eq!(replicas.len(), REPLICAS, "replicas of {partition:?}");

        let (first, expected) = &replicas[0];
        for (node, found) in &replicas[1..] {
            let differs = expected
                .keys()
                .chain(found.keys())
                .find(|key| expected.get(*key) != found.get(*key));
            if let Some(key) = differs {
                let [first_value, second_value] = [expected, found].map(|records| records.get(key));
                let [first_value, second_value] = [first_value, second_value]
                    .map(|record| record.map(|value| value.escape_ascii()));
                panic!(
                    "{partition:?}: at {} node {first} has {}, and node {node} {}",
                    key.escape_ascii(),
                    first_value.map_or("nothing".into(), |value| value.to_string()),
                    second_value.map_or("nothing".into(), |value| value.to_string()),
                );
            }
        }

        count += expected.len();
    }
    count
}

/// Stops all `nodes` and compares their replicas. The nodes stop one by one, so a timer may fire in
/// between. In that case they are restarted and stopped again before the comparison.
pub async fn stop_and_compare(cluster: &mut Cluster, nodes: usize, partitions: u16) -> usize {
    let data: Vec<_> = (0..nodes).map(|node| cluster.data(node)).collect();
    cluster.terminate_all().await;
    for _ in 0..2 {
        if !have_same_last_write(&data, partitions) {
            (0..nodes).for_each(|node| cluster.launch(node));
            cluster.ready().await;
            for node in 0..nodes {
                cluster.poll_status(node, |answer| settled(answer, nodes)).await;
            }
            cluster.terminate_all().await;
        }
    }
    assert_replicas_equal(&data, partitions)
}

fn have_same_last_write(data: &[PathBuf], partitions: u16) -> bool {
    let engines: Vec<RocksEngine> = data.iter().map(open).collect();
    (0..partitions).map(PartitionId).all(|partition| {
        let load =
            |engine| PartitionState::load(engine, partition).expect("the engine can be read");
        let states = engines.iter().filter_map(|engine| load(engine as &dyn Reader));
        states.map(|state| state.last_time).collect::<BTreeSet<_>>().len() == 1
    })
}

fn open(data: &PathBuf) -> RocksEngine {
    let directory = DataDir::open(data).expect("the node has exited");
    RocksEngine::open(directory.state_dir(), RocksOptions::default()).expect("a whole engine")
}

/// Returns all of a replica's records except the applied index, or `None` if the node has no
/// replica.
fn records(engine: &RocksEngine, partition: Option<PartitionId>) -> Option<Records> {
    let Some(partition) = partition else {
        let state = engine.get(CLUSTER_KEY).expect("the engine can be read")?;
        return Some([(CLUSTER_KEY.to_vec(), state.to_vec())].into());
    };

    PartitionState::load(engine, partition).expect("the engine can be read")?;
    let mut records = Records::new();
    for space in [
        Space::Data,
        Space::Element,
        Space::Hash,
        Space::DatabaseHash,
        Space::Intent,
        Space::Expiry,
        Space::Timer,
        Space::Removal,
    ] {
        let (from, to) = space_range(partition, space);
        let scanned = engine.scan(&from, &to, &mut |key, value| {
            records.insert(key.to_vec(), value.to_vec());
            ControlFlow::Continue(())
        });
        scanned.expect("the engine can be read");
    }
    Some(records)
}
