//! The state that a port's connections share, and the reporting of rejected connections.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use flin_dispatch::client_memory::ClientMemory;
use flin_storage::mutex::lock;
use flin_tls::{Acceptor, Mode, NodeTls, Protocol, Refusal};
use prometheus_client::metrics::gauge::Gauge;
use tonic::Status;
use tracing::warn;

use super::metrics::PortMetrics;

/// The minimum interval between a port's log messages about rejections for the same reason.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// One of a node's ports. The discriminant is the offset of its default port number from the first
/// port. `flin-node dev` stores addresses that use these offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub(crate) enum PortKind {
    Resp = 0,
    Grpc = 1,
    Http = 2,
    Peer = 3,
    ClusterResp = 4,
}

impl PortKind {
    /// Returns the port's name, as used in metrics, in the log and in its address setting.
    pub(crate) fn name(self) -> &'static str {
        self.into()
    }

    pub(super) fn is_resp(self) -> bool {
        matches!(self, PortKind::Resp | PortKind::ClusterResp)
    }

    /// Returns whether this port's connections are charged to client memory. Other nodes and health
    /// checks must be able to connect even when that memory is exhausted.
    pub(super) fn is_for_clients(self) -> bool {
        !matches!(self, PortKind::Http | PortKind::Peer)
    }

    fn protocol(self) -> Protocol {
        match self {
            PortKind::Resp | PortKind::ClusterResp | PortKind::Http => Protocol::Text,
            PortKind::Grpc => Protocol::Grpc,
            PortKind::Peer => Protocol::Peer,
        }
    }
}

/// The state that a port's connections share.
pub(super) struct Port {
    pub(super) kind: PortKind,
    pub(super) tls: NodeTls,
    pub(super) acceptor: Acceptor,
    pub(super) memory: Arc<ClientMemory>,
    metrics: PortMetrics,
    logged: Mutex<BTreeMap<Refusal, Instant>>,
}

impl Port {
    pub(super) fn new(
        kind: PortKind,
        tls: NodeTls,
        metrics: PortMetrics,
        memory: Arc<ClientMemory>,
    ) -> Port {
        let acceptor = Acceptor::new(tls.clone(), kind.protocol());
        Port { kind, tls, acceptor, memory, metrics, logged: Mutex::default() }
    }

    fn may_log(&self, refusal: Refusal, now: Instant) -> bool {
        let mut logged = lock(&self.logged);
        let is_due = logged.get(&refusal).is_none_or(|last| now >= *last + LOG_INTERVAL);
        if is_due {
            logged.insert(refusal, now);
        }
        is_due
    }
}

/// A connection's source address, and whether it uses TLS.
#[derive(Clone)]
pub(crate) struct Origin {
    /// The client's address.
    pub(crate) address: SocketAddr,
    /// Whether the connection is plaintext.
    pub(crate) is_plain: bool,
    /// Whether the client has proven that it knows the peer secret.
    pub(crate) has_proven_secret: bool,
    pub(super) port: Arc<Port>,
}

impl Origin {
    /// Rejects a request on a plaintext connection while TLS is required.
    pub(crate) fn check(&self) -> Result<(), Refusal> {
        if self.lacks_tls() {
            self.record(Refusal::Plain);
            return Err(Refusal::Plain);
        }
        Ok(())
    }

    /// Runs [`Origin::check`] for a gRPC call.
    pub(crate) fn check_call(&self) -> Result<(), Status> {
        self.check().map_err(|refusal| Status::failed_precondition(refusal.to_string()))
    }

    /// Returns whether the connection is plaintext even though its port requires TLS.
    pub(super) fn lacks_tls(&self) -> bool {
        if !self.is_plain {
            return false;
        }

        let mode = self.port.tls.mode();
        match self.port.kind {
            PortKind::Peer => mode.requires_peer_tls(),
            _ => mode == Mode::Required,
        }
    }

    /// Returns the gauge that counts this connection.
    pub(super) fn gauge(&self) -> &Gauge {
        if self.is_plain { &self.port.metrics.plain } else { &self.port.metrics.tls }
    }

    /// Counts a rejection, and logs it unless the port recently logged the same reason.
    pub(super) fn record(&self, refusal: Refusal) {
        let total = self.port.metrics.count(refusal);
        if self.port.may_log(refusal, Instant::now()) {
            let port = self.port.kind.name();
            let reason = refusal.label();
            warn!(
                port,
                reason,
                client = %self.address,
                total,
                advice = %refusal,
                "a connection was rejected"
            );
        }
    }
}

/// Formats a rejection as a RESP error.
pub(super) fn resp_error(refusal: Refusal) -> String {
    format!("-ERR {refusal}\r\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::listener::TlsMetrics;

    #[test]
    fn each_reason_is_logged_once_in_an_interval() {
        let metrics = TlsMetrics::default().port("resp");
        let port = Port::new(PortKind::Resp, NodeTls::default(), metrics, ClientMemory::new(0));
        let now = Instant::now();
        assert!(port.may_log(Refusal::Plain, now));
        assert!(port.may_log(Refusal::Expired, now));
        assert!(!port.may_log(Refusal::Plain, now + LOG_INTERVAL / 2));
        assert!(port.may_log(Refusal::Plain, now + LOG_INTERVAL));
    }
}
