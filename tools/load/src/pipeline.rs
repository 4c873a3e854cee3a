//! The pipeline of one connection: when it may send, and which request the next response belongs
//! to.

use std::collections::VecDeque;

use crate::schedule::Schedule;

/// A request in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    /// The intended start, from which the latency counts.
    pub(crate) start_ns: u64,
    /// When it was sent.
    pub(crate) sent_ns: u64,
    pub(crate) operation: Operation,
}

/// What a request does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    /// Reads a key. The response must not be older than this version.
    Read(u64, u32),
    /// Writes a version of a key.
    Write(u64, u32),
    /// Requests the topology from this server, which is not part of the measured workload.
    ClusterSlots(usize),
}

/// The requests of one connection. All times are nanoseconds of one clock.
#[derive(Debug)]
pub(crate) struct Pipeline {
    pacing: Pacing,
    depth: usize,
    in_flight: VecDeque<Request>,
}

#[derive(Debug)]
enum Pacing {
    /// Closed loop: a full pipeline is sent once all responses have arrived. The number is what is
    /// left of this one.
    ClosedLoop(usize),
    /// Open loop: requests are sent as scheduled, up to the depth of the pipeline.
    OpenLoop(Schedule),
}

impl Pipeline {
    /// An open loop with a schedule, a closed loop without.
    pub(crate) fn new(depth: usize, schedule: Option<Schedule>) -> Pipeline {
        let pacing = schedule.map_or(Pacing::ClosedLoop(depth), Pacing::OpenLoop);
        Pipeline { pacing, depth, in_flight: VecDeque::with_capacity(depth + 1) }
    }

    /// The intended start of the next request, if it may be sent at `now_ns`.
    pub(crate) fn due(&self, now_ns: u64) -> Option<u64> {
        match &self.pacing {
            Pacing::ClosedLoop(left) => (*left > 0).then_some(now_ns),
            Pacing::OpenLoop(schedule) => {
                let start_ns = schedule.next_ns();
                (start_ns <= now_ns && self.in_flight.len() < self.depth).then_some(start_ns)
            }
        }
    }

    /// Records that a due request is sent.
    pub(crate) fn begin(&mut self, request: Request) {
        match &mut self.pacing {
            Pacing::ClosedLoop(left) => *left -= 1,
            Pacing::OpenLoop(schedule) => schedule.advance(),
        }
        self.in_flight.push_back(request);
    }

    /// Records that an unmeasured request is sent.
    pub(crate) fn begin_unmeasured(&mut self, request: Request) {
        self.in_flight.push_back(request);
    }

    /// Records a response, which belongs to the oldest request. Returns that request.
    pub(crate) fn end(&mut self) -> Option<Request> {
        let request = self.in_flight.pop_front();
        if let Pacing::ClosedLoop(left) = &mut self.pacing
            && self.in_flight.is_empty()
        {
            *left = self.depth;
        }
        request
    }

    /// Whether every request has a response.
    pub(crate) fn is_empty(&self) -> bool {
        self.in_flight.is_empty()
    }

    /// When the oldest request without a response was sent.
    pub(crate) fn oldest_sent_ns(&self) -> Option<u64> {
        self.in_flight.front().map(|request| request.sent_ns)
    }

    /// Skips the next request that was due before `end_ns`, and returns its intended start.
    pub(crate) fn skip_unsent(&mut self, end_ns: u64) -> Option<u64> {
        let Pacing::OpenLoop(schedule) = &mut self.pacing else { return None };
        let start_ns = schedule.next_ns();
        schedule.advance();
        (start_ns < end_ns).then_some(start_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::measurements::Measurements;

    const MS: u64 = 1_000_000;

    /// Simulates ten seconds against a server that responds after a millisecond, but stalls from
    /// the fifth to the sixth second.
    fn latencies(mut pipeline: Pipeline) -> Measurements {
        let mut measurements = Measurements::default();
        for now_ns in (0..10_000).map(|ms| ms * MS) {
            let stalled = (5_000 * MS..6_000 * MS).contains(&now_ns);
            while !stalled && pipeline.oldest_sent_ns().is_some_and(|sent_ns| sent_ns < now_ns) {
                let request = pipeline.end().unwrap();
                measurements.writes.record(now_ns - request.start_ns, true);
            }
            while let Some(start_ns) = pipeline.due(now_ns) {
                pipeline.begin(Request {
                    start_ns,
                    sent_ns: now_ns,
                    operation: Operation::Write(0, 0),
                });
            }
        }
        measurements
    }

    #[test]
    fn open_loop_shows_a_stall_in_the_percentiles() {
        let schedule = Schedule::new(0, 500.0);
        let latency = latencies(Pipeline::new(1, Some(schedule))).writes.latency_ns;
        // A tenth of the requests falls into the stall and waits for half a second on average, and
        // as many are delayed after it.
        assert!(latency.value_at_quantile(0.5) < 3 * MS);
        let p95 = latency.value_at_quantile(0.95) / MS;
        assert!((400..900).contains(&p95), "{p95} ms");
        assert!(latency.max() > 990 * MS);
    }

    #[test]
    fn closed_loop_counts_a_stall_as_one_slow_request() {
        let latency = latencies(Pipeline::new(1, None)).writes.latency_ns;
        assert!(latency.value_at_quantile(0.999) < 3 * MS);
        assert_eq!(latency.max() / (900 * MS), 1);
    }

    #[test]
    fn closed_loop_sends_a_full_pipeline_once_all_responses_have_arrived() {
        let mut pipeline = Pipeline::new(3, None);
        let request = Request { start_ns: 0, sent_ns: 0, operation: Operation::Read(0, 0) };
        for _ in 0..2 {
            for _ in 0..3 {
                assert_eq!(pipeline.due(7), Some(7));
                pipeline.begin(request);
            }
            assert_eq!(pipeline.due(8), None);
            assert!(pipeline.end().is_some() && pipeline.end().is_some());
            assert_eq!(pipeline.due(9), None);
            assert!(pipeline.end().is_some());
        }
        assert_eq!(pipeline.end(), None);
    }

    #[test]
    fn due_requests_that_were_never_sent_are_known() {
        let mut pipeline = Pipeline::new(1, Some(Schedule::new(0, 1e3)));
        pipeline.begin(Request { start_ns: 0, sent_ns: 0, operation: Operation::Read(0, 0) });
        assert_eq!(pipeline.due(5 * MS), None);
        let unsent: Vec<_> = std::iter::from_fn(|| pipeline.skip_unsent(4 * MS)).collect();
        assert_eq!(unsent, [MS, 2 * MS, 3 * MS]);
        assert_eq!(Pipeline::new(1, None).skip_unsent(MS), None);
    }
}
