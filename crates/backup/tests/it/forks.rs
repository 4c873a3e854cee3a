//! A scenario in which the source's disks are rolled back. The mutation tests also use it.

use flin_backup::Archiver;
use flin_data::operation::Write;

use crate::cluster::Cluster;
use crate::store::MemoryStore;

/// Archives a write at 10 ms, then archives a source that has a different write at the same log
/// index. Returns the number of gaps that the archiver reports.
pub fn gaps_after_rollback(time_ms: u64) -> usize {
    let repository = MemoryStore::default().open(None);
    let source = Cluster::new(2);
    source.at(10).write(Write::set("a", "first history"));
    repository.create(&source, None).unwrap();

    let rolled_back = Cluster::new(2);
    rolled_back.at(time_ms).write(Write::set("a", "second history"));

    let mut gaps = 0;
    Archiver::new(&repository, rolled_back.at(30)).round(|_| gaps += 1).unwrap();
    gaps
}
