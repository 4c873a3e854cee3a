//! The settings that the clients of all clouds share.

use std::collections::BTreeMap;
use std::time::Duration;

use object_store::{BackoffConfig, ClientOptions, RetryConfig};
use url::Url;

/// The minimum delay before each of a request's ten retries.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long a request waits for the answer or for its next part, so that a slow download can take
/// any time. Retries stop after three minutes.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// Environment variables, without those that are empty. Errors name a variable, but never contain
/// its value.
pub(super) struct Variables(BTreeMap<String, String>);

impl Variables {
    pub(super) fn new(variables: impl IntoIterator<Item = (String, String)>) -> Variables {
        // Values from Kubernetes Secrets often end with a newline.
        let trimmed = variables.into_iter().map(|(name, value)| (name, value.trim().to_owned()));
        let mut variables: BTreeMap<_, _> = trimmed.collect();
        variables.retain(|_, value| !value.is_empty());
        Variables(variables)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Returns a value that may contain any character, such as the path of a file.
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Returns a value that becomes part of a URL or a header. The clients panic on characters that
    /// are not allowed there.
    pub(super) fn word(&self, name: &str) -> Result<Option<&str>, String> {
        match self.text(name) {
            Some(value) if !value.bytes().all(|byte| byte.is_ascii_graphic()) => {
                Err(format!("{name} has a character that is not visible ASCII"))
            }
            value => Ok(value),
        }
    }

    /// Returns the URL of a service, without a trailing slash.
    pub(super) fn endpoint(&self, name: &str) -> Result<Option<&str>, String> {
        let Some(value) = self.word(name)? else { return Ok(None) };
        match Url::parse(value) {
            // A query may be a signature, and every error message would show it.
            Ok(url) if matches!(url.scheme(), "http" | "https") && url.query().is_none() => {
                Ok(Some(value.trim_end_matches('/')))
            }
            _ => Err(format!("{name} is not of the form https://HOST or http://HOST:PORT")),
        }
    }
}

/// Returns the options of an HTTP client for a store at `endpoint`, or at its cloud's default
/// endpoint.
pub(super) fn client_options(endpoint: Option<&str>) -> ClientOptions {
    let url = endpoint.and_then(|endpoint| Url::parse(endpoint).ok());
    let is_plain = url.is_some_and(|url| url.scheme() == "http");

    // The client fails to start without system certificates, unless it is told not to load them.
    ClientOptions::new()
        .with_timeout_disabled()
        .with_read_timeout(READ_TIMEOUT)
        .with_allow_http(is_plain)
        .with_no_system_certificates(is_plain)
}

pub(super) fn retries() -> RetryConfig {
    let backoff = BackoffConfig { init_backoff: RETRY_DELAY, ..BackoffConfig::default() };
    RetryConfig { backoff, ..RetryConfig::default() }
}

/// Checks a name that becomes part of a host name or a URL's path. `what` says what it names.
pub(super) fn check_name(what: &str, name: &str) -> Result<(), String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    if name.is_empty() || !name.bytes().all(is_allowed) {
        return Err(format!(
            "the name of the {what} must consist of letters, digits, dots and dashes"
        ));
    }
    Ok(())
}
