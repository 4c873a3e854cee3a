//! Reports this node's slow log, activity and clients to the console, which may run on any node.

use std::collections::BTreeMap;

use flin_proto::admin::Grouping;
use flin_proto::peer::{
    ActivityRate, ClientCount, DiagnoseRequest, Diagnostics, HotKey, SlowRequest,
};

use crate::api::ranking::highest;
use crate::api::resp::stats::Stats;

const HOT_KEYS_MAX: usize = 20;
const CLIENTS_MAX: u32 = 1_000;
/// The maximum number of names, of users and of hosts whose clients are counted.
const COUNTS_MAX: usize = 100;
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

    if request.clients_max > 0 {
        add_clients(stats.clients().iter().map(|client| client.line()), request, &mut diagnostics);
    }
    diagnostics
}

/// Lists and counts the clients that match the request's filter, given their `CLIENT LIST` lines.
fn add_clients(
    lines: impl Iterator<Item = String>,
    request: &DiagnoseRequest,
    diagnostics: &mut Diagnostics,
) {
    let filter = request.client_filter.to_lowercase();
    let mut counts = BTreeMap::<_, BTreeMap<String, u64>>::new();
    for line in lines {
        let [name, user, address, library] =
            ["name=", "user=", "addr=", "lib-name="].map(|start| field(&line, start));
        if ![name, user, address, library].iter().any(|text| text.to_lowercase().contains(&filter))
        {
            continue;
        }

        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        for (field, value) in [("name", name), ("user", user), ("host", host)] {
            *counts.entry(field).or_default().entry(truncated(value)).or_default() += 1;
        }
        diagnostics.clients_matching += 1;
        if diagnostics.clients.len() < request.clients_max.min(CLIENTS_MAX) as usize {
            diagnostics.clients.push(truncated(&line));
        }
    }

    for (field, values) in counts {
        for (value, count) in highest(values, COUNTS_MAX) {
            diagnostics.client_counts.push(ClientCount { field: field.to_owned(), value, count });
        }
    }
}

fn field<'a>(line: &'a str, start: &str) -> &'a str {
    line.split(' ').find_map(|word| word.strip_prefix(start)).unwrap_or_default()
}

fn truncated(text: &str) -> String {
    text.chars().take(LINE_CHARS_MAX).collect()
}
