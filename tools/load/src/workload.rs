//! One thread's workload, which generates the requests for all of the thread's connections and
//! records the responses.

use std::time::Instant;

use flin_resp::Value;
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

use crate::key_chooser::KeyChooser;
use crate::measurements::{Measurements, add_error};
use crate::pipeline::{Operation, Pipeline, Request};
use crate::plan::{End, Plan, Stage};
use crate::reply::Reply;
use crate::request::{Encoder, encode};
use crate::topology::Topology;
use crate::versions::KeyVersions;

/// The maximum number of attempts to find a key that the server leads and that has no write in
/// flight.
const KEY_ATTEMPTS: usize = 10_000;

pub(crate) struct Workload<'a> {
    pub(crate) plan: &'a Plan,
    pub(crate) topology: Topology,
    /// Whether a node has replied with `MOVED`, or a connection has broken, since the topology was
    /// last requested.
    pub(crate) topology_is_stale: bool,
    pub(crate) measurements: Measurements,
    /// The number of requests in flight across all connections.
    pub(crate) in_flight: usize,
    /// The time at which the last request was sent.
    pub(crate) sent_ns: u64,
    /// The time at which the last response arrived.
    pub(crate) answered_ns: u64,
    /// This thread's index among the plan's threads.
    pub(crate) thread: usize,
    versions: Option<&'a KeyVersions>,
    encoder: Encoder,
    /// The key choosers. There is one per server in cluster mode, and a single shared chooser
    /// otherwise.
    keys: Vec<KeyChooser>,
    rng: SmallRng,
    clock: Instant,
    stage: Stage,
    /// The time at which the stage ends, or `u64::MAX` if it ends after a number of requests.
    end_ns: u64,
    /// The number of requests left to send.
    left: u64,
}

impl<'a> Workload<'a> {
    pub(crate) fn new(
        plan: &'a Plan,
        thread: usize,
        topology: Topology,
        versions: Option<&'a KeyVersions>,
    ) -> Workload<'a> {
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
            encoder: Encoder::new(&plan.prefix, plan.value_bytes),
            keys: Vec::new(),
            rng: SmallRng::from_os_rng(),
            clock: Instant::now(),
            stage: Stage::Fill,
            end_ns: 0,
            left: 0,
        }
    }

    /// Returns the nanoseconds elapsed since the workload was created.
    pub(crate) fn now_ns(&self) -> u64 {
        self.clock.elapsed().as_nanos() as u64
    }

    /// Starts a stage and returns the current time.
    pub(crate) fn begin(&mut self, stage: Stage) -> u64 {
        let now_ns = self.now_ns();
        let thread = self.thread as u64;
        let threads = self.plan.threads as u64;
        (self.end_ns, self.left) = match self.plan.end_of(stage) {
            End::After(time) => (now_ns + time.as_nanos() as u64, u64::MAX),
            // The requests are divided among the threads round-robin.
            End::Requests(count) => (u64::MAX, count.saturating_sub(thread).div_ceil(threads)),
        };
        self.stage = stage;
        self.sent_ns = now_ns;
        self.answered_ns = now_ns;
        self.measurements = Measurements::default();
        self.keys.clear();
        now_ns
    }

    /// Returns whether the connections to `servers` have no more requests to send in this stage.
    pub(crate) fn is_done_sending(&self, mut servers: impl Iterator<Item = usize>) -> bool {
        let filled = |server| {
            self.keys.get(self.chooser_index(server)).is_some_and(KeyChooser::is_exhausted)
        };
        self.left == 0
            || self.now_ns() >= self.end_ns
            || (self.stage == Stage::Fill && servers.all(filled))
    }

    /// Returns whether the stage ends at a fixed time.
    pub(crate) fn is_timed(&self) -> bool {
        self.end_ns != u64::MAX
    }

    /// Appends all requests that are due on a connection to `server` to `out`.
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

    /// Appends a topology request for `server` to `out`, and returns the request.
    pub(crate) fn request_topology(&mut self, server: usize, out: &mut Vec<u8>) -> Request {
        let now_ns = self.now_ns();
        encode(&["CLUSTER", "SLOTS"], out);
        self.in_flight += 1;
        self.topology_is_stale = false;
        Request { start_ns: now_ns, sent_ns: now_ns, operation: Operation::ClusterSlots(server) }
    }

    /// Records the response to a request.
    pub(crate) fn complete(&mut self, request: Request, reply: Reply<'_>, now_ns: u64) {
        self.in_flight -= 1;
        let latency_ns = now_ns - request.start_ns;
        let in_time = now_ns <= self.end_ns;

        match (request.operation, reply) {
            (Operation::ClusterSlots(server), Reply::Other(answer)) => {
                // If the response is invalid, request the topology again.
                self.topology_is_stale = self.topology.update_from_slots(&answer, server).is_err();
            }
            (Operation::ClusterSlots(_), _) => self.topology_is_stale = true,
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

    /// Records that a request will never get a response.
    pub(crate) fn fail_request(&mut self, request: Request, kind: &str, text: &str) {
        self.in_flight -= 1;
        match request.operation {
            Operation::ClusterSlots(_) => self.topology_is_stale = true,
            operation => self.fail(operation, kind, || text.to_owned()),
        }
    }

    /// Records a connection's requests that were due before the end but were never sent, using the
    /// time that they had waited as their latency.
    pub(crate) fn record_unsent(&mut self, pipeline: &mut Pipeline) {
        while let Some(start_ns) = pipeline.skip_unsent(self.end_ns) {
            let is_read = self.choose_read();
            let Measurements { reads, writes, .. } = &mut self.measurements;
            let stats = if is_read { reads } else { writes };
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
            let name = String::from_utf8_lossy(self.encoder.name(key));
            let text = || format!("{name}: {anomaly}");
            add_error(&mut self.measurements.wrong, anomaly.into(), 1, text);
        }
    }

    /// Appends the next request for `server` to `out`, or returns `None` if no request is available
    /// right now.
    fn next(&mut self, server: usize, out: &mut Vec<u8>) -> Option<Operation> {
        let reads = self.stage != Stage::Fill && self.choose_read();
        for _ in 0..KEY_ATTEMPTS {
            let key = self.choose_key(server)?;
            if !self.topology.leads(server, self.encoder.name(key)) {
                continue;
            }

            if reads {
                self.encoder.get(out);
                let min_version = self.versions.map_or(0, |versions| versions.min_version(key));
                return Some(Operation::Read(key, min_version));
            }

            let Some(versions) = self.versions else {
                self.encoder.set(&mut self.rng, out, |_| {});
                return Some(Operation::Write(key, 0));
            };
            if let Some(version) = versions.begin(key) {
                self.encoder.set(&mut self.rng, out, |value| versions.stamp(key, version, value));
                return Some(Operation::Write(key, version));
            }
        }
        None
    }

    fn choose_read(&mut self) -> bool {
        self.plan.reads_percent > 0 && self.rng.random_range(0..100) < self.plan.reads_percent
    }

    fn choose_key(&mut self, server: usize) -> Option<u64> {
        let plan = self.plan;
        let chooser = self.chooser_index(server);
        while self.keys.len() <= chooser {
            let share = |first: u64| (first..plan.keys).step_by(plan.threads);
            let thread = self.thread as u64;
            self.keys.push(match self.stage {
                Stage::Fill => KeyChooser::EachOnce(share(thread)),
                // Each thread needs at least one key, even if there are fewer keys than threads.
                _ => KeyChooser::new(plan.distribution, plan.keys, share(thread % plan.keys)),
            });
        }
        self.keys[chooser].next(&mut self.rng)
    }

    fn chooser_index(&self, server: usize) -> usize {
        if self.topology.is_cluster() { server } else { 0 }
    }
}
