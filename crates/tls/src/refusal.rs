//! Why a connection was refused, and what to do about it.

use std::io::{self, ErrorKind};

use rustls::{AlertDescription as Alert, CertificateError as Certificate, Error};
use strum::IntoStaticStr;

/// Why a connection was refused, by either side. The message says what to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum Refusal {
    /// A plain connection where TLS is required.
    #[error(
        "this node requires TLS: connect with a rediss:// or https:// URL, `redis-cli --tls \
         --cacert ca.crt` or `flin --ca-file ca.crt`"
    )]
    Plain,
    /// A TLS connection where TLS is off.
    #[error(
        "TLS seems to be off on the server: connect without it, or set the TLS mode to optional"
    )]
    #[strum(serialize = "tls_off")]
    Off,
    /// No certificate on the port for nodes.
    #[error(
        "this port is for nodes, which present a certificate: clients use the RESP or gRPC port"
    )]
    NoCertificate,
    /// One side does not trust the CA of the other.
    #[error(
        "the CA of the certificate is not trusted: use the cluster's current ca.crt as CA file"
    )]
    UnknownCa,
    /// A certificate is not valid now.
    #[error("the certificate has expired or is not valid yet: renew it, or correct the clock")]
    Expired,
    /// A certificate is refused for another reason, usually its names.
    #[error(
        "the certificate is not accepted: connect by a name that it lists, with the cluster's \
         ca.crt"
    )]
    BadCertificate,
    /// The handshake took too long.
    #[error("the TLS handshake did not finish in time: check the network, and reuse connections")]
    Timeout,
    /// There is no memory for another TLS connection.
    #[error(
        "TLS connections use half of the memory for clients: close some, or raise memory_bytes"
    )]
    Memory,
    /// Anything else, also a client that left without saying why.
    #[error("the TLS handshake failed: the client needs TLS 1.2 or 1.3, and the cluster's ca.crt")]
    Handshake,
}

impl Refusal {
    /// The reason of a failed handshake.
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

    /// The reason as the label of a metric.
    pub fn label(self) -> &'static str {
        self.into()
    }
}

/// Says what a client can do about an error of TLS, with the kind [`ErrorKind::InvalidData`];
/// `None` for an error of the network.
pub fn explain(error: &io::Error) -> Option<io::Error> {
    let refusal = match error.get_ref()?.downcast_ref()? {
        Error::InvalidMessage(_) => Refusal::Off,
        _ => Refusal::of(error),
    };
    Some(io::Error::new(ErrorKind::InvalidData, format!("{refusal} ({error})")))
}
