//! The membership changes of a cluster that holds data. Each change is measured while the writers
//! run.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use flin_proto::admin::Cluster;

use super::report::{Step, Wait};
use super::writers::{Writers, Writes};
use crate::loopback::admin::{Admin, bytes_moved, is_settled, member, only_follows, summary};
use crate::loopback::nodes::Nodes;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const PRINT_INTERVAL: Duration = Duration::from_secs(10);
/// How long the writers are measured on an idle cluster.
const REST: Duration = Duration::from_secs(6);
/// How long a cluster may take to settle when no replicas are moving.
const SETTLE_TIME_MAX: Duration = Duration::from_secs(120);
/// How long to wait for the disk space of moved replicas to be freed. This is slightly longer than
/// the goal.
const SPACE_TIME_MAX: Duration = Duration::from_secs(130);
/// The size of an empty node's files, such as RocksDB's manifest and log.
const EMPTY_STATE_BYTES: u64 = 8 << 20;

/// The nodes, and a connection to the node that is queried for the cluster's state.
pub(super) struct WatchedCluster {
    pub(super) nodes: Nodes,
    admin: Admin,
}

/// A cluster with writers.
pub(super) struct Steps {
    pub(super) cluster: WatchedCluster,
    pub(super) writers: Writers,
    /// The node that is replaced. It has no clients and leads nothing, so losing it should cause no
    /// failed write and no election.
    follower: u16,
    step_time_max: Duration,
    awaits_space: bool,
}

/// The amount of data that a node stores.
#[derive(Debug, Clone, Copy)]
struct Stored {
    live_bytes: u64,
    disk_bytes: u64,
}

impl WatchedCluster {
    pub(super) fn new(nodes: Nodes) -> Result<Self> {
        Ok(Self { admin: Admin::new(&nodes.grpc_address(0))?, nodes })
    }

    /// Waits until three nodes are healthy.
    pub(super) fn await_settled(&mut self) -> Result<Cluster> {
        self.expect("three nodes are healthy", |cluster| is_settled(cluster, 3))
    }

    fn expect(&mut self, what: &str, condition: impl Fn(&Cluster) -> bool) -> Result<Cluster> {
        let (wait, cluster) = self.wait(SETTLE_TIME_MAX, |cluster, _| condition(cluster))?;
        ensure!(
            wait.has_ended,
            "timed out after {:.0} s waiting until {what}; {}",
            wait.seconds,
            summary(&cluster)
        );
        Ok(cluster)
    }

    /// Waits until `condition` is true or `time_max` has passed, and returns the cluster's last
    /// state.
    fn wait(
        &mut self,
        time_max: Duration,
        condition: impl Fn(&Cluster, &Nodes) -> bool,
    ) -> Result<(Wait, Cluster)> {
        let began = Instant::now();
        let mut print_at = PRINT_INTERVAL;
        loop {
            self.nodes.check_running()?;
            let cluster = self.admin.cluster();
            let has_ended = cluster.as_ref().is_ok_and(|cluster| condition(cluster, &self.nodes));
            let waited = began.elapsed();
            if has_ended || waited > time_max {
                return Ok((Wait { seconds: waited.as_secs_f64(), has_ended }, cluster?));
            }

            if waited > print_at {
                let state =
                    cluster.map_or_else(|error| format!("{error:#}"), |current| summary(&current));
                let disks = self.nodes.all().map(|node| self.nodes.state_bytes(node) >> 20);
                println!(
                    "    {waited:.0?}: {state}; MiB on disk {:?}",
                    disks.into_iter().collect::<Vec<_>>()
                );
                print_at += PRINT_INTERVAL;
            }
            sleep(POLL_INTERVAL);
        }
    }

    fn step_down(&self, node: u16) -> Result<()> {
        Admin::new(&self.nodes.grpc_address(node))?.step_down()
    }
}

impl Steps {
    /// Waits until the cluster has settled, and connects the writers.
    pub(super) fn new(
        mut cluster: WatchedCluster,
        connections: u32,
        step_time_max: Duration,
        awaits_space: bool,
    ) -> Result<Self> {
        let state = cluster.await_settled()?;
        let follower = (0..3).rev().find(|node| only_follows(&state, *node));
        let follower = follower.context("found no node that is only a follower")?;
        let entry = (follower + 1) % 3;
        cluster.admin = Admin::new(&cluster.nodes.grpc_address(entry))?;
        let mut writers = Writers::new(&cluster.nodes.resp_address(entry), connections);
        writers.during(|| pause(REST / 3))?;
        Ok(Self { cluster, writers, follower, step_time_max, awaits_space })
    }

    /// Measures the writers while no replica moves or compactions are running.
    pub(super) fn rest(&mut self) -> Result<Writes> {
        self.cluster.nodes.await_compactions()?;
        Ok(self.writers.during(|| pause(REST))?.1)
    }

    /// Kills a follower and restarts it without its data.
    pub(super) fn replace(&mut self) -> Result<Step> {
        let node = self.follower;
        let before = self.cluster.admin.cluster()?;
        if !only_follows(&before, node) {
            self.cluster.step_down(node)?;
        }

        let old_id = member(&before, node)?.node_id;
        let is_done = |cluster: &Cluster| {
            let is_new = member(cluster, node)
                .is_ok_and(|current| current.node_id != old_id && current.holds > 0);
            is_new && is_settled(cluster, 3)
        };

        let step = self.measure("replace", &[], is_done, |cluster, _| {
            cluster.nodes.lose(node)?;
            cluster.nodes.start(node)
        })?;
        self.cluster.nodes.delete_lost_data()?;
        Ok(step)
    }

    /// Starts two more nodes.
    pub(super) fn grow(&mut self) -> Result<Step> {
        let is_done = |cluster: &Cluster| is_settled(cluster, 5);
        self.measure("3 to 5", &[0, 1, 2], is_done, |cluster, _| {
            (3..5).try_for_each(|node| cluster.nodes.start(node))
        })
    }

    /// Drains the two added nodes. They keep running, so that their disk usage can be observed.
    pub(super) fn shrink(&mut self) -> Result<Step> {
        let is_done = |cluster: &Cluster| is_settled(cluster, 3);
        self.measure("5 to 3", &[3, 4], is_done, |cluster, state| {
            cluster.admin.drain(state, &[3, 4])
        })
    }

    /// Makes the replaced node the leader of all partitions, so that reads see the data that it
    /// received in snapshots.
    pub(super) fn lead_on_replaced_node(&mut self) -> Result<()> {
        let node = self.follower;
        (0..3)
            .filter(|other| *other != node)
            .try_for_each(|other| self.cluster.step_down(other))?;
        let leads =
            |state: &Cluster| member(state, node).is_ok_and(|new| new.leaders == state.partitions);
        self.cluster.expect("the replaced node leads", leads).map(drop)
    }

    /// Returns the address of a node that has been running throughout.
    pub(super) fn entry_address(&self) -> String {
        self.cluster.nodes.resp_address((self.follower + 1) % 3)
    }

    /// Measures from `change` until `is_done`, and then until the nodes that gave up replicas have
    /// freed their disk space.
    fn measure(
        &mut self,
        name: &str,
        source_nodes: &[u16],
        is_done: impl Fn(&Cluster) -> bool,
        change: impl FnOnce(&mut WatchedCluster, &Cluster) -> Result<()>,
    ) -> Result<Step> {
        let Self { cluster, writers, step_time_max, awaits_space, .. } = self;
        let before = cluster.admin.cluster()?;
        let stored_before = source_nodes.iter().map(|node| stored(&before, &cluster.nodes, *node));
        let stored_before = stored_before.collect::<Result<Vec<_>>>()?;

        println!("  starting step: {name}");
        let ((time, after), mut writes) = writers.during(|| {
            let began = Instant::now();
            change(cluster, &before)?;
            let (wait, after) = cluster.wait(*step_time_max, |state, _| is_done(state))?;
            Ok((Wait { seconds: began.elapsed().as_secs_f64(), ..wait }, after))
        })?;

        let mut space = None;
        if time.has_ended && *awaits_space && !source_nodes.is_empty() {
            println!("  {name} took {:.1} s; waiting for disk space to be freed", time.seconds);
            let is_free = |state: &Cluster, nodes: &Nodes| {
                source_nodes.iter().zip(&stored_before).all(|(node, before)| {
                    stored(state, nodes, *node).is_ok_and(|now| now.has_freed_space_since(*before))
                })
            };
            let ((wait, _), later) = writers.during(|| cluster.wait(SPACE_TIME_MAX, is_free))?;
            writes.add_worst(later);
            space = Some(wait);
        }

        Ok(Step {
            name: name.to_owned(),
            has_five_nodes: before.members.len().max(after.members.len()) == 5,
            time,
            bytes_moved: bytes_moved(&after).saturating_sub(bytes_moved(&before)),
            writes,
            elections: print_elections(&mut cluster.nodes)?,
            peak_mib: cluster.nodes.take_peak_mib()?,
            space,
        })
    }
}

/// Prints the unplanned elections since the last call, and returns their number.
pub(super) fn print_elections(nodes: &mut Nodes) -> Result<usize> {
    let elections = nodes.take_elections()?;
    elections.iter().for_each(|line| println!("    unplanned election on {line}"));
    Ok(elections.len())
}

fn pause(time: Duration) -> Result<()> {
    sleep(time);
    Ok(())
}

fn stored(cluster: &Cluster, nodes: &Nodes, node: u16) -> Result<Stored> {
    Ok(Stored {
        live_bytes: member(cluster, node)?.data_bytes,
        disk_bytes: nodes.state_bytes(node),
    })
}

impl Stored {
    /// Returns whether the files have shrunk in proportion to the live data, with a tolerance of
    /// 10% of their former size.
    fn has_freed_space_since(self, before: Stored) -> bool {
        let kept = self.live_bytes as f64 / before.live_bytes.max(1) as f64;
        // Recent writes may not have reached any file yet.
        let former_bytes = before.disk_bytes.max(before.live_bytes);
        self.disk_bytes <= (former_bytes as f64 * (kept + 0.1)) as u64 + EMPTY_STATE_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn space_counts_as_freed_once_the_files_have_shrunk_with_the_live_data() {
        let mib = |live: u64, disk: u64| Stored { live_bytes: live << 20, disk_bytes: disk << 20 };
        let before = mib(1_000, 2_000);
        assert!(mib(600, 1_400).has_freed_space_since(before));
        assert!(!mib(600, 1_500).has_freed_space_since(before));
        assert!(mib(0, 200).has_freed_space_since(before));
        assert!(!mib(0, 300).has_freed_space_since(before));
        assert!(mib(15, 15).has_freed_space_since(mib(30, 1)));
    }
}
