//! Reports this node's slow log, activity and clients to the console, which may run on any node.

use flin_proto::admin::Grouping;
use flin_proto::peer::{ActivityRate, DiagnoseRequest, Diagnostics, HotKey, SlowRequest};

use crate::api::resp::stats::Stats;

const HOT_KEYS_MAX: usize = 20;
const CLIENTS_MAX: u32 = 1_000;
/// The maximum length of a client's line. A limit is needed because clients choose their own names.
const LINE_CHARS_MAX: usize = 1_024;

/// Builds the response to `request`. `now_ms` comes from the monotonic clock.
pub(crate) fn diagnose(stats: &Stats, request: &DiagnoseRequest, now_ms: u64) -> Diagnostics {
    let mut diagnostics = Diagnostics::default();
    diagnostics.slow_log.extend(stats.slow_log.entries().iter().map(|(_, entry)| SlowRequest {
        unix_seconds: entry.unix_seconds,
        duration_us: entry.duration_us.into(),
        words: entry.words.clone(),
        detail: entry.detail.clone(),
        user: entry.user.clone(),
        address: entry.peer.to_string(),
        client_name: entry.client_name.clone(),
    }));

    for (key, requests) in stats.activity.hot_keys(now_ms).into_iter().take(HOT_KEYS_MAX) {
        diagnostics.hot_keys.push(HotKey {
            database: key.database.into(),
            key: key.text,
            requests,
        });
    }

    if let Some(Ok(by)) = request.activity.map(Grouping::try_from) {
        for (name, totals) in stats.activity.rates(by, now_ms) {
            diagnostics.activity.push(ActivityRate {
                database: name.database.into(),
                name: name.text,
                requests_per_second: totals.requests,
                busy_us_per_second: totals.busy_us,
            });
        }
    }

    let clients = if request.clients_max > 0 { stats.clients() } else { Vec::new() };
    let lines = clients.iter().map(|client| client.line());
    for line in lines.filter(|line| line.contains(&request.client_filter)) {
        diagnostics.clients_matching += 1;
        if diagnostics.clients.len() < request.clients_max.min(CLIENTS_MAX) as usize {
            diagnostics.clients.push(line.chars().take(LINE_CHARS_MAX).collect());
        }
    }

    diagnostics
}
