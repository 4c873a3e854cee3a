//! Tracks nodes that are starting for the first time. A node does not count as missing until it has
//! been ready once.

use flin_proto::admin::member::State;

use super::{Input, pod_names};
use crate::nodes::Report;
use crate::observe::Pod;
use crate::units::join_names;

/// The names of the nodes that are starting for the first time, sorted by ordinal.
pub(super) struct JoiningNodes {
    /// The nodes that are not members yet.
    joining: Vec<String>,
    /// The nodes in `joining`, plus new members that have not yet been ready and alive at the same
    /// time.
    all: Vec<String>,
}

impl JoiningNodes {
    /// Finds the joining nodes among the first `count` nodes. An existing member counts as joining
    /// only if the status says so, because a node that was once healthy and has become unhealthy is
    /// missing instead.
    pub(super) fn find(input: &Input<'_>, report: &Report, count: u32) -> Self {
        let member = |name: &String| {
            let mut members = report.members.iter();
            members.find(|member| member.name == *name && member.state() != State::Replaced)
        };
        let is_healthy = |name: &String| {
            let is_ready = input.pods.iter().any(|pod| pod.name == *name && pod.ready);
            is_ready && member(name).is_some_and(|member| member.alive)
        };
        let is_joining = |name: &String| member(name).is_none();
        let is_starting = |name: &String| input.prior.joining.contains(name) && !is_healthy(name);

        let joining = pod_names(input.cluster, count).filter(is_joining).collect();
        let all = pod_names(input.cluster, count)
            .filter(|name| is_joining(name) || is_starting(name))
            .collect();
        Self { joining, all }
    }

    /// Returns whether any of the nodes are not members yet.
    pub(super) fn has_non_members(&self) -> bool {
        !self.joining.is_empty()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.all.iter().any(|node| node == name)
    }

    pub(super) fn names(&self) -> &[String] {
        &self.all
    }

    /// Describes what the scale-up is waiting for.
    pub(super) fn waiting(&self, pods: &[Pod]) -> String {
        let (names, state) = match (self.has_non_members(), self.is_empty()) {
            (true, _) => (&self.joining, "join"),
            (false, false) => (&self.all, "be ready"),
            (false, true) => return "waiting for every member to be alive".to_owned(),
        };
        let stuck = pods.iter().find_map(|pod| {
            let reason = pod.problem().filter(|_| self.all.contains(&pod.name))?;
            Some(format!("; {} waits: {reason}", pod.name))
        });
        format!("waiting for {} to {state}{}", join_names(names), stuck.unwrap_or_default())
    }
}
