//! Tracks the clients connected to a port, for CLIENT LIST and CLIENT KILL.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use flin_commands::Command;
use flin_storage::ids::NodeId;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::session::is_unordered;
use super::tracking::invalidations::Invalidations;
use crate::api::auth::{DEFAULT_USER, Login};
use crate::api::pubsub::inbox::Inbox;

/// Returns the id for a node's connection with the given number. Ids are unique across nodes, so a
/// client behind a load balancer cannot address the wrong connection by mistake.
pub(super) fn connection_id(node: NodeId, number: u64) -> u64 {
    node.0.saturating_sub(1) % 1_000 * 1_000_000_000_000 + number
}

/// The connection state that is visible to other connections.
pub(super) struct ConnectionInfo {
    pub(super) id: u64,
    pub(super) peer: SocketAddr,
    pub(super) local: SocketAddr,
    pub(super) opened: Instant,
    /// Milliseconds from `opened` to the last request.
    pub(super) last_request_ms: AtomicU64,
    /// The last command's index in the command table, or [`usize::MAX`] before the first command.
    pub(super) last_command: AtomicUsize,
    /// The RESP version, 2 or 3.
    pub(super) protocol: AtomicU64,
    pub(super) commands: Total,
    pub(super) input_bytes: Total,
    pub(super) output_bytes: Total,
    /// The size of the output that waits for the client to read.
    pub(super) unsent_bytes: AtomicUsize,
    labels: Mutex<Labels>,
    pub(super) blocking: watch::Sender<Blocking>,
    pub(super) invalidations: Invalidations,
    /// Closes the connection once its replies are sent.
    pub(super) close: CancellationToken,
}

/// A counter that only its connection's task changes, so that it needs no atomic addition.
#[derive(Default)]
pub(super) struct Total(AtomicU64);

impl Total {
    pub(super) fn add(&self, amount: u64) {
        self.0.store(self.get() + amount, Relaxed);
    }

    fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// Whether a connection is in a blocking command and, after CLIENT UNBLOCK, how the command was
/// ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Blocking {
    No,
    Waiting,
    TimedOut,
    Failed,
}

/// The connection attributes that are set by the client's own commands.
#[derive(Clone, Default)]
pub(super) struct Labels {
    pub(super) login: Option<Login>,
    pub(super) name: String,
    pub(super) library: String,
    pub(super) library_version: String,
    /// The number of subscribed channels, patterns and shard channels.
    pub(super) subscriptions: [usize; 3],
    pub(super) is_monitor: bool,
    /// The messages that wait for a subscriber and for a monitor.
    pub(super) inboxes: [Option<Weak<Inbox>>; 2],
    pub(super) database: u8,
    /// The number of requests queued since MULTI.
    pub(super) queued: Option<usize>,
    /// The choice made with CLIENT UNORDERED, if any.
    pub(super) unordered: Option<bool>,
}

impl Labels {
    pub(super) fn user(&self) -> &str {
        self.login.as_ref().map_or(DEFAULT_USER, Login::name)
    }
}

/// The connections of a port.
#[derive(Default)]
pub(super) struct Connections {
    cards: Mutex<BTreeMap<u64, Arc<ConnectionInfo>>>,
}

impl Connections {
    pub(super) fn insert(&self, info: Arc<ConnectionInfo>) {
        self.lock().insert(info.id, info);
    }

    pub(super) fn remove(&self, id: u64) {
        if let Some(info) = self.lock().remove(&id) {
            info.close.cancel();
        }
    }

    pub(super) fn get(&self, id: u64) -> Option<Arc<ConnectionInfo>> {
        self.lock().get(&id).cloned()
    }

    /// Returns all connections, oldest first.
    pub(super) fn cards(&self) -> Vec<Arc<ConnectionInfo>> {
        self.lock().values().cloned().collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<ConnectionInfo>>> {
        self.cards.lock().expect("no thread panics while it holds the connections")
    }
}

impl ConnectionInfo {
    pub(super) fn new(
        id: u64,
        peer: SocketAddr,
        local: SocketAddr,
        close: CancellationToken,
    ) -> ConnectionInfo {
        ConnectionInfo {
            id,
            peer,
            local,
            opened: Instant::now(),
            last_request_ms: AtomicU64::new(0),
            last_command: AtomicUsize::new(usize::MAX),
            protocol: AtomicU64::new(2),
            commands: Total::default(),
            input_bytes: Total::default(),
            output_bytes: Total::default(),
            unsent_bytes: AtomicUsize::new(0),
            labels: Mutex::new(Labels::default()),
            blocking: watch::Sender::new(Blocking::No),
            invalidations: Invalidations::default(),
            close,
        }
    }

    /// Locks the labels for reading or writing. The guard must only be held briefly.
    pub(super) fn labels(&self) -> MutexGuard<'_, Labels> {
        self.labels.lock().expect("no thread panics while it holds a connection's labels")
    }

    /// Records the time at which requests were received.
    pub(super) fn received(&self, now: Instant) {
        self.last_request_ms.store((now - self.opened).as_millis() as u64, Relaxed);
    }

    /// Records a request. `command` is the command's index in the command table.
    pub(super) fn requested(&self, command: Option<usize>) {
        self.last_command.store(command.unwrap_or(usize::MAX), Relaxed);
    }

    /// Formats the connection's line for CLIENT LIST and CLIENT INFO, without a line break.
    pub(super) fn line(&self) -> String {
        let labels = self.labels().clone();
        let age_ms = self.opened.elapsed().as_millis() as u64;
        let idle_ms = age_ms.saturating_sub(self.last_request_ms.load(Relaxed));
        let command = Command::all()
            .get(self.last_command.load(Relaxed))
            .map_or("NULL", |command| command.name);
        let Labels { subscriptions: [sub, psub, ssub], database, queued, .. } = labels;
        let multi = queued.map_or(-1, |queued| queued as i64);
        let unordered = u8::from(is_unordered(labels.unordered, labels.login.as_ref()));
        let flags = match *self.blocking.borrow() {
            Blocking::Waiting => 'b',
            _ if labels.is_monitor => 'O',
            _ if queued.is_some() => 'x',
            _ if sub + psub + ssub > 0 => 'P',
            _ => 'N',
        };

        let inboxes = labels.inboxes.iter().flatten().filter_map(Weak::upgrade);
        let omem =
            self.unsent_bytes.load(Relaxed) + inboxes.map(|inbox| inbox.bytes()).sum::<usize>();

        format!(
            "id={} addr={} laddr={} name={} age={} idle={} flags={flags} db={database} \
             sub={sub} psub={psub} ssub={ssub} multi={multi} omem={omem} cmd={command} user={} \
             lib-name={} lib-ver={} resp={} unordered={unordered} tot-net-in={} \
             tot-net-out={} tot-cmds={}",
            self.id,
            self.peer,
            self.local,
            labels.name,
            age_ms / 1000,
            idle_ms / 1000,
            labels.user(),
            labels.library,
            labels.library_version,
            self.protocol.load(Relaxed),
            self.input_bytes.get(),
            self.output_bytes.get(),
            self.commands.get(),
        )
    }
}
