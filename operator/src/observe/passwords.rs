//! Reads the Secret with the passwords and derives the operator's credentials.

use flin_crds::{TlsMode, names};
use futures::try_join;
use k8s_openapi::api::core::v1::Secret;

use super::{Result, Source, read as read_object};
use crate::annotations::Annotations;
use crate::nodes::Credentials;
use crate::secrets::text;
use crate::tls::InternalSecret;
use crate::validate::PasswordSource;

/// The observed state of the Secret with the passwords.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ObservedPasswords {
    /// The Secret does not exist.
    #[default]
    Missing,
    /// The Secret exists but cannot be used.
    Unusable(SecretProblem),
    /// The Secret contains both passwords.
    Complete {
        /// The credentials that the operator logs in with, or `None` if the nodes use TLS and the
        /// operator has lost their CA.
        credentials: Option<Credentials>,
        /// The Secret's resource version.
        version: Option<String>,
        /// The Secret's annotations.
        annotations: Annotations,
    },
}

/// Why a Secret cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SecretProblem {
    /// This key is missing or empty.
    MissingKey(&'static str),
    /// The Secret is being deleted.
    Terminating,
}

impl ObservedPasswords {
    /// Returns the operator's credentials, if the Secret is usable.
    pub fn credentials(&self) -> Option<&Credentials> {
        match self {
            Self::Complete { credentials, .. } => credentials.as_ref(),
            Self::Missing | Self::Unusable(_) => None,
        }
    }

    /// Returns the Secret's resource version, if the Secret is usable.
    pub fn version(&self) -> Option<&str> {
        match self {
            Self::Complete { version, .. } => version.as_deref(),
            Self::Missing | Self::Unusable(_) => None,
        }
    }
}

/// Reads the passwords and the operator's internal Secret. `tls_mode` is the mode in the status.
pub(super) async fn read(
    at: Source<'_>,
    cluster: &str,
    passwords: &PasswordSource,
    tls_mode: TlsMode,
) -> Result<(ObservedPasswords, Option<Secret>)> {
    let (secret, internal) = try_join!(
        read_object::<Secret>(at, passwords.secret_name().to_owned()),
        read_object::<Secret>(at, names::internal_secret(cluster)),
    )?;
    let server_name = names::service_host(cluster, at.1);
    Ok((classify_secret(secret, internal.as_ref(), tls_mode, server_name), internal))
}

fn classify_secret(
    secret: Option<Secret>,
    internal: Option<&Secret>,
    recorded_mode: TlsMode,
    server_name: String,
) -> ObservedPasswords {
    let Some(secret) = secret else { return ObservedPasswords::Missing };
    let client_password = match parse(&secret) {
        Ok(password) => password.to_owned(),
        Err(problem) => return ObservedPasswords::Unusable(problem),
    };

    // Losing the internal Secret must not make the operator send a password in plaintext.
    let mut internal = internal.and_then(InternalSecret::parse);
    if recorded_mode == TlsMode::Off {
        internal.get_or_insert_default();
    }

    let credentials = internal.map(|internal| Credentials {
        operator_password: Some(internal.operator_password).filter(|text| !text.is_empty()),
        client_password,
        tls_mode: internal.tls.mode,
        is_tls_available: internal.tls.is_available,
        is_tls_internal: internal.tls.is_internal,
        trust_bundle: internal.tls.trust_bundle,
        certificate: internal.tls.certificate,
        key: internal.tls.key,
        server_name,
    });
    ObservedPasswords::Complete {
        credentials,
        version: secret.metadata.resource_version,
        annotations: secret.metadata.annotations.unwrap_or_default(),
    }
}

/// Checks that the Secret is usable and returns the client password.
fn parse(secret: &Secret) -> Result<&str, SecretProblem> {
    if secret.metadata.deletion_timestamp.is_some() {
        return Err(SecretProblem::Terminating);
    }
    let value = |key| text(secret, key).ok_or(SecretProblem::MissingKey(key));
    let client = value(names::SECRET_CLIENT_PASSWORD)?;
    value(names::SECRET_PEER_SECRET).map(|_| client)
}

#[cfg(test)]
mod tests {
    use k8s_openapi::ByteString;

    use super::*;

    fn secret(entries: &[(&str, &str)]) -> Secret {
        let data = entries
            .iter()
            .map(|(key, value)| ((*key).to_owned(), ByteString(value.as_bytes().to_vec())));
        Secret { data: Some(data.collect()), ..Secret::default() }
    }

    #[test]
    fn secret_with_both_keys_is_complete() {
        assert_eq!(parse(&secret(&[("client-password", "a\n"), ("peer-secret", "b")])), Ok("a"));
    }

    #[test]
    fn empty_password_counts_as_missing() {
        let secret = secret(&[("client-password", ""), ("peer-secret", "b")]);
        assert_eq!(parse(&secret), Err(SecretProblem::MissingKey("client-password")));
    }
}
