//! `flin cluster rebalance`: shows how replicas are moved, and changes the settings for it.

use clap::Args;
use flin_proto::admin::{
    Cluster, ConfigureRequest, Rebalance, RebalanceSettings, UpdateRebalanceRequest,
};
use serde::Serialize;

use super::transfers::{self, NamedTransfer};
use super::{update, wait_for_change};
use crate::connection::Connection;
use crate::failure::Result;
use crate::output::{Format, Printable, facts, print};
use crate::units::{bytes, counted, parse_bytes, parse_ms, seconds};

/// The settings to change; others stay.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Options {
    /// Start no more moves; those in progress are finished
    #[arg(long, conflicts_with = "resume")]
    pause: bool,
    /// Start moves again
    #[arg(long)]
    resume: bool,
    /// Moves at a time in the whole cluster, 1 to 64
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=64))]
    max_moves: Option<u32>,
    /// The most that one node sends for moves, as in 64MiB; 0: what clients leave
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    bytes_per_second: Option<u64>,
    /// Replace a node that was not heard of for this long, as in 10m; 0: never
    #[arg(long = "replace-after", value_name = "TIME", value_parser = parse_ms)]
    replace_after_ms: Option<u64>,
}

/// The moves in progress, what is left, and the settings.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct RebalanceStatus {
    balanced: bool,
    moving: u32,
    replicas_left: u32,
    bytes_left: u64,
    /// The splits and merges that are left.
    handovers_left: u32,
    seconds_left: Option<u64>,
    replicas_moved: u64,
    bytes_moved: u64,
    /// Why moves, splits and merges wait although some are left; empty otherwise.
    blocked: String,
    /// What has made no progress for 30 seconds, why, and what to do; empty otherwise.
    stalled: String,
    transfers: Vec<NamedTransfer>,
    settings: RebalanceSettings,
}

/// Changes the settings that `options` name, and prints the moves.
///
/// # Errors
/// Those of the connection.
pub(crate) async fn run(connection: &Connection, format: Format, options: &Options) -> Result<()> {
    let mut cluster = connection.cluster().await?;
    if let Some(request) = options.update(&cluster) {
        if update::is_supported(&cluster) {
            connection.answer(connection.admin().update_rebalance(request).await)?;
        } else {
            let send = async |request| connection.admin().configure(request).await;
            update::replace(connection, &cluster, |now| options.replacement(now), send).await?;
        }
        cluster = wait_for_change(connection, |now| options.replacement(now).is_none()).await?;
    }
    print(&RebalanceStatus::of(&cluster), format)
}

fn settings(cluster: &Cluster) -> RebalanceSettings {
    cluster.rebalance.as_ref().map(Rebalance::settings).unwrap_or_default()
}

impl Options {
    /// The request for the settings that are named; `None` if there are none.
    fn update(&self, cluster: &Cluster) -> Option<UpdateRebalanceRequest> {
        let wanted = self.applied_to(settings(cluster));
        let request = UpdateRebalanceRequest {
            cluster_id: String::new(),
            paused: (self.pause || self.resume).then_some(wanted.paused),
            max_moves: self.max_moves,
            bytes_per_second: self.bytes_per_second,
            replace_after_seconds: self.replace_after_ms.map(|_| wanted.replace_after_seconds),
        };
        let names_any = request != UpdateRebalanceRequest::default();
        names_any
            .then(|| UpdateRebalanceRequest { cluster_id: cluster.cluster_id.clone(), ..request })
    }

    /// The request for all settings; `None` if the cluster has those that are named.
    fn replacement(&self, cluster: &Cluster) -> Option<ConfigureRequest> {
        let wanted = self.applied_to(settings(cluster));
        (wanted != settings(cluster)).then(|| ConfigureRequest {
            cluster_id: cluster.cluster_id.clone(),
            replication_factor: 0,
            rebalance: Some(wanted),
        })
    }

    fn applied_to(&self, now: RebalanceSettings) -> RebalanceSettings {
        RebalanceSettings {
            paused: (now.paused || self.pause) && !self.resume,
            max_moves: self.max_moves.unwrap_or(now.max_moves),
            bytes_per_second: self.bytes_per_second.unwrap_or(now.bytes_per_second),
            // Less than a second is not never.
            replace_after_seconds: self
                .replace_after_ms
                .map_or(now.replace_after_seconds, |ms| ms.div_ceil(1_000)),
        }
    }
}

impl RebalanceStatus {
    pub(super) fn of(cluster: &Cluster) -> RebalanceStatus {
        let now = cluster.rebalance.clone().unwrap_or_default();
        RebalanceStatus {
            balanced: now.balanced,
            moving: now.moving,
            replicas_left: now.replicas_left,
            bytes_left: now.bytes_left,
            handovers_left: now.handovers_left,
            seconds_left: now.seconds_left,
            replicas_moved: now.replicas_moved,
            bytes_moved: now.bytes_moved,
            blocked: now.blocked,
            stalled: now.stalled,
            transfers: now.transfers.into_iter().map(|it| NamedTransfer::of(cluster, it)).collect(),
            settings: settings(cluster),
        }
    }

    /// The moves in one line.
    pub(super) fn summary(&self) -> String {
        let mut parts = Vec::new();
        if self.moving > 0 {
            parts.push(format!("{} under way", counted(self.moving.into(), "move")));
        }
        if self.replicas_left > 0 {
            let replicas = counted(self.replicas_left.into(), "replica");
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
        let moved = counted(self.replicas_moved, "replica");
        let bandwidth = match bytes_per_second {
            0 => "what clients leave".to_owned(),
            limit => format!("{} per second and node", bytes(limit)),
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
            return facts(&lines);
        }
        format!("{}\n{}", facts(&lines), transfers::table(&self.transfers))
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
    fn moves_are_told_with_what_is_left_and_why_not() {
        let rows = [
            (moving(|_| {}), "balanced"),
            (moving(|now| now.balanced = false), "about to be balanced"),
            (moving(|now| now.handovers_left = 2), "2 splits or merges left"),
            (
                moving(|now| {
                    now.balanced = false;
                    (now.moving, now.replicas_left, now.bytes_left) = (4, 12, 3 << 30);
                    now.seconds_left = Some(95);
                }),
                "4 moves under way, 12 replicas (3.0 GiB) left, about 1 min 35 s",
            ),
            (
                moving(|now| {
                    (now.balanced, now.replicas_left) = (false, 1);
                    now.blocked = "paused".into();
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
        let status = moving(|now| (now.moving, now.transfers) = (1, vec![transfer(), slow]));
        assert_eq!(
            status.summary(),
            "1 move under way, slow: demo-nodes-2 takes only 1.0 MiB/s from demo-nodes-0"
        );
    }

    #[test]
    fn stalled_transfer_is_listed_with_its_error() {
        let problem = "no room".to_owned();
        let stalled = Transfer { is_stalled: true, stalled_seconds: 45, problem, ..transfer() };
        let status = moving(|now| (now.stalled, now.transfers) = ("why".into(), vec![stalled]));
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
        let table = moving(|now| {
            (now.replicas_moved, now.bytes_moved) = (128, 2 << 30);
            now.settings.as_mut().unwrap().bytes_per_second = 64 << 20;
        })
        .table();
        assert_eq!(
            table,
            "Balance          balanced\n\
             Moved            128 replicas (2.0 GiB)\n\
             Paused           no\n\
             Moves at a time  4\n\
             Bandwidth        64.0 MiB per second and node\n\
             Replace after    10 min 0 s of silence\n"
        );
    }

    #[test]
    fn only_what_is_named_changes() {
        let now = RebalanceSettings {
            paused: true,
            max_moves: 4,
            bytes_per_second: 7,
            replace_after_seconds: 600,
        };
        assert_eq!(Options::default().applied_to(now), now);
        let resumed = Options { resume: true, ..Options::default() }.applied_to(now);
        assert_eq!(resumed, RebalanceSettings { paused: false, ..now });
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
            ..now
        };
        assert_eq!(options.applied_to(now), wanted);
    }
}
