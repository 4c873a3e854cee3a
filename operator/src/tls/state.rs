//! The content of the Secret `<name>-internal`. The files of the nodes and the progress of a change
//! are in one object, so that one write takes a step and records it.

use flin_crds::{TlsMode, TlsStatus, names};
use flin_tls::{CA_FILE, CERTIFICATE_FILE, KEY_FILE, MODE_FILE, Mode, Pem};
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::certificate::expiry;
use crate::secrets::{Data, text};

/// The key with everything as JSON. Pods mount the other keys, which are derived from it.
const STATE_KEY: &str = "state.json";

/// The content of the Secret. It is stored: keep the names of the fields.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct InternalSecret {
    /// The password of the user `flin-operator`.
    pub operator_password: String,
    /// The password of the user `flin-metrics`.
    pub metrics_password: Option<String>,
    /// The resource version of the Secret with the passwords, to notice a change of it.
    pub passwords_version: Option<String>,
    /// TLS.
    pub tls: TlsState,
}

/// The state of TLS. Certificates and keys are PEM, and empty until TLS is first switched on.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TlsState {
    /// The mode of the nodes.
    pub mode: TlsMode,
    /// The certificate of the nodes.
    pub certificate: String,
    /// Its key.
    pub key: String,
    /// The names that the operator has issued it for; none if it is the user's.
    pub names: Vec<String>,
    /// Its CA.
    pub issuer: String,
    /// The CAs that nodes and clients trust.
    pub trust_bundle: String,
    /// When the last CA was added to them.
    pub trusted_since: Timestamp,
    /// Whether some node may not have loaded the current files yet.
    pub is_loading: bool,
    /// Whether all nodes accept TLS.
    pub is_available: bool,
    /// The operator's newest CA.
    pub authority: Option<StoredAuthority>,
}

/// A CA of the operator.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredAuthority {
    /// Its certificate.
    pub certificate: String,
    /// Its key.
    pub key: String,
    /// `spec.tls.caGeneration` when it was created.
    pub generation: i32,
}

impl InternalSecret {
    /// Parses the Secret; `None` if the operator has not written it like this.
    pub fn parse(secret: &Secret) -> Option<Self> {
        serde_json::from_str(text(secret, STATE_KEY)?).ok()
    }

    /// The keys that pods mount.
    pub(crate) fn files(&self) -> Data {
        let mut files = self.tls.files();
        files.insert(names::SECRET_OPERATOR_PASSWORD, self.operator_password.clone());
        files.extend(
            self.metrics_password.clone().map(|text| (names::SECRET_METRICS_PASSWORD, text)),
        );
        files
    }

    /// All keys.
    pub(crate) fn data(&self) -> Data {
        let mut data = self.files();
        data.insert(STATE_KEY, serde_json::to_string(self).expect("it has no maps"));
        data
    }
}

impl TlsState {
    /// Whether TLS was ever switched on.
    pub fn has_certificate(&self) -> bool {
        !self.certificate.is_empty()
    }

    /// Certificate, key and trust bundle of the nodes.
    pub fn pem(&self) -> Pem {
        let certificate = self.certificate.clone();
        let key = self.key.clone();
        Pem { certificate, key, ca: self.trust_bundle.clone() }
    }

    pub(super) fn node_mode(&self) -> Mode {
        match self.mode {
            TlsMode::Off => Mode::Off,
            TlsMode::Optional => Mode::Optional,
            TlsMode::Required => Mode::Required,
        }
    }

    pub(super) fn files(&self) -> Data {
        if !self.has_certificate() {
            return Data::new();
        }
        let Pem { certificate, key, ca } = self.pem();
        let mode = self.node_mode().to_string();
        [(CERTIFICATE_FILE, certificate), (KEY_FILE, key), (CA_FILE, ca), (MODE_FILE, mode)].into()
    }

    pub(crate) fn status(&self) -> TlsStatus {
        TlsStatus {
            mode: self.mode,
            available: self.is_available,
            certificate_expires_at: expiry(&self.certificate).map(Time),
            ca_expires_at: expiry(&self.issuer).map(Time),
        }
    }
}
