//! Forms the cluster in the same way as the operator does in Kubernetes, by waiting for leaders and
//! then marking the cluster as formed.

use std::time::Duration;

use flin_proto::admin::admin_client::AdminClient;
use flin_proto::admin::{ConfirmFormedRequest, GetNodeRequest, ListPartitionsRequest, Node};
use flin_tls::grpc_endpoint;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::DevError;
use super::plan::{NodePlan, Plan};
use crate::api::listener::PortKind;
use crate::bootstrap::Phase;

/// How often the nodes are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long a node may take to respond.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// Forms the cluster if it is new, and waits until every node is ready. There is no timeout.
///
/// # Errors
/// Fails if the bootstrap file cannot be written, or if a node reports that it belongs to another
/// cluster.
pub(super) async fn form_cluster(plan: &Plan) -> Result<(), DevError> {
    if plan.phase == Phase::Forming {
        while !all_partitions_have_leaders(plan).await {
            tokio::time::sleep(POLL_INTERVAL).await;
        }

        while let Err(status) = confirm(plan).await {
            if status.code() == Code::FailedPrecondition {
                let source = std::io::Error::other(status.message().to_owned());
                return Err(DevError::Io { act: "declare the cluster formed".into(), source });
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        plan.write_bootstrap(Phase::Formed)?;
    }

    for node in &plan.nodes {
        while not_ready_reason(plan, node).await.is_some() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

/// Returns the reasons that the cluster is not ready.
pub(super) async fn not_ready_reasons(plan: &Plan) -> String {
    let mut missing = Vec::new();
    for node in &plan.nodes {
        if let Some(reason) = not_ready_reason(plan, node).await {
            missing.push(format!("{}: {reason}", node.name));
        }
    }
    if missing.is_empty() { "the last step of forming".to_owned() } else { missing.join("; ") }
}

async fn all_partitions_have_leaders(plan: &Plan) -> bool {
    let partitions = async {
        let response =
            client(plan, &plan.nodes[0])?.list_partitions(ListPartitionsRequest {}).await?;
        Ok::<_, Status>(response.into_inner().partitions)
    };
    partitions.await.is_ok_and(|partitions| {
        partitions.len() == usize::from(plan.genesis.partitions)
            && partitions.iter().all(|partition| partition.leader != 0)
    })
}

async fn confirm(plan: &Plan) -> Result<(), Status> {
    let cluster_id = plan.genesis.cluster_id.to_string();
    client(plan, &plan.nodes[0])?.confirm_formed(ConfirmFormedRequest { cluster_id }).await?;
    Ok(())
}

/// Returns the reason that `node` is not ready, or `None` if it is ready.
async fn not_ready_reason(plan: &Plan, node: &NodePlan) -> Option<String> {
    let call = async { client(plan, node)?.get_node(GetNodeRequest {}).await };
    match call.await.map(|response| response.into_inner()) {
        Ok(Node { ready: true, .. }) => None,
        Ok(node) => Some(node.not_ready_reason),
        Err(status) => Some(format!("it is not responding: {}", status.message())),
    }
}

fn client(plan: &Plan, node: &NodePlan) -> Result<AdminClient<Channel>, Status> {
    let endpoint = grpc_endpoint(&node.address(PortKind::Grpc), CALL_TIMEOUT)
        .map_err(|error| Status::internal(error.to_string()))?
        .timeout(CALL_TIMEOUT);
    Ok(AdminClient::new(plan.connector.lazy_channel(&endpoint)))
}
