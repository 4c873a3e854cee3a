//! A client that talks to one address, or to the owner of each key.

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

/// How many redirections one request follows.
const REDIRECTIONS_MAX: usize = 5;
/// How long an address that failed is left alone while the target can pass requests on instead.
const SUSPICION: Duration = Duration::from_millis(1_000);

/// How requests find their node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Mode {
    /// Everything goes to the target, which passes it on.
    Plain,
    /// Everything goes to the owner of the key's slot, as a Redis Cluster client does it.
    Cluster,
}

/// Where and how to talk.
#[derive(Debug, Clone)]
pub(crate) struct Target {
    /// `host:port` of the client Service or of one node.
    pub(crate) address: String,
    pub(crate) login: Login,
    pub(crate) mode: Mode,
    /// How long a request may go unanswered.
    pub(crate) timeout: Duration,
}

impl Target {
    /// Connects Flin's own client library.
    ///
    /// # Errors
    /// Those of the library.
    pub(crate) async fn library_client(&self) -> Result<flin_client::Client, flin_client::Error> {
        let url = self.login.read().url(&self.address);
        match self.login.file("ca.crt") {
            Some(ca) => flin_client::Client::connect_with_ca_file(&url, &ca).await,
            None => flin_client::Client::connect(&url).await,
        }
    }
}

/// One worker's connections: one in plain mode, one per owner in cluster mode, made when needed.
pub(crate) struct Client {
    target: Arc<Target>,
    topology: Arc<Topology>,
    connections: BTreeMap<Arc<str>, Connection>,
    suspects: BTreeMap<Arc<str>, Instant>,
    /// How often a node said `MOVED`.
    pub(crate) redirections: u64,
}

impl Client {
    /// A client that has not connected yet. Clients of one run share the topology.
    pub(crate) fn new(target: Arc<Target>, topology: Arc<Topology>) -> Self {
        let connections = BTreeMap::new();
        let suspects = BTreeMap::new();
        Self { target, topology, connections, suspects, redirections: 0 }
    }

    /// Tries once to have `parts` done, a command about `key`; follows redirections.
    pub(crate) async fn attempt(&mut self, key: &[u8], parts: &[&[u8]]) -> Answer {
        self.leave_stopped_nodes();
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

    /// A node that has closed its connection stops: it leads nothing any more, and soon takes no
    /// new connections.
    fn leave_stopped_nodes(&mut self) {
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

    /// Asks the target for a fresh topology; without one, requests go to the target and are passed
    /// on.
    pub(crate) async fn refresh(&mut self) -> Result<(), String> {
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
            // Asked once; without an answer the target forwards the request.
            self.refresh().await.ok();
        }
        let owner = self.topology.owner(slot);
        owner.filter(|address| !self.suspected(address)).unwrap_or(target)
    }

    fn suspected(&self, address: &str) -> bool {
        self.suspects.get(address).is_some_and(|since| since.elapsed() < SUSPICION)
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
        // Kept only after an answer: a connection that owes one must not be used again.
        let answer = connection.call(parts, self.target.timeout).await?;
        self.connections.insert(Arc::clone(address), connection);
        Ok(answer)
    }
}
