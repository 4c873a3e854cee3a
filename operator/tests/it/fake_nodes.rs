//! In-memory nodes that respond to the operator.

use std::collections::BTreeMap;
use std::sync::Mutex;

use flin_operator::nodes::{
    AdminCommand, ClusterEndpoint, Credentials, LoadedTls, NodeError, Nodes, Report, Role,
};
use flin_proto::admin::member::State;

/// Fake nodes that return a preset report.
#[derive(Default)]
pub struct FakeNodes {
    pub report: Mutex<Option<Report>>,
    /// The TLS files that each node has loaded, keyed by IP address.
    pub tls: Mutex<BTreeMap<String, LoadedTls>>,
    /// Whether the nodes' DNS name fails to resolve.
    pub is_unknown_to_dns: Mutex<bool>,
    pub confirmed: Mutex<Vec<String>>,
    /// Whether the nodes reject the confirmation that the cluster is formed.
    pub refuse_confirmation: Mutex<bool>,
    /// The commands that the nodes accepted.
    pub commands: Mutex<Vec<AdminCommand>>,
    /// The message with which the nodes reject commands, if any.
    pub refuse_orders: Mutex<Option<String>>,
    /// The addresses of the nodes that were told to step down (`false`) or that they may lead again
    /// (`true`).
    pub stepped_down: Mutex<Vec<(String, bool)>>,
}

#[tonic::async_trait]
impl Nodes for FakeNodes {
    async fn report(&self, address: &str, _: &Credentials) -> Result<Report, NodeError> {
        let report = self.report.lock().expect("not poisoned").clone();
        let silent =
            NodeError::Prepare { address: address.to_owned(), reason: "silent".to_owned() };
        report.ok_or(silent)
    }

    async fn loaded_tls(&self, ip: &str) -> std::io::Result<Option<LoadedTls>> {
        Ok(self.tls.lock().expect("not poisoned").get(ip).cloned())
    }

    async fn resolve(&self, _: &str) -> std::io::Result<()> {
        let is_unknown = *self.is_unknown_to_dns.lock().expect("not poisoned");
        if is_unknown { Err(std::io::Error::other("no such name")) } else { Ok(()) }
    }

    async fn confirm_formed(&self, at: &ClusterEndpoint) -> Result<(), NodeError> {
        let ClusterEndpoint { address, cluster_id, .. } = at;
        if *self.refuse_confirmation.lock().expect("not poisoned") {
            let reason = "refused".to_owned();
            let refused = NodeError::Prepare { address: address.to_owned(), reason };
            return Err(refused);
        }
        self.confirmed.lock().expect("not poisoned").push(cluster_id.to_owned());
        if let Some(report) = self.report.lock().expect("not poisoned").as_mut() {
            report.formed = true;
        }
        Ok(())
    }

    async fn execute(&self, at: &ClusterEndpoint, command: &AdminCommand) -> Result<(), NodeError> {
        let ClusterEndpoint { address, cluster_id, .. } = at;
        if let Some(message) = self.refuse_orders.lock().expect("not poisoned").clone() {
            let status = Box::new(tonic::Status::failed_precondition(message));
            let refused = NodeError::Call { call: "execute", address: address.to_owned(), status };
            return Err(refused);
        }
        let mut report = self.report.lock().expect("not poisoned");
        let report = report.as_mut().expect("only reachable nodes receive commands");
        assert_eq!(report.cluster_id, *cluster_id);
        if matches!(command, AdminCommand::UpdateDraining { .. }) && report.feature_level < 4 {
            let status = Box::new(tonic::Status::failed_precondition("this needs feature level 4"));
            return Err(NodeError::Call { call: "execute", address: address.to_owned(), status });
        }
        self.commands.lock().expect("not poisoned").push(command.clone());
        take_effect(report, command);
        Ok(())
    }

    async fn step_down(
        &self,
        address: &str,
        _: &Credentials,
        undo: bool,
    ) -> Result<u32, NodeError> {
        self.stepped_down.lock().expect("not poisoned").push((address.to_owned(), undo));
        Ok(0)
    }
}

/// Applies the immediate effect of a command. Replicas move later.
fn take_effect(report: &mut Report, command: &AdminCommand) {
    report.revision += 1;
    match command {
        AdminCommand::SetReplicationFactor(factor) => {
            report.replication_factor = *factor;
            report.rebalance.balanced = false;
            report.rebalance.replicas_left = 64;
        }
        AdminCommand::SetRaftGroups(fixed) => {
            let groups = &mut report.raft_groups;
            groups.fixed = *fixed;
            groups.wanted = fixed.unwrap_or(1);
            report.rebalance.handovers_left = groups.count.abs_diff(groups.wanted);
            report.rebalance.balanced = report.rebalance.handovers_left == 0;
        }
        AdminCommand::SetRebalance(settings) => report.rebalance.settings = Some(*settings),
        AdminCommand::UpdateDraining { drain, undo } => {
            report.rebalance.balanced = false;
            for member in &mut report.members {
                if drain.contains(&member.node_id) {
                    member.set_state(State::Draining);
                } else if undo.contains(&member.node_id) {
                    member.set_state(State::Serving);
                }
            }
        }
        AdminCommand::RemoveMember(node) => {
            let member = report.members.iter().find(|member| member.node_id == *node);
            assert_eq!(member.map(|member| member.holds), Some(0), "only empty nodes are removed");
            report.members.retain(|member| member.node_id != *node);
        }
        AdminCommand::SetDemoted(true) => report.role = Some(Role::Demoted),
        AdminCommand::SetDemoted(false) => {
            assert_eq!(report.successor, None, "a cluster that has handed over stays demoted");
            report.role = Some(Role::Primary);
        }
        AdminCommand::FinalizeUpgrade => {
            let levels = report.members.iter().map(|member| member.feature_level);
            report.feature_level = levels.min().expect("the status lists no members");
            report.oldest_version = format!("0.{}.0", report.feature_level);
        }
    }
}
