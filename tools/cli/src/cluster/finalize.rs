//! The `flin cluster finalize` command, which finalizes an upgrade.

use flin_proto::admin::FinalizeUpgradeRequest;
use serde::Serialize;

use super::wait_for_change;
use crate::connection::Connection;
use crate::failure::{Failure, Result};
use crate::output::{Format, Printable, non_empty, print};

/// The feature level after the command.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Finalized {
    /// Whether the command raised the level.
    raised: bool,
    feature_level: u32,
    /// The oldest version that can still start.
    oldest_version: Option<String>,
}

/// Raises the cluster's feature level to the highest level that all nodes support.
///
/// # Errors
/// Returns [`Failure::NotFinalized`] if a node is older than the others or does not respond, or a
/// connection error.
pub(crate) async fn run(connection: &Connection, format: Format) -> Result<()> {
    let cluster = connection.cluster().await?;
    let before = cluster.feature_level;

    let request = FinalizeUpgradeRequest { cluster_id: cluster.cluster_id };
    let feature_level = match connection.answer(connection.admin().finalize_upgrade(request).await)
    {
        Err(Failure::Refused(reason)) => return Err(Failure::NotFinalized(reason)),
        answer => answer?.feature_level,
    };

    let cluster =
        wait_for_change(connection, |latest| latest.feature_level >= feature_level).await?;
    let oldest_version = non_empty(cluster.oldest_version);
    print(&Finalized { raised: feature_level > before, feature_level, oldest_version }, format)
}

impl Printable for Finalized {
    fn table(&self) -> String {
        let Self { raised, feature_level, oldest_version } = self;
        if !raised {
            return format!(
                "nothing to finalize: the cluster has feature level {feature_level}, the newest \
                 that all nodes support\n"
            );
        }
        let oldest = oldest_version.as_deref().unwrap_or("this one");
        format!(
            "the upgrade is final: the cluster has feature level {feature_level}, and versions \
             before {oldest} can no longer start\n"
        )
    }
}
