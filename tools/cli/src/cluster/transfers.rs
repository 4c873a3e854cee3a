//! The replica transfers shown by `flin cluster rebalance`.

use flin_proto::admin::{Cluster, Transfer};
use serde::Serialize;

use crate::output::{NONE, columns};
use crate::units::{bytes, seconds};

/// A transfer with the names of its nodes.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct NamedTransfer {
    #[serde(flatten)]
    transfer: Transfer,
    from_name: String,
    to_name: String,
}

impl NamedTransfer {
    pub(super) fn of(cluster: &Cluster, transfer: Transfer) -> NamedTransfer {
        let from_name = cluster.node_name(transfer.from);
        let to_name = cluster.node_name(transfer.to);
        NamedTransfer { transfer, from_name, to_name }
    }

    fn row(&self) -> Vec<String> {
        let transfer = &self.transfer;
        let state = match (transfer.is_stalled, transfer.is_slow, transfer.is_move) {
            (true, ..) => format!("stalled for {}", seconds(transfer.stalled_seconds.into())),
            (_, true, _) => "slow".to_owned(),
            (_, _, true) => "moving".to_owned(),
            (_, _, false) => "catching up".to_owned(),
        };

        vec![
            if transfer.raft_group == 0 { "meta".into() } else { transfer.raft_group.to_string() },
            self.from_name.clone(),
            self.to_name.clone(),
            bytes(transfer.bytes_done),
            bytes(transfer.bytes_total),
            format!("{}/s", bytes(transfer.bytes_per_second)),
            state,
            if transfer.problem.is_empty() { NONE.into() } else { transfer.problem.clone() },
        ]
    }
}

/// Renders a table with one row per transfer.
pub(super) fn table(transfers: &[NamedTransfer]) -> String {
    let names = ["GROUP", "FROM", "TO", "DONE", "TOTAL", "RATE", "STATE", "PROBLEM"];
    columns(&names, &["DONE", "TOTAL", "RATE"], transfers.iter().map(NamedTransfer::row))
}

/// Describes the slowest of the transfers that are marked as slow, or returns `None` if there are
/// none.
pub(super) fn slowest(transfers: &[NamedTransfer]) -> Option<String> {
    let slow = transfers.iter().filter(|named| named.transfer.is_slow);
    let NamedTransfer { transfer, from_name, to_name } =
        slow.min_by_key(|named| named.transfer.bytes_per_second)?;
    Some(format!(
        "{to_name} is receiving only {}/s from {from_name}",
        bytes(transfer.bytes_per_second)
    ))
}
