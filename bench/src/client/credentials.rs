//! Client credentials. Like an application, a client logs in with the mounted Secret of a FlinUser.

use std::path::PathBuf;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use clap::Args;
use serde::{Deserialize, Serialize};

/// The options that all connecting subcommands share. Jobs set them through environment variables.
#[derive(Debug, Clone, Default, Args)]
pub struct Login {
    /// The directory that contains the Secret of a FlinUser, or of a cluster without TLS. If not
    /// set, no password is sent.
    #[arg(long, env = "E2E_CREDENTIALS")]
    credentials: Option<PathBuf>,
    /// Replace a connection once it is this old, as connection pools do. If not set, connections
    /// are never replaced.
    #[arg(long, env = "E2E_RECONNECT_MS")]
    reconnect_ms: Option<u64>,
}

impl Login {
    /// Reads the current credentials from the directory.
    pub fn read(&self) -> Credentials {
        Credentials::from_keys(|key| std::fs::read_to_string(self.file(key)?).ok())
    }

    /// Returns the path of the Secret's `key`, if that key exists.
    pub(super) fn file(&self, key: &str) -> Option<PathBuf> {
        Some(self.credentials.as_ref()?.join(key)).filter(|path| path.exists())
    }

    /// Returns how long a connection is used before it is replaced.
    pub(super) fn connection_lifetime(&self) -> Duration {
        self.reconnect_ms.map_or(Duration::MAX, Duration::from_millis)
    }
}

/// A client's identity, and the CAs that it trusts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credentials {
    /// The user name, or `None` for the `default` user.
    pub username: Option<String>,
    /// The password, or `None` to connect without one.
    pub password: Option<String>,
    /// The CA certificates in PEM format, or `None` to connect without TLS.
    #[serde(rename = "ca.crt")]
    pub ca: Option<String>,
}

impl Credentials {
    /// Builds credentials from the values of a Secret.
    pub fn from_keys(value: impl Fn(&str) -> Option<String>) -> Self {
        let password = value("password").or_else(|| value("client-password"));
        Self { username: value("username"), password, ca: value("ca.crt") }
    }

    /// Returns a copy with a different password, or with none.
    pub fn with_password(&self, password: Option<&str>) -> Self {
        Self { password: password.map(str::to_owned), ..self.clone() }
    }

    /// Returns the `AUTH` command, or `None` if there is no password.
    pub fn auth_command(&self) -> Option<Vec<&[u8]>> {
        let words = [Some("AUTH"), self.username.as_deref(), Some(self.password.as_deref()?)];
        Some(words.into_iter().flatten().map(str::as_bytes).collect())
    }

    /// Returns the value of the `authorization` header for gRPC and HTTP.
    pub fn authorization(&self) -> String {
        let password = self.password.as_deref().unwrap_or_default();
        match &self.username {
            Some(user) => format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}"))),
            None => format!("Bearer {password}"),
        }
    }

    /// Returns the URL that client libraries use to connect to `address` (`host:port`).
    pub fn url(&self, address: &str) -> String {
        let scheme = if self.ca.is_some() { "rediss" } else { "redis" };
        let user = self.username.as_deref().unwrap_or_default();
        let login = self.password.as_ref().map(|password| format!("{user}:{password}@"));
        format!("{scheme}://{}{address}", login.unwrap_or_default())
    }

    /// Returns the CA certificates in the form that the `redis` crate expects.
    pub fn redis_certificates(&self) -> redis::TlsCertificates {
        let root_cert = self.ca.clone().map(String::into_bytes);
        redis::TlsCertificates { client_tls: None, root_cert }
    }
}
