//! `flin cluster finalize`: finalizes an upgrade.

use std::time::Duration;

use flin_proto::admin::FinalizeUpgradeRequest;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::{Format, Printable, known, print};

/// How long a committed change may take to reach the node that is asked, and how often that is checked.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(5);
const PROPAGATION_INTERVAL: Duration = Duration::from_millis(100);

/// The feature level afterwards.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Finalized {
    /// Whether the level has risen.
    raised: bool,
    feature_level: u32,
    /// The oldest version that can still start.
    oldest_version: Option<String>,
}

/// Raises the feature level of the cluster to the newest one that all nodes know.
///
/// # Errors
/// [`Failure::NotFinalized`] while a node is older than others or does not respond, and those of the connection.
pub(crate) async fn run(connection: &Connection, format: Format) -> Result<(), Failure> {
    let mut cluster = connection.cluster().await?;
    let before = cluster.feature_level;
    if before == 0 {
        let address = connection.address();
        return Err(Failure::NotFinalized(format!("{address} runs the first release of Flin")));
    }
    let request = FinalizeUpgradeRequest { cluster_id: cluster.cluster_id.clone() };
    let feature_level = match connection.finalize_upgrade(request).await {
        Ok(answer) => answer.feature_level,
        Err(Failure::Refused(words)) => return Err(Failure::NotFinalized(words)),
        Err(failure) => return Err(failure),
    };
    let deadline = Instant::now() + PROPAGATION_TIMEOUT;
    while cluster.feature_level < feature_level && Instant::now() < deadline {
        cluster = connection.cluster().await?;
        sleep(PROPAGATION_INTERVAL).await;
    }
    let oldest_version = known(cluster.oldest_version);
    print(&Finalized { raised: feature_level > before, feature_level, oldest_version }, format)
}

impl Printable for Finalized {
    fn table(&self) -> String {
        let Self { raised, feature_level, oldest_version } = self;
        if !raised {
            return format!(
                "nothing to finalize: the cluster has feature level {feature_level}, the newest that all nodes know\n"
            );
        }
        let oldest = oldest_version.as_deref().unwrap_or("this one");
        format!(
            "the upgrade is final: the cluster has feature level {feature_level}, and versions before {oldest} do not \
             start any more\n"
        )
    }
}
