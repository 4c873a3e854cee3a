//! A generator thread, which drives all of its connections from one event loop.

use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use mio::{Events, Poll, Token};
use rustix::time::ClockId;

use crate::connection::Connection;
use crate::error::LoadError;
use crate::measurements::{Outcome, cpu_seconds};
use crate::pipeline::Pipeline;
use crate::plan::{End, Stage};
use crate::schedule::Schedule;
use crate::timer::Timer;
use crate::topology::assign;
use crate::workload::Workload;

/// The maximum number of events per poll.
const EVENTS_PER_POLL_MAX: usize = 256;
/// The timer's token. Connections use tokens starting at 0.
const TIMER: Token = Token(usize::MAX - 1);
/// How often connections are checked for timeouts, reconnects and topology changes.
const MAINTENANCE_INTERVAL: Duration = Duration::from_millis(100);
/// The timeout for establishing all connections.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// A stage's counts of responses, slow responses and errors, summed across all threads.
pub(crate) type StageProgress = [AtomicU64; 3];

pub(crate) struct Worker<'a> {
    poll: Poll,
    events: Events,
    timer: Timer,
    connections: Vec<Connection>,
    workload: Workload<'a>,
    progress: &'a StageProgress,
    /// The counts that this worker has already added to `progress` in the current stage.
    published: [u64; 3],
    maintain_ns: u64,
    /// The intended start times for the requests on all of this thread's connections.
    schedule: Option<Schedule>,
}

impl<'a> Worker<'a> {
    /// Creates the thread's share of the connections, without opening them.
    ///
    /// # Errors
    /// Fails if a system call fails.
    pub(crate) fn new(workload: Workload<'a>, progress: &'a StageProgress) -> io::Result<Self> {
        let poll = Poll::new()?;
        let timer = Timer::new(poll.registry(), TIMER)?;

        // Each thread starts at a different server, so that all servers are used even if each
        // thread has few connections.
        let plan = workload.plan;
        let thread = workload.thread;
        let leaders = workload.topology.leaders();
        let count = (thread..plan.connections).step_by(plan.threads).count();
        let connections = (0..count).map(|at| {
            let server = leaders[(thread + at) % leaders.len()];
            Connection::new(Token(at), server, Pipeline::new(plan.pipeline, None))
        });

        Ok(Worker {
            poll,
            events: Events::with_capacity(EVENTS_PER_POLL_MAX),
            timer,
            connections: connections.collect(),
            workload,
            progress,
            published: [0; 3],
            maintain_ns: 0,
            schedule: None,
        })
    }

    /// Opens all connections.
    ///
    /// # Errors
    /// Returns [`LoadError::TooFew`] if some connections are not ready in time.
    pub(crate) fn connect(&mut self) -> Result<(), LoadError> {
        for connection in &mut self.connections {
            connection.open(self.poll.registry(), &mut self.workload);
        }

        let deadline_ns = CONNECT_TIMEOUT.as_nanos() as u64;
        while self.connections.iter().any(|connection| !connection.is_ready()) {
            if self.workload.now_ns() > deadline_ns {
                let made =
                    self.connections.iter().filter(|connection| connection.is_ready()).count();
                let errors = std::mem::take(&mut self.workload.measurements.errors);
                return Err(LoadError::TooFew { made, expected: self.connections.len(), errors });
            }
            self.poll_once();
        }
        Ok(())
    }

    /// Runs one stage until all of its requests have responses.
    pub(crate) fn run(&mut self, stage: Stage) -> Outcome {
        let cpu_before = cpu_seconds(ClockId::ThreadCPUTime);
        let begin_ns = self.begin(stage);
        while !self.is_over() {
            self.poll_once();
        }
        self.publish_progress();

        let seconds = match self.workload.plan.end_of(stage) {
            End::After(time) => {
                for connection in &mut self.connections {
                    self.workload.record_unsent(&mut connection.pipeline);
                }
                time.as_secs_f64()
            }
            End::Requests(_) => (self.workload.answered_ns - begin_ns) as f64 / 1e9,
        };

        let measurements = std::mem::take(&mut self.workload.measurements);
        let cpu_seconds = cpu_seconds(ClockId::ThreadCPUTime) - cpu_before;
        Outcome { measurements, seconds, answered_before: 0, cpu_seconds }
    }

    fn begin(&mut self, stage: Stage) -> u64 {
        let begin_ns = self.workload.begin(stage);
        self.published = [0; 3];

        let plan = self.workload.plan;
        let connections = self.connections.len();
        let share = connections as f64 / plan.connections as f64;
        let rate = plan.rate.filter(|_| stage != Stage::Fill).map(|rate| f64::from(rate) * share);
        self.schedule = rate.map(|rate| Schedule::new(begin_ns, rate));

        for (at, connection) in self.connections.iter_mut().enumerate() {
            let schedule = self.schedule.map(|schedule| schedule.of(at, connections));
            connection.pipeline = Pipeline::new(plan.pipeline, schedule);
            connection.send(&mut self.workload);
        }
        begin_ns
    }

    fn is_over(&self) -> bool {
        if self.workload.in_flight > 0 {
            return false;
        }
        // A stage that ends after a number of requests must also end if no more requests can be
        // sent.
        let idle_max_ns = self.workload.plan.timeout.as_nanos() as u64
            + self.schedule.map_or(0, |schedule| schedule.interval_ns());
        let idle_ns = self.workload.now_ns().saturating_sub(self.workload.sent_ns);
        let is_stuck = !self.workload.is_timed() && idle_ns > idle_max_ns;
        is_stuck
            || self
                .workload
                .is_done_sending(self.connections.iter().map(|connection| connection.server))
    }

    /// Waits for the next events and handles them.
    fn poll_once(&mut self) {
        let now_ns = self.workload.now_ns();
        let mut wait_ns = self.maintain_ns.saturating_sub(now_ns);
        if let Some(schedule) = &self.schedule {
            let due_ns = schedule.next_ns().saturating_sub(now_ns);
            if due_ns < wait_ns {
                wait_ns = due_ns;
                let set = self.timer.set(Duration::from_nanos(wait_ns));
                set.expect("a timer of this process can be set");
            }
        }

        match self.poll.poll(&mut self.events, Some(Duration::from_nanos(wait_ns))) {
            Err(error) if error.kind() == ErrorKind::Interrupted => return,
            polled => polled.expect("sockets of this process can be polled"),
        }
        for event in &self.events {
            if let Some(connection) = self.connections.get_mut(event.token().0) {
                connection.serve(event.is_read_closed(), &mut self.workload);
            }
        }

        self.send_due();
        if self.workload.now_ns() >= self.maintain_ns {
            self.maintain();
        }
    }

    /// Sends on each connection whose next request is due.
    fn send_due(&mut self) {
        let Some(schedule) = &mut self.schedule else { return };
        let now_ns = self.workload.now_ns();
        let connections = self.connections.len();
        while schedule.next_ns() <= now_ns {
            self.connections[schedule.next_connection(connections)].send(&mut self.workload);
            schedule.advance();
        }
    }

    fn maintain(&mut self) {
        self.maintain_ns = self.workload.now_ns() + MAINTENANCE_INTERVAL.as_nanos() as u64;
        if self.workload.topology.is_cluster() {
            let leaders = self.workload.topology.leaders();
            if !leaders.is_empty() {
                let current: Vec<_> =
                    self.connections.iter().map(|connection| connection.target).collect();
                let targets = assign(&current, &leaders);
                for (connection, target) in self.connections.iter_mut().zip(targets) {
                    connection.target = target;
                }
            }
            if self.workload.topology_is_stale
                && let Some(connection) =
                    self.connections.iter_mut().find(|connection| connection.is_ready())
            {
                connection.request_topology(&mut self.workload);
            }
        }

        for connection in &mut self.connections {
            connection.maintain(self.poll.registry(), &mut self.workload);
        }
        self.publish_progress();
    }

    fn publish_progress(&mut self) {
        let measurements = &self.workload.measurements;
        let failed = measurements.errors.values().map(|failed| failed.count).sum();
        let reads = &measurements.reads;
        let writes = &measurements.writes;
        let current = [reads.answered + writes.answered, reads.slow + writes.slow, failed];
        for ((counter, current), published) in self.progress.iter().zip(current).zip(self.published)
        {
            counter.fetch_add(current - published, Relaxed);
        }
        self.published = current;
    }
}
