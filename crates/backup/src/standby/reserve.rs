//! Reserves an empty cluster as a standby before its source has a backup.
//!
//! A single client write would keep the cluster from ever following. The follower therefore starts
//! a load that belongs to no backup, before it accesses the store. The load of the first backup
//! replaces it, just as a reload replaces a standby's data.

use flin_data::keys::PartitionState;
use flin_data::standby::{Role, StandbyStatus, StandbyWrite};
use flin_storage::ids::PartitionId;

use super::partitions::{FIRST_PARTITION, Partitions, standby_changed_error};
use crate::cluster::StandbyTarget;
use crate::error::{Error, Result};

/// The id of a standby that has no source yet.
const RESERVED_ID: u64 = u64::MAX;

/// Closes a new cluster to clients. Leaves a cluster alone if it has been demoted or has started to
/// load a backup. `first` is the role of its first partition.
pub(super) fn reserve(partitions: &Partitions<'_>, first: &Role) -> Result<()> {
    let is_new = |role: &Role| *role == Role::Primary || is_reserved(role);
    if !is_new(first) {
        return Ok(());
    }

    let partitions = partitions.clone().with_id(RESERVED_ID);
    let mut statuses = partitions.inquire()?;
    let is_closed = |status: &StandbyStatus| is_reserved(&status.role);
    let may_close = |status: &StandbyStatus| status.is_empty && is_new(&status.role);
    if !statuses.iter().all(is_closed) && statuses.iter().all(may_close) {
        let begin = |partition| partitions.send(partition, StandbyWrite::Begin { replaces: 0 });
        statuses = partitions.map(begin)?;
    }
    if statuses.iter().all(is_closed) || statuses.iter().any(has_source) {
        return Ok(());
    }

    // A client may have written to one partition while the others were being closed.
    reopen(&partitions, &statuses)?;
    Err(in_use_error())
}

/// Makes a standby serve clients again if it has never started to load a backup. Does nothing to
/// any other cluster. The call is safe to retry.
///
/// # Errors
/// Returns any error from the cluster.
pub fn cancel_reservation(cluster: &dyn StandbyTarget) -> Result<()> {
    let partitions = Partitions::of(cluster)?.with_id(RESERVED_ID);
    let statuses = partitions.inquire()?;
    if statuses.iter().any(has_source) {
        return Ok(());
    }
    reopen(&partitions, &statuses)
}

pub(super) fn in_use_error() -> Error {
    Error::Refused(
        "the cluster is in use, so it keeps its data: a standby must start as a new cluster, or as \
         the demoted source of a planned switch"
            .into(),
    )
}

/// Opens the reserved partitions, by promoting them with an empty snapshot.
fn reopen(partitions: &Partitions<'_>, statuses: &[StandbyStatus]) -> Result<()> {
    let open = |partition: PartitionId| {
        if !is_reserved(&statuses[usize::from(partition.0)].role) {
            return Ok(());
        }

        partitions.send(partition, StandbyWrite::Start(PartitionState::blank().encode()))?;
        partitions.send(partition, StandbyWrite::Resolve { committed: Vec::new() })?;
        match partitions.send(partition, StandbyWrite::Open { index_offset: 0 })?.role {
            Role::Standby(_) => Err(standby_changed_error()),
            _ => Ok(()),
        }
    };

    // A load begins in the first partition, so no follower can start one once that is open.
    open(FIRST_PARTITION)?;
    partitions.map(open).map(drop)
}

fn is_reserved(role: &Role) -> bool {
    matches!(role, Role::Standby(standby) if standby.id == RESERVED_ID)
}

fn has_source(status: &StandbyStatus) -> bool {
    matches!(&status.role, Role::Standby(standby) if standby.id != RESERVED_ID)
}
