//! Loads this node's settings from flags, environment variables, the configuration file and
//! defaults.
//!
//! The settings are declared in `flin-settings`. [`sources`] decides which source each value is
//! taken from, [`secret`] reads the secret files, and [`memory`] divides up the node's memory.

mod document;
mod memory;
mod nearest;
mod rotation;
mod secret;
mod sources;

use std::ops::{Deref, DerefMut};
use std::path::PathBuf;

use flin_settings::{flag_name, variable_name};
use flin_tls::{NodeTls, PublicSettings};

pub(crate) use document::effective;
pub(crate) use flin_settings::markdown;
pub(crate) use rotation::Rotation;
pub use secret::Secret;
pub(crate) use secret::{SecretError, Secrets};
// Public because only tests and the fuzz target call `Given::flag`.
pub use sources::Given;
pub(crate) use sources::{Source, flags};

/// The effective settings, including the contents of the secret files.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    values: flin_settings::Settings,
    /// The contents of the secret files.
    pub secrets: Secrets,
    /// The contents of `tls_dir`, and the public certificate.
    pub tls: NodeTls,
    /// Whether the node is a [standalone](crate::standalone) one.
    pub is_standalone: bool,
}

/// Exposes each setting as a field of the effective settings.
impl Deref for Settings {
    type Target = flin_settings::Settings;

    fn deref(&self) -> &Self::Target {
        &self.values
    }
}

impl DerefMut for Settings {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.values
    }
}

/// A reason why a node cannot start with its settings. Every message names the setting and explains
/// how to fix it.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SettingsError {
    /// A setting is unknown. Contains the name as it was written and the most similar known name.
    #[error("unknown setting {name} in {place}{}; `flin-node config --markdown` lists all \
             settings", hint(.nearest.as_deref()))]
    Unknown { name: String, place: String, nearest: Option<String> },
    /// A value is not allowed. `reason` describes the allowed values.
    #[error("{key} = {value:?} ({place}): {reason}")]
    Invalid { key: &'static str, value: String, place: Source, reason: String },
    /// A setting without a default is not set.
    #[error(
        "{key} is not set: give --{}, {} or `{key}` in the file",
        flag_name(.key),
        variable_name(.key)
    )]
    Missing { key: &'static str },
    /// A constraint between settings is violated.
    #[error("{0}")]
    Rule(String),
    /// The configuration file cannot be used.
    #[error("configuration file {path}: {reason}")]
    File { path: PathBuf, reason: String },
    /// A secret file cannot be used.
    #[error("{key}")]
    Secret { key: &'static str, source: SecretError },
    /// The TLS directory cannot be used.
    #[error("tls_dir")]
    Tls(#[from] flin_tls::Error),
    /// The public certificate cannot be used.
    #[error("public_certificate_file")]
    PublicCertificate(#[source] flin_tls::Error),
    /// A secret file does not exist, and `allow_no_auth` is not set.
    #[error(
        "{key}: {path} does not exist; mount the secret there, or set allow_no_auth = true if \
         everyone who can reach this node may use it"
    )]
    NoSecret { key: &'static str, path: PathBuf },
}

fn hint(nearest: Option<&str>) -> String {
    nearest.map(|name| format!(" (did you mean {name}?)")).unwrap_or_default()
}

impl Settings {
    /// Takes each setting from its highest-precedence source, validates all settings, and reads the
    /// secrets.
    ///
    /// # Errors
    /// Returns a [`SettingsError`] for the first problem found.
    pub fn load(given: &Given) -> Result<Settings, SettingsError> {
        Settings::load_as(given, false)
    }

    /// Works like [`Settings::load`]. A standalone node needs no secret files, and supplies the
    /// missing secrets itself.
    pub(crate) fn load_as(given: &Given, is_standalone: bool) -> Result<Settings, SettingsError> {
        let values = given.values()?;
        values.check().map_err(SettingsError::Rule)?;
        let secrets = Secrets::read(&values, given, !values.allow_no_auth && !is_standalone)?;
        let tls = match (&values.tls_dir, given.source("tls_dir")) {
            (None, _) => NodeTls::default(),
            (Some(directory), Source::Default) => NodeTls::load_if_present(directory)?,
            (Some(directory), _) => NodeTls::load(directory)?,
        };
        let tls = match public_settings(&values, given) {
            Some(public) => tls.with_public(public).map_err(SettingsError::PublicCertificate)?,
            None => tls,
        };
        Ok(Settings { values, secrets, tls, is_standalone })
    }
}

/// Returns the settings of the public certificate. Its files must exist unless both have their
/// default paths.
fn public_settings(values: &flin_settings::Settings, given: &Given) -> Option<PublicSettings> {
    let keys = ["public_certificate_file", "public_certificate_key_file"];
    Some(PublicSettings {
        certificate_file: values.public_certificate_file.clone()?,
        key_file: values.public_certificate_key_file.clone(),
        is_optional: keys.into_iter().all(|key| given.source(key) == Source::Default),
        serves_without_sni: values.public_certificate_without_sni,
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn load(flags: &[(&str, &str)]) -> Result<Settings, SettingsError> {
        let base = [("node_name", "demo-0"), ("allow_no_auth", "true")];
        let mut given = Given::default();
        for (key, value) in base.iter().chain(flags) {
            given.flag(key, value);
        }
        Settings::load(&given)
    }

    #[test]
    fn defaults_are_valid() {
        let settings = load(&[]).unwrap();
        assert_eq!(settings.election_ticks, 8);
        assert_eq!(settings.resp_address.port(), 6380);
        assert!(settings.secrets.client_password.is_none());
    }

    #[test]
    fn invalid_values_are_rejected_with_name_and_bounds() {
        let refused = |key, value| load(&[(key, value)]).unwrap_err().to_string();
        assert_eq!(
            refused("heartbeat_ticks", "8"),
            "heartbeat_ticks = 8 must be less than election_ticks = 8: a follower would start an \
             election between two heartbeats"
        );
        assert!(refused("max_connections", "0").contains("must be a number from 1 to"));
        assert!(refused("log_budget_bytes", "32MiB").contains("log_segment_bytes"));
        assert!(refused("http_address", "0.0.0.0:6380").contains("resp_address"));
    }

    #[test]
    fn listing_can_be_parsed_again() {
        let listing = load(&[("log_segment_bytes", "8MiB")]).unwrap().listing();
        let mut given = Given::default();
        for (key, value) in &listing {
            given.flag(key, value);
        }
        let again = given.values().unwrap();
        assert_eq!(again.listing(), listing);
        assert!(listing.contains(&("log_segment_bytes".into(), (8 << 20).to_string())));
    }

    #[test]
    fn missing_setting_is_reported_with_its_names() {
        let error = Settings::load(&Given::default()).unwrap_err().to_string();
        assert_eq!(
            error,
            "node_name is not set: give --node-name, FLIN_NODE_NAME or `node_name` in the file"
        );
    }

    #[test]
    fn missing_secret_is_rejected_without_allow_no_auth() {
        let mut given = Given::default();
        given.flag("node_name", "demo-0");
        let error = Settings::load(&given).unwrap_err();
        assert!(matches!(error, SettingsError::NoSecret { key: "client_password_file", .. }));
    }

    #[test]
    fn unnamed_secret_file_needs_allow_no_auth() {
        let mut given = Given::default();
        given.flag("node_name", "demo-0");
        given.flag("client_password_file", "");
        let error = Settings::load(&given).unwrap_err();
        assert!(matches!(error, SettingsError::NoSecret { key: "client_password_file", .. }));
    }

    #[test]
    fn named_secret_file_must_exist_even_with_allow_no_auth() {
        let error = load(&[("client_password_file", "/nowhere/password")]).unwrap_err();
        assert!(matches!(error, SettingsError::Secret { key: "client_password_file", .. }));
    }

    #[test]
    fn named_public_certificate_must_exist() {
        for key in ["public_certificate_file", "public_certificate_key_file"] {
            let error = load(&[(key, "/nowhere/public")]).unwrap_err();
            assert!(matches!(error, SettingsError::PublicCertificate(_)), "{key}");
        }
    }

    #[test]
    fn secrets_are_read_and_never_shown() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("password");
        fs::write(&path, "hunter2\n").unwrap();
        let settings = load(&[("client_password_file", path.to_str().unwrap())]).unwrap();
        assert!(settings.secrets.client_password.as_ref().unwrap().matches(b"hunter2"));
        assert!(!format!("{settings:?}").contains("hunter2"));
    }
}
