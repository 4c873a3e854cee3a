//! A connection to a store under load. It exposes Flin, etcd and NATS through the same two
//! operations, put and get.

use std::sync::Arc;
use std::time::Duration;

use etcd_client::{ConnectOptions, KvClient};
use serde::{Deserialize, Serialize};

use super::REQUEST_TIMEOUT;
use super::nats::Bucket;
use crate::client::{Answer, Client, Login, Mode, Reply as _, Target, Topology, Value};

/// The system under load, and how clients reach it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum System {
    /// Flin, with each client connecting to the node that leads its key.
    FlinRouted,
    /// Flin, accessed through its Service like any plain Redis client would.
    FlinProxied,
    /// A three-member etcd cluster, with each client connected to one member.
    Etcd,
}

impl System {
    /// Returns the name of the store. Both Flin variants write to the same cluster.
    pub const fn store(self) -> &'static str {
        match self {
            Self::FlinRouted | Self::FlinProxied => "flin",
            Self::Etcd => "etcd",
        }
    }

    /// Returns the name shown in tables.
    pub const fn title(self) -> &'static str {
        match self {
            Self::FlinRouted => "Flin, routed",
            Self::FlinProxied => "Flin, proxied",
            Self::Etcd => "etcd",
        }
    }
}

/// The outcome of a write.
#[derive(Debug)]
pub enum Put {
    /// The write was applied.
    Acknowledged,
    /// The write was definitely not applied, for this reason.
    NotDone(String),
    /// The write may have been applied, but was not acknowledged for this reason.
    Maybe(String),
}

/// The addresses of the stores.
#[derive(Debug, Clone)]
pub struct Addresses {
    /// The Flin cluster's Service, as `host:6380`.
    pub flin: String,
    /// The credentials for Flin.
    pub login: Login,
    /// The URLs of the etcd members. Empty if there is no peer to compare with.
    pub etcd: Vec<String>,
}

/// A connection with one request in flight.
pub enum Store {
    /// A Flin cluster.
    Flin(Client),
    /// An etcd cluster.
    Etcd(KvClient),
    /// A NATS key-value bucket.
    Nats(Bucket),
}

impl Addresses {
    /// Returns the systems that can be benchmarked.
    pub fn systems(&self) -> Vec<System> {
        let flin = [System::FlinRouted, System::FlinProxied];
        flin.into_iter().chain((!self.etcd.is_empty()).then_some(System::Etcd)).collect()
    }

    /// Opens a worker's connection.
    ///
    /// # Errors
    /// Fails if an etcd member cannot be reached. Flin connections are only established on the
    /// first request.
    pub async fn open(
        &self,
        system: System,
        worker: usize,
        topology: &Arc<Topology>,
    ) -> Result<Store, String> {
        let mode = match system {
            System::FlinRouted => Mode::Cluster,
            System::FlinProxied => Mode::Plain,
            System::Etcd => {
                let member = &self.etcd[worker % self.etcd.len()];
                return Store::open_etcd(std::slice::from_ref(member)).await;
            }
        };
        let target = Target {
            address: self.flin.clone(),
            login: self.login.clone(),
            mode,
            timeout: REQUEST_TIMEOUT,
        };
        Ok(Store::Flin(Client::new(Arc::new(target), Arc::clone(topology))))
    }
}

impl Store {
    /// Connects to any of the given etcd members. If there are several, the client avoids members
    /// that fail.
    ///
    /// # Errors
    /// Fails if no member can be reached.
    pub async fn open_etcd(members: &[String]) -> Result<Store, String> {
        let options = ConnectOptions::new()
            .with_connect_timeout(Duration::from_secs(1))
            .with_timeout(REQUEST_TIMEOUT);
        let client = etcd_client::Client::connect(members, Some(options)).await;
        Ok(Store::Etcd(client.map_err(|e| format!("{members:?}: {e}"))?.kv_client()))
    }

    /// Makes one attempt to write a key.
    pub async fn put(&mut self, key: &str, value: &[u8]) -> Put {
        match self {
            Self::Flin(client) => {
                let request: [&[u8]; 3] = [b"SET", key.as_bytes(), value];
                match client.attempt(key.as_bytes(), &request).await {
                    Answer::Done(_) => Put::Acknowledged,
                    Answer::NotDone(why) | Answer::Refused(why) => Put::NotDone(why),
                    Answer::Unknown(why) => Put::Maybe(why),
                }
            }
            // A write has definitely failed only if it was rejected before being proposed, and
            // etcd's errors do not identify that case.
            Self::Etcd(client) => match client.put(key, value, None).await {
                Ok(_) => Put::Acknowledged,
                Err(error) => Put::Maybe(error.to_string()),
            },
            Self::Nats(bucket) => match bucket.put(key, value).await {
                Ok(()) => Put::Acknowledged,
                Err(why) => Put::Maybe(why),
            },
        }
    }

    /// Makes one attempt to read a key. The read is linearizable, except on NATS ([`Bucket::get`]).
    ///
    /// # Errors
    /// Returns the reason why the read failed.
    pub async fn get(&mut self, key: &str) -> Result<Option<Vec<u8>>, String> {
        match self {
            Self::Flin(client) => {
                match client.attempt(key.as_bytes(), &[b"GET", key.as_bytes()]).await {
                    Answer::Done(Value::Nil) => Ok(None),
                    Answer::Done(value) => Ok(value.bytes().map(<[u8]>::to_vec)),
                    Answer::NotDone(why) | Answer::Refused(why) | Answer::Unknown(why) => Err(why),
                }
            }
            Self::Etcd(client) => match client.get(key, None).await {
                Ok(found) => Ok(found.kvs().first().map(|kv| kv.value().to_vec())),
                Err(error) => Err(error.to_string()),
            },
            Self::Nats(bucket) => bucket.get(key).await,
        }
    }
}
