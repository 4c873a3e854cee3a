//! Certificates and keys in PEM format.

use std::fs;
use std::net::IpAddr;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ring::digest::{SHA256, digest};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::CertifiedKey;
use rustls::{CipherSuite, RootCertStore};
use x509_parser::extensions::GeneralName;

use crate::{CA_FILE, CERTIFICATE_FILE, Error, KEY_FILE, MODE_FILE, Mode, files};

/// A node's certificate, its private key and the CAs that it trusts.
#[derive(Clone, derive_more::Debug, PartialEq, Eq)]
#[debug("Pem({})", self.fingerprint())]
pub struct Pem {
    /// The certificate, followed by any intermediate certificates.
    pub certificate: String,
    /// The certificate's private key.
    pub key: String,
    /// The certificates of one or more CAs.
    pub ca: String,
}

impl Pem {
    /// Returns a fingerprint of the certificate and the trust bundle, which is the SHA-256 of their
    /// text in hexadecimal.
    pub fn fingerprint(&self) -> String {
        fingerprint(&format!("{}{}", self.certificate, self.ca))
    }

    /// Checks that the key belongs to the certificate, and that a node which trusts these CAs would
    /// accept the certificate during its validity period.
    ///
    /// # Errors
    /// Returns an [`Error::Invalid`] that names the offending file.
    pub fn check(&self) -> Result<(), Error> {
        let chain = self.certified_key()?.cert;
        let time = self.verification_time()?;
        let verified = self.peer_verifier()?.verify_client_cert(&chain[0], &chain[1..], time);
        verified.map(drop).map_err(|error| {
            let problem = format!(
                "would be refused by other nodes ({error}); it must be issued by a CA in \
                 {CA_FILE}, for server and client authentication"
            );
            Error::invalid(CERTIFICATE_FILE, problem)
        })
    }

    /// Returns when clients stop trusting the certificate because its CA or an intermediate
    /// certificate expires. The other CAs in the bundle do not count. Returns `None` if no CA in
    /// the bundle has issued the certificate.
    pub fn issuer_expiry(&self) -> Option<SystemTime> {
        install_provider();
        let chain = certificates(CERTIFICATE_FILE, &self.certificate).ok()?;
        let time = self.verification_time().ok()?;
        let expiry_if_issuer = |ca: CertificateDer<'static>| {
            let expiry = describe(&ca).ok()?.valid.end;
            let mut roots = RootCertStore::empty();
            roots.add(ca).ok()?;
            let verifier = WebPkiClientVerifier::builder(Arc::new(roots)).build().ok()?;
            verifier.verify_client_cert(&chain[0], &chain[1..], time).ok().map(|_| expiry)
        };
        let bundle = certificates(CA_FILE, &self.ca).ok()?;
        let ca_expiry = bundle.into_iter().filter_map(expiry_if_issuer).max()?;

        // The chain has just been verified, so any expired intermediate certificate is not needed.
        let verified_at = UNIX_EPOCH + Duration::from_secs(time.as_secs());
        let intermediates = chain[1..].iter().filter_map(|der| describe(der).ok());
        let expiries = intermediates.map(|info| info.valid.end).filter(|end| *end >= verified_at);
        Some(expiries.fold(ca_expiry, SystemTime::min))
    }

    /// Returns the time in the certificate's validity period that is closest to the present.
    fn verification_time(&self) -> Result<UnixTime, Error> {
        let Range { start, end } = inspect(&self.certificate)?.swap_remove(0).valid;
        let time = SystemTime::now().max(start).min(end).duration_since(UNIX_EPOCH);
        Ok(UnixTime::since_unix_epoch(time.unwrap_or_default()))
    }

    /// Writes a node's TLS directory.
    ///
    /// # Errors
    /// Returns [`Error::File`] if a file cannot be written.
    pub fn write(&self, directory: &Path, mode: Mode) -> Result<(), Error> {
        fs::create_dir_all(directory)
            .map_err(|cause| Error::File { path: directory.to_owned(), cause })?;
        files::write(&directory.join(CA_FILE), &self.ca)?;
        files::write(&directory.join(KEY_FILE), &self.key)?;
        files::write(&directory.join(CERTIFICATE_FILE), &self.certificate)?;
        files::write(&directory.join(MODE_FILE), mode.name())
    }

    pub(crate) fn read(directory: &Path) -> Result<Pem, Error> {
        let read = |name| {
            let path = directory.join(name);
            files::read(&path)?.ok_or_else(|| {
                let problem = format!(
                    "does not exist; TLS needs {CERTIFICATE_FILE}, {KEY_FILE} and {CA_FILE}, \
                     unless the file `{MODE_FILE}` says off"
                );
                Error::invalid(path.display(), problem)
            })
        };
        Ok(Pem { certificate: read(CERTIFICATE_FILE)?, key: read(KEY_FILE)?, ca: read(CA_FILE)? })
    }

    pub(crate) fn certified_key(&self) -> Result<CertifiedKey, Error> {
        let chain = certificates(CERTIFICATE_FILE, &self.certificate)?;
        let key = private_key(KEY_FILE, &self.key)?;
        certified_key(chain, key).map_err(|error| {
            let problem = format!("must be the key of the first certificate in {CERTIFICATE_FILE}");
            Error::invalid(KEY_FILE, format!("{problem} ({error})"))
        })
    }

    pub(crate) fn peer_verifier(&self) -> Result<Arc<dyn ClientCertVerifier>, Error> {
        install_provider();
        let verifier = WebPkiClientVerifier::builder(roots(CA_FILE, &self.ca)?).build();
        verifier.map_err(|error| Error::invalid(CA_FILE, format!("cannot be used: {error}")))
    }
}

/// Information extracted from a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateInfo {
    /// The certificate's validity period.
    pub valid: Range<SystemTime>,
    /// The host names and IP addresses that the certificate covers.
    pub names: Vec<String>,
}

/// Describes the certificates in `pem`. The result is never empty.
///
/// # Errors
/// Returns [`Error::Invalid`] if there are no certificates or one is malformed.
pub fn inspect(pem: &str) -> Result<Vec<CertificateInfo>, Error> {
    certificates("the text", pem)?.iter().map(describe).collect()
}

fn describe(der: &CertificateDer<'_>) -> Result<CertificateInfo, Error> {
    let (_, certificate) = x509_parser::parse_x509_certificate(der)
        .map_err(|error| Error::invalid("a certificate", format!("is malformed: {error}")))?;
    let from = certificate.validity.not_before;
    let until = certificate.validity.not_after;
    let names = certificate.subject_alternative_name().ok().flatten();
    let names = names.iter().flat_map(|names| &names.value.general_names);
    Ok(CertificateInfo {
        valid: from.to_datetime().into()..until.to_datetime().into(),
        names: names.filter_map(host).collect(),
    })
}

/// Reads a file with the certificates of one or more CAs.
///
/// # Errors
/// Fails if the file cannot be read or contains no valid certificate.
pub fn read_ca_file(path: &Path) -> Result<String, Error> {
    let name = format!("the CA file {}", path.display());
    let pem = files::read(path)?.ok_or_else(|| Error::invalid(&name, "does not exist"))?;
    roots(&name, &pem).map(|_| pem)
}

/// Installs ring as the process-wide crypto provider for rustls, unless the application has already
/// chosen a different provider.
pub fn install_provider() {
    let mut provider = rustls::crypto::ring::default_provider();
    // Prefer AES-128, as Go and browsers do. It has fewer rounds than AES-256 and is as strong as
    // the key exchange.
    provider
        .cipher_suites
        .sort_by_key(|suite| suite.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
    let _ = provider.install_default();
}

/// Parses the trust bundle in `pem`. `name` identifies the bundle in error messages.
pub(crate) fn roots(name: &str, pem: &str) -> Result<Arc<RootCertStore>, Error> {
    let mut roots = RootCertStore::empty();
    let malformed = |error| Error::invalid(name, format!("has a malformed certificate: {error}"));
    for certificate in certificates(name, pem)? {
        roots.add(certificate).map_err(malformed)?;
    }
    Ok(Arc::new(roots))
}

/// Returns the SHA-256 of `text` without any byte order marks, in hexadecimal.
pub(crate) fn fingerprint(text: &str) -> String {
    hex::encode(digest(&SHA256, text.replace('\u{feff}', "").as_bytes()))
}

/// Combines a chain with a key, which must belong to the first certificate.
pub(crate) fn certified_key(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<CertifiedKey, rustls::Error> {
    CertifiedKey::from_der(chain, key, &rustls::crypto::ring::default_provider())
}

pub(crate) fn private_key(name: &str, pem: &str) -> Result<PrivateKeyDer<'static>, Error> {
    PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|_| {
        Error::invalid(name, "must hold a private key in PEM format, without a passphrase")
    })
}

pub(crate) fn certificates(name: &str, pem: &str) -> Result<Vec<CertificateDer<'static>>, Error> {
    match CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>() {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        _ => Err(Error::invalid(name, "must hold certificates in PEM format (BEGIN CERTIFICATE)")),
    }
}

fn host(name: &GeneralName<'_>) -> Option<String> {
    match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(&[a, b, c, d]) => Some(IpAddr::from([a, b, c, d]).to_string()),
        GeneralName::IPAddress(bytes) => {
            Some(IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_string())
        }
        _ => None,
    }
}
