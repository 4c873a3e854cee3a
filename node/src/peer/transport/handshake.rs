//! Identifies the caller and the destination of calls between nodes, using their metadata.

use std::str::FromStr;

use flin_membership::copy::namespace_of_service;
use flin_storage::ids::{ClusterId, NodeId};
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};
use tonic::{Request, Status};

use super::dialer::Dialer;
use super::founding::FoundingNonce;
use crate::api::listener::Origin;
use crate::settings::Settings;

const CLUSTER: &str = "flin-cluster-id";
const FROM: &str = "flin-from-node";
const TO: &str = "flin-to-node";
/// The caller's Kubernetes namespace. It is checked because a copy of a pod may be assigned an IP
/// address that the original cluster used.
const NAMESPACE: &str = "flin-namespace";

/// The placeholder id for a node that is not a member yet, or that is known only by its address.
const NO_NODE: NodeId = NodeId(0);

/// The credentials that a node presents to its peers.
#[derive(Clone)]
pub(crate) struct Credentials {
    pub(crate) cluster: ClusterId,
    pub(crate) founding_nonce: FoundingNonce,
    pub(crate) node: NodeId,
    /// The node's namespace, or `None` outside of Kubernetes.
    namespace: Option<String>,
    /// The address at which other nodes can reach this node, if it is configured.
    pub(crate) address: Option<String>,
    /// The dialer, which holds the node's certificate and the peer secret.
    pub(crate) dialer: Dialer,
}

impl Credentials {
    /// Returns the credentials of a node that is not a member yet.
    pub(crate) fn unjoined(
        cluster: ClusterId,
        address: Option<String>,
        settings: &Settings,
    ) -> Self {
        let namespace = settings.join_address.as_deref().and_then(namespace_of_service);
        let namespace =
            namespace.filter(|name| MetadataValue::try_from(*name).is_ok()).map(str::to_owned);
        Credentials {
            cluster,
            founding_nonce: FoundingNonce::default(),
            node: NO_NODE,
            namespace,
            address,
            dialer: Dialer::new(settings),
        }
    }

    /// Returns the credentials of the same process as the member `node`.
    pub(crate) fn for_member(&self, node: NodeId) -> Self {
        Credentials { node, ..self.clone() }
    }

    /// Builds a request from this node to the node `to`.
    pub(crate) fn request<T>(&self, to: NodeId, body: T) -> Request<T> {
        self.request_between(self.node, to, body)
    }

    /// Builds a request to whichever node is listening at an address. This only works for calls
    /// that do not require membership.
    pub(crate) fn request_to_address<T>(&self, body: T) -> Request<T> {
        self.request_between(NO_NODE, NO_NODE, body)
    }

    /// Builds a request on behalf of the node `from`.
    pub(crate) fn request_between<T>(&self, from: NodeId, to: NodeId, body: T) -> Request<T> {
        let mut request = Request::new(body);
        let metadata = request.metadata_mut();
        metadata.insert(CLUSTER, ascii(&self.cluster.to_string()));
        metadata.insert(FROM, ascii(&from.to_string()));
        metadata.insert(TO, ascii(&to.to_string()));
        self.founding_nonce.add_to(metadata);

        if let Some(namespace) = &self.namespace {
            metadata.insert(NAMESPACE, ascii(namespace));
        }
        request
    }

    /// Checks that a call uses TLS if that is required, and that the caller knows the secret. The
    /// peer port runs this check before it passes a call to any service.
    pub(crate) fn authenticate(&self, request: Request<()>) -> Result<Request<()>, Status> {
        let origin: &Origin = request.extensions().get().expect("every socket has an origin");
        origin.check_call()?;
        if let Some(secret) = &self.dialer.secret {
            secret.check(origin, request.metadata())?;
        }
        Ok(request)
    }

    /// Checks that a call is addressed to this node in this cluster. Returns the calling node.
    pub(crate) fn check(&self, metadata: &MetadataMap) -> Result<NodeId, Status> {
        let from = self.check_ids(metadata)?;
        self.founding_nonce.check(metadata, true)?;
        Ok(from)
    }

    /// Works like [`Credentials::check`], but accepts a cluster that was founded separately.
    pub(super) fn check_ids(&self, metadata: &MetadataMap) -> Result<NodeId, Status> {
        self.check_cluster(metadata)?;
        if parse_node_id(metadata, TO) != Some(self.node) {
            return Err(Status::failed_precondition(format!(
                "this is node {}, the call is for node {}",
                self.node,
                text(metadata, TO).unwrap_or("none")
            )));
        }
        parse_node_id(metadata, FROM)
            .filter(|from| *from != NO_NODE)
            .ok_or_else(|| Status::failed_precondition("the call names no sending node"))
    }

    /// Checks that a call that does not require membership is addressed to this cluster.
    pub(crate) fn check_unjoined(&self, metadata: &MetadataMap) -> Result<(), Status> {
        self.check_cluster(metadata)?;
        let nobody = |name| parse_node_id(metadata, name) == Some(NO_NODE);
        if nobody(FROM) && nobody(TO) {
            self.founding_nonce.check(metadata, false)
        } else {
            Err(Status::failed_precondition("this call is made from node 0 to node 0"))
        }
    }

    /// Checks that the caller belongs to this cluster, and not to a copy of it.
    pub(crate) fn check_cluster(&self, metadata: &MetadataMap) -> Result<(), Status> {
        let cluster = text(metadata, CLUSTER).unwrap_or("none");
        if ClusterId::from_str(cluster).ok() != Some(self.cluster) {
            return Err(Status::failed_precondition(format!(
                "this node belongs to cluster {}, the caller to cluster {cluster}",
                self.cluster
            )));
        }

        match (&self.namespace, text(metadata, NAMESPACE)) {
            (Some(own), Some(other)) if own != other => Err(Status::failed_precondition(format!(
                "this node is in the namespace {own}, and the caller is a copy in {other}"
            ))),
            _ => Ok(()),
        }
    }
}

fn text<'a>(metadata: &'a MetadataMap, name: &'static str) -> Option<&'a str> {
    metadata.get(name).and_then(|value| value.to_str().ok())
}

fn parse_node_id(metadata: &MetadataMap, name: &'static str) -> Option<NodeId> {
    text(metadata, name).and_then(|value| value.parse().ok()).map(NodeId)
}

fn ascii(text: &str) -> MetadataValue<Ascii> {
    MetadataValue::try_from(text).expect("ids and validated namespaces are ASCII")
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    fn credentials(cluster: u128, node: u64) -> Credentials {
        Credentials {
            cluster: ClusterId(cluster),
            founding_nonce: FoundingNonce::default(),
            node: NodeId(node),
            namespace: None,
            address: None,
            dialer: Dialer::default(),
        }
    }

    fn call(from: &Credentials, to: &Credentials, addressed: u64) -> Result<NodeId, Code> {
        to.check(from.request(NodeId(addressed), ()).metadata()).map_err(|status| status.code())
    }

    #[test]
    fn only_peers_of_the_same_cluster_are_answered() {
        let here = credentials(1, 1);
        assert_eq!(call(&credentials(1, 2), &here, 1), Ok(NodeId(2)));
        assert_eq!(call(&credentials(9, 2), &here, 1), Err(Code::FailedPrecondition));
        assert_eq!(call(&credentials(1, 2), &here, 3), Err(Code::FailedPrecondition));
    }

    #[test]
    fn copy_in_another_namespace_is_not_answered() {
        let pod = |node, namespace: Option<&str>| Credentials {
            namespace: namespace.map(str::to_owned),
            ..credentials(1, node)
        };
        let here = pod(1, Some("production"));
        assert_eq!(call(&pod(2, Some("production")), &here, 1), Ok(NodeId(2)));
        assert_eq!(call(&pod(2, None), &here, 1), Ok(NodeId(2)), "a node outside Kubernetes");
        assert_eq!(call(&pod(2, Some("drill")), &here, 1), Err(Code::FailedPrecondition));
    }

    #[test]
    fn nodes_without_membership_may_only_ask_to_join() {
        let here = credentials(1, 1);
        let ask = |cluster| {
            let stranger = credentials(cluster, 0);
            here.check_unjoined(stranger.request_to_address(()).metadata()).map_err(|s| s.code())
        };
        assert_eq!(ask(1), Ok(()));
        assert_eq!(ask(9), Err(Code::FailedPrecondition));

        // Other calls require a member's id, and a join request must not have one.
        assert_eq!(call(&credentials(1, 0), &here, 1), Err(Code::FailedPrecondition));
        let member = credentials(1, 2).request(NodeId(1), ());
        assert!(here.check_unjoined(member.metadata()).is_err());
        assert!(here.check_unjoined(here.request_to_address(()).metadata()).is_ok());
    }
}
