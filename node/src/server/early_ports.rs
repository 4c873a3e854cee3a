//! Answers calls while a node with an empty disk is determining its identity.
//!
//! Every call fails, but the failure tells the caller something. The initial members of a new
//! cluster learn that none of them knows a cluster, and an administrator learns what the node is
//! waiting for. The node itself learns from the calls whether its cluster has nodes of 0.5.0.

use tokio::task::JoinSet;
use tonic::service::{Interceptor, InterceptorLayer, Routes};
use tonic::transport::Server;
use tonic::{Request, Status};

use super::ports::listen;
use super::{NodeContext, ServerError};
use crate::api::listener::{CONNECTIONS_MAX, Origin, PortKind, Sockets};
use crate::peer::transport::handshake::Credentials;

/// The servers of a node that is not running yet. Dropping the value stops them.
#[derive(Default)]
pub(super) struct EarlyPorts(JoinSet<()>);

impl EarlyPorts {
    /// Opens the ports of an initial member that does not know whether its cluster is formed.
    pub(super) fn for_founder(
        context: &NodeContext,
        credentials: &Credentials,
    ) -> Result<EarlyPorts, ServerError> {
        let mut ports = EarlyPorts::default();
        ports.open_peer(context, credentials, Status::not_found("the node has no data yet"))?;

        let readiness = context.readiness.clone();
        let sockets = listen(PortKind::Grpc, context)?.sockets(CONNECTIONS_MAX);
        ports.reject_calls(sockets, move |request: Request<()>| {
            request.extensions().get().map_or(Ok(()), Origin::check_call)?;
            Err(Status::unavailable(readiness.check_serving().err().unwrap_or_default()))
        });
        Ok(ports)
    }

    /// Opens the peer port of a node that is asking to join its cluster.
    pub(super) fn for_applicant(
        context: &NodeContext,
        credentials: &Credentials,
    ) -> Result<EarlyPorts, ServerError> {
        let mut ports = EarlyPorts::default();
        let status = Status::unavailable("the node is joining the cluster");
        ports.open_peer(context, credentials, status)?;
        Ok(ports)
    }

    /// Waits until the ports are free again.
    pub(super) async fn close(mut self) {
        self.0.shutdown().await;
    }

    /// Answers all calls from the cluster's nodes with `status`.
    fn open_peer(
        &mut self,
        context: &NodeContext,
        credentials: &Credentials,
        status: Status,
    ) -> Result<(), ServerError> {
        let credentials = credentials.clone();
        let sockets = listen(PortKind::Peer, context)?.sockets(CONNECTIONS_MAX);
        let sockets = sockets.with_secret(credentials.dialer.shared_secret());
        self.reject_calls(sockets, move |request| {
            let request = credentials.authenticate(request)?;
            credentials.check_cluster(request.metadata())?;
            Err(status.clone())
        });
        Ok(())
    }

    fn reject_calls(
        &mut self,
        sockets: Sockets,
        reject: impl Interceptor + Clone + Send + 'static,
    ) {
        let server =
            Server::builder().layer(InterceptorLayer::new(reject)).add_routes(Routes::default());
        // Tonic closes its connections when the task is aborted only if it has a shutdown signal.
        let serving =
            server.serve_with_incoming_shutdown(sockets.into_stream(), std::future::pending());
        self.0.spawn(async move { drop(serving.await) });
    }
}
