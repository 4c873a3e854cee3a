//! Routes each request to the leader of its key, and retries it when that is safe.
//!
//! The `redis` crate has its own cluster connection, but it retries requests after a lost
//! connection, which can execute a write twice. This module therefore uses only the crate's
//! single-node connections.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, RwLock};
use std::time::{Duration, Instant};

use redis::cluster_routing::Slot;
use redis::{Value, from_redis_value};
use tokio::time::{timeout, timeout_at};
use tracing::field::{self, Empty};
use tracing::{Span, debug, instrument};

use crate::POISON;
use crate::address::Address;
use crate::error::{Error, Result};
use crate::node::{Failure, Node};
use crate::request::{Effect, Request};

/// The initial backoff before a retry. It doubles with each retry, up to `BACKOFF_MAX`.
const BACKOFF_MIN: Duration = Duration::from_millis(5);
const BACKOFF_MAX: Duration = Duration::from_millis(500);

/// How long to wait for a reply before looking for a new leader. The cluster replaces a dead leader
/// in less time than this.
const SLOW_REPLY_THRESHOLD: Duration = Duration::from_secs(2);
/// The slowest transfer rate that does not make a reply count as slow.
const SLOW_BYTES_PER_SECOND: f64 = 1024.0 * 1024.0;
/// The timeout for `CLUSTER SLOTS`. Without an up-to-date slot map, requests take one extra hop.
const SLOTS_TIMEOUT: Duration = Duration::from_secs(1);

/// The time limits of a request.
#[derive(Clone, Copy)]
pub(crate) struct Timeouts {
    /// How long to keep retrying after the first failure.
    pub(crate) retry: Duration,
    /// The limit for all attempts together, on top of the wait time of a blocking request.
    pub(crate) total: Duration,
}

impl Default for Timeouts {
    fn default() -> Timeouts {
        Timeouts { retry: Duration::from_secs(10), total: Duration::from_secs(30) }
    }
}

pub(crate) struct Cluster {
    /// The nodes at the addresses that the application supplied. These ports serve every key.
    seeds: Vec<Arc<Node>>,
    /// The index of the seed that is currently in use.
    seed: AtomicUsize,
    map: RwLock<SlotMap>,
    /// A lock that is held while the slot map is being refreshed.
    refreshing: tokio::sync::Mutex<()>,
}

/// The leader of each slot, identified by the address at which it serves Redis Cluster clients.
#[derive(Default)]
struct SlotMap {
    nodes: HashMap<(String, u16), Arc<Node>>,
    leaders: HashMap<Slot, Arc<Node>>,
}

/// The reply to `CLUSTER SLOTS`. Each range consists of its first slot, its last slot, and its
/// leader's host, port, id and additional metadata.
type Ranges = Vec<(u16, u16, (String, u16, String, Value))>;

impl Cluster {
    /// Creates a cluster from its seed addresses. `addresses` must not be empty.
    pub(crate) fn new(addresses: Vec<Address>) -> Cluster {
        Cluster {
            seeds: addresses.into_iter().map(Node::new).map(Arc::new).collect(),
            seed: AtomicUsize::new(0),
            map: RwLock::default(),
            refreshing: tokio::sync::Mutex::default(),
        }
    }

    /// Returns a handle to the same cluster that shares no connections with this one.
    pub(crate) fn with_own_connections(&self) -> Cluster {
        let addresses = self.seeds.iter().map(|seed| seed.address.clone()).collect();
        let seed = AtomicUsize::new(self.seed.load(Ordering::Relaxed));
        Cluster { seed, ..Cluster::new(addresses) }
    }

    /// Sends a request, retrying for as long as that is safe. The span's fields follow
    /// OpenTelemetry's naming conventions for database calls.
    #[instrument(name = "flin", level = "debug", skip_all, fields(
        otel.name = request.name,
        otel.kind = "client",
        otel.status_code = Empty,
        otel.status_description = Empty,
        db.system.name = "flin",
        db.operation.name = request.name,
    ))]
    pub(crate) async fn ask(&self, request: &Request, timeouts: Timeouts) -> Result<Value> {
        let answer = self.send_with_retries(request, timeouts).await;
        if let Err(error) = &answer {
            let span = Span::current();
            span.record("otel.status_code", "ERROR");
            span.record("otel.status_description", field::display(error));
        }
        answer
    }

    async fn send_with_retries(&self, request: &Request, timeouts: Timeouts) -> Result<Value> {
        let limit = Instant::now() + timeouts.total + request.wait;
        let mut node = self.leader(request.slot).unwrap_or_else(|| self.seed());
        let mut deadline = None;
        // Once an attempt may have been executed, the request must fail with that unknown outcome.
        // A later error would wrongly suggest that nothing happened.
        let mut maybe_done = None;
        let mut pause = BACKOFF_MIN;

        loop {
            let sent = timeout_at(limit.into(), self.send(&node, request)).await;
            let error = match sent.unwrap_or_else(|_| Err(Failure::timed_out())) {
                Ok(answer @ Value::Array(_)) if request.has_partial_errors => return Ok(answer),
                Ok(answer) => match answer.extract_error() {
                    Ok(answer) => return Ok(answer),
                    Err(error) => Error::from_reply(&error),
                },
                Err(Failure::NotSent(error)) => match Error::unreachable(&error) {
                    // The certificate may include a seed's name but not the leader's, so a retry
                    // through a seed can still succeed.
                    Error::Address(message) if !self.is_seed(&node) => Error::TryLater(message),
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
                    request.mark_unanswered();
                    maybe_done.get_or_insert_with(|| error.clone());
                    request.effect != Effect::NotIdempotent
                }
                _ => false,
            };
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + timeouts.retry);
            if !may_repeat || Instant::now() + pause > deadline.min(limit) {
                return Err(maybe_done.unwrap_or(error));
            }

            debug!(%error, "trying again");
            self.switch_seed_from(&node);
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(BACKOFF_MAX);
            if timeout_at(limit.into(), self.refresh_slots()).await.is_err() {
                return Err(maybe_done.unwrap_or(error));
            }
            // Retry through a seed, which forwards the request to the current leader. A stale slot
            // map would not know that leader.
            node = self.seed();
        }
    }

    /// Sends a request to `node`. A slow reply may mean that the node is hung and another node has
    /// taken over its partitions. In that case, a read-only or idempotent request fails so that it
    /// can be retried. Any other request refreshes the slot map and keeps waiting.
    async fn send(&self, node: &Node, request: &Request) -> std::result::Result<Value, Failure> {
        let mut answer = pin!(node.send(request));
        let transfer = Duration::from_secs_f64(request.size() as f64 / SLOW_BYTES_PER_SECOND);
        let threshold = SLOW_REPLY_THRESHOLD + request.wait + transfer;
        if let Ok(answer) = timeout(threshold, &mut answer).await {
            return answer;
        }
        match request.effect {
            Effect::ReadOnly | Effect::Idempotent => Err(Failure::timed_out()),
            Effect::Repeatable | Effect::NotIdempotent => {
                self.refresh_slots().await;
                answer.await
            }
        }
    }

    /// Refreshes the slot map, unless a refresh is already in progress. Without a map, every
    /// request goes to a seed.
    pub(crate) async fn refresh_slots(&self) {
        let Ok(_refreshing) = self.refreshing.try_lock() else { return };
        let slots = Request::new("CLUSTER", Effect::ReadOnly).arg("SLOTS");
        let seed = self.seed();
        let Ok(Ok(answer)) = timeout(SLOTS_TIMEOUT, seed.send(&slots)).await else {
            // Every node serves this reply from memory, so a failure means that this seed is
            // unhealthy.
            seed.disconnect();
            return self.switch_seed_from(&seed);
        };
        match from_redis_value(answer) {
            Ok(ranges) => self.replace_slots(ranges),
            Err(error) => debug!(%error, "cannot fetch the cluster's slot map"),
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

    /// Creates a node for an address in the slot map, using the seeds' credentials.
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

    /// Switches to the next seed if `failed` is the seed currently in use.
    fn switch_seed_from(&self, failed: &Arc<Node>) {
        let seed = self.seed.load(Ordering::Relaxed);
        if Arc::ptr_eq(&self.seeds[seed % self.seeds.len()], failed) {
            let next = seed.wrapping_add(1);
            let _ = self.seed.compare_exchange(seed, next, Ordering::Relaxed, Ordering::Relaxed);
        }
    }
}
