//! The `flin cluster rebalance` command, which shows the state of replica moves and changes their
//! settings.

use clap::Args;
use flin_proto::admin::{Cluster, Rebalance, RebalanceSettings, UpdateRebalanceRequest};
use serde::Serialize;

use super::transfers::{self, NamedTransfer};
use super::wait_for_change;
use crate::connection::Connection;
use crate::failure::Result;
use crate::output::{Format, Printable, key_value_table, print};
use crate::units::{bytes, parse_bytes, parse_ms, pluralize, seconds};

/// The settings to change. Settings that are not specified keep their values.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Options {
    /// Stop starting new moves. Moves in progress still finish
    #[arg(long, conflicts_with = "resume")]
    pause: bool,
    /// Resume starting moves
    #[arg(long)]
    resume: bool,
    /// The maximum number of concurrent moves in the whole cluster, from 1 to 64
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=64))]
    max_moves: Option<u32>,
    /// The maximum number of bytes per second that each node sends for moves, such as 64MiB. With
    /// 0, moves use the bandwidth that clients leave unused
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    bytes_per_second: Option<u64>,
    /// Replace a node that has been unreachable for this long, such as 10m. With 0, nodes are never
    /// replaced
    #[arg(long = "replace-after", value_name = "TIME", value_parser = parse_ms)]
    replace_after_ms: Option<u64>,
}

/// The moves in progress, the remaining work and the settings.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct RebalanceStatus {
    balanced: bool,
    moving: u32,
    replicas_left: u32,
    bytes_left: u64,
    /// The number of remaining splits and merges.
    handovers_left: u32,
    seconds_left: Option<u64>,
    replicas_moved: u64,
    bytes_moved: u64,
    /// The reason that the remaining moves, splits and merges are waiting, or an empty string if
    /// they are not.
    blocked: String,
    /// A description of any work that has made no progress for 30 seconds, with the cause and
    /// advice. Empty if nothing is stalled.
    stalled: String,
    transfers: Vec<NamedTransfer>,
    settings: RebalanceSettings,
}

/// Changes the settings that `options` specifies, then prints the state of the moves.
///
/// # Errors
/// Fails on a connection error.
pub(crate) async fn run(connection: &Connection, format: Format, options: &Options) -> Result<()> {
    let mut cluster = connection.cluster().await?;
    if let Some(request) = options.update(&cluster) {
        connection.answer(connection.admin().update_rebalance(request).await)?;
        let has_change =
            |latest: &Cluster| options.applied_to(settings(latest)) == settings(latest);
        cluster = wait_for_change(connection, has_change).await?;
    }
    print(&RebalanceStatus::of(&cluster), format)
}

fn settings(cluster: &Cluster) -> RebalanceSettings {
    cluster.rebalance.as_ref().map(Rebalance::settings).unwrap_or_default()
}

impl Options {
    /// Returns a request that updates only the specified settings, or `None` if none are specified.
    fn update(&self, cluster: &Cluster) -> Option<UpdateRebalanceRequest> {
        let wanted = self.applied_to(settings(cluster));
        let request = UpdateRebalanceRequest {
            cluster_id: String::new(),
            paused: (self.pause || self.resume).then_some(wanted.paused),
            max_moves: self.max_moves,
            bytes_per_second: self.bytes_per_second,
            replace_after_seconds: self.replace_after_ms.map(|_| wanted.replace_after_seconds),
        };
        let has_changes = request != UpdateRebalanceRequest::default();
        has_changes
            .then(|| UpdateRebalanceRequest { cluster_id: cluster.cluster_id.clone(), ..request })
    }

    fn applied_to(&self, now: RebalanceSettings) -> RebalanceSettings {
        RebalanceSettings {
            paused: (now.paused || self.pause) && !self.resume,
            max_moves: self.max_moves.unwrap_or(now.max_moves),
            bytes_per_second: self.bytes_per_second.unwrap_or(now.bytes_per_second),
            // Round up, because rounding down to 0 seconds would mean "never".
            replace_after_seconds: self
                .replace_after_ms
                .map_or(now.replace_after_seconds, |ms| ms.div_ceil(1_000)),
        }
    }
}

impl RebalanceStatus {
    pub(super) fn of(cluster: &Cluster) -> RebalanceStatus {
        let state = cluster.rebalance.clone().unwrap_or_default();
        RebalanceStatus {
            balanced: state.balanced,
            moving: state.moving,
            replicas_left: state.replicas_left,
            bytes_left: state.bytes_left,
            handovers_left: state.handovers_left,
            seconds_left: state.seconds_left,
            replicas_moved: state.replicas_moved,
            bytes_moved: state.bytes_moved,
            blocked: state.blocked,
            stalled: state.stalled,
            transfers: state
                .transfers
                .into_iter()
                .map(|transfer| NamedTransfer::of(cluster, transfer))
                .collect(),
            settings: settings(cluster),
        }
    }

    /// Returns a one-line summary of the moves.
    pub(super) fn summary(&self) -> String {
        let mut parts = Vec::new();
        if self.moving > 0 {
            parts.push(format!("{} under way", pluralize(self.moving.into(), "move")));
        }
        if self.replicas_left > 0 {
            let replicas = pluralize(self.replicas_left.into(), "replica");
            parts.push(format!("{replicas} ({}) left", bytes(self.bytes_left)));
        }
        match self.handovers_left {
            0 => {}
            1 => parts.push("1 split or merge left".to_owned()),
            left => parts.push(format!("{left} splits or merges left")),
        }
        if let Some(left) = self.seconds_left {
            parts.push(format!("about {}", seconds(left)));
        }
        if !self.blocked.is_empty() {
            parts.push(format!("blocked: {}", self.blocked));
        }
        if let Some(slowest) = transfers::slowest(&self.transfers) {
            parts.push(format!("slow: {slowest}"));
        }
        if !self.stalled.is_empty() {
            parts.push("stalled".to_owned());
        }

        match (parts.is_empty(), self.balanced) {
            (false, _) => parts.join(", "),
            (true, true) => "balanced".to_owned(),
            (true, false) => "about to be balanced".to_owned(),
        }
    }
}

impl Printable for RebalanceStatus {
    fn table(&self) -> String {
        let RebalanceSettings { paused, max_moves, bytes_per_second, replace_after_seconds } =
            self.settings;
        let moved = pluralize(self.replicas_moved, "replica");
        let bandwidth = match bytes_per_second {
            0 => "whatever clients leave unused".to_owned(),
            limit => format!("{} per second per node", bytes(limit)),
        };
        let replace_after = match replace_after_seconds {
            0 => "never".to_owned(),
            silence => format!("{} of silence", seconds(silence)),
        };

        let mut lines = vec![("Balance", self.summary())];
        if !self.stalled.is_empty() {
            lines.push(("Stalled", self.stalled.clone()));
        }
        lines.extend([
            ("Moved", format!("{moved} ({})", bytes(self.bytes_moved))),
            ("Paused", if paused { "yes" } else { "no" }.to_owned()),
            ("Moves at a time", max_moves.to_string()),
            ("Bandwidth", bandwidth),
            ("Replace after", replace_after),
        ]);

        if self.transfers.is_empty() {
            return key_value_table(&lines);
        }
        format!("{}\n{}", key_value_table(&lines), transfers::table(&self.transfers))
    }
}

#[cfg(test)]
mod tests {
    use flin_proto::admin::Transfer;

    use super::*;
    use crate::cluster::tests::healthy;

    fn moving(change: impl FnOnce(&mut Rebalance)) -> RebalanceStatus {
        let mut cluster = healthy();
        change(cluster.rebalance.as_mut().unwrap());
        RebalanceStatus::of(&cluster)
    }

    #[test]
    fn summary_shows_remaining_moves_and_why_they_are_blocked() {
        let rows = [
            (moving(|_| {}), "balanced"),
            (moving(|state| state.balanced = false), "about to be balanced"),
            (moving(|state| state.handovers_left = 2), "2 splits or merges left"),
            (
                moving(|state| {
                    state.balanced = false;
                    state.moving = 4;
                    state.replicas_left = 12;
                    state.bytes_left = 3 << 30;
                    state.seconds_left = Some(95);
                }),
                "4 moves under way, 12 replicas (3.0 GiB) left, about 1 min 35 s",
            ),
            (
                moving(|state| {
                    state.balanced = false;
                    state.replicas_left = 1;
                    state.blocked = "paused".into();
                }),
                "1 replica (0 B) left, blocked: paused",
            ),
        ];
        for (moving, summary) in rows {
            assert_eq!(moving.summary(), summary);
        }
    }

    fn transfer() -> Transfer {
        let bytes_done = 1 << 30;
        let bytes_total = 4 << 30;
        Transfer { raft_group: 7, from: 1, to: 3, bytes_done, bytes_total, ..Default::default() }
    }

    #[test]
    fn slow_node_is_named_with_its_rate() {
        let slow = Transfer { is_slow: true, bytes_per_second: 1 << 20, ..transfer() };
        let status = moving(|state| (state.moving, state.transfers) = (1, vec![transfer(), slow]));
        assert_eq!(
            status.summary(),
            "1 move under way, slow: demo-nodes-2 is receiving only 1.0 MiB/s from demo-nodes-0"
        );
    }

    #[test]
    fn stalled_transfer_is_listed_with_its_error() {
        let problem = "no room".to_owned();
        let stalled = Transfer { is_stalled: true, stalled_seconds: 45, problem, ..transfer() };
        let status =
            moving(|state| (state.stalled, state.transfers) = ("why".into(), vec![stalled]));
        let table = status.table();
        assert!(table.starts_with("Balance          stalled\nStalled          why\n"), "{table}");
        let row = "7      demo-nodes-0  demo-nodes-2  1.0 GiB  4.0 GiB  0 B/s  stalled for 45 s  \
                   no room\n";
        assert!(table.ends_with(row), "{table}");

        let json = serde_json::to_value(status).unwrap();
        assert_eq!(json["stalled"], "why");
        assert_eq!(json["transfers"][0]["toName"], "demo-nodes-2");
        assert_eq!(json["transfers"][0]["bytesDone"], 1 << 30);
    }

    #[test]
    fn settings_are_shown_in_words() {
        let table = moving(|state| {
            state.replicas_moved = 128;
            state.bytes_moved = 2 << 30;
            state.settings.as_mut().unwrap().bytes_per_second = 64 << 20;
        })
        .table();
        assert_eq!(
            table,
            "Balance          balanced\n\
             Moved            128 replicas (2.0 GiB)\n\
             Paused           no\n\
             Moves at a time  4\n\
             Bandwidth        64.0 MiB per second per node\n\
             Replace after    10 min 0 s of silence\n"
        );
    }

    #[test]
    fn only_the_specified_settings_change() {
        let current = RebalanceSettings {
            paused: true,
            max_moves: 4,
            bytes_per_second: 7,
            replace_after_seconds: 600,
        };

        assert_eq!(Options::default().applied_to(current), current);
        let resumed = Options { resume: true, ..Options::default() }.applied_to(current);
        assert_eq!(resumed, RebalanceSettings { paused: false, ..current });

        let options = Options {
            max_moves: Some(8),
            bytes_per_second: Some(0),
            replace_after_ms: Some(0),
            ..Options::default()
        };
        let wanted = RebalanceSettings {
            max_moves: 8,
            bytes_per_second: 0,
            replace_after_seconds: 0,
            ..current
        };
        assert_eq!(options.applied_to(current), wanted);
    }
}
