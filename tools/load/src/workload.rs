//! The workload of one thread: chooses the next requests for all of its connections, and records the responses.

use std::time::{Duration, Instant};

use flin_resp::Value;
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

use crate::key_chooser::KeyChooser;
use crate::measurements::{Measurements, add_error};
use crate::pipeline::{Operation, Pipeline, Request};
use crate::plan::Plan;
use crate::reply::Reply;
use crate::request::{Encoder, encode};
use crate::topology::Topology;
use crate::versions::KeyVersions;

/// How many keys are tried to find one that the server leads and that has no write in flight.
const KEY_ATTEMPTS: usize = 10_000;

/// The position of a worker thread among all of them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Thread {
    pub(crate) index: usize,
    pub(crate) count: usize,
}

/// A phase of a run, for one thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Write every key once.
    Fill,
    /// Run the planned workload for this time.
    Time(Duration),
    /// Run this many requests of the planned workload.
    Requests(u64),
}

pub(crate) struct Workload<'a> {
    pub(crate) plan: &'a Plan,
    pub(crate) topology: Topology,
    /// Whether a node has responded with MOVED, or a connection broke, since the topology was requested.
    pub(crate) topology_is_stale: bool,
    pub(crate) measurements: Measurements,
    /// Requests of all connections without a response.
    pub(crate) in_flight: usize,
    /// When the last request was sent.
    pub(crate) sent_ns: u64,
    /// When the last response arrived.
    pub(crate) answered_ns: u64,
    thread: Thread,
    versions: Option<&'a KeyVersions>,
    encoder: Encoder,
    /// One per server in a cluster, otherwise one for all.
    keys: Vec<KeyChooser>,
    rng: SmallRng,
    clock: Instant,
    phase: Phase,
    /// When the phase ends; `u64::MAX` if it ends with its last request.
    end_ns: u64,
    /// The number of requests that are left.
    left: u64,
}

impl<'a> Workload<'a> {
    pub(crate) fn new(
        plan: &'a Plan,
        thread: Thread,
        topology: Topology,
        versions: Option<&'a KeyVersions>,
    ) -> Workload<'a> {
        let seed = rand::random();
        Workload {
            plan,
            topology,
            topology_is_stale: false,
            measurements: Measurements::default(),
            in_flight: 0,
            sent_ns: 0,
            answered_ns: 0,
            thread,
            versions,
            encoder: Encoder::new(&plan.prefix, plan.value_bytes, seed),
            keys: Vec::new(),
            rng: SmallRng::seed_from_u64(seed),
            clock: Instant::now(),
            phase: Phase::Requests(0),
            end_ns: 0,
            left: 0,
        }
    }

    /// Nanoseconds since the workload was created.
    pub(crate) fn now_ns(&self) -> u64 {
        self.clock.elapsed().as_nanos() as u64
    }

    /// Starts a phase and returns the current time.
    pub(crate) fn begin(&mut self, phase: Phase) -> u64 {
        let now_ns = self.now_ns();
        (self.end_ns, self.left) = match phase {
            Phase::Fill => (u64::MAX, u64::MAX),
            Phase::Time(time) => (now_ns + time.as_nanos() as u64, u64::MAX),
            Phase::Requests(count) => (u64::MAX, count),
        };
        (self.phase, self.sent_ns, self.answered_ns) = (phase, now_ns, now_ns);
        self.measurements = Measurements::default();
        self.keys.clear();
        now_ns
    }

    /// Whether connections to `servers` have no more requests to send in this phase.
    pub(crate) fn is_sent(&self, mut servers: impl Iterator<Item = usize>) -> bool {
        let filled = |server| {
            self.keys.get(self.chooser_index(server)).is_some_and(KeyChooser::is_exhausted)
        };
        self.left == 0
            || self.now_ns() >= self.end_ns
            || (self.phase == Phase::Fill && servers.all(filled))
    }

    /// Whether the phase ends at a certain time.
    pub(crate) fn is_timed(&self) -> bool {
        self.end_ns != u64::MAX
    }

    /// Appends to `out` all requests that are due on a connection to `server`.
    pub(crate) fn send(
        &mut self,
        pipeline: &mut Pipeline,
        server: usize,
        now_ns: u64,
        out: &mut Vec<u8>,
    ) {
        while self.left > 0
            && now_ns < self.end_ns
            && let Some(start_ns) = pipeline.due(now_ns)
            && let Some(operation) = self.next(server, out)
        {
            pipeline.begin(Request { start_ns, sent_ns: now_ns, operation });
            self.in_flight += 1;
            self.left -= 1;
            self.sent_ns = now_ns;
        }
    }

    /// Appends to `out` a request for the topology.
    pub(crate) fn request_topology(
        &mut self,
        pipeline: &mut Pipeline,
        now_ns: u64,
        out: &mut Vec<u8>,
    ) {
        encode(&["CLUSTER", "SLOTS"], out);
        pipeline.begin_unmeasured(Request {
            start_ns: now_ns,
            sent_ns: now_ns,
            operation: Operation::ClusterSlots,
        });
        self.in_flight += 1;
        self.topology_is_stale = false;
    }

    /// Records the response of `server` to a request.
    pub(crate) fn complete(
        &mut self,
        request: Request,
        reply: Reply<'_>,
        server: usize,
        now_ns: u64,
    ) {
        self.in_flight -= 1;
        let (latency_ns, in_time) = (now_ns - request.start_ns, now_ns <= self.end_ns);
        match (request.operation, reply) {
            (Operation::ClusterSlots, Reply::Other(answer)) => {
                // If the response is invalid, the topology is requested again.
                self.topology_is_stale = self.topology.learn(&answer, server).is_err();
            }
            (Operation::ClusterSlots, _) => self.topology_is_stale = true,
            (operation, Reply::Other(Value::Error(text))) => {
                let kind = text.split(' ').next().unwrap_or_default();
                self.topology_is_stale |= kind == "MOVED";
                self.fail(operation, kind, || text.to_string());
            }
            (operation, Reply::Other(value)) => {
                self.fail(operation, "strange", || format!("{value:?}"))
            }
            (Operation::Write(key, version), _) => {
                self.measurements.writes.record(latency_ns, in_time);
                if let Some(versions) = self.versions {
                    versions.acknowledge(key, version);
                }
            }
            (Operation::Read(key, min_version), reply) => {
                self.measurements.reads.record(latency_ns, in_time);
                let value = if let Reply::Found(value) = reply { Some(value) } else { None };
                self.measurements.misses += u64::from(value.is_none());
                self.verify(key, min_version, value);
            }
        }
        self.answered_ns = now_ns;
    }

    /// Records that a request will get no response.
    pub(crate) fn fail_request(&mut self, request: Request, kind: &str, text: &str) {
        self.in_flight -= 1;
        match request.operation {
            Operation::ClusterSlots => self.topology_is_stale = true,
            operation => self.fail(operation, kind, || text.to_owned()),
        }
    }

    /// Records the requests that were due on a connection before the end and never sent, with the time that
    /// they had waited.
    pub(crate) fn record_unsent(&mut self, pipeline: &Pipeline) {
        for start_ns in pipeline.unsent(self.end_ns) {
            let stats = if self.choose_read() {
                &mut self.measurements.reads
            } else {
                &mut self.measurements.writes
            };
            stats.latency_ns.saturating_record(self.end_ns - start_ns);
            self.measurements.late += 1;
        }
    }

    fn fail(&mut self, operation: Operation, kind: &str, text: impl FnOnce() -> String) {
        if let (Operation::Write(key, version), Some(versions)) = (operation, self.versions) {
            versions.abandon(key, version);
        }
        add_error(&mut self.measurements.errors, kind, 1, text);
    }

    fn verify(&mut self, key: u64, min_version: u32, value: Option<&[u8]>) {
        let Some(versions) = self.versions else { return };
        if let Err(anomaly) = versions.check(key, min_version, value) {
            let name = String::from_utf8_lossy(self.encoder.name(key)).into_owned();
            add_error(&mut self.measurements.wrong, anomaly.kind(), 1, || {
                format!("{name}: {anomaly}")
            });
        }
    }

    /// Appends the next request for `server`; `None` if there is none now.
    fn next(&mut self, server: usize, out: &mut Vec<u8>) -> Option<Operation> {
        let reads = self.phase != Phase::Fill && self.choose_read();
        for _ in 0..KEY_ATTEMPTS {
            let key = self.choose_key(server)?;
            if !self.topology.leads(server, self.encoder.name(key)) {
                continue;
            }
            if reads {
                self.encoder.get(out);
                return Some(Operation::Read(
                    key,
                    self.versions.map_or(0, |versions| versions.min_version(key)),
                ));
            }
            let Some(versions) = self.versions else {
                self.encoder.set(out, |_| {});
                return Some(Operation::Write(key, 0));
            };
            if let Some(version) = versions.begin(key) {
                self.encoder.set(out, |value| versions.stamp(key, version, value));
                return Some(Operation::Write(key, version));
            }
        }
        None
    }

    fn choose_read(&mut self) -> bool {
        match self.plan.reads_percent {
            0 => false,
            percent => self.rng.random_range(0..100) < percent,
        }
    }

    fn choose_key(&mut self, server: usize) -> Option<u64> {
        let (plan, Thread { index, count }) = (self.plan, self.thread);
        let chooser = self.chooser_index(server);
        while self.keys.len() <= chooser {
            self.keys.push(match self.phase {
                Phase::Fill => KeyChooser::each_once(plan.keys, index, count),
                _ => KeyChooser::new(plan.distribution, plan.keys, index, count, self.rng.random()),
            });
        }
        self.keys[chooser].next()
    }

    fn chooser_index(&self, server: usize) -> usize {
        if self.topology.is_cluster() { server } else { 0 }
    }
}
