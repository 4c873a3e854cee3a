//! The `flin cluster drain` command, which moves all replicas off a node.

use std::time::Duration;

use clap::Args;
use flin_proto::admin::member::State;
use flin_proto::admin::{Cluster, Member, UpdateDrainingRequest};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::rebalance::RebalanceStatus;
use super::{PROPAGATION_TIMEOUT, find_member, node_label, state_name, wait_for_change};
use crate::connection::Connection;
use crate::failure::{Failure, Result};
use crate::output::{Format, Printable, print};
use crate::progress::ProgressLine;
use crate::units::{bytes, pluralize};

/// How often to check the progress.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long the cluster may be unreachable during the wait, for example while a node restarts or a
/// leader is elected.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The options for `flin cluster drain`.
#[derive(Clone, Debug, Args)]
pub(crate) struct Options {
    /// The node's name or id, as listed by `flin cluster members`
    node: String,
    /// Cancel the drain, and move replicas back to the node
    #[arg(long, conflicts_with = "no_wait")]
    undo: bool,
    /// Return immediately. The drain continues in the background
    #[arg(long)]
    no_wait: bool,
}

/// The node's state after the command.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Drained {
    node_id: u64,
    name: String,
    state: String,
    /// The number of replicas that remain to be moved off the node.
    holds: u32,
    data_bytes: u64,
}

/// The progress of a drain.
#[derive(Debug, PartialEq)]
enum Stage {
    /// The connected node does not know about the drain.
    Unknown,
    /// The node still has replicas. The string describes how many.
    Going(String),
    /// The node has no replicas left.
    Empty(Member),
    /// The node is no longer a member.
    Gone,
}

/// Drains a node, or cancels its drain.
///
/// # Errors
/// Returns [`Failure::Invalid`] if the node is unknown, or [`Failure::Refused`] if the other nodes
/// could not hold all the data. Can also return [`Failure::DrainCancelled`],
/// [`Failure::DrainUnobserved`] or a connection error.
pub(crate) async fn run(connection: &Connection, format: Format, options: &Options) -> Result<()> {
    let cluster = connection.cluster().await?;
    let member = find_member(&cluster, &options.node)?;
    let label = node_label(&cluster, member.node_id);
    commit(connection, &cluster, member.node_id, !options.undo).await?;

    let drained = if options.undo || options.no_wait {
        let state = if options.undo { State::Serving } else { State::Draining };
        let has_state = |latest: &Cluster| {
            latest.member(member.node_id).is_none_or(|node| node.state() == state)
        };
        let cluster = wait_for_change(connection, has_state).await?;
        Drained::of(cluster.member(member.node_id).unwrap_or(member))
    } else {
        wait(connection, member, &label).await?
    };
    print(&drained, format)
}

/// Starts or cancels the drain of one node, without affecting other drains.
async fn commit(
    connection: &Connection,
    cluster: &Cluster,
    node_id: u64,
    drain: bool,
) -> Result<()> {
    let request = UpdateDrainingRequest {
        cluster_id: cluster.cluster_id.clone(),
        drain_node_ids: drain.then_some(node_id).into_iter().collect(),
        undo_node_ids: (!drain).then_some(node_id).into_iter().collect(),
    };
    connection.answer(connection.admin().update_draining(request).await).map(drop)
}

/// Waits until the node has no replicas, and shows the progress.
async fn wait(connection: &Connection, member: &Member, label: &str) -> Result<Drained> {
    let started = Instant::now();
    let mut last_response = started;
    let mut saw_drain = false;
    let mut line = ProgressLine::new();
    let mut stalled = String::new();

    loop {
        match connection.cluster().await {
            Ok(cluster) => {
                last_response = Instant::now();
                print_new_stall(&cluster, &mut stalled);
                match stage(&cluster, member.node_id) {
                    Stage::Going(summary) => {
                        saw_drain = true;
                        line.show(&format!("node {label}: {summary}"));
                    }
                    Stage::Empty(member) => return Ok(Drained::of(&member)),
                    Stage::Gone => return Ok(Drained { holds: 0, ..Drained::of(member) }),
                    Stage::Unknown if saw_drain || started.elapsed() > PROPAGATION_TIMEOUT => {
                        return Err(Failure::DrainCancelled { node: format!("node {label}") });
                    }
                    Stage::Unknown => {}
                }
            }
            Err(failure)
                if failure.exit_code() != 1 || last_response.elapsed() > UNREACHABLE_TIMEOUT =>
            {
                return Err(Failure::DrainUnobserved { source: Box::new(failure) });
            }
            Err(_) => line.show(&format!("node {label}: waiting for a response")),
        }
        sleep(INTERVAL).await;
    }
}

/// Prints the stall message, unless it equals `told`, the message that was printed last. The
/// message is too long for the progress line.
fn print_new_stall(cluster: &Cluster, told: &mut String) {
    let stalled = cluster.rebalance.as_ref().map_or("", |rebalance| &rebalance.stalled);
    if !stalled.is_empty() && stalled != told {
        ProgressLine::interrupt(stalled);
    }
    stalled.clone_into(told);
}

fn stage(cluster: &Cluster, node_id: u64) -> Stage {
    let Some(member) = cluster.member(node_id) else { return Stage::Gone };
    match (member.state(), member.holds) {
        (State::Serving, _) => Stage::Unknown,
        (_, 0) => Stage::Empty(member.clone()),
        (_, holds) => {
            let transfers = cluster.rebalance.iter().flat_map(|rebalance| &rebalance.transfers);
            let copied = transfers
                .filter(|transfer| transfer.replaces == node_id)
                .map(|transfer| transfer.bytes_done);
            let data = bytes(member.data_bytes.saturating_sub(copied.sum()));
            let left = pluralize(holds.into(), "replica");
            let summary = RebalanceStatus::of(cluster).summary();
            Stage::Going(format!("{left} ({data}) left; in the cluster: {summary}"))
        }
    }
}

impl Drained {
    fn of(member: &Member) -> Drained {
        Drained {
            node_id: member.node_id,
            name: member.name.clone(),
            state: state_name(member),
            holds: member.holds,
            data_bytes: member.data_bytes,
        }
    }
}

impl Printable for Drained {
    fn table(&self) -> String {
        let Drained { node_id, name, state, .. } = self;
        match (state.as_str(), self.holds) {
            ("serving", _) => format!("node {node_id} ({name}) is being refilled\n"),
            (_, 0) => format!("node {node_id} ({name}) is empty\n"),
            (_, holds) => {
                let replicas = pluralize(holds.into(), "replica");
                let data = bytes(self.data_bytes);
                format!("node {node_id} ({name}) is being emptied, {replicas} ({data}) left\n")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::healthy;

    fn with_state(node: usize, state: State) -> Cluster {
        let mut cluster = healthy();
        cluster.members[node].set_state(state);
        cluster
    }

    #[test]
    fn draining_ends_when_the_node_holds_no_replicas() {
        assert_eq!(stage(&healthy(), 3), Stage::Unknown);
        assert_eq!(stage(&healthy(), 4), Stage::Gone);
        let mut cluster = with_state(2, State::Draining);
        let words = "65 replicas (1.0 GiB) left; in the cluster: balanced";
        assert_eq!(stage(&cluster, 3), Stage::Going(words.into()));
        let half =
            flin_proto::admin::Transfer { replaces: 3, bytes_done: 1 << 29, ..Default::default() };
        cluster.rebalance.as_mut().unwrap().transfers.push(half);
        assert_eq!(stage(&cluster, 3), Stage::Going(words.replace("1.0 GiB", "512.0 MiB")));
        cluster.members[2].holds = 0;
        assert_eq!(stage(&cluster, 3), Stage::Empty(cluster.members[2].clone()));
    }

    #[test]
    fn completion_is_reported_in_one_line() {
        let mut cluster = with_state(2, State::Draining);
        let told = |cluster: &Cluster| Drained::of(&cluster.members[2]).table();
        let going = "node 3 (demo-nodes-2) is being emptied, 65 replicas (1.0 GiB) left\n";
        assert_eq!(told(&cluster), going);
        cluster.members[2].holds = 0;
        assert_eq!(told(&cluster), "node 3 (demo-nodes-2) is empty\n");
        assert_eq!(told(&healthy()), "node 3 (demo-nodes-2) is being refilled\n");
    }
}
