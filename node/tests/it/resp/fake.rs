//! A cluster in memory behind the protocols, with the state machine that nodes have.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use flin_commands::Mode;
use flin_commands::client_memory::ClientMemory;
use flin_commands::transaction::{TransactionMetrics, Transactions};
use flin_commands::{Dependencies, Services};
use flin_data::apply::apply_partition;
use flin_data::command::{Command, Committed, Content};
use flin_data::keys::PartitionState;
use flin_data::operation::{Read, Reply, Write};
use flin_data::read::{ReadOutcome, read_all};
use flin_data::transaction::{TransactionTable, is_locked};
use flin_engine::memory::MemoryEngine;
use flin_groups::clock::{Clock, Sleep};
use flin_groups::metrics::RaftMetrics;
use flin_groups::routing::requests::{
    BatchResult, Operations, RequestError, Requests, Route, Topology,
};
use flin_meta::{ClusterState, Genesis, GenesisMember};
use flin_node::auth::Auth;
use flin_node::resp::{RespOptions, Stats, serve};
use flin_node::settings::Secret;
use flin_resp::Limits;
use flin_storage::engine::{Engine, WriteBatch};
use flin_storage::ids::{ClusterId, FeatureLevel, LogIndex, NodeId, PartitionId, Term, Timestamp};
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::{CancellationToken, DropGuard};

pub const PARTITIONS: u16 = 8;

/// One call of a RESP port, as it arrived.
#[derive(Clone, Debug, PartialEq)]
pub enum Call {
    Writes(PartitionId, Vec<Write>),
    Reads(PartitionId, Vec<Read>),
    ReplicaReads(PartitionId, Vec<Read>),
}

/// What the nodes of a fake cluster share.
pub struct Store {
    engine: MemoryEngine,
    records: Mutex<BTreeMap<PartitionId, PartitionState>>,
    pub cluster: Mutex<Arc<ClusterState>>,
    leaders: Mutex<Vec<Option<NodeId>>>,
    pub now_ms: AtomicU64,
    /// The monotonic clock also runs by itself, so that caches expire.
    started: Instant,
    /// Whether every node has all records at hand and may answer at once.
    pub records_are_at_hand: AtomicBool,
    /// Whether replicas that do not lead are young enough to be read from.
    pub replicas_are_young: AtomicBool,
    /// The next calls fail with these.
    pub failures: Mutex<VecDeque<RequestError>>,
    pub serving: Mutex<Result<(), String>>,
    pub space_is_short: AtomicBool,
    pub calls: Mutex<Vec<Call>>,
    /// Calls of these partitions wait for a permit.
    pub gates: Mutex<BTreeMap<PartitionId, Arc<Semaphore>>>,
    /// How many calls have begun.
    pub begun: watch::Sender<usize>,
}

#[derive(Clone)]
pub struct Node {
    id: NodeId,
    store: Arc<Store>,
}

impl Store {
    /// Three nodes; partition `p` is led by node `p % 3 + 1`.
    pub fn new() -> Arc<Store> {
        let members = (1..=3).map(|id| GenesisMember {
            name: format!("node-{id}"),
            node_id: NodeId(id),
            peer_address: format!("node-{id}.example:6383"),
            client_address: format!("node-{id}.example:6384"),
            zone: String::new(),
        });
        let genesis = Genesis {
            cluster_id: ClusterId(7),
            partitions: PARTITIONS,
            replication_factor: 3,
            members: members.collect(),
        };
        let mut cluster = genesis.begin().expect("the genesis is valid");
        cluster.formed = true;
        cluster.feature_level = FeatureLevel::NEWEST;
        let leader = |p: u16| Some(NodeId(u64::from(p) % 3 + 1));
        Arc::new(Store {
            engine: MemoryEngine::new(),
            records: Mutex::default(),
            cluster: Mutex::new(Arc::new(cluster)),
            leaders: Mutex::new((0..PARTITIONS).map(leader).collect()),
            now_ms: AtomicU64::new(1_700_000_000_000),
            started: Instant::now(),
            records_are_at_hand: AtomicBool::default(),
            replicas_are_young: AtomicBool::new(true),
            failures: Mutex::default(),
            serving: Mutex::new(Ok(())),
            space_is_short: AtomicBool::default(),
            calls: Mutex::default(),
            gates: Mutex::default(),
            begun: watch::Sender::new(0),
        })
    }

    pub fn node(self: &Arc<Self>, id: u64) -> Node {
        Node { id: NodeId(id), store: self.clone() }
    }

    pub fn lead(&self, partition: PartitionId, node: Option<u64>) {
        self.leaders.lock().unwrap()[usize::from(partition.0)] = node.map(NodeId);
    }

    pub fn fail_next(&self, error: RequestError) {
        self.failures.lock().unwrap().push_back(error);
    }

    /// Holds back the calls of a partition; each permit lets one through.
    pub fn close_gate(&self, partition: PartitionId) -> Arc<Semaphore> {
        let gate = Arc::new(Semaphore::new(0));
        self.gates.lock().unwrap().insert(partition, gate.clone());
        gate
    }

    fn now(&self) -> Timestamp {
        Timestamp(self.now_ms.load(Ordering::SeqCst))
    }

    async fn enter(&self, partition: PartitionId, call: Call) -> Result<(), RequestError> {
        self.calls.lock().unwrap().push(call);
        self.begun.send_modify(|begun| *begun += 1);
        let gate = self.gates.lock().unwrap().get(&partition).cloned();
        if let Some(gate) = gate {
            gate.acquire().await.expect("gates stay").forget();
        }
        match self.failures.lock().unwrap().pop_front() {
            Some(error) => Err(error),
            None => Ok(()),
        }
    }

    /// Waits for transactions, as a leader does.
    async fn wait_while(&self, partition: PartitionId, locks: impl Fn(&TransactionTable) -> bool) {
        let has_to_wait = || {
            self.records
                .lock()
                .unwrap()
                .get(&partition)
                .is_some_and(|state| locks(&state.transactions))
        };
        while has_to_wait() {
            tokio::task::yield_now().await;
        }
    }

    fn apply(&self, partition: PartitionId, writes: Vec<Write>) -> Vec<Reply> {
        let mut records = self.records.lock().unwrap();
        let state = records.entry(partition).or_insert_with(PartitionState::initial);
        let entry = Committed {
            index: state.applied.next(),
            term: Term(1),
            content: Content::Command(Command { stamp: self.now(), writes }),
        };
        let mut batch = WriteBatch::default();
        let mut replies =
            apply_partition(&self.engine, partition, state, [entry], &mut batch).expect("memory");
        self.engine.write(batch).expect("memory");
        replies.pop().expect("one entry has one list of replies")
    }

    fn answer(&self, partition: PartitionId, reads: &[Read]) -> Vec<Reply> {
        loop {
            self.apply(partition, Vec::new());
            let state = self.records.lock().unwrap()[&partition].clone();
            match read_all(&self.engine, partition, &state, self.now(), reads).expect("memory") {
                ReadOutcome::Reply(replies) => return replies,
                ReadOutcome::ExpireFirst => {
                    self.apply(partition, vec![Write::ExpireDue { limit: 100 }]);
                }
            }
        }
    }
}

impl Clock for Store {
    fn now(&self) -> Timestamp {
        Store::now(self)
    }

    fn monotonic_us(&self) -> u64 {
        Store::now(self).0 * 1_000 + self.started.elapsed().as_micros() as u64
    }

    fn sleep(&self, duration: Duration) -> Sleep {
        Box::pin(tokio::time::sleep(duration))
    }
}

impl Node {
    fn check_leads(&self, partition: PartitionId) -> Result<(), RequestError> {
        let leader = self.store.leaders.lock().unwrap()[usize::from(partition.0)];
        if leader == Some(self.id) { Ok(()) } else { Err(RequestError::NotLeader { leader }) }
    }
}

impl Requests for Node {
    async fn run(
        &self,
        partition: PartitionId,
        operations: Operations,
        route: Route,
    ) -> BatchResult {
        let young = self.store.replicas_are_young.load(Ordering::SeqCst);
        if let Operations::Reads(reads) = &operations
            && route.stale_reads
            && young
            && self.check_leads(partition).is_err()
        {
            let call = Call::ReplicaReads(partition, reads.clone());
            self.store.calls.lock().unwrap().push(call);
            return Ok(self.store.answer(partition, reads));
        }
        if !route.forward {
            self.check_leads(partition)?;
        }
        match operations {
            Operations::Writes(writes) => {
                self.store.enter(partition, Call::Writes(partition, writes.clone())).await?;
                if !matches!(writes.first(), Some(Write::Transaction { .. })) {
                    self.store.wait_while(partition, TransactionTable::has_locks).await;
                }
                Ok(self.store.apply(partition, writes))
            }
            Operations::Reads(reads) => {
                self.store.enter(partition, Call::Reads(partition, reads.clone())).await?;
                self.store
                    .wait_while(partition, |table| is_locked(table, &reads, LogIndex(u64::MAX)))
                    .await;
                Ok(self.store.answer(partition, &reads))
            }
        }
    }

    fn read_now(&self, partition: PartitionId, read: &Read) -> Option<Reply> {
        let at_hand = self.store.records_are_at_hand.load(Ordering::SeqCst);
        at_hand.then(|| self.store.answer(partition, std::slice::from_ref(read)).remove(0))
    }

    fn topology(&self) -> Arc<Topology> {
        Arc::new(Topology {
            groups: Vec::from_iter((0..PARTITIONS).map(|it| PartitionId(it).first_group())),
            node: self.id,
            cluster: Some(self.store.cluster.lock().unwrap().clone()),
            leaders: self.store.leaders.lock().unwrap().clone(),
            serving: self.store.serving.lock().unwrap().clone(),
            space_is_short: self.store.space_is_short.load(Ordering::Relaxed),
        })
    }
}

/// A RESP port that ends with the test.
pub struct Port {
    pub address: SocketAddr,
    pub stats: Arc<Stats>,
    pub shutdown: CancellationToken,
    pub serving: tokio::task::JoinHandle<std::io::Result<()>>,
    _stop: DropGuard,
}

/// Options that a test may change before it opens a port.
pub fn options(store: &Arc<Store>, mode: Mode) -> RespOptions {
    RespOptions {
        mode,
        server_name: "flin",
        auth: Auth::standalone(None),
        limits: Limits::default(),
        connections_max: 100,
        stall: Duration::from_secs(30),
        memory: ClientMemory::new(256 << 20),
        settings: Arc::new(vec![("max_request_bytes".into(), "32MiB".into())]),
        clock: store.clone(),
        broker: Arc::default(),
        stats: Arc::new(Stats::default()),
        raft_metrics: RaftMetrics::unregistered(),
    }
}

pub fn password(text: &str) -> Arc<Auth> {
    Auth::standalone(Some(Secret::new(text.into())))
}

pub async fn open(node: Node, options: RespOptions) -> Port {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (stats, shutdown) = (options.stats.clone(), CancellationToken::new());
    let services = Services::new(Dependencies {
        clock: options.clock.clone(),
        messages: options.broker.clone(),
        memory: options.memory.clone(),
        metrics: TransactionMetrics::default(),
        transactions: Transactions::start(node.clone(), options.clock.clone()),
    });
    let serving = tokio::spawn(serve(listener, node, services, options, shutdown.clone()));
    Port { address, stats, serving, _stop: shutdown.clone().drop_guard(), shutdown }
}

/// Port 6380 of the first node.
pub async fn proxy() -> (Arc<Store>, Port) {
    let store = Store::new();
    let port = open(store.node(1), options(&store, Mode::Proxy)).await;
    (store, port)
}

/// The same, which disconnects stalled clients, and the memory that it reserves for them.
pub async fn proxy_with_stall_timeout() -> (Port, Arc<ClientMemory>) {
    let store = Store::new();
    let options = RespOptions { stall: Duration::from_millis(50), ..options(&store, Mode::Proxy) };
    let memory = options.memory.clone();
    (open(store.node(1), options).await, memory)
}

/// Port 6384 of all three nodes, advertised where they really listen.
pub async fn cluster_ports() -> (Arc<Store>, Vec<Port>) {
    let store = Store::new();
    let mut ports = Vec::new();
    for id in 1..=3 {
        let port = open(store.node(id), options(&store, Mode::Redirect)).await;
        let mut cluster = store.cluster.lock().unwrap();
        let member = Arc::make_mut(&mut cluster).members.get_mut(&NodeId(id)).unwrap();
        member.client_address = port.address.to_string();
        drop(cluster);
        ports.push(port);
    }
    (store, ports)
}
