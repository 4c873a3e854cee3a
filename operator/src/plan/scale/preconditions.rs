//! The preconditions for starting a change to the number of nodes or the replication factor.

use flin_proto::admin::member::State;

use super::{Planner, is_under_way};
use crate::capacity::{self, Distribution};
use crate::nodes::Report;
use crate::rejection::Rejection;
use crate::units::join_names;

/// The reason why a change cannot start.
pub(super) enum UnmetPrecondition {
    /// The change must wait and will start later.
    Wait(String),
    /// The change is rejected.
    Reject(Rejection),
}

impl Planner<'_> {
    /// Checks the preconditions common to all changes. A scale-up has no other preconditions,
    /// because it may be needed to make up for a lost node.
    pub(super) fn check_can_begin(&self) -> Result<(), UnmetPrecondition> {
        if let Some(rollout) = self.input.rollout.filter(|_| !is_under_way(self.input.prior)) {
            return Err(self.waiting_for(&format!("the rollout: {rollout}")));
        }
        if !self.report.meta_led {
            return Err(self.waiting_for("the meta group to have a leader"));
        }
        Ok(())
    }

    /// Checks the common preconditions, and also that none of the remaining nodes is missing.
    fn check_is_healthy(&self) -> Result<(), UnmetPrecondition> {
        self.check_can_begin()?;

        let is_ready = |name: &str| self.input.pods.iter().any(|pod| pod.name == name && pod.ready);
        let missing: Vec<&str> = self
            .remaining_members()
            .filter(|member| !member.alive || !is_ready(&member.name))
            .map(|member| member.name.as_str())
            .collect();

        if !missing.is_empty() {
            let missing = join_names(&missing);
            return Err(self.waiting_for(&format!("{missing}, which must be ready")));
        }
        Ok(())
    }

    pub(super) fn check_can_drain(&self) -> Result<(), UnmetPrecondition> {
        self.check_is_healthy()?;
        let Report { leaderless, under_replicated, partitions, .. } = *self.report;
        if leaderless > 0 || under_replicated > 0 {
            return Err(self.waiting_for(&format!(
                "every partition to have a leader and all replicas ({leaderless} of \
                 {partitions} without a leader, {under_replicated} without all replicas)"
            )));
        }
        self.check_capacity()
    }

    pub(super) fn check_can_change_replication_factor(&self) -> Result<(), UnmetPrecondition> {
        self.check_is_healthy()?;
        let current = self.report.replication_factor;
        let replication_factor = self.input.replication_factor;
        let nodes =
            self.remaining_members().filter(|member| member.state() == State::Serving).count();
        if replication_factor as usize > nodes {
            return Err(UnmetPrecondition::Wait(format!(
                "spec.replicationFactor is {replication_factor} and each partition has {current} \
                 replicas: waiting for {replication_factor} nodes to place them on, but there are \
                 {nodes}"
            )));
        }
        if replication_factor > current { self.check_capacity() } else { Ok(()) }
    }

    fn check_capacity(&self) -> Result<(), UnmetPrecondition> {
        let remaining: Vec<_> = self.remaining_members().collect();
        let replicas = self.input.spec_replicas;
        let replication_factor = self.input.replication_factor;
        let distribution = Distribution { replication_factor, ..Distribution::of(self.report) };
        let rejection = |shortage| Rejection::Capacity { replicas, replication_factor, shortage };
        let checked = capacity::check(self.report, &remaining, distribution);
        checked.map_err(|shortage| UnmetPrecondition::Reject(rejection(shortage)))
    }

    /// Returns a `Wait` whose message starts by describing how the spec differs from the cluster.
    fn waiting_for(&self, what: &str) -> UnmetPrecondition {
        let spec_replicas = self.input.spec_replicas;
        let current = self.current();
        let change = if spec_replicas == current {
            let wanted = self.input.replication_factor;
            let current = self.report.replication_factor;
            format!("spec.replicationFactor is {wanted} and each partition has {current} replicas")
        } else {
            format!("spec.replicas is {spec_replicas} and there are {current} nodes")
        };
        UnmetPrecondition::Wait(format!("{change}: waiting for {what}"))
    }
}
