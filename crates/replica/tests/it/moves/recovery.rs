//! The final phase of a run. The faults stop, and then the last job must finish and all replicas
//! must converge.

use std::collections::BTreeSet;

use bytes::Bytes;
use flin_storage::ids::{NodeId, ReplicaId};

use super::plan::NODES;
use super::simulation::Simulation;

const ROUNDS: usize = 800;

impl Simulation {
    /// Stops all faults, and checks that the group recovers.
    pub fn recover(&mut self) {
        self.side.clear();
        let last = Bytes::from_static(b"the last");
        for round in 0..ROUNDS {
            self.handle_dead_node();
            for node in 1..=NODES {
                self.learn(NodeId(node), true);
            }

            for id in self.ids() {
                if self.dead_node == Some(self.replica_nodes[&id]) {
                    continue;
                }
                if !self.is_up(id) {
                    self.cluster.start(id);
                }
                self.cluster.replica(id).tick(0);
                self.run_until(id, None);
                self.drive(id);
            }

            for _ in 0..50 {
                for in_flight in std::mem::take(&mut self.cluster.network) {
                    let to = in_flight.message.to;
                    self.deliver_one(in_flight);
                    self.run_until(to, None);
                }
            }

            if self.safety.index_of(&last).is_none()
                && round % 40 == 0
                && let Some(leader) = self.cluster.leader()
            {
                // Propose repeatedly, because the first attempt may go to a deposed leader.
                self.cluster.replica(leader).propose(last.clone()).ok();
                self.run_until(leader, None);
            }

            if self.has_recovered(&last) {
                return self.check_recovered();
            }
        }

        let status = |id: &ReplicaId| {
            let replica = self.cluster.members[id].replica.as_ref()?;
            Some((replica.status(), replica.configuration().clone()))
        };
        let all: Vec<_> = self.ids().iter().map(|id| (*id, status(id))).collect();
        panic!("the group did not recover: {:#?} {:?} {all:#?}", self.meta(), self.dead_node);
    }

    /// Handles a dead node as the balancer would, by rolling back moves to the node and replacing
    /// its replicas.
    fn handle_dead_node(&mut self) {
        let job = self.meta().job;
        let added = job.and_then(|job| job.add).map(|placement| placement.node);
        let lost = self.dead_node.is_some();
        match job {
            Some(_) if lost && added == self.dead_node => {
                let next = self.meta().undo();
                self.decide(next);
            }
            None if self.meta().placement.iter().any(|p| Some(p.node) == self.dead_node) => {
                self.begin_move();
            }
            _ => {}
        }
    }

    fn has_recovered(&self, last: &Bytes) -> bool {
        let Some(index) = self.safety.index_of(last) else { return false };
        let Some(leader) = self.cluster.leader() else { return false };
        let meta = self.meta();
        let leader_replica = self.cluster.members[&leader].replica.as_ref().unwrap();
        let living = meta.placement.iter().all(|placement| Some(placement.node) != self.dead_node);
        let caught_up = meta.placement.iter().all(|placement| {
            self.cluster.members.get(&placement.replica).is_some_and(|m| m.state.index >= index)
        });

        meta.job.is_none()
            && self.all_up_to_date()
            && living
            && caught_up
            && leader_replica.status().configuration_settled
    }

    fn check_recovered(&mut self) {
        let placed: BTreeSet<ReplicaId> =
            self.meta().placement.iter().map(|placement| placement.replica).collect();
        let living: BTreeSet<ReplicaId> = self
            .ids()
            .into_iter()
            .filter(|id| Some(self.replica_nodes[id]) != self.dead_node)
            .collect();
        assert_eq!(placed, living, "the replicas are those that the meta group names");

        for id in placed.iter().copied() {
            let state = &self.cluster.members[&id].state;
            assert_eq!(state.configuration.voters, placed, "the voters, as {id} knows them");
            let others = state.configuration.nodes.len() - placed.len();
            assert_eq!(others, 0, "only voters are left in {:?}", state.configuration);
            self.safety.check_state(id, state);
        }
    }
}
