//! API calls about slow requests, clients and users. Each node knows only its own clients, so the
//! console queries all nodes.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use flin_meta::MemberState;
use flin_proto::admin::{Activity, ActivityRow, Grouping, SlowLog, SlowLogEntry};
use flin_proto::peer::{DiagnoseRequest, Diagnostics};
use flin_storage::ids::NodeId;
use serde::Deserialize;
use serde_json::json;
use tokio::time::timeout;
use tonic::Status;

use super::Dependencies;
use super::call::Call;
use super::error::ApiResult;
use super::reader::run_buffered;
use super::text::text;
use crate::api::ranking::highest;
use crate::api::resp;

/// How long another node may take to respond.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of rows in each list.
const SLOW_REQUESTS_MAX: usize = 200;
const HOT_KEYS_MAX: usize = 20;
const TOP_ROWS: usize = 5;
const CLIENTS_MAX: usize = 600;
const REFUSALS_MAX: usize = 50;

#[derive(Deserialize)]
pub(super) struct ClientsRequest {
    /// Text that a client's name, user, address or library must contain.
    #[serde(default)]
    filter: String,
}

pub(super) async fn slow_log(call: &Call) -> ApiResult {
    let SlowLog { entries, gaps } = slow_requests(call, SLOW_REQUESTS_MAX).await?;
    let rows = entries.into_iter().map(|entry| {
        json!({
            "node": entry.node,
            "timeMs": entry.time_ms,
            "durationUs": entry.duration_us,
            "words": entry.words,
            "address": entry.address,
            "clientName": entry.client_name,
            "user": entry.user,
        })
    });
    Ok(json!({ "rows": rows.collect::<Vec<_>>(), "gaps": gaps }))
}

pub(super) async fn hot_keys(call: &Call) -> ApiResult {
    call.check(&[b"flin.hotkeys"])?;
    let (nodes, gaps) = ask_all(call, |_| DiagnoseRequest::default()).await;

    let mut hot = BTreeMap::<_, u64>::new();
    for key in nodes.iter().flat_map(|(_, diagnostics)| &diagnostics.hot_keys) {
        if resp::may_see_recorded_key(call.login.user(), &key.key) {
            *hot.entry((key.database, &key.key)).or_default() += key.requests;
        }
    }

    let rows = highest(hot, HOT_KEYS_MAX).into_iter().map(|((database, key), requests)| {
        json!({ "database": database, "name": text(key), "requests": requests })
    });
    Ok(json!({ "rows": rows.collect::<Vec<_>>(), "gaps": gaps }))
}

/// Returns the users or commands that `flin top` lists first.
pub(super) async fn busiest(call: &Call, by: Grouping) -> ApiResult {
    let Activity { rows, gaps } = activity(call, by, TOP_ROWS).await?;
    let rows = rows.into_iter().map(|row| {
        json!({
            "name": row.name,
            "requestsPerSecond": row.requests_per_second,
            "busyUsPerSecond": row.busy_us_per_second,
        })
    });
    Ok(json!({ "rows": rows.collect::<Vec<_>>(), "gaps": gaps }))
}

/// Returns the `count` most recent slow requests of all nodes.
pub(super) async fn slow_requests(call: &Call, count: usize) -> ApiResult<SlowLog> {
    call.check(&[b"slowlog", b"get"])?;
    let (nodes, gaps) = ask_all(call, |_| DiagnoseRequest::default()).await;
    Ok(SlowLog { entries: merge_slow_logs(call, &nodes, count), gaps })
}

fn merge_slow_logs(
    call: &Call,
    nodes: &[(String, Diagnostics)],
    count: usize,
) -> Vec<SlowLogEntry> {
    let mut slow = Vec::new();
    for (node, diagnostics) in nodes {
        slow.extend(diagnostics.slow_log.iter().map(|request| (node, request)));
    }
    slow.sort_by_key(|(_, request)| Reverse(request.unix_seconds));

    let mut entries = Vec::new();
    for (node, request) in slow.into_iter().take(count) {
        let words =
            resp::redacted_words(call.login.user(), &request.words, request.detail.as_ref());
        entries.push(SlowLogEntry {
            node: node.clone(),
            time_ms: request.unix_seconds * 1_000,
            duration_us: request.duration_us,
            words: words.iter().map(|word| text(word)).collect(),
            address: request.address.clone(),
            client_name: request.client_name.clone(),
            user: request.user.clone(),
        });
    }
    entries
}

/// Returns the `count` busiest users, commands or keys of all nodes.
pub(super) async fn activity(call: &Call, by: Grouping, count: usize) -> ApiResult<Activity> {
    call.check(&[b"flin.hotkeys"])?;
    let request = |_| DiagnoseRequest { activity: Some(by.into()), ..DiagnoseRequest::default() };
    let (nodes, gaps) = ask_all(call, request).await;

    let mut sums = BTreeMap::<_, ActivityRow>::new();
    for rate in nodes.iter().flat_map(|(_, diagnostics)| &diagnostics.activity) {
        if by != Grouping::Key || resp::may_see_recorded_key(call.login.user(), &rate.name) {
            let sum = sums.entry((rate.database, &rate.name)).or_default();
            sum.requests_per_second += rate.requests_per_second;
            sum.busy_us_per_second += rate.busy_us_per_second;
        }
    }

    let named = |((database, name), sum): ((_, &Bytes), _)| ActivityRow {
        database,
        name: text(name),
        ..sum
    };
    let mut rows: Vec<_> = sums.into_iter().map(named).collect();
    rows.sort_by(|a, b| {
        let by_time = b.busy_us_per_second.total_cmp(&a.busy_us_per_second);
        by_time.then(b.requests_per_second.total_cmp(&a.requests_per_second))
    });
    rows.truncate(count);
    Ok(Activity { rows, gaps })
}

pub(super) async fn clients(call: &Call, request: ClientsRequest) -> ApiResult {
    call.check(&[b"client", b"list"])?;
    let share = |nodes: usize| DiagnoseRequest {
        clients_max: CLIENTS_MAX.div_ceil(nodes) as u32,
        client_filter: request.filter.clone(),
        activity: None,
    };
    let (nodes, gaps) = ask_all(call, share).await;
    let total: u64 = nodes.iter().map(|(_, diagnostics)| diagnostics.clients_matching).sum();
    let rows = nodes.iter().flat_map(|(node, diagnostics)| {
        diagnostics.clients.iter().map(move |line| json!({ "node": node, "line": line }))
    });

    let counts_by = |field: &str| {
        let mut sums = BTreeMap::<_, u64>::new();
        for count in nodes.iter().flat_map(|(_, diagnostics)| &diagnostics.client_counts) {
            if count.field == field {
                *sums.entry(&count.value).or_default() += count.count;
            }
        }
        highest(sums, TOP_ROWS)
    };
    Ok(json!({
        "rows": rows.collect::<Vec<_>>(),
        "total": total,
        "counts": {
            "name": counts_by("name"),
            "user": counts_by("user"),
            "host": counts_by("host"),
        },
        "gaps": gaps,
    }))
}

/// Returns the users, without their password hashes.
pub(super) fn users(call: &Call) -> ApiResult {
    call.check(&[b"acl", b"list"])?;
    let auth = &call.console.node.auth;
    let users = auth.list().into_iter().map(|account| {
        json!({
            "name": account.name,
            "isEnabled": account.user.is_enabled(),
            "passwords": account.user.needs_password().then(|| account.user.passwords().len()),
            "rights": account.user.permissions().join(" "),
            "managedBy": account.managed_by(),
        })
    });
    Ok(users.collect())
}

/// Returns this node's recent denials.
pub(super) fn refusals(call: &Call) -> ApiResult {
    call.check(&[b"acl", b"log"])?;
    let latest = call.console.node.auth.refusals.latest(call.login.user(), REFUSALS_MAX);
    let refusals = latest.into_iter().map(|logged| {
        json!({
            "timeMs": logged.last_ms,
            "count": logged.count,
            "user": logged.refusal.user,
            "reason": logged.refusal.reason,
            "object": logged.refusal.object,
            "address": logged.client.address.to_string(),
        })
    });
    Ok(refusals.collect())
}

/// Queries all members. Returns their diagnostics by name, and a message that lists the members
/// that did not respond. `request` is called with the number of members.
async fn ask_all(
    call: &Call,
    request: impl FnOnce(usize) -> DiagnoseRequest,
) -> (Vec<(String, Diagnostics)>, Vec<String>) {
    let node = &call.console.node;
    let topology = node.admin.cluster_view.topology();
    let members = topology.cluster.iter().flat_map(|cluster| &cluster.members);
    let members: Vec<_> =
        members.filter(|(_, member)| member.state != MemberState::Replaced).collect();
    let request = request(members.len().max(1));

    let _turn = call.console.scans.acquire().await;
    let replies =
        run_buffered(members.iter().map(|(id, _)| ask(node, **id, &request)).collect()).await;

    let mut answered = Vec::new();
    let mut silent = Vec::new();
    for ((_, member), reply) in members.into_iter().zip(replies) {
        match reply {
            Some(diagnostics) => answered.push((member.name.clone(), diagnostics)),
            None => silent.push(member.name.as_str()),
        }
    }
    let gap = (!silent.is_empty()).then(|| format!("No response from {}.", silent.join(", ")));
    (answered, gap.into_iter().collect())
}

async fn ask(own: &Dependencies, node: NodeId, request: &DiagnoseRequest) -> Option<Diagnostics> {
    let view = &own.admin.cluster_view;
    let now_ms = own.admin.clock.monotonic_ms();
    if node == view.node() {
        return Some(resp::diagnose(&own.metrics.resp, request, now_ms));
    }
    if !view.is_alive(node, now_ms) {
        return None;
    }

    let call = async {
        let request = own.peers.credentials.request(node, request.clone());
        Ok::<_, Status>(own.peers.client(node).await?.diagnose(request).await?.into_inner())
    };
    timeout(PEER_TIMEOUT, call).await.ok()?.ok()
}
