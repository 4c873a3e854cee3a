//! Applies changes to the workload that is recorded in the cluster state.

use crate::apply::moves::check_revision;
use crate::apply::{Result, set};
use crate::{ClusterState, Rejected, Tie, Workload};

pub(super) fn replace(cluster: &mut ClusterState, based_on: u64, workload: &Workload) -> Result {
    check_revision(cluster, based_on)?;
    store(cluster, workload.clone())
}

pub(super) fn add_tie(cluster: &mut ClusterState, tie: &Tie) -> Result {
    let mut workload = cluster.workload.clone();
    workload.add_tie(tie.clone());
    store(cluster, workload)
}

fn store(cluster: &mut ClusterState, workload: Workload) -> Result {
    let partitions = cluster.partitions;
    let named = &workload.tied() | &workload.home;
    let has_all_weights = [0, usize::from(partitions)].contains(&workload.weights.len());

    if !has_all_weights || named.last().is_some_and(|last| last.0 >= partitions) {
        return Err(Rejected::UnknownPartitions(partitions));
    }
    Ok(set(&mut cluster.workload, workload))
}
