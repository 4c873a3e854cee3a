//! The client: parsing its URL and connecting.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use redis::{FromRedisValue, Value, from_redis_value};

use crate::address::Address;
use crate::cluster::Cluster;
use crate::error::{Error, Result};
use crate::request::{Effect, Request};

/// A client of one cluster. Clones share its connections, so clone it for as many tasks as you
/// like.
#[derive(Clone, derive_more::Debug)]
#[debug("Client {{ .. }}")]
pub struct Client {
    cluster: Arc<Cluster>,
}

impl Client {
    /// Connects to `redis://:password@host:6380`, port 6380 of any node or of the cluster's
    /// Service. Several hosts are separated by commas, and share the password; another one is used
    /// when one is away.
    ///
    /// `rediss://user:password@host:6380` connects with TLS and as that user. It trusts the CAs in
    /// the file that the environment variable `FLIN_CA_FILE` names, or else those of the system.
    ///
    /// The client asks there which node leads which keys, and sends requests directly to the
    /// leaders that it can reach.
    ///
    /// # Errors
    /// [`Error::Address`] and [`Error::NotLetIn`], and [`Error::TryLater`] if no node has answered
    /// for ten seconds.
    pub async fn connect(url: &str) -> Result<Client> {
        let ca_file = std::env::var_os("FLIN_CA_FILE");
        let ca_file = ca_file.filter(|path| !path.is_empty() && url.starts_with("rediss://"));
        Client::open(Address::parse_all(url, ca_file.as_ref().map(Path::new))?).await
    }

    /// Connects to a `rediss://` URL, and trusts the CAs in `ca_file`. The file is read for each
    /// new connection, so the CA can be replaced while the program runs.
    ///
    /// # Errors
    /// As [`Client::connect`].
    pub async fn connect_with_ca_file(url: &str, ca_file: impl AsRef<Path>) -> Result<Client> {
        Client::open(Address::parse_all(url, Some(ca_file.as_ref()))?).await
    }

    /// Connects to the URL in the environment variable `FLIN_URL`, or else to
    /// `redis://127.0.0.1:6380`.
    ///
    /// # Errors
    /// As [`Client::connect`].
    pub async fn connect_from_env() -> Result<Client> {
        let url = std::env::var_os("FLIN_URL").unwrap_or_else(|| "redis://127.0.0.1:6380".into());
        Client::connect(url.to_string_lossy().trim()).await
    }

    async fn open(addresses: Vec<Address>) -> Result<Client> {
        let client = Client { cluster: Arc::new(Cluster::new(addresses)) };
        let greeting: HashMap<String, Value> =
            client.ask(Request::new("HELLO", Effect::ReadOnly)).await?;
        if greeting.get("mode") == Some(&Value::BulkString(b"cluster".into())) {
            let words =
                "this port answers only for the keys of its node; port 6380 answers for all keys";
            return Err(Error::Address(words.into()));
        }
        client.cluster.refresh_slots().await;
        Ok(client)
    }

    pub(crate) async fn ask<T: FromRedisValue>(&self, request: impl Borrow<Request>) -> Result<T> {
        let request = request.borrow();
        let answer = self.cluster.ask(request).await?;
        from_redis_value(answer).map_err(|error| {
            Error::Unknown(format!("{} was answered in other words: {error}", request.name))
        })
    }
}
