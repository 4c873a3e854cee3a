//! A certificate authority (CA) that issues node certificates.

use std::ops::Range;
use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};

use crate::{Error, Pem};

/// How far behind a client's clock is allowed to be.
const CLOCK_SKEW: Duration = Duration::from_secs(3_600);

/// A CA and its private key. New keys use ECDSA P-256, because every client supports it and a
/// handshake costs only 10% as much as with P-384.
pub struct Authority {
    certificate: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    /// Generates a new CA.
    ///
    /// # Errors
    /// Returns [`Error::Issue`] if the key or certificate cannot be generated.
    pub fn generate(name: &str, valid: Range<SystemTime>) -> Result<Authority, Error> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let mut params = params(name, Vec::new(), valid)?;
        // Make the subject unique. Some clients only try the first CA with a matching subject, and
        // a bundle contains two CAs while one is replacing the other.
        let unique = hex::encode(&key.public_key_raw()[1..9]);
        params.distinguished_name.push(DnType::OrganizationalUnitName, unique);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = params.self_signed(&key)?.pem();
        Ok(Authority { certificate, issuer: Issuer::new(params, key) })
    }

    /// Loads an existing CA.
    ///
    /// # Errors
    /// Returns [`Error::Issue`] if the certificate or the key is malformed.
    pub fn from_pem(certificate: &str, key: &str) -> Result<Authority, Error> {
        let issuer = Issuer::from_ca_cert_pem(certificate, KeyPair::from_pem(key)?)?;
        Ok(Authority { certificate: certificate.to_owned(), issuer })
    }

    /// Returns the CA certificate that clients trust.
    pub fn certificate_pem(&self) -> &str {
        &self.certificate
    }

    /// Returns the CA's private key.
    pub fn key_pem(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Issues a new key and node certificate for the given host names and IP addresses. The
    /// resulting trust bundle contains only this CA.
    ///
    /// # Errors
    /// Returns [`Error::Issue`] if a name is not ASCII.
    pub fn issue(&self, names: &[impl AsRef<str>], valid: Range<SystemTime>) -> Result<Pem, Error> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let names = names.iter().map(|name| name.as_ref().to_owned()).collect();
        let mut params = params("Flin node", names, valid)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        // Python 3.13 rejects certificates that lack this extension.
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(&key, &self.issuer)?.pem();
        Ok(Pem { certificate, key: key.serialize_pem(), ca: self.certificate.clone() })
    }
}

/// Returns a validity period that starts an hour ago and ends `lifetime` from now.
pub fn valid_for(lifetime: Duration) -> Range<SystemTime> {
    let now = SystemTime::now();
    now - CLOCK_SKEW..now + lifetime
}

fn params(
    common_name: &str,
    names: Vec<String>,
    valid: Range<SystemTime>,
) -> Result<CertificateParams, Error> {
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.not_before = valid.start.into();
    params.not_after = valid.end.into();
    Ok(params)
}
