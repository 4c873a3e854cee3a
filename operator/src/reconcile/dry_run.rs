//! Runs a read-only pass over cached objects. The pass is dropped as soon as it tries to write to
//! the API server or send a command to a node. Most passes find nothing to do and therefore need
//! only a few requests.

use std::future::pending;
use std::io;
use std::sync::Arc;

use flin_crds::FlinCluster;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::{Method, Request};
use kube::client::Body;
use kube::runtime::controller::Action;
use kube::{Client, ResourceExt};
use tokio_util::sync::CancellationToken;

use super::{Context, Result, pass};
use crate::cache::Responses;
use crate::nodes::{self, AdminCommand, ClusterEndpoint, Credentials, LoadedTls, Nodes, Report};

/// Returns the result of the pass, or `None` if nothing is cached or the pass has something to do.
pub(super) async fn run(cluster: &FlinCluster, context: &Context) -> Option<Result<Action>> {
    let responses = context.cache.of(&cluster.namespace()?, &cluster.name_any());
    if responses.is_empty() {
        return None;
    }

    let stop = CancellationToken::new();
    let read_only = Context {
        client: read_only_client(context.client.clone(), responses, stop.clone()),
        nodes: Arc::new(ReadOnlyNodes { nodes: Arc::clone(&context.nodes), stop: stop.clone() }),
        ..context.clone()
    };
    stop.run_until_cancelled(Box::pin(pass(cluster, &read_only))).await
}

fn read_only_client(client: Client, responses: Responses, stop: CancellationToken) -> Client {
    let namespace = client.default_namespace().to_owned();
    let send = move |request: Request<Body>| {
        if request.method() != Method::GET {
            return end(&stop);
        }

        let cached = responses.get(request.uri());
        let client = client.clone();
        async move {
            match cached {
                Some(response) => Ok(response),
                None => client.send(request).await,
            }
        }
        .boxed()
    };
    Client::new(tower::service_fn(send), namespace)
}

/// Ends the dry run by cancelling it. Returning an error would not be enough, because a pass
/// continues after some errors.
fn end<T: Send + 'static>(stop: &CancellationToken) -> BoxFuture<'static, T> {
    stop.cancel();
    pending().boxed()
}

struct ReadOnlyNodes {
    nodes: Arc<dyn Nodes>,
    stop: CancellationToken,
}

#[tonic::async_trait]
impl Nodes for ReadOnlyNodes {
    async fn report(&self, address: &str, credentials: &Credentials) -> nodes::Result<Report> {
        self.nodes.report(address, credentials).await
    }

    async fn loaded_tls(&self, ip: &str) -> io::Result<Option<LoadedTls>> {
        self.nodes.loaded_tls(ip).await
    }

    async fn resolve(&self, name: &str) -> io::Result<()> {
        self.nodes.resolve(name).await
    }

    async fn confirm_formed(&self, _: &ClusterEndpoint) -> nodes::Result<()> {
        end(&self.stop).await
    }

    async fn execute(&self, _: &ClusterEndpoint, _: &AdminCommand) -> nodes::Result<()> {
        end(&self.stop).await
    }

    async fn step_down(&self, _: &str, _: &Credentials, _: bool) -> nodes::Result<u32> {
        end(&self.stop).await
    }
}
