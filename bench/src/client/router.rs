//! A client that sends requests either to one address or to each key's owner.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use clap::ValueEnum;
use redis::Value;
use tokio::time::Instant;

use super::answer::{Answer, Moved};
use super::connection::{Connection, Fault};
use super::credentials::Login;
use super::reply::Reply as _;
use super::topology::{Topology, slot_of};

/// The maximum number of redirections that a request follows.
const REDIRECTIONS_MAX: usize = 5;
/// How long the client avoids an address after a failure. Meanwhile, the target forwards the
/// requests.
const AVOID_AFTER_FAILURE: Duration = Duration::from_millis(1_000);

/// How requests are routed to nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Mode {
    /// Every request goes to the target, which forwards it.
    Plain,
    /// Every request goes to the owner of the key's slot, as with a Redis Cluster client.
    Cluster,
}

/// Where and how to connect.
#[derive(Debug, Clone)]
pub struct Target {
    /// The `host:port` of the client Service or of a single node.
    pub address: String,
    /// The credentials to connect with.
    pub login: Login,
    /// How requests are routed to nodes.
    pub mode: Mode,
    /// How long to wait for a reply.
    pub timeout: Duration,
}

impl Target {
    /// Connects with Flin's own client library.
    ///
    /// # Errors
    /// Returns the library's errors.
    pub async fn library_client(&self) -> Result<flin_client::Client, flin_client::Error> {
        let url = self.login.read().url(&self.address);
        match self.login.file("ca.crt") {
            Some(ca) => flin_client::Client::connect_with_ca_file(&url, &ca).await,
            None => flin_client::Client::connect(&url).await,
        }
    }
}

/// One worker's connections, which are opened on demand. There is one connection in plain mode, and
/// one per slot owner in cluster mode.
pub struct Client {
    target: Arc<Target>,
    topology: Arc<Topology>,
    connections: BTreeMap<Arc<str>, Connection>,
    suspects: BTreeMap<Arc<str>, Instant>,
    /// The number of `MOVED` redirections received.
    pub redirections: u64,
}

impl Client {
    /// Creates a client that has not connected yet. The clients of a run share one topology.
    pub fn new(target: Arc<Target>, topology: Arc<Topology>) -> Self {
        let connections = BTreeMap::new();
        let suspects = BTreeMap::new();
        Self { target, topology, connections, suspects, redirections: 0 }
    }

    /// Makes one attempt to execute the command `parts`, which operates on `key`. Follows
    /// redirections.
    pub async fn attempt(&mut self, key: &[u8], parts: &[&[u8]]) -> Answer {
        self.forget_stopping_nodes();
        let slot = slot_of(key);
        let mut address = self.address_of(slot).await;

        for _ in 0..=REDIRECTIONS_MAX {
            match self.exchange(&address, parts).await {
                Ok(reply) => match reply.error().and_then(|text| Moved::parse(&text)) {
                    Some(moved) => {
                        self.redirections += 1;
                        self.topology.moved(moved.slot, &moved.address);
                        address = moved.address.into();
                    }
                    None => return Answer::of(reply),
                },
                Err(fault) => {
                    self.topology.forget(&address);
                    self.suspects.insert(address, Instant::now());
                    return match fault {
                        Fault::Unsent(why) => Answer::NotDone(why),
                        Fault::Unanswered(why) => Answer::Unknown(why),
                    };
                }
            }
        }
        Answer::NotDone(format!("redirected more than {REDIRECTIONS_MAX} times"))
    }

    /// Stops using nodes that have closed their connections. Such a node is shutting down: it has
    /// given up its leaderships and will soon stop accepting connections.
    fn forget_stopping_nodes(&mut self) {
        let Self { topology, connections, suspects, .. } = self;
        connections.retain(|address, connection| {
            let is_closed = connection.is_closed();
            if is_closed {
                topology.forget(address);
                suspects.insert(Arc::clone(address), Instant::now());
            }
            !is_closed
        });
    }

    /// Fetches the current topology from the target. Without a topology, requests go to the target,
    /// which forwards them.
    pub async fn refresh(&mut self) -> Result<(), String> {
        let address: Arc<str> = self.target.address.as_str().into();
        let answer = self.exchange(&address, &[b"CLUSTER", b"SLOTS"]).await;
        self.topology.learn(&answer.map_err(|fault| fault.to_string())?)
    }

    async fn address_of(&mut self, slot: u16) -> Arc<str> {
        let target = self.target.address.as_str().into();
        if self.target.mode == Mode::Plain {
            return target;
        }

        if self.topology.owner(slot).is_none() {
            // Try only once. If the refresh fails, the target forwards the request.
            self.refresh().await.ok();
        }
        let owner = self.topology.owner(slot);
        owner.filter(|address| !self.suspected(address)).unwrap_or(target)
    }

    fn suspected(&self, address: &str) -> bool {
        self.suspects.get(address).is_some_and(|since| since.elapsed() < AVOID_AFTER_FAILURE)
    }

    async fn exchange(&mut self, address: &Arc<str>, parts: &[&[u8]]) -> Result<Value, Fault> {
        let login = &self.target.login;
        let mut connection = match self.connections.remove(address) {
            Some(connection) if connection.opened.elapsed() < login.connection_lifetime() => {
                connection
            }
            old => {
                Connection::open_at(address, old.and_then(|old| old.peer), &login.read()).await?
            }
        };

        // Keep the connection only after it has replied. A connection with an outstanding reply
        // must not be reused.
        let answer = connection.call(parts, self.target.timeout).await?;
        if !connection.has_ended {
            self.connections.insert(Arc::clone(address), connection);
        }
        Ok(answer)
    }
}
