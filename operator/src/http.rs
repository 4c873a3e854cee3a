//! The HTTP server of the operator: `/healthz`, `/readyz` and `/metrics`.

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

/// Serves until `stop`. The operator is ready once it has connected to the API server, also without
/// the lease.
///
/// # Errors
/// If the address cannot be bound.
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

/// `[::]` stands for all addresses, also on a machine without IPv6.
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
    let form = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    let exposition = move || future::ready(([(header::CONTENT_TYPE, form)], metrics.text()));
    Router::new()
        .route("/healthz", get(|| async { "alive\n" }))
        .route("/readyz", get(readiness))
        .route("/metrics", get(exposition))
}
