//! A connection to a store under load. It exposes Flin, etcd and NATS through the same two
//! operations, put and get.

use std::sync::Arc;
use std::time::Duration;

use etcd_client::{ConnectOptions, KvClient};

use super::REQUEST_TIMEOUT;
use super::nats::Bucket;
use super::report::System;
use crate::client::{Answer, Client, Login, Mode, Reply as _, Target, Topology, Value};

/// The outcome of a write.
#[derive(Debug)]
pub(super) enum Put {
    Acknowledged,
    NotDone(String),
    Maybe(String),
}

/// The addresses of the stores.
#[derive(Debug, Clone)]
pub(super) struct Addresses {
    /// The Flin cluster's Service, as `host:6380`.
    pub(super) flin: String,
    pub(super) login: Login,
    /// The URLs of the etcd members. Empty if there is no peer to compare with.
    pub(super) etcd: Vec<String>,
}

/// A connection with one request in flight.
pub(super) enum Store {
    Flin(Client),
    Etcd(KvClient),
    Nats(Bucket),
}

impl Addresses {
    /// Returns the systems that can be benchmarked.
    pub(super) fn systems(&self) -> Vec<System> {
        let flin = [System::FlinRouted, System::FlinProxied];
        flin.into_iter().chain((!self.etcd.is_empty()).then_some(System::Etcd)).collect()
    }

    /// Opens a worker's connection.
    ///
    /// # Errors
    /// Fails if an etcd member cannot be reached. Flin connections are only established on the
    /// first request.
    pub(super) async fn open(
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
    pub(super) async fn open_etcd(members: &[String]) -> Result<Store, String> {
        let options = ConnectOptions::new()
            .with_connect_timeout(Duration::from_secs(1))
            .with_timeout(REQUEST_TIMEOUT);
        let client = etcd_client::Client::connect(members, Some(options)).await;
        Ok(Store::Etcd(client.map_err(|e| format!("{members:?}: {e}"))?.kv_client()))
    }

    /// Makes one attempt to write a key.
    pub(super) async fn put(&mut self, key: &str, value: &[u8]) -> Put {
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
    pub(super) async fn get(&mut self, key: &str) -> Result<Option<Vec<u8>>, String> {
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
