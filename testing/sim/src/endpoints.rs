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
    /// The node.
    pub node: NodeId,
    /// Its router, which forwards requests to the leaders of partitions.
    pub router: Router,
    /// Answers nodes that join or want to repair themselves.
    pub responder: Responder,
    /// Its engine, for the survey of a forced recovery.
    pub engine: Weak<dyn Engine>,
    /// Its log, for the same.
    pub log: Weak<dyn Log>,
    /// What its commands share.
    pub services: Arc<Services>,
    /// What the transactions of all nodes have published.
    pub published: Arc<Published>,
    /// What it knows of the cluster.
    pub cluster_view: Arc<ClusterView>,
    /// The clock of its process.
    pub clock: Arc<AgreedClock>,
    /// The newest feature level that it knows.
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

    /// The node that runs on a machine.
    pub(crate) fn get(&self, machine_id: MachineId) -> Option<Endpoint> {
        self.0.borrow().get(&machine_id).cloned()
    }

    /// The running nodes, by machine.
    pub fn all(&self) -> Vec<(MachineId, Endpoint)> {
        self.0.borrow().iter().map(|(id, endpoint)| (*id, endpoint.clone())).collect()
    }
}
