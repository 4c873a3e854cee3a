//! A snapshot of the cluster, and its one-line summary.

use flin_proto::admin::{Backlog, Cluster, Partition};
use serde::Serialize;

use crate::cluster::{RaftGroupsStatus, problems};
use crate::connection::Connection;
use crate::failure::Result;
use crate::output::Printable;
use crate::units::{microseconds, seconds};

/// The maximum number of queues to fetch. The same limit applies to consumer groups.
const BACKLOG_ROWS: u32 = 200;

/// The cluster state that a node reported at one point in time.
#[derive(Clone, Debug, Default)]
pub(super) struct Sample {
    pub(super) cluster: Cluster,
    pub(super) partitions: Vec<Partition>,
    pub(super) backlog: Backlog,
}

/// The totals of a [`Sample`].
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Summary {
    time: String,
    pub(super) problems: Vec<String>,
    pub(super) reads_per_second: u64,
    pub(super) writes_per_second: u64,
    /// The p99 latency of the slowest node.
    pub(super) p99_us: u64,
    pub(super) connections: u64,
    ready_messages: u64,
    dead_messages: u64,
    /// The lag of the consumer group that is furthest behind.
    lag_ms: u64,
    /// The reasons that the message counts and the lag may be too low.
    gaps: Vec<String>,
    pub(super) raft_groups: RaftGroupsStatus,
}

impl Sample {
    /// Takes a sample. If the backlog is unavailable, the sample still succeeds and records that
    /// data is missing.
    pub(super) async fn take(connection: &Connection) -> Result<Sample> {
        let (cluster, partitions, backlog) = tokio::join!(
            connection.cluster(),
            connection.partitions(),
            connection.backlog(BACKLOG_ROWS)
        );
        let backlog = backlog.unwrap_or_else(|failure| Backlog {
            gaps: vec![format!("Cannot list queues and groups: {failure}")],
            ..Backlog::default()
        });
        Ok(Sample { cluster: cluster?, partitions: partitions?, backlog })
    }

    pub(super) fn summary(&self) -> Summary {
        let members = || self.cluster.members.iter();
        let partitions = || self.partitions.iter();
        let mut gaps = self.backlog.gaps.clone();
        if self.backlog.queues.len() >= BACKLOG_ROWS as usize {
            gaps.push(format!("Only the first {BACKLOG_ROWS} queues are counted."));
        }

        Summary {
            gaps,
            raft_groups: RaftGroupsStatus::of(&self.cluster),
            time: jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
            problems: problems(&self.cluster),
            reads_per_second: partitions()
                .map(|partition| u64::from(partition.reads_per_second))
                .sum(),
            writes_per_second: partitions()
                .map(|partition| u64::from(partition.writes_per_second))
                .sum(),
            p99_us: members().map(|member| member.p99_us).max().unwrap_or(0),
            connections: members().map(|member| member.connections).sum(),
            ready_messages: self.backlog.queues.iter().map(|queue| queue.ready).sum(),
            dead_messages: self.backlog.queues.iter().map(|queue| queue.dead).sum(),
            lag_ms: self.backlog.groups.iter().map(|group| group.lag_ms).max().unwrap_or(0),
        }
    }
}

impl Summary {
    pub(super) fn health(&self) -> String {
        if self.problems.is_empty() { "healthy".to_owned() } else { self.problems.join("; ") }
    }

    pub(super) fn load(&self) -> String {
        let Summary { reads_per_second: reads, writes_per_second: writes, connections, .. } = self;
        let p99 = microseconds(self.p99_us);
        format!("reads/s {reads}  writes/s {writes}  p99 {p99}  clients {connections}")
    }
}

impl Printable for Summary {
    fn table(&self) -> String {
        let Summary { time, ready_messages: ready, dead_messages: dead, .. } = self;
        let load = self.load();
        let lag = seconds(self.lag_ms / 1_000);
        let health = self.health();
        let line = format!("{time}  {load}  ready {ready}  dead {dead}  lag {lag}  {health}");
        format!("{}\n", [line, self.gaps.join(" ").replace('\n', "; ")].join("  ").trim_end())
    }
}
