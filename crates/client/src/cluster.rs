//! Routes requests to the leaders of their keys, and sends them again where that is safe.
//!
//! The crate `redis` has a cluster connection too. It repeats requests after a connection was lost,
//! which may execute a write twice, so only its connections to single nodes are used here.

use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, RwLock};
use std::time::{Duration, Instant};

use redis::cluster_routing::Slot;
use redis::{Value, from_redis_value};
use tokio::time::timeout;
use tracing::field::{self, Empty};
use tracing::{Span, debug, instrument};

use crate::POISON;
use crate::address::Address;
use crate::error::{Error, Result};
use crate::node::{Failure, Node};
use crate::request::{Effect, Request};

/// How long a request is retried after its first failure.
const RETRY_TIME: Duration = Duration::from_secs(10);
/// The first pause before a retry; it doubles up to the maximum.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// An answer that takes longer is a reason to look for another leader: a dead one is replaced
/// sooner.
const SLOW_ANSWER_TIME: Duration = Duration::from_secs(2);
/// How long `CLUSTER SLOTS` may take. Without a current map requests take one more hop.
const SLOTS_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct Cluster {
    /// The addresses that the program gave: ports that answer for every key.
    seeds: Vec<Arc<Node>>,
    /// The index of the one in use.
    seed: AtomicUsize,
    map: RwLock<SlotMap>,
    /// Held while the map is refreshed.
    refreshing: tokio::sync::Mutex<()>,
}

/// The leader of each slot, by its port for Redis Cluster clients.
#[derive(Default)]
struct SlotMap {
    nodes: HashMap<(String, u16), Arc<Node>>,
    leaders: HashMap<Slot, Arc<Node>>,
}

/// The reply to `CLUSTER SLOTS`: first slot, last slot, and host, port, id and more of their
/// leader.
type Ranges = Vec<(u16, u16, (String, u16, String, Value))>;

impl Cluster {
    /// `addresses` is not empty.
    pub(crate) fn new(addresses: Vec<Address>) -> Cluster {
        Cluster {
            seeds: addresses.into_iter().map(Node::new).map(Arc::new).collect(),
            seed: AtomicUsize::new(0),
            map: RwLock::default(),
            refreshing: tokio::sync::Mutex::default(),
        }
    }

    /// Sends a request, and retries it as long as that is safe. The span has the names of
    /// OpenTelemetry for database calls.
    #[instrument(name = "flin", level = "debug", skip_all, fields(
        otel.name = request.name,
        otel.kind = "client",
        otel.status_code = Empty,
        otel.status_description = Empty,
        db.system.name = "flin",
        db.operation.name = request.name,
    ))]
    pub(crate) async fn ask(&self, request: &Request) -> Result<Value> {
        let answer = self.answer(request).await;
        if let Err(error) = &answer {
            let span = Span::current();
            span.record("otel.status_code", "ERROR");
            span.record("otel.status_description", field::display(error));
        }
        answer
    }

    async fn answer(&self, request: &Request) -> Result<Value> {
        let mut node = self.leader(request.slot).unwrap_or_else(|| self.seed());
        let mut deadline = None;
        // Once the request may have been executed, no later error says that it was not.
        let mut maybe_done = None;
        let mut pause = PAUSE_MIN;
        loop {
            let error = match self.send(&node, request).await {
                Ok(answer) => match answer.extract_error() {
                    Ok(answer) => return Ok(answer),
                    Err(error) => Error::from_reply(&error),
                },
                Err(Failure::NotSent(error)) => match Error::unreachable(&error) {
                    // The certificate may lack the name of a leader, and have that of a seed.
                    Error::Address(words) if !self.is_seed(&node) => Error::TryLater(words),
                    error => error,
                },
                Err(Failure::NoAnswer(error)) if request.effect == Effect::ReadOnly => {
                    Error::TryLater(error.to_string())
                }
                Err(Failure::NoAnswer(error)) => Error::Unknown(error.to_string()),
            };
            let may_repeat = match error {
                Error::TryLater(_) => true,
                Error::Unknown(_) => {
                    maybe_done.get_or_insert_with(|| error.clone());
                    request.effect != Effect::NotIdempotent
                }
                _ => false,
            };
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + RETRY_TIME);
            if !may_repeat || Instant::now() + pause > deadline {
                return Err(maybe_done.unwrap_or(error));
            }
            debug!(%error, "trying again");
            self.switch_seed_from(&node);
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
            self.refresh_slots().await;
            // A seed forwards to the current leader, which the old map does not know.
            node = self.seed();
        }
    }

    /// Sends a request. If the answer takes long, the node may hang and another one may lead its
    /// partitions.
    async fn send(&self, node: &Node, request: &Request) -> std::result::Result<Value, Failure> {
        let mut answer = pin!(node.send(request));
        if let Ok(answer) = timeout(SLOW_ANSWER_TIME + request.wait, &mut answer).await {
            return answer;
        }
        match request.effect {
            Effect::ReadOnly | Effect::Idempotent => {
                Err(Failure::NoAnswer(io::Error::from(ErrorKind::TimedOut).into()))
            }
            Effect::Repeatable | Effect::NotIdempotent => {
                self.refresh_slots().await;
                answer.await
            }
        }
    }

    /// Refreshes the map of leaders, unless that is in progress. Without a map every request goes
    /// to a seed.
    pub(crate) async fn refresh_slots(&self) {
        let Ok(_learning) = self.refreshing.try_lock() else { return };
        let slots = Request::new("CLUSTER", Effect::ReadOnly).arg("SLOTS");
        let seed = self.seed();
        let Ok(Ok(answer)) = timeout(SLOTS_TIMEOUT, seed.send(&slots)).await else {
            // Every node has this answer in memory, so something is wrong with this one.
            seed.disconnect();
            return self.switch_seed_from(&seed);
        };
        match from_redis_value(answer) {
            Ok(ranges) => self.replace_slots(ranges),
            Err(error) => debug!(%error, "no map of the cluster"),
        }
    }

    fn replace_slots(&self, ranges: Ranges) {
        let mut map = SlotMap::default();
        let mut known = self.map.write().expect(POISON);
        for (first, last, (host, port, ..)) in ranges {
            let address = (host, port);
            let node = map.nodes.get(&address).or_else(|| known.nodes.get(&address)).cloned();
            let node = node.unwrap_or_else(|| self.node_at(&address));
            let slots = (first..=last).filter_map(Slot::new);
            map.leaders.extend(slots.map(|slot| (slot, node.clone())));
            map.nodes.insert(address, node);
        }
        *known = map;
    }

    /// A node from the map, with the credentials of the seeds.
    fn node_at(&self, (host, port): &(String, u16)) -> Arc<Node> {
        Arc::new(Node::new(self.seeds[0].address.with_host(host.clone(), *port)))
    }

    fn leader(&self, slot: Option<Slot>) -> Option<Arc<Node>> {
        let map = self.map.read().expect(POISON);
        map.leaders.get(&slot?).filter(|node| node.is_reachable()).cloned()
    }

    fn is_seed(&self, node: &Arc<Node>) -> bool {
        self.seeds.iter().any(|seed| Arc::ptr_eq(seed, node))
    }

    fn seed(&self) -> Arc<Node> {
        let seed = self.seed.load(Ordering::Relaxed) % self.seeds.len();
        self.seeds[seed].clone()
    }

    /// Uses another seed from now on, if `failed` is the one in use.
    fn switch_seed_from(&self, failed: &Arc<Node>) {
        let seed = self.seed.load(Ordering::Relaxed);
        if Arc::ptr_eq(&self.seeds[seed % self.seeds.len()], failed) {
            let next = seed.wrapping_add(1);
            let _ = self.seed.compare_exchange(seed, next, Ordering::Relaxed, Ordering::Relaxed);
        }
    }
}
