//! Builds a fresh cluster of a given shape and measures it.

use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use flin_kit::Cgroup;
use flin_proto::admin::Cluster;

use super::clients::{Clients, fill};
use super::report::Sample;
use super::rows::{History, Shape};
use crate::loopback::admin::{Admin, is_balanced};
use crate::loopback::nodes::Nodes;
use crate::loopback::process::{Usage, await_idle};
use crate::loopback::sibling_binary;

/// The percentage of a core that each node gets in the benchmark runs that have a CPU quota.
pub(super) const QUOTA_PERCENT: u32 = 13;

/// The quota's period. A short period keeps a throttled node's pauses far below any timeout.
const QUOTA_PERIOD: Duration = Duration::from_millis(20);

/// How long the load runs before nodes are added.
const LOAD_BEFORE_SCALING_SECONDS: u32 = 30;
/// How long the load runs between checks of the cluster's layout.
const LOAD_STEP_SECONDS: u32 = 5;
const SETTLE_TIMEOUT: Duration = Duration::from_secs(300);

/// A cluster that runs until this value is dropped.
pub(super) struct MeasuredCluster {
    pub(super) shape: Shape,
    /// For [`History::Gathered`], how long the load ran until the cluster had adapted to it.
    pub(super) gather_seconds: Option<u64>,
    // Field order matters: the nodes must exit before their cgroups are removed.
    nodes: Nodes,
    quotas: Vec<Cgroup>,
    admin: Admin,
}

impl MeasuredCluster {
    /// Forms a cluster in `directory`, fills it, and takes it through the history of its `shape`.
    pub(super) fn start(
        shape: Shape,
        directory: &Path,
        released: &Path,
        clients: &Clients,
    ) -> Result<Self> {
        let current = sibling_binary("flin-node")?;
        let is_old = matches!(shape.history, History::Released | History::Upgraded);
        let program = if is_old { released } else { &current };
        let nodes = Nodes::form(program, &directory.join("data"), &directory.join("logs"))?;
        let admin = Admin::new(&nodes.grpc_address(0))?;

        let mut cluster = Self { shape, gather_seconds: None, nodes, quotas: Vec::new(), admin };
        cluster.wait_until(None, |state| is_balanced(state, 3))?;
        fill(&cluster.nodes)?;
        if shape.history == History::Upgraded {
            cluster.upgrade(&current)?;
        }

        let is_loaded = matches!(shape.history, History::Scaled | History::Upgraded);
        if is_loaded {
            clients.run(&cluster.nodes, 3, 0, LOAD_BEFORE_SCALING_SECONDS)?;
        }
        cluster.grow(is_loaded.then_some(clients))?;

        if shape.history == History::Gathered {
            let began = Instant::now();
            let is_gathered =
                |state: &Cluster| is_balanced(state, shape.nodes) && has_one_home(state);
            cluster.wait_until(Some(clients), is_gathered)?;
            cluster.gather_seconds = Some(began.elapsed().as_secs());
        }

        await_idle(&cluster.nodes.processes())?;
        Ok(cluster)
    }

    /// Limits each node to a fraction of a core.
    pub(super) fn limit(&mut self) -> Result<()> {
        let quota = QUOTA_PERIOD * QUOTA_PERCENT / 100;
        for process in self.nodes.processes() {
            self.quotas.push(Cgroup::limit_cpu(process, quota, QUOTA_PERIOD)?);
        }
        Ok(())
    }

    pub(super) fn measure(
        &mut self,
        clients: &Clients,
        round: u16,
        seconds: u32,
    ) -> Result<Sample> {
        let processes = self.nodes.processes();
        let cpu_us = || processes.iter().map(|id| Ok(Usage::of(*id)?.cpu_us)).sum::<Result<u64>>();

        let before_us = cpu_us()?;
        let outcome = clients.run(&self.nodes, self.shape.connected_nodes, round, seconds)?;
        let cpu_us = (cpu_us()? - before_us) as f64 / outcome.completed.max(1) as f64;
        Ok(Sample { per_second: outcome.per_second, cpu_us, failed: outcome.failed })
    }

    fn upgrade(&mut self, program: &Path) -> Result<()> {
        for node in 0..3 {
            self.nodes.restart(node, program)?;
            self.wait_until(None, |state| is_balanced(state, 3))?;
        }

        let is_new = |state: &Cluster| {
            state.members.iter().all(|node| node.feature_level > state.feature_level)
        };
        let state = self.wait_until(None, is_new)?;
        self.admin.finalize_upgrade(&state)
    }

    fn grow(&mut self, load: Option<&Clients>) -> Result<()> {
        let Shape { nodes, raft_groups, .. } = self.shape;
        (3..nodes).try_for_each(|node| self.nodes.start(node))?;
        let state = self.wait_until(load, |state| is_balanced(state, nodes))?;

        if let Some(count) = raft_groups {
            self.admin.set_raft_groups(&state, count)?;
            self.wait_until(load, |state| {
                is_balanced(state, nodes) && state.raft_group_count() == count
            })?;
        }
        Ok(())
    }

    /// Waits until `condition` holds, running `load` meanwhile if it is given.
    fn wait_until(
        &mut self,
        load: Option<&Clients>,
        condition: impl Fn(&Cluster) -> bool,
    ) -> Result<Cluster> {
        let began = Instant::now();
        loop {
            match load {
                Some(clients) => _ = clients.run(&self.nodes, 3, 0, LOAD_STEP_SECONDS)?,
                None => sleep(Duration::from_millis(200)),
            }

            self.nodes.check_running()?;
            match self.admin.cluster() {
                Ok(state) if condition(&state) => return Ok(state),
                state => ensure!(
                    began.elapsed() < SETTLE_TIMEOUT,
                    "the cluster did not settle in time: {state:?}"
                ),
            }
        }
    }
}

/// Returns whether there are tied partitions and all of them are in one Raft group.
fn has_one_home(state: &Cluster) -> bool {
    let tied = &state.tied_partitions;
    let has_all = |partitions: &[u32]| tied.iter().all(|partition| partitions.contains(partition));
    !tied.is_empty() && state.raft_groups.iter().any(|group| has_all(&group.partitions))
}
