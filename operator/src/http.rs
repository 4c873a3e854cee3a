//! The operator's HTTP server, which serves `/healthz`, `/readyz` and `/metrics`.

use std::future;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use anyhow::Context;
use axum::Router;
use axum::http::{StatusCode, header};
use axum::routing::get;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::metrics::Metrics;

/// Serves HTTP requests until `stop` is cancelled. The operator reports ready once it has connected
/// to the API server, even if it does not hold the lease.
///
/// # Errors
/// Fails if the address cannot be bound.
pub async fn serve(
    address: SocketAddr,
    metrics: Arc<Metrics>,
    ready: watch::Receiver<bool>,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let listener = listen(address).await.with_context(|| format!("listen on {address}"))?;
    axum::serve(listener, router(metrics, ready))
        .with_graceful_shutdown(stop.cancelled_owned())
        .await
        .context("serve HTTP")
}

/// Binds to `address`. `[::]` means all addresses, so it falls back to IPv4 on a host without IPv6.
async fn listen(address: SocketAddr) -> std::io::Result<TcpListener> {
    match TcpListener::bind(address).await {
        Err(_) if address.ip() == Ipv6Addr::UNSPECIFIED => {
            TcpListener::bind((Ipv4Addr::UNSPECIFIED, address.port())).await
        }
        result => result,
    }
}

fn router(metrics: Arc<Metrics>, ready: watch::Receiver<bool>) -> Router {
    let readiness = move || {
        future::ready(match *ready.borrow() {
            true => (StatusCode::OK, "ready\n"),
            false => (StatusCode::SERVICE_UNAVAILABLE, "not connected to the API server yet\n"),
        })
    };
    let content_type = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    let exposition =
        move || future::ready(([(header::CONTENT_TYPE, content_type)], metrics.text()));
    Router::new()
        .route("/healthz", get(|| async { "alive\n" }))
        .route("/readyz", get(readiness))
        .route("/metrics", get(exposition))
}
