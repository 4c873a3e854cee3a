//! Serves the health checks and `/metrics` on the HTTP port. The console adds its own routes.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::connect_info::Connected;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn, map_response};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::serve::IncomingStream;
use flin_tls::NodeTls;
use prometheus_client::encoding::text::encode;
use prometheus_client::registry::Registry;
use tokio_util::sync::CancellationToken;

use crate::api::listener::{CONNECTIONS_MAX, Listener, Origin, PortKind, Sockets, TlsMetrics};

/// The content type that Prometheus requests.
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// How long in-flight responses may take to finish once the node is told to stop.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// The paths of the health checks. They need neither TLS nor authentication, because the kubelet
/// and load balancers have no credentials.
pub(crate) const HEALTH_PATHS: [&str; 3] = ["/healthz", "/readyz", "/primaryz"];

/// Reports whether a node is ready to receive client traffic.
pub trait Health: Send + Sync + 'static {
    /// Checks that every replica on this node has caught up and that the node can serve clients.
    ///
    /// # Errors
    /// Returns the reason that the node is not ready.
    fn ready(&self) -> Result<(), String>;

    /// Describes a problem that some clients will notice even though the node is ready.
    fn warning(&self) -> Option<String> {
        None
    }

    /// Returns the name of the cluster's role if the cluster is not a primary.
    fn closed_role(&self) -> Option<&'static str> {
        None
    }
}

/// Returns the routes of the health checks and `/metrics`.
pub fn routes(health: Arc<dyn Health>, registry: Arc<Registry>) -> Router {
    Router::new()
        .route("/healthz", get(async || "ok\n"))
        .route("/readyz", get(readyz).with_state(health.clone()))
        .route("/primaryz", get(primaryz).with_state(health))
        .route("/metrics", get(metrics).with_state(registry))
}

/// Adds response headers that report which TLS files the node has loaded. The operator waits on
/// these headers between the steps of a TLS change.
pub(crate) fn with_tls_status(routes: Router, tls: NodeTls, metrics: &TlsMetrics) -> Router {
    let plain_peers = metrics.port(PortKind::Peer.name()).plain;
    routes.layer(map_response(move |response: Response| {
        let current = tls.current();
        let fingerprint = current.certificates.as_ref().map(|own| own.fingerprint.clone());
        let public_fingerprint = tls.public().map(|public| public.fingerprint.clone());
        let headers = [
            ("flin-tls-mode", current.mode.to_string()),
            ("flin-tls-fingerprint", fingerprint.unwrap_or_default()),
            ("flin-tls-public-fingerprint", public_fingerprint.unwrap_or_default()),
            ("flin-plain-peer-connections", plain_peers.get().to_string()),
        ];
        std::future::ready((headers, response))
    }))
}

/// Serves `routes` on `listener` until `stop` is cancelled.
///
/// # Errors
/// Returns any error from the listener.
pub async fn serve(
    listener: impl Into<Listener>,
    routes: Router,
    stop: CancellationToken,
) -> io::Result<()> {
    let routes =
        routes.layer(from_fn(refuse_plain)).into_make_service_with_connect_info::<Origin>();
    let listener = listener.into().sockets(CONNECTIONS_MAX);
    let server =
        axum::serve(listener, routes).with_graceful_shutdown(stop.clone().cancelled_owned());

    let deadline = async {
        stop.cancelled().await;
        tokio::time::sleep(DRAIN_TIMEOUT).await;
    };
    tokio::select! {
        result = server => result,
        () = deadline => Ok(()),
    }
}

impl Connected<IncomingStream<'_, Sockets>> for Origin {
    fn connect_info(stream: IncomingStream<'_, Sockets>) -> Origin {
        stream.io().origin().clone()
    }
}

/// Rejects plaintext requests when TLS is required. Health checks are exempt, so that a pod's
/// probes are the same in every TLS mode.
async fn refuse_plain(origin: ConnectInfo<Origin>, request: Request, next: Next) -> Response {
    if !HEALTH_PATHS.contains(&request.uri().path())
        && let Err(refusal) = origin.check()
    {
        return (StatusCode::BAD_REQUEST, format!("{refusal}\n")).into_response();
    }
    next.run(request).await
}

async fn readyz(State(health): State<Arc<dyn Health>>) -> Response {
    match health.ready() {
        Ok(()) => match health.warning() {
            Some(warning) => format!("ready, but {warning}\n").into_response(),
            None => "ready\n".into_response(),
        },
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")).into_response(),
    }
}

/// Works like `/readyz`, but also fails in a cluster that rejects clients. `/readyz` must succeed
/// there, because the follower process and the archiver connect through the same Service.
async fn primaryz(State(health): State<Arc<dyn Health>>) -> Response {
    match health.closed_role().filter(|_| health.ready().is_ok()) {
        Some(role) => {
            let reason = format!("the cluster is not a primary: its role is {role}\n");
            (StatusCode::SERVICE_UNAVAILABLE, reason).into_response()
        }
        None => readyz(State(health)).await,
    }
}

async fn metrics(State(registry): State<Arc<Registry>>) -> Response {
    let mut text = String::new();
    match encode(&mut text, &registry) {
        Ok(()) => ([(header::CONTENT_TYPE, OPEN_METRICS)], text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")).into_response(),
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::sync::Mutex;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    struct Fake(Mutex<Result<(), String>>);

    impl Health for Fake {
        fn ready(&self) -> Result<(), String> {
            self.0.lock().unwrap().clone()
        }
    }

    async fn get(address: SocketAddr, path: &str) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    }

    #[tokio::test]
    async fn readiness_reflects_the_node_and_gives_the_reason_when_not_ready() {
        let health = Arc::new(Fake(Mutex::new(Err("partition 7 has no leader".to_owned()))));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let stop = CancellationToken::new();
        let routes = routes(health.clone(), crate::metrics::Metrics::new(0).registry.clone());
        let server = tokio::spawn(serve(listener, routes, stop.clone()));

        assert!(get(address, "/healthz").await.starts_with("HTTP/1.1 200"));
        let answer = get(address, "/readyz").await;
        assert!(answer.starts_with("HTTP/1.1 503"), "{answer}");
        assert!(answer.ends_with("\r\n\r\npartition 7 has no leader\n"), "{answer}");
        *health.0.lock().unwrap() = Ok(());
        assert!(get(address, "/readyz").await.starts_with("HTTP/1.1 200"));
        let answer = get(address, "/metrics").await;
        assert!(answer.contains("content-type: application/openmetrics-text"), "{answer}");
        assert!(answer.contains("flin_log_syncs_total 0\n"), "{answer}");
        assert!(get(address, "/").await.starts_with("HTTP/1.1 404"));

        stop.cancel();
        server.await.unwrap().unwrap();
    }
}
