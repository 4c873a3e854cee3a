//! The four tables of `flin top`.

use flin_proto::admin::member::State;
use flin_proto::admin::{Backlog, Cluster, GroupBacklog, Member, Partition, QueueBacklog};

use super::sample::Sample;
use crate::cluster::state_name;
use crate::output::NONE;
use crate::units::{bytes, microseconds, seconds};

/// A table with a title and rows of cells.
pub(super) struct Table {
    pub(super) title: &'static str,
    pub(super) columns: &'static [&'static str],
    /// The column that the table is initially sorted by.
    pub(super) first_sort: usize,
    pub(super) rows: Vec<Vec<Cell>>,
}

/// A table cell. Cells are sorted by number in descending order, and then by text.
pub(super) struct Cell {
    pub(super) text: String,
    pub(super) number: Option<i64>,
    pub(super) needs_attention: bool,
}

impl Cell {
    /// Creates a text cell. Control characters are escaped so that the terminal does not interpret
    /// them.
    fn text(text: &str) -> Cell {
        let escape =
            |c: char| if c.is_control() { c.escape_default().to_string() } else { c.into() };
        Cell { text: text.chars().map(escape).collect(), number: None, needs_attention: false }
    }

    fn amount(number: u64, show: impl Fn(u64) -> String) -> Cell {
        Cell { number: Some(number.cast_signed()), ..Cell::text(&show(number)) }
    }

    fn count(number: impl Into<u64>) -> Cell {
        Cell::amount(number.into(), |number| number.to_string())
    }

    fn alert_if(self, needs_attention: bool) -> Cell {
        Cell { needs_attention, ..self }
    }
}

/// Builds the tables for nodes, partitions, queues and consumer groups. `before` is an earlier
/// backlog, which is used to compute queue growth.
pub(super) fn tables(sample: &Sample, before: &Backlog) -> [Table; 4] {
    let Sample { cluster, partitions, backlog } = sample;
    let members = cluster.members.iter().filter(|member| member.state() != State::Replaced);
    let elapsed_ms = backlog.time_ms.saturating_sub(before.time_ms);
    [
        Table {
            title: "Nodes",
            columns: &["NODE", "STATE", "CMD/S", "P99", "CLIENTS", "LEADS", "DISK FREE"],
            first_sort: 0,
            rows: members.map(node).collect(),
        },
        Table {
            title: "Partitions",
            columns: &["PARTITION", "LEADER", "OPS/S", "WRITES/S", "DATA", "GROUP"],
            first_sort: 2,
            rows: partitions.iter().map(|info| partition(info, cluster)).collect(),
        },
        Table {
            title: "Queues",
            columns: &["QUEUE", "GROWTH/S", "READY", "LEASED", "DELAYED", "DEAD"],
            first_sort: 1,
            rows: backlog.queues.iter().map(|info| queue(info, before, elapsed_ms)).collect(),
        },
        Table {
            title: "Groups",
            columns: &["TOPIC", "GROUP", "BEHIND", "LAG", "MEMBERS"],
            first_sort: 2,
            rows: backlog.groups.iter().map(group).collect(),
        },
    ]
}

fn node(member: &Member) -> Vec<Cell> {
    let state = if member.alive { state_name(member) } else { "down".to_owned() };
    vec![
        Cell::text(&member.name),
        Cell::text(&state).alert_if(!member.alive),
        Cell::count(member.commands_per_second),
        Cell::amount(member.p99_us, microseconds),
        Cell::count(member.connections),
        Cell::count(member.leaders),
        Cell::amount(member.disk_free_bytes, bytes).alert_if(member.disk_is_short),
    ]
}

fn partition(partition: &Partition, cluster: &Cluster) -> Vec<Cell> {
    let leader = cluster.member(partition.leader);
    vec![
        // Negate the number so that the lowest partition sorts first.
        Cell { number: Some(-i64::from(partition.partition)), ..Cell::count(partition.partition) },
        Cell::text(leader.map_or(NONE, |member| &member.name)).alert_if(leader.is_none()),
        Cell::count(u64::from(partition.reads_per_second) + u64::from(partition.writes_per_second)),
        Cell::count(partition.writes_per_second),
        Cell::amount(partition.bytes, bytes),
        Cell::count(partition.raft_group),
    ]
}

fn queue(queue: &QueueBacklog, before: &Backlog, elapsed_ms: u64) -> Vec<Cell> {
    let earlier = before
        .queues
        .iter()
        .find(|other| (other.database, &other.name) == (queue.database, &queue.name));
    let growth = earlier.filter(|_| elapsed_ms > 0).map_or(0, |earlier| {
        (queue.ready.cast_signed() - earlier.ready.cast_signed()) * 1_000 / elapsed_ms.cast_signed()
    });
    vec![
        name(queue.database, &queue.name),
        Cell { number: Some(growth), ..Cell::text(&format!("{growth:+}")) },
        Cell::count(queue.ready),
        Cell::count(queue.leased),
        Cell::count(queue.delayed),
        Cell::count(queue.dead).alert_if(queue.dead > 0),
    ]
}

fn group(group: &GroupBacklog) -> Vec<Cell> {
    vec![
        name(group.database, &group.topic),
        Cell::text(&group.name),
        Cell::amount(group.lag_ms / 1_000, seconds),
        Cell::count(group.lag),
        Cell::count(group.members).alert_if(group.members == 0 && group.lag > 0),
    ]
}

fn name(database: u32, name: &str) -> Cell {
    if database == 0 { Cell::text(name) } else { Cell::text(&format!("{name} (db {database})")) }
}
