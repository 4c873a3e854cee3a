//! A second certificate for clients, typically from a public CA.
//!
//! A public CA issues certificates only for public names, and to anyone who controls such a name.
//! Its certificate therefore cannot replace the node's own, and it comes without a trust bundle:
//! nothing in this module affects which peers a node accepts.
//!
//! The client ports choose the certificate by the server name that the client sends (SNI). Clients
//! that use an internal name and trust the cluster's CA are therefore not affected.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use rustls::sign::SingleCertAndKey;

use crate::configuration::ClientPorts;
use crate::pem::{certificates, certified_key, fingerprint, private_key};
use crate::{CertificateInfo, Error, files, inspect, install_provider};

const CERTIFICATE_NAME: &str = "the public certificate";
const KEY_NAME: &str = "the public certificate's key";

/// Where a node finds its public certificate, and which clients receive it.
#[derive(Clone, Debug)]
pub struct PublicSettings {
    /// The file with the certificate, followed by any intermediate certificates.
    pub certificate_file: PathBuf,
    /// The file with the certificate's private key.
    pub key_file: PathBuf,
    /// Whether both files may be missing, in which case the node has no public certificate.
    pub is_optional: bool,
    /// Whether clients that send no server name receive the public certificate.
    pub serves_without_sni: bool,
}

impl PublicSettings {
    /// Reads the files. Returns `current` if their contents have not changed.
    pub(crate) fn read(
        &self,
        current: Option<&Arc<PublicCertificate>>,
    ) -> Result<Option<Arc<PublicCertificate>>, Error> {
        if self.is_optional && !self.certificate_file.exists() && !self.key_file.exists() {
            return Ok(None);
        }

        let read = |path: &Path| {
            let problem = "does not exist; a public certificate needs both its file and its key";
            files::read(path)?.ok_or_else(|| Error::invalid(path.display(), problem))
        };
        let certificate = read(&self.certificate_file)?;
        let key = read(&self.key_file)?;
        match current {
            Some(current) if current.certificate == certificate && current.key == key => {
                Ok(Some(Arc::clone(current)))
            }
            _ => Ok(Some(Arc::new(PublicCertificate::new(certificate, key)?))),
        }
    }

    /// Returns whether a client that sent `server_name` and connected to the address `local`
    /// receives the `public` certificate.
    pub(crate) fn selects(
        &self,
        public: &PublicCertificate,
        server_name: Option<&str>,
        local: IpAddr,
    ) -> bool {
        if let Some(name) = server_name {
            return public.names.iter().any(|pattern| covers(pattern, name));
        }

        // `flin` in a node's pod connects to 127.0.0.1 and trusts only the cluster's CA.
        let local = local.to_canonical();
        self.serves_without_sni && local != Ipv4Addr::LOCALHOST && local != Ipv6Addr::LOCALHOST
    }
}

/// A validated public certificate with its private key.
#[derive(derive_more::Debug)]
#[debug("PublicCertificate({fingerprint})")]
pub struct PublicCertificate {
    /// The SHA-256 of the certificate file's text, in hexadecimal.
    pub fingerprint: String,
    /// The certificate's validity period.
    pub valid: Range<SystemTime>,
    /// The host names and IP addresses that the certificate covers.
    pub names: Vec<String>,
    /// The certificate in PEM format, followed by any intermediate certificates.
    pub certificate: String,
    /// The private key in PEM format.
    pub key: String,
    pub(crate) ports: ClientPorts,
}

impl PublicCertificate {
    /// Validates a certificate and its key. The issuer is not checked, because only the clients
    /// know which CAs they trust.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if either is malformed, if they do not belong together, or if the
    /// certificate lists no names.
    pub fn new(certificate: String, key: String) -> Result<PublicCertificate, Error> {
        install_provider();
        let chain = certificates(CERTIFICATE_NAME, &certificate)?;
        let private = private_key(KEY_NAME, &key)?;
        let identity = certified_key(chain, private).map_err(|error| {
            let problem = format!("must belong to the first certificate in the chain ({error})");
            Error::invalid(KEY_NAME, problem)
        })?;

        let CertificateInfo { valid, names } = inspect(&certificate)?.swap_remove(0);
        if names.is_empty() {
            let problem = "has no subject alternative name; add the names that clients connect to";
            return Err(Error::invalid(CERTIFICATE_NAME, problem));
        }

        Ok(PublicCertificate {
            fingerprint: fingerprint(&certificate),
            valid,
            names,
            certificate,
            key,
            ports: ClientPorts::new(Arc::new(SingleCertAndKey::from(identity))),
        })
    }

    /// Checks that the certificate is currently valid.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if it has expired or is not valid yet.
    pub fn check_validity(&self) -> Result<(), Error> {
        if self.valid.contains(&SystemTime::now()) {
            return Ok(());
        }
        let problem = "has expired or is not valid yet; renew it, or correct the clock";
        Err(Error::invalid(CERTIFICATE_NAME, problem))
    }
}

/// Returns whether the certificate name `pattern` covers the host `name`. A wildcard stands for
/// exactly one label.
fn covers(pattern: &str, name: &str) -> bool {
    let name = name.trim_end_matches('.');
    match (pattern.strip_prefix("*."), name.split_once('.')) {
        (Some(domain), Some((_, parent))) => domain.eq_ignore_ascii_case(parent),
        _ => pattern.eq_ignore_ascii_case(name),
    }
}
