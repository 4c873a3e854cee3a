//! Secrets, which are read from files, compared in constant time and never printed.

use std::fmt;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use subtle::ConstantTimeEq;

use super::rotation::{Rotation, digest};
use super::{Given, SettingsError, Source};

/// The maximum length of a secret in bytes.
pub const SECRET_BYTES_MAX: usize = 4_096;

/// A password or shared secret that consists of visible ASCII characters. It is never printed and
/// is compared in constant time. Clones share the value, so they all see a reload of the file.
#[derive(Clone)]
pub struct Secret {
    path: Option<PathBuf>,
    values: Arc<RwLock<Values>>,
}

#[derive(Default)]
struct Values {
    /// The current value, or `None` until the file of an optional secret appears.
    current: Option<String>,
    rotation: Rotation,
}

/// A reason why a file does not contain a valid secret. The message never includes the file's
/// contents.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SecretError {
    /// The file cannot be read.
    #[error("cannot read {path}; check that it is mounted and readable by this user")]
    Unreadable { path: PathBuf, source: std::io::Error },
    /// The file is empty.
    #[error("{path} is empty; write the secret into it, or name no file")]
    Empty { path: PathBuf },
    /// The secret is longer than [`SECRET_BYTES_MAX`].
    #[error("{path} holds {bytes} bytes; a secret can have at most {SECRET_BYTES_MAX}")]
    TooLong { path: PathBuf, bytes: usize },
    /// The file is too large to be read.
    #[error("{path} is larger than 1 MiB; a secret can have at most {SECRET_BYTES_MAX} bytes")]
    Huge { path: PathBuf },
    /// The secret contains a character that is not allowed in a header.
    #[error(
        "{path} holds a character that is not visible ASCII; use letters, digits and \
             punctuation"
    )]
    NotVisibleAscii { path: PathBuf },
}

impl Secret {
    /// Wraps a string of visible ASCII characters, such as a generated secret.
    pub fn new(text: String) -> Self {
        let secret = Secret { path: None, values: Arc::default() };
        secret.set(text, 0);
        secret
    }

    /// Wraps the value of an environment variable.
    ///
    /// # Errors
    /// Returns a [`SecretError`] that names the variable.
    pub(crate) fn from_variable(name: &str, value: &[u8]) -> Result<Self, SecretError> {
        check_text(value, Path::new(name)).map(Secret::new)
    }

    /// Reads a secret from a file, trimming leading and trailing whitespace.
    ///
    /// # Errors
    /// Returns a [`SecretError`] that names the file and explains how to fix it.
    pub(crate) fn read(path: &Path) -> Result<Self, SecretError> {
        Ok(Secret { path: Some(path.to_owned()), ..Secret::new(read_secret(path)?) })
    }

    /// Returns a secret that matches nothing until its file can be read.
    pub fn optional(path: &Path) -> Self {
        let missing = |_| Secret { path: Some(path.to_owned()), values: Arc::default() };
        Secret::read(path).unwrap_or_else(missing)
    }

    /// Returns the current value. Use it only for authentication.
    pub fn expose(&self) -> String {
        self.values().current.clone().unwrap_or_default()
    }

    /// Returns whether `attempt` is the current value or a previous value that is still valid.
    pub fn matches(&self, attempt: &[u8]) -> bool {
        let is_current = |current: &String| current.as_bytes().ct_eq(attempt).into();
        let is_current = self.values().current.as_ref().is_some_and(is_current);
        is_current || self.matches_digest(&digest(attempt))
    }

    /// Returns whether `attempt` is the SHA-256 digest of a valid value.
    pub(crate) fn matches_digest(&self, attempt: &[u8]) -> bool {
        self.values().rotation.digests().any(|valid| valid.ct_eq(attempt).into())
    }

    /// Returns the SHA-256 digest of each valid value, starting with the current value.
    pub fn digests(&self) -> Vec<[u8; 32]> {
        self.values().rotation.digests().collect()
    }

    /// Rereads the file and returns whether it contains a new value. The previous value remains
    /// valid for `grace_ms`.
    ///
    /// # Errors
    /// Returns a [`SecretError`] if the file cannot be used. The current value is kept.
    pub(crate) fn reload(&self, now_ms: u64, grace_ms: u64) -> Result<bool, SecretError> {
        let was_read = self.values().current.is_some();
        let Some(path) = self.path.as_ref().filter(|path| was_read || path.exists()) else {
            return Ok(false);
        };
        let is_new = read_secret(path).map(|text| self.set(text, now_ms));
        self.values_mut().rotation.expire(now_ms, grace_ms);
        is_new
    }

    /// Returns the state that [`Secret::resume`] needs after a restart.
    pub(crate) fn rotation(&self) -> Rotation {
        self.values().rotation.clone()
    }

    /// Restores the values that were valid before a restart.
    pub(crate) fn resume(&self, mut rotation: Rotation, now_ms: u64, grace_ms: u64) {
        let mut values = self.values_mut();
        let Some(current) = &values.current else { return };
        rotation.set(current, now_ms);
        rotation.expire(now_ms, grace_ms);
        values.rotation = rotation;
    }

    fn set(&self, text: String, now_ms: u64) -> bool {
        let Values { current, rotation } = &mut *self.values_mut();
        rotation.set(current.insert(text), now_ms)
    }

    fn values(&self) -> RwLockReadGuard<'_, Values> {
        self.values.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn values_mut(&self) -> RwLockWriteGuard<'_, Values> {
        self.values.write().unwrap_or_else(PoisonError::into_inner)
    }
}

fn read_secret(path: &Path) -> Result<String, SecretError> {
    match flin_text::read_file(path) {
        Ok(text) => check_text(text.as_bytes().trim_ascii(), path),
        Err(error) if error.kind() == ErrorKind::InvalidData => {
            Err(SecretError::NotVisibleAscii { path: path.to_owned() })
        }
        Err(error) if error.kind() == ErrorKind::FileTooLarge => {
            Err(SecretError::Huge { path: path.to_owned() })
        }
        Err(source) => Err(SecretError::Unreadable { path: path.to_owned(), source }),
    }
}

/// Checks that `secret` is allowed. The error says that it comes from `path`.
fn check_text(secret: &[u8], path: &Path) -> Result<String, SecretError> {
    let path = path.to_owned();
    if secret.is_empty() {
        return Err(SecretError::Empty { path });
    }
    if secret.len() > SECRET_BYTES_MAX {
        return Err(SecretError::TooLong { path, bytes: secret.len() });
    }
    if !secret.iter().all(u8::is_ascii_graphic) {
        return Err(SecretError::NotVisibleAscii { path });
    }
    Ok(String::from_utf8(secret.to_owned()).expect("visible ASCII is UTF-8"))
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(redacted)")
    }
}

/// The contents of the secret files. A required secret is `None` only if `allow_no_auth` permits
/// it.
#[derive(Clone, Debug, Default)]
pub struct Secrets {
    /// The password that clients authenticate with on the RESP and gRPC ports.
    pub client_password: Option<Secret>,
    /// The secret that nodes authenticate each other with.
    pub peer_secret: Option<Secret>,
    /// The password of the user `flin-operator`.
    pub operator_password: Option<Secret>,
    /// The password of the user `flin-metrics`.
    pub metrics_password: Option<Secret>,
}

impl Secrets {
    /// Returns every secret, together with the setting that names its file.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&'static str, &Secret)> {
        let all = [
            ("client_password_file", self.client_password.as_ref()),
            ("peer_secret_file", self.peer_secret.as_ref()),
            ("operator_password_file", self.operator_password.as_ref()),
            ("metrics_password_file", self.metrics_password.as_ref()),
        ];
        all.into_iter().filter_map(|(key, secret)| Some((key, secret?)))
    }

    /// Reads the secret files. A file at its default path may be absent unless `are_required` is
    /// set, but an explicitly configured file must exist.
    pub(super) fn read(
        settings: &flin_settings::Settings,
        given: &Given,
        are_required: bool,
    ) -> Result<Self, SettingsError> {
        let read = |key, path: &Option<PathBuf>| {
            let named = given.source(key) != Source::Default;
            match path {
                Some(path) if named || path.exists() => match Secret::read(path) {
                    Ok(secret) => Ok(Some(secret)),
                    Err(source) => Err(SettingsError::Secret { key, source }),
                },
                _ if !are_required => Ok(None),
                _ => {
                    let path = path.as_deref().unwrap_or("a file that is not named".as_ref());
                    Err(SettingsError::NoSecret { key, path: path.to_owned() })
                }
            }
        };

        Ok(Secrets {
            client_password: read("client_password_file", &settings.client_password_file)?,
            peer_secret: read("peer_secret_file", &settings.peer_secret_file)?,
            operator_password: settings.operator_password_file.as_deref().map(Secret::optional),
            metrics_password: settings.metrics_password_file.as_deref().map(Secret::optional),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn read(content: &[u8]) -> Result<Secret, SecretError> {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), content).unwrap();
        Secret::read(file.path())
    }

    #[test]
    fn secret_is_trimmed_and_never_shown() {
        let secret = read(b" hunter2\n").unwrap();
        assert!(secret.matches(b"hunter2"));
        assert!(!secret.matches(b"hunter"));
        assert!(!secret.matches(b"hunter2\n"));
        assert_eq!(format!("{secret:?}"), "Secret(redacted)");
    }

    #[test]
    fn invalid_secret_is_rejected_without_revealing_its_content() {
        assert!(matches!(read(b" \n"), Err(SecretError::Empty { .. })));
        assert!(matches!(read(&[b'x'; 5_000]), Err(SecretError::TooLong { bytes: 5_000, .. })));
        let error = read(b"two words").unwrap_err();
        assert!(matches!(error, SecretError::NotVisibleAscii { .. }));
        assert!(!error.to_string().contains("words"));
    }

    #[test]
    fn previous_value_is_valid_for_the_grace_period_even_after_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("password");
        let valid =
            |secret: &Secret| ["", "old", "new"].map(|text| secret.matches(text.as_bytes()));
        let secret = Secret::optional(&path);
        assert!(!secret.reload(0, 100).unwrap());
        assert_eq!(valid(&secret), [false; 3]);

        for text in ["old", "\u{feff}new\r\n"] {
            fs::write(&path, text).unwrap();
            assert!(secret.reload(1_000, 100).unwrap());
        }

        let restarted = Secret::read(&path).unwrap();
        restarted.resume(secret.rotation(), 1_099, 100);
        fs::remove_file(&path).unwrap();
        for secret in [secret, restarted] {
            assert_eq!(valid(&secret), [false, true, true]);
            assert!(secret.reload(1_100, 100).is_err());
            assert_eq!(valid(&secret), [false, false, true]);
        }
    }

    #[test]
    fn huge_file_is_rejected_by_its_size() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(3 << 30).unwrap();
        let error = read_secret(file.path()).unwrap_err().to_string();
        assert!(error.contains("is larger than 1 MiB; a secret can have at most"), "{error}");
    }
}
