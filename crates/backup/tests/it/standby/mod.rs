//! Tests that a standby holds the same data as a restore to the same point in time, whatever
//! happens to its follower or its store.

mod archives;
mod promotions;
mod reservations;
mod switchovers;

use std::path::Path;

use flin_backup::{Archiver, Follower, Repository, Round, StandbyTarget, Until};
use flin_data::keys::Space;
use flin_data::operation::Write;
use flin_data::restore::RestoreWrite;
use flin_data::standby::StandbyWrite;
use flin_storage::ids::PartitionId;

use crate::cluster::Cluster;
use crate::store::MemoryStore;

/// A two-partition source cluster, its backup store, and a cluster to serve as its standby. Key `b`
/// belongs to the first partition and key `a` to the second.
struct Regions {
    source: Cluster,
    store: MemoryStore,
    repository: Repository,
    standby: Cluster,
}

fn follower<'a>(repository: &'a Repository, standby: &'a Cluster) -> Follower<'a> {
    Follower::new(
        repository,
        None,
        (standby, Some("own".into())),
        Path::new(env!("CARGO_TARGET_TMPDIR")),
    )
}

fn follow(follower: &mut Follower<'_>) {
    while follower.round().unwrap() == Round::Advanced {}
}

/// Applies as much of the archive as a forced promotion would.
fn catch_up(follower: &mut Follower<'_>) -> flin_backup::Result<()> {
    while !follower.catch_up_once(u64::MAX)? {}
    Ok(())
}

fn apply(cluster: &Cluster, partitions: &[u16], step: &StandbyWrite) {
    for partition in partitions {
        let write = Write::Restore { id: 5, write: RestoreWrite::Standby(step.clone()) };
        cluster.restore_in(PartitionId(*partition), write).unwrap();
    }
}

impl Regions {
    /// Creates the regions with a backup of an empty source.
    fn new() -> Regions {
        Regions::of(Cluster::new(2))
    }

    fn of(source: Cluster) -> Regions {
        let store = MemoryStore::default();
        let repository = store.open(None);
        repository.create(&source, None).unwrap();
        Regions { source, store, repository, standby: Cluster::new(2).with_id(8) }
    }

    fn follower(&self) -> Follower<'_> {
        follower(&self.repository, &self.standby)
    }

    /// Follows the archive to its end with a new follower.
    fn follow(&self) {
        follow(&mut self.follower());
    }

    fn archive_at(&self, time_ms: u64) {
        let source = self.source.at(time_ms);
        Archiver::new(&self.repository, source).round(|gap| panic!("{gap}")).unwrap();
    }

    fn set_and_archive(&self, key: &'static str, time_ms: u64) {
        self.source.at(time_ms).write(Write::set(key, "1"));
        self.archive_at(time_ms);
    }

    /// Promotes the standby without access to the store, and returns the point in time it was
    /// promoted at.
    fn promote(&self) -> u64 {
        follower(&MemoryStore::default().open(None), &self.standby).promote().unwrap().time_ms
    }

    /// Promotes the standby, checks that it matches a restore to the same point in time, and
    /// returns that time.
    fn promote_and_compare(&self, case: &str) -> u64 {
        let time_ms = self.promote();
        let rows = self.standby.rows();
        let restored = Cluster::restored(&self.repository, Until::Time(time_ms));
        assert!(rows == restored.rows(), "{case}: {} rows at {time_ms}", rows.len());
        assert!(
            ![Space::Standby, Space::Intent].iter().any(|space| self.standby.has_rows_in(*space))
        );
        self.standby.assert_follower_agrees();
        time_ms
    }
}
