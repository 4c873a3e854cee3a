//! Validates the certificate from `spec.tls.publicSecretName`, and checks that the nodes use it.
//!
//! No node needs to trust this certificate, so it is replaced in a single step, and it never delays
//! a change of the mode or the CA.

use flin_tls::{CERTIFICATE_FILE, KEY_FILE, PublicCertificate};
use k8s_openapi::api::core::v1::Secret;
use serde::{Deserialize, Serialize};

use super::certificate::pem_file;
use crate::error_chain::error_chain;
use crate::nodes::LoadedTls;
use crate::validate::ValidatedCluster;

/// The last usable public certificate. This struct is persisted, so its fields must not be renamed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredPublicCertificate {
    /// The certificate, followed by any intermediate certificates.
    pub certificate: String,
    /// The certificate's private key.
    pub key: String,
    /// The names that the certificate covers.
    pub names: Vec<String>,
    /// The fingerprint that a node reports once it has loaded the certificate.
    pub fingerprint: String,
}

impl StoredPublicCertificate {
    /// Reads and validates the certificate in a Secret. The Secret's `ca.crt` is ignored, because
    /// the nodes must never trust that CA.
    ///
    /// # Errors
    /// Returns a message that explains why the certificate is not usable and what to do about it.
    pub fn from_secret(secret: &Secret, cluster: &ValidatedCluster) -> Result<Self, String> {
        let certificate = pem_file(secret, CERTIFICATE_FILE)?;
        let key = pem_file(secret, KEY_FILE)?;
        let public =
            PublicCertificate::new(certificate, key).map_err(|error| error_chain(&error))?;
        public.check_validity().map_err(|error| error_chain(&error))?;

        // The operator, its Jobs and Prometheus trust only the cluster's CA. They would be locked
        // out if their names selected the public certificate.
        let PublicCertificate { certificate, key, names, fingerprint, .. } = public;
        let domain = cluster.defaults.cluster_domain.trim_end_matches('.');
        if let Some(name) = names.iter().find(|name| is_internal(name, domain)) {
            return Err(format!(
                "remove the internal name {name} from the certificate, or use spec.tls.secretName \
                 for a certificate with such names"
            ));
        }
        Ok(Self { certificate, key, names, fingerprint })
    }

    /// Returns why a node that reports `loaded` does not use this certificate, or `None` if it
    /// does.
    pub fn lagging_node(&self, loaded: Option<&LoadedTls>) -> Option<&'static str> {
        let is_loaded = loaded.is_some_and(|loaded| loaded.public_fingerprint == self.fingerprint);
        (!is_loaded).then_some(
            "has not loaded the public certificate; if this lasts for minutes, see its log, or \
             set spec.restartedAt if its pod does not mount the certificate",
        )
    }
}

fn is_internal(name: &str, cluster_domain: &str) -> bool {
    let name = name.to_ascii_lowercase();
    name == "localhost"
        || name.ends_with(".svc")
        || name.ends_with(&format!(".svc.{cluster_domain}"))
}
