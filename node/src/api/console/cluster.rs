//! API calls about the whole cluster. Except for the backlog, they are served from this node's
//! local knowledge, so they work even without a quorum.

use flin_proto::admin::Cluster;
use flin_proto::health::Problem;
use serde::Deserialize;
use serde_json::{Value, json};

use super::call::Call;
use super::error::{ApiError, ApiResult};
use super::history::Window;
use super::queues::{COUNT_COMMANDS, mark_paused};
use crate::api::auth::redact_status;
use crate::api::grpc::admin::Administration as _;

/// The command that a user must be allowed to run for these calls. `flin cluster status` requires
/// the same permission.
const OBSERVER_COMMAND: &[&[u8]] = &[b"cluster", b"nodes"];
/// The number of rows in each list on the overview page.
const BACKLOG_ROWS: usize = 5;

#[derive(Deserialize)]
pub(super) struct HistoryRequest {
    #[serde(default)]
    window: Window,
    /// Whether to include the heat map's rows.
    #[serde(default)]
    rows: bool,
}

pub(super) fn session(call: &Call) -> Value {
    json!({
        "user": call.login.name(),
        "isAnonymous": call.is_anonymous,
        "node": call.console.node.admin.name,
        "version": env!("CARGO_PKG_VERSION"),
    })
}

pub(super) async fn overview(call: &Call) -> ApiResult {
    call.check(OBSERVER_COMMAND)?;
    let mut cluster = call.console.node.admin.get_cluster().await.map_err(ApiError::unavailable)?;
    redact_status(&mut cluster, Some(&call.login));
    Ok(json!({ "problems": problems(&cluster), "hints": cluster.hints(), "cluster": cluster }))
}

/// Returns the cluster's problems and its members' defects. A defect's message already includes its
/// remedy.
fn problems(cluster: &Cluster) -> Vec<Problem> {
    let defects = cluster.members.iter().flat_map(|member| &member.defects);
    let defects = defects.map(|defect| Problem { what: defect.message.clone(), advice: "" });
    cluster.problems().into_iter().chain(defects).collect()
}

pub(super) async fn partitions(call: &Call) -> ApiResult {
    call.check(OBSERVER_COMMAND)?;
    let list = call.console.node.admin.list_partitions().await.map_err(ApiError::unavailable)?;
    Ok(json!(list.partitions))
}

pub(super) async fn queue_backlog(call: &Call) -> ApiResult {
    call.check_any(COUNT_COMMANDS)?;
    let snapshot = call.console.catalog.snapshot().await;
    let queues = snapshot.queue_backlog(&call.login, BACKLOG_ROWS);
    let mut gaps = snapshot.gaps.clone();
    let rows = mark_paused(&call.console.reader, &queues, &mut gaps).await;
    Ok(call.catalog_page(&snapshot, &rows, rows.len(), gaps))
}

pub(super) async fn group_backlog(call: &Call) -> ApiResult {
    call.check(&[b"t.info"])?;
    call.check_any(&[&[b"t.groups"], &[b"xinfo", b"groups"]])?;
    let snapshot = call.console.catalog.snapshot().await;
    let groups = snapshot.group_backlog(&call.login, BACKLOG_ROWS);
    Ok(call.catalog_page(&snapshot, &groups, groups.len(), snapshot.gaps.clone()))
}

pub(super) fn history(call: &Call, request: HistoryRequest) -> ApiResult {
    call.check(OBSERVER_COMMAND)?;
    let topology = call.console.node.admin.cluster_view.topology();
    let partitions = topology.cluster.as_ref().map_or(0, |cluster| cluster.partitions);
    Ok(call.console.history.to_json(request.window, partitions, request.rows))
}

#[cfg(test)]
mod tests {
    use flin_proto::admin::{Defect, Member};

    use super::*;

    #[test]
    fn defect_of_a_member_is_a_problem() {
        let message = "the clock of demo-0 is ahead";
        let defects = vec![Defect { reason: "ClockSkew".into(), message: message.into() }];
        let members = vec![Member { alive: true, defects, ..Member::default() }];
        let cluster = Cluster { formed: true, meta_led: true, members, ..Cluster::default() };
        assert_eq!(problems(&cluster), [Problem { what: message.into(), advice: "" }]);
    }
}
