//! Client certificates, which a client presents to servers that ask for one.

use std::path::Path;
use std::sync::Arc;

use rustls::InconsistentKeys::KeyMismatch;
use rustls::client::ResolvesClientCert;
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use crate::pem::{certificates, private_key};
use crate::{Error, Pem, files};

/// A client certificate with its key.
#[derive(Clone, Debug)]
pub struct Identity(pub(crate) Arc<dyn ResolvesClientCert>);

impl Identity {
    /// Uses the certificate and the key of a node.
    ///
    /// # Errors
    /// Fails if either is not usable, or if the key belongs to a different certificate.
    pub fn from_pem(pem: &Pem) -> Result<Identity, Error> {
        Ok(Identity(Arc::new(SingleCertAndKey::from(pem.certified_key()?))))
    }

    /// Reads the certificate and the key from PEM files. Both paths may refer to the same file.
    ///
    /// # Errors
    /// Fails if a file is not usable, or if the key belongs to a different certificate.
    pub fn from_files(certificate: &Path, key: &Path) -> Result<Identity, Error> {
        let certificate_name = format!("the certificate file {}", certificate.display());
        let key_name = format!("the key file {}", key.display());
        let read = |path: &Path, name: &str| {
            files::read(path)?.ok_or_else(|| Error::invalid(name, "does not exist"))
        };
        let chain = certificates(&certificate_name, &read(certificate, &certificate_name)?)?;
        let key = private_key(&key_name, &read(key, &key_name)?)?;
        let key = rustls::crypto::ring::sign::any_supported_type(&key)
            .map_err(|error| Error::invalid(&key_name, format!("cannot be used: {error}")))?;

        let certified = CertifiedKey::new(chain, key);
        // Leave other errors for the server to detect, because OpenSSL accepts certificates that
        // rustls cannot parse.
        if certified.keys_match() == Err(KeyMismatch.into()) {
            return Err(Error::invalid(key_name, format!("does not belong to {certificate_name}")));
        }
        Ok(Identity(Arc::new(SingleCertAndKey::from(certified))))
    }
}
