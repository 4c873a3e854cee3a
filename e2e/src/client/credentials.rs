//! How a client logs in: with the mounted Secret of a FlinUser, as an application does.

use std::path::PathBuf;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use clap::Args;
use serde::{Deserialize, Serialize};

/// The options of all subcommands that connect. Jobs set the environment variables.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct Login {
    /// The folder with the Secret of a FlinUser, or with that of a cluster without TLS; no password
    /// when absent.
    #[arg(long, env = "E2E_CREDENTIALS")]
    credentials: Option<PathBuf>,
    /// Replace a connection when it is this old, as pools do; never when absent.
    #[arg(long, env = "E2E_RECONNECT_MS")]
    reconnect_ms: Option<u64>,
}

impl Login {
    /// What the folder holds now.
    pub(crate) fn read(&self) -> Credentials {
        Credentials::from_keys(|key| std::fs::read_to_string(self.file(key)?).ok())
    }

    /// The path of a key of the Secret, if it has that key.
    pub(super) fn file(&self, key: &str) -> Option<PathBuf> {
        Some(self.credentials.as_ref()?.join(key)).filter(|path| path.exists())
    }

    /// How long a connection is used.
    pub(super) fn connection_lifetime(&self) -> Duration {
        self.reconnect_ms.map_or(Duration::MAX, Duration::from_millis)
    }
}

/// Who a client is, and whom it trusts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Credentials {
    /// The user; `default` when absent.
    pub(crate) username: Option<String>,
    pub(crate) password: Option<String>,
    /// The certificates of the CAs as PEM; no TLS when absent.
    #[serde(rename = "ca.crt")]
    pub(crate) ca: Option<String>,
}

impl Credentials {
    /// From the values of a Secret.
    pub(crate) fn from_keys(value: impl Fn(&str) -> Option<String>) -> Self {
        let password = value("password").or_else(|| value("client-password"));
        Self { username: value("username"), password, ca: value("ca.crt") }
    }

    /// The same with another password, or none.
    pub(crate) fn with_password(&self, password: Option<&str>) -> Self {
        Self { password: password.map(str::to_owned), ..self.clone() }
    }

    /// The command that logs in; none without a password.
    pub(crate) fn auth_command(&self) -> Option<Vec<&[u8]>> {
        let words = [Some("AUTH"), self.username.as_deref(), Some(self.password.as_deref()?)];
        Some(words.into_iter().flatten().map(str::as_bytes).collect())
    }

    /// The header `authorization` of gRPC and HTTP.
    pub(crate) fn authorization(&self) -> String {
        let password = self.password.as_deref().unwrap_or_default();
        match &self.username {
            Some(user) => format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}"))),
            None => format!("Bearer {password}"),
        }
    }

    /// The URL of `host:port` for client libraries.
    pub(crate) fn url(&self, address: &str) -> String {
        let scheme = if self.ca.is_some() { "rediss" } else { "redis" };
        let user = self.username.as_deref().unwrap_or_default();
        let login = self.password.as_ref().map(|password| format!("{user}:{password}@"));
        format!("{scheme}://{}{address}", login.unwrap_or_default())
    }

    /// The CAs for the library `redis`.
    pub(crate) fn redis_certificates(&self) -> redis::TlsCertificates {
        let root_cert = self.ca.clone().map(String::into_bytes);
        redis::TlsCertificates { client_tls: None, root_cert }
    }
}
