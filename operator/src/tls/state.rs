//! The contents of the `<name>-internal` Secret. The nodes' files and the progress of a change are
//! stored in the same object, so that a single write both takes a step and records it.

use flin_crds::{TlsMode, TlsStatus, names};
use flin_tls::{
    CA_FILE, CERTIFICATE_FILE, KEY_FILE, MODE_FILE, Mode, PUBLIC_CERTIFICATE_FILE, PUBLIC_KEY_FILE,
    Pem,
};
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::certificate::expiry;
use super::public::StoredPublicCertificate;
use crate::secrets::{SecretData, text};

/// The key that holds the complete state as JSON. Pods mount the other keys, which are derived from
/// it.
const STATE_KEY: &str = "state.json";

/// The contents of the Secret. This struct is persisted, so its fields must not be renamed.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct InternalSecret {
    /// The password of the `flin-operator` user.
    pub operator_password: String,
    /// The password of the `flin-metrics` user.
    pub metrics_password: Option<String>,
    /// The resource version of the Secret with the passwords, which is used to detect changes to
    /// that Secret.
    pub passwords_version: Option<String>,
    /// The TLS state.
    pub tls: TlsState,
}

/// A cluster's TLS state. Certificates and keys are in PEM format, and are empty until TLS is first
/// enabled.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TlsState {
    /// The nodes' TLS mode.
    pub mode: TlsMode,
    /// The nodes' certificate.
    pub certificate: String,
    /// The certificate's private key.
    pub key: String,
    /// The names that the operator issued the certificate for. Empty if the user provided the
    /// certificate.
    pub names: Vec<String>,
    /// The CA that issued the certificate.
    pub issuer: String,
    /// The CAs that nodes and clients trust.
    pub trust_bundle: String,
    /// When the most recent CA was added to the trust bundle.
    pub trusted_since: Timestamp,
    /// Whether some node may not have loaded the current files yet.
    pub is_loading: bool,
    /// Whether all nodes accept TLS.
    pub is_available: bool,
    /// Whether TLS is only for Flin's own connections, so that applications and Prometheus are
    /// still told to use plaintext. This holds on the whole way to and from the mode `Internal`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_internal: bool,
    /// The operator's newest CA.
    pub authority: Option<StoredAuthority>,
    /// The certificate for clients that connect by a public name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub public: Option<StoredPublicCertificate>,
}

/// A CA that the operator generated.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredAuthority {
    /// The CA's certificate.
    pub certificate: String,
    /// The CA's private key.
    pub key: String,
    /// The value of `spec.tls.caGeneration` when the CA was created.
    pub generation: i32,
}

impl InternalSecret {
    /// Parses the Secret. Returns `None` if its contents are not in the format that the operator
    /// writes.
    pub fn parse(secret: &Secret) -> Option<Self> {
        serde_json::from_str(text(secret, STATE_KEY)?).ok()
    }

    /// Returns the keys that pods mount.
    pub(crate) fn files(&self) -> SecretData {
        let mut files = self.tls.files();
        files.insert(names::SECRET_OPERATOR_PASSWORD, self.operator_password.clone());
        files.extend(
            self.metrics_password.clone().map(|text| (names::SECRET_METRICS_PASSWORD, text)),
        );
        files
    }

    /// Returns all of the Secret's keys.
    pub(crate) fn data(&self) -> SecretData {
        let mut data = self.files();
        data.insert(STATE_KEY, serde_json::to_string(self).expect("it has no maps"));
        data
    }
}

impl TlsState {
    /// Returns whether TLS has ever been enabled.
    pub fn has_certificate(&self) -> bool {
        !self.certificate.is_empty()
    }

    /// Returns the nodes' certificate, key and trust bundle.
    pub fn pem(&self) -> Pem {
        let certificate = self.certificate.clone();
        let key = self.key.clone();
        Pem { certificate, key, ca: self.trust_bundle.clone() }
    }

    /// Returns when the CA that issued the certificate, or an intermediate certificate, expires.
    pub(super) fn issuer_expiry(&self) -> Option<Timestamp> {
        Pem { ca: self.issuer.clone(), ..self.pem() }.issuer_expiry()?.try_into().ok()
    }

    pub(super) fn node_mode(&self) -> Mode {
        match self.mode {
            TlsMode::Off => Mode::Off,
            TlsMode::Optional => Mode::Optional,
            TlsMode::Internal => Mode::Internal,
            TlsMode::Required => Mode::Required,
        }
    }

    pub(super) fn files(&self) -> SecretData {
        if !self.has_certificate() {
            return SecretData::new();
        }
        let Pem { certificate, key, ca } = self.pem();
        let mode = self.node_mode().to_string();
        let mut files = SecretData::from([
            (CERTIFICATE_FILE, certificate),
            (KEY_FILE, key),
            (CA_FILE, ca),
            (MODE_FILE, mode),
        ]);
        if let Some(public) = &self.public {
            files.insert(PUBLIC_CERTIFICATE_FILE, public.certificate.clone());
            files.insert(PUBLIC_KEY_FILE, public.key.clone());
        }
        files
    }

    pub(crate) fn status(&self) -> TlsStatus {
        let public = self.public.as_ref();
        let public_expiry = public.and_then(|public| expiry(&public.certificate));
        TlsStatus {
            mode: self.mode,
            available: self.is_available,
            certificate_expires_at: expiry(&self.certificate).map(Time),
            ca_expires_at: self.issuer_expiry().map(Time),
            public_certificate_expires_at: public_expiry.map(Time),
            public_names: public.map(|public| public.names.clone()).unwrap_or_default(),
        }
    }
}
