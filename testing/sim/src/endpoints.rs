//! The nodes that clients can connect to.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, Weak};

use flin_dispatch::Services;
use flin_groups::agreed_clock::AgreedClock;
use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::routing::router::Router;
use flin_membership::answer::Responder;
use flin_storage::engine::Engine;
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::NodeId;
use flin_storage::log::Log;

use crate::ids::MachineId;
use crate::services::Published;

/// A running node.
#[derive(Clone)]
pub struct Endpoint {
    /// The node's id.
    pub node: NodeId,
    /// The node's router, which forwards requests to partition leaders.
    pub router: Router,
    /// The handler for requests from nodes that are joining or repairing themselves.
    pub responder: Responder,
    /// The node's engine, which a forced recovery surveys.
    pub engine: Weak<dyn Engine>,
    /// The node's log, which a forced recovery surveys.
    pub log: Weak<dyn Log>,
    /// The services that the node's commands share.
    pub services: Arc<Services>,
    /// The messages that transactions have published, across all nodes.
    pub published: Arc<Published>,
    /// The node's view of the cluster.
    pub cluster_view: Arc<ClusterView>,
    /// The clock of the node's process.
    pub clock: Arc<AgreedClock>,
    /// The newest feature level that the node supports.
    pub feature_level: FeatureLevel,
}

/// All running nodes. Clones share the same list.
#[derive(Clone, Default)]
pub struct Endpoints(Rc<RefCell<BTreeMap<MachineId, Endpoint>>>);

impl Endpoints {
    /// Adds a node that has started.
    pub(crate) fn add(&self, machine_id: MachineId, endpoint: Endpoint) {
        self.0.borrow_mut().insert(machine_id, endpoint);
    }

    /// Removes the node that ran on a machine.
    pub(crate) fn remove(&self, machine_id: MachineId) {
        self.0.borrow_mut().remove(&machine_id);
    }

    /// Returns the node that is running on a machine.
    pub(crate) fn get(&self, machine_id: MachineId) -> Option<Endpoint> {
        self.0.borrow().get(&machine_id).cloned()
    }

    /// Returns all running nodes along with their machines.
    pub fn all(&self) -> Vec<(MachineId, Endpoint)> {
        self.0.borrow().iter().map(|(id, endpoint)| (*id, endpoint.clone())).collect()
    }
}
