//! The `Client` type, which parses a URL and connects to a cluster.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use redis::{FromRedisValue, Value, from_redis_value};

use crate::address::Address;
use crate::cluster::{Cluster, Timeouts};
use crate::error::{Error, Result};
use crate::request::{DURATION_MAX, Effect, Request};

/// A client for one cluster. Clones share the same connections, so you can clone it for as many
/// tasks as you like.
#[derive(Clone, derive_more::Debug)]
#[debug("Client {{ .. }}")]
pub struct Client {
    cluster: Arc<Cluster>,
    timeouts: Timeouts,
}

impl Client {
    /// Connects to a URL such as `redis://:password@host:6380`, which must point to port 6380 of
    /// any node or of the cluster's Service. You can list several hosts, separated by commas. They
    /// share the password, and the client switches to another host when one is unavailable. A
    /// list of whole URLs, as the packages for other languages use, works too.
    ///
    /// `rediss://user:password@host:6380` connects over TLS as the given user. The client trusts
    /// the CAs in the file named by the `FLIN_CA_FILE` environment variable, or the system's CAs if
    /// the variable is not set.
    ///
    /// The client asks the host that it connects to which node leads which keys, and then sends
    /// requests directly to the leaders that it can reach.
    ///
    /// # Errors
    /// Returns [`Error::Address`] for an unusable address, [`Error::NotLetIn`] if authentication
    /// fails, and [`Error::TryLater`] if no node responds within ten seconds.
    pub async fn connect(url: &str) -> Result<Client> {
        let ca_file = std::env::var_os("FLIN_CA_FILE");
        let ca_file = ca_file.filter(|path| !path.is_empty() && url.starts_with("rediss://"));
        Client::open(Address::parse_all(url, ca_file.as_ref().map(Path::new))?).await
    }

    /// Connects to a `rediss://` URL, trusting the CAs in `ca_file`. The file is read again for
    /// each new connection, so the CA can be replaced while the application is running.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::connect`].
    pub async fn connect_with_ca_file(url: &str, ca_file: impl AsRef<Path>) -> Result<Client> {
        Client::open(Address::parse_all(url, Some(ca_file.as_ref()))?).await
    }

    /// Connects to the URL in the `FLIN_URL` environment variable, or to `redis://127.0.0.1:6380`
    /// if the variable is not set.
    ///
    /// # Errors
    /// Fails in the same cases as [`Client::connect`].
    pub async fn connect_from_env() -> Result<Client> {
        let url = std::env::var_os("FLIN_URL").unwrap_or_else(|| "redis://127.0.0.1:6380".into());
        Client::connect(url.to_string_lossy().trim()).await
    }

    /// Returns a client that shares this client's connections, but retries each request for
    /// `timeout` and then gives up. The time that a blocking request is asked to wait does not
    /// count. By default, a request is retried for ten seconds and takes at most 30.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Client {
        let timeout = timeout.min(DURATION_MAX);
        Client { timeouts: Timeouts { retry: timeout, total: timeout }, ..self.clone() }
    }

    /// Returns a client with its own connections and the default timeouts. A connection is driven
    /// by the runtime that opened it, so a runtime that must not depend on others needs its own.
    pub(crate) fn with_own_connections(&self) -> Client {
        let cluster = Arc::new(self.cluster.with_own_connections());
        Client { cluster, timeouts: Timeouts::default() }
    }

    /// Fetches the slot map, so that requests go directly to the leaders.
    pub(crate) async fn find_leaders(&self) {
        self.cluster.refresh_slots().await;
    }

    async fn open(addresses: Vec<Address>) -> Result<Client> {
        let client =
            Client { cluster: Arc::new(Cluster::new(addresses)), timeouts: Timeouts::default() };
        let greeting: HashMap<String, Value> =
            client.ask(Request::new("HELLO", Effect::ReadOnly)).await?;
        if greeting.get("mode") == Some(&Value::BulkString(b"cluster".into())) {
            let message =
                "this port answers only for the keys of its node; port 6380 answers for all keys";
            return Err(Error::Address(message.into()));
        }
        client.find_leaders().await;
        Ok(client)
    }

    pub(crate) async fn ask<T: FromRedisValue>(&self, request: impl Borrow<Request>) -> Result<T> {
        let request = request.borrow();
        let answer = self.cluster.ask(request, self.timeouts).await?;
        from_redis_value(answer).map_err(|error| {
            Error::Unknown(format!("{} was answered in other words: {error}", request.name))
        })
    }
}
