//! The standard gRPC health service, which reports the same status as `/readyz` to gRPC probes and
//! load balancers.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::BoxStream;
use tokio::time::MissedTickBehavior;
use tokio_stream::wrappers::IntervalStream;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse, health_server};

use crate::answer::GrpcResult;
use crate::api::http::Health;

/// How often the status is checked for changes on behalf of watchers.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// The services that can be queried. The empty name refers to the node as a whole.
const SERVICES: [&str; 3] = ["", "flin.v1.Keys", "flin.admin.v1.Admin"];

/// The `grpc.health.v1.Health` service, backed by a node's [`Health`].
pub(super) struct StandardHealth(pub(super) Arc<dyn Health>);

/// Returns the status of `service`. The admin service is available even while clients cannot be
/// served, because it is needed to form a cluster.
fn status(health: &dyn Health, service: &str) -> ServingStatus {
    match service {
        "flin.admin.v1.Admin" => ServingStatus::Serving,
        service if !SERVICES.contains(&service) => ServingStatus::ServiceUnknown,
        _ if health.ready().is_ok() => ServingStatus::Serving,
        _ => ServingStatus::NotServing,
    }
}

#[tonic::async_trait]
impl health_server::Health for StandardHealth {
    async fn check(&self, request: Request<HealthCheckRequest>) -> GrpcResult<HealthCheckResponse> {
        let service = request.into_inner().service;
        match status(&*self.0, &service) {
            ServingStatus::ServiceUnknown => {
                Err(Status::not_found(format!("no service {service:?} here")))
            }
            status => Ok(Response::new(HealthCheckResponse { status: status.into() })),
        }
    }

    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    async fn watch(&self, request: Request<HealthCheckRequest>) -> GrpcResult<Self::WatchStream> {
        let health = self.0.clone();
        let service = request.into_inner().service;
        let mut interval = tokio::time::interval(WATCH_INTERVAL);
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut last = None;
        let changes = IntervalStream::new(interval).filter_map(move |_| {
            let current = status(&*health, &service);
            let update = (last.replace(current) != Some(current))
                .then(|| Ok(HealthCheckResponse { status: current.into() }));
            std::future::ready(update)
        });
        Ok(Response::new(Box::pin(changes)))
    }
}
