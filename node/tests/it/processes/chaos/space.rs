//! Tests a disk that fills up through normal writes. The node must reject further growth in time,
//! and deleting data must free space again.

use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::{RngCore as _, SeedableRng as _};
use redis::aio::MultiplexedConnection;
use redis::{AsyncCommands as _, RedisError};

use super::disk::Disk;
use super::{SETTINGS, prerequisites};
use crate::processes::cluster::{Cluster, TIMEOUT};
use crate::processes::place::Place;

/// The size of each value. `VALUES_MAX` values of this size do not fit on the disk.
const VALUE_BYTES: usize = 256 << 10;
const VALUES_MAX: u32 = 400;

/// Sets a key to an incompressible value.
async fn set(
    redis: &mut MultiplexedConnection,
    rng: &mut StdRng,
    key: u32,
) -> Result<(), RedisError> {
    let mut value = vec![0; VALUE_BYTES];
    rng.fill_bytes(&mut value);
    redis.set(key, value).await
}

#[tokio::test]
#[ignore = "needs root"]
async fn node_rejects_growth_before_its_disk_is_full_and_resumes_once_space_is_freed() {
    prerequisites::require();
    let disk = Disk::make();
    let place = Place { data: Some(disk.data()), ..Place::default() };
    let mut cluster = Cluster::start_at(vec![place], 4, &SETTINGS).await;
    let mut redis = cluster.redis(0).await;
    let mut rng = StdRng::seed_from_u64(1);

    let mut keys = 0;
    let rejection = loop {
        match set(&mut redis, &mut rng, keys).await {
            Ok(()) => keys += 1,
            Err(error) => break error,
        }
        assert!(keys < VALUES_MAX, "the disk never filled up");
    };
    assert_eq!(rejection.code(), Some("OOM"), "{rejection}");
    println!("{keys} values found room");

    let first: Vec<u8> = redis.get(0).await.expect("reads continue");
    assert_eq!(first.len(), VALUE_BYTES);
    for key in 0..keys {
        let deleted: u32 = redis.del(key).await.expect("deletes still succeed");
        assert_eq!(deleted, 1);
    }

    let deadline = Instant::now() + TIMEOUT;
    while let Err(error) = set(&mut redis, &mut rng, 0).await {
        assert_eq!(error.code(), Some("OOM"), "{error}");
        assert!(Instant::now() < deadline, "the space is not reclaimed: {}", cluster.log(0));
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert!(cluster.try_ended(0).is_none(), "the node exited: {}", cluster.log(0));
}
