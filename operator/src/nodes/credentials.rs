//! How the operator logs in to the nodes of a cluster, and how it recognizes them.

use std::fmt;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use flin_crds::{TlsMode, names};
use flin_tls::Connector;

/// The operator's credentials for one cluster. They are never printed.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Credentials {
    /// The password of the operator's own user, which no user changes.
    pub operator_password: Option<String>,
    /// The password of clients, for nodes of 0.1.0, which have no other.
    pub client_password: String,
    /// The mode of the nodes.
    pub tls_mode: TlsMode,
    /// Whether all of them accept TLS.
    pub is_tls_available: bool,
    /// The CAs of their certificates, as PEM.
    pub trust_bundle: String,
    /// A name that all their certificates have.
    pub server_name: String,
}

impl Credentials {
    /// The values for the header `authorization`, in the order in which to try them.
    pub(super) fn authorizations(&self) -> impl Iterator<Item = String> {
        let own = self.operator_password.iter().map(|password| {
            format!("Basic {}", BASE64_STANDARD.encode(format!("{}:{password}", names::OPERATOR)))
        });
        own.chain([format!("Bearer {}", self.client_password)])
    }

    pub(super) fn connector(&self) -> Result<Connector, flin_tls::Error> {
        if self.tls_mode == TlsMode::Off {
            return Ok(Connector::plain());
        }
        let tls = Connector::from_ca_pem(&self.trust_bundle)?.with_server_name(&self.server_name);
        Ok(if self.tls_mode == TlsMode::Optional { tls.or_plain() } else { tls })
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Credentials(hidden)")
    }
}
