//! A fake node that returns canned replies.

use std::collections::BTreeSet;
use std::sync::Mutex;

use flin_meta::Change;
use flin_node::api::grpc::admin::{AdminError, Administration};
use flin_node::api::http::Health;
use flin_proto::admin::{
    Cluster, ListPartitionsResponse, Node, RecoverResponse, ResetTimeResponse,
};
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{ClusterId, NodeId};

use super::PARTITIONS;

/// A fake implementation of a node's health check and administration interface.
pub struct Fake {
    pub ready: Mutex<Result<(), String>>,
    /// The configuration changes that were applied most recently.
    pub configured: Mutex<Vec<Change>>,
}

impl Health for Fake {
    fn ready(&self) -> Result<(), String> {
        self.ready.lock().unwrap().clone()
    }
}

#[tonic::async_trait]
impl Administration for Fake {
    async fn get_cluster(&self) -> Result<Cluster, AdminError> {
        Ok(Cluster { partitions: PARTITIONS.into(), ..Default::default() })
    }

    async fn list_partitions(&self) -> Result<ListPartitionsResponse, AdminError> {
        Err(AdminError::TryLater("the cluster is not known yet".into()))
    }

    async fn get_node(&self) -> Result<Node, AdminError> {
        Ok(Node::default())
    }

    async fn confirm_formed(&self, cluster_id: ClusterId) -> Result<(), AdminError> {
        if cluster_id == ClusterId(7) {
            return Ok(());
        }
        Err(AdminError::Refused(format!("this is not cluster {cluster_id}")))
    }

    async fn finalize_upgrade(&self, _: ClusterId) -> Result<FeatureLevel, AdminError> {
        Ok(FeatureLevel::NEWEST)
    }

    async fn reset_time(&self, _: ClusterId) -> Result<ResetTimeResponse, AdminError> {
        Ok(ResetTimeResponse::default())
    }

    async fn step_down(&self, undo: bool) -> Result<u32, AdminError> {
        Ok(if undo { 0 } else { 3 })
    }

    async fn apply(&self, _: ClusterId, changes: Vec<Change>) -> Result<(), AdminError> {
        match changes.first() {
            Some(Change::SetDraining { nodes }) if nodes.len() < 2 => Ok(()),
            Some(Change::SetDraining { .. }) => {
                Err(AdminError::Refused("2 of 3 nodes cannot hold 3 replicas".into()))
            }
            Some(Change::RemoveMember { node }) => {
                Err(AdminError::Refused(format!("node {node} holds 5 replicas")))
            }
            _ => {
                *self.configured.lock().unwrap() = changes;
                Ok(())
            }
        }
    }

    async fn recover(
        &self,
        _: ClusterId,
        lost: BTreeSet<NodeId>,
        accept: bool,
    ) -> Result<RecoverResponse, AdminError> {
        let alone = lost.iter().map(|node| u32::try_from(node.0).unwrap()).collect();
        Ok(RecoverResponse { alone, done: accept, ..Default::default() })
    }
}
