//! Checks whether a source has all of its data, and whether the data has changed.

use flin_rdb::request;

use crate::client::{Client, info_field};
use crate::endpoint::Endpoint;
use crate::error::Result;

/// The state of a source at one point in time.
#[derive(Debug)]
pub(crate) struct Health {
    /// The server's run id, which changes on restart. It is not used for Flin, where each node has
    /// its own.
    run_id: Option<String>,
    /// The number of changes since the last save, if the server is a primary. A replica also counts
    /// the keys that expire.
    unsaved_changes: Option<u64>,
}

impl Health {
    /// Captures the server's state. Fails if the server would serve reads without having all of its
    /// data.
    pub(crate) fn check(client: &mut Client) -> Result<Self> {
        if client.is_flin()? {
            return Ok(Self { run_id: None, unsaved_changes: None });
        }

        let info = client.text(request!["INFO"])?;
        let field = |name| info_field(&info, name);
        if [field("loading"), field("async_loading")].contains(&Some("1")) {
            let reason = "it is loading\ntry again when it has finished";
            return Err(client.endpoint.incomplete(reason));
        }
        check_link(&client.endpoint, &info)?;
        if field("cluster_enabled") == Some("1") {
            let cluster = client.text(request!["CLUSTER", "INFO"])?;
            if info_field(&cluster, "cluster_state") == Some("fail") {
                let reason = "its cluster is down\n`redis-cli --cluster check` says why";
                return Err(client.endpoint.incomplete(reason));
            }
        }

        let unsaved_changes = match field("role") {
            Some("master") => field("rdb_changes_since_last_save").and_then(|n| n.parse().ok()),
            _ => None,
        };
        Ok(Self { run_id: field("run_id").map(str::to_owned), unsaved_changes })
    }

    /// Checks the server like [`Health::check`], and also fails if it has restarted, because a
    /// restart cuts a scan short. Returns whether the server is known to have received writes since
    /// this state was captured. A save in between can hide them.
    pub(crate) fn check_again(&self, client: &mut Client) -> Result<bool> {
        let current = Self::check(client)?;
        if current.run_id != self.run_id {
            return Err(client.endpoint.incomplete("it restarted in the meantime\ncopy again"));
        }
        Ok(self.unsaved_changes.is_some() && current.unsaved_changes > self.unsaved_changes)
    }
}

/// Fails if `info` shows a replica that is not receiving its primary's writes.
pub(crate) fn check_link(source: &Endpoint, info: &str) -> Result {
    if info_field(info, "master_link_status").is_none_or(|status| status == "up") {
        return Ok(());
    }
    let [host, port] =
        ["master_host", "master_port"].map(|name| info_field(info, name).unwrap_or("?"));
    Err(source.incomplete(format!(
        "it is a replica without a link to its primary {host}:{port}\nimport from the primary, or \
         wait for the link; if the primary is lost, run REPLICAOF NO ONE first"
    )))
}
