//! Reasons for rejecting a connection, with advice on how to fix each one.

use std::io::{self, ErrorKind};

use rustls::{AlertDescription as Alert, CertificateError as Certificate, Error};
use strum::IntoStaticStr;

/// The reason why either side rejected a connection. The error message explains what to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum Refusal {
    /// The client connected without TLS, but TLS is required.
    #[error(
        "this node requires TLS: connect with a rediss:// or https:// URL, `redis-cli --tls \
         --cacert ca.crt` or `flin --ca-file ca.crt`"
    )]
    Plain,
    /// The client connected with TLS, but TLS is off.
    #[error(
        "TLS seems to be off on the server: connect without it, or set the TLS mode to optional"
    )]
    #[strum(serialize = "tls_off")]
    Off,
    /// The client did not present a certificate on the peer port.
    #[error(
        "this port is for nodes, which present a certificate: clients use the RESP or gRPC port"
    )]
    NoCertificate,
    /// One side does not trust the other side's CA.
    #[error(
        "the CA of the certificate is not trusted: use the cluster's current ca.crt as CA file"
    )]
    UnknownCa,
    /// A certificate has expired or is not valid yet.
    #[error("the certificate has expired or is not valid yet: renew it, or correct the clock")]
    Expired,
    /// A certificate was rejected for another reason, usually a name mismatch.
    #[error(
        "the certificate is not accepted: connect by a name that it lists, with the cluster's \
         ca.crt"
    )]
    BadCertificate,
    /// The handshake took too long.
    #[error("the TLS handshake did not finish in time: check the network, and reuse connections")]
    Timeout,
    /// There is not enough memory for another TLS connection.
    #[error(
        "TLS connections use half of the memory for clients: close some, or raise memory_bytes"
    )]
    Memory,
    /// Any other failure, including a client that disconnected without giving a reason.
    #[error("the TLS handshake failed: the client needs TLS 1.2 or 1.3, and the cluster's ca.crt")]
    Handshake,
}

impl Refusal {
    /// Classifies the error from a failed handshake.
    pub fn of(error: &io::Error) -> Refusal {
        match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(Error::NoCertificatesPresented) => Refusal::NoCertificate,
            Some(Error::InvalidCertificate(problem)) => match problem {
                Certificate::UnknownIssuer | Certificate::BadSignature => Refusal::UnknownCa,
                Certificate::Expired
                | Certificate::ExpiredContext { .. }
                | Certificate::NotValidYet
                | Certificate::NotValidYetContext { .. } => Refusal::Expired,
                _ => Refusal::BadCertificate,
            },
            Some(Error::AlertReceived(alert)) => match alert {
                Alert::CertificateRequired => Refusal::NoCertificate,
                Alert::UnknownCA | Alert::DecryptError => Refusal::UnknownCa,
                Alert::CertificateExpired => Refusal::Expired,
                Alert::BadCertificate | Alert::CertificateUnknown => Refusal::BadCertificate,
                _ => Refusal::Handshake,
            },
            _ => Refusal::Handshake,
        }
    }

    /// Returns the reason as a metric label.
    pub fn label(self) -> &'static str {
        self.into()
    }
}

/// Converts a TLS error into an error of kind [`ErrorKind::InvalidData`] that tells the client what
/// to do. Returns `None` for network errors.
pub fn explain(error: &io::Error) -> Option<io::Error> {
    let refusal = match error.get_ref()?.downcast_ref()? {
        Error::InvalidMessage(_) => Refusal::Off,
        _ => Refusal::of(error),
    };
    Some(io::Error::new(ErrorKind::InvalidData, format!("{refusal} ({error})")))
}
