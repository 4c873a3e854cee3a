//! Whether the replicas of each partition hold the same, read from the disks of nodes that ended.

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

/// How many replicas every group has.
const REPLICAS: usize = 3;

/// The records of a partition: keys of the engine with their values.
type Records = BTreeMap<Vec<u8>, Vec<u8>>;

/// Compares what the nodes with these data directories hold, and says how many records that are.
/// How far each has applied its log may differ by entries without effect, which new leaders begin
/// with.
pub fn assert_alike(data: &[PathBuf], partitions: u16) -> usize {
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
                let [one, other] = [expected, found].map(|records| records.get(key));
                let [one, other] = [one, other].map(|it| it.map(|value| value.escape_ascii()));
                panic!(
                    "{partition:?}: at {} node {first} has {}, and node {node} {}",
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

/// Ends all `nodes`, and compares their replicas. It starts them again first if a timer has fired
/// while they ended one after the other.
pub async fn stop_and_compare(cluster: &mut Cluster, nodes: usize, partitions: u16) -> usize {
    let data: Vec<_> = (0..nodes).map(|node| cluster.data(node)).collect();
    cluster.terminate_all().await;
    for _ in 0..2 {
        if !have_same_last_write(&data, partitions) {
            (0..nodes).for_each(|node| cluster.launch(node));
            cluster.ready().await;
            for node in 0..nodes {
                cluster.ask(node, |answer| settled(answer, nodes)).await;
            }
            cluster.terminate_all().await;
        }
    }
    assert_alike(&data, partitions)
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
    let directory = DataDir::open(data).expect("its node has ended");
    RocksEngine::open(directory.state_dir(), RocksOptions::default()).expect("a whole engine")
}

/// Everything but the record that says how far the log is applied; `None` if the node has no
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
