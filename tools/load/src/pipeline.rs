//! A connection's pipeline, which decides when requests may be sent and matches responses to
//! requests.

use std::collections::VecDeque;

use crate::schedule::Schedule;

/// A request in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    /// The intended start time, from which the latency is measured.
    pub(crate) start_ns: u64,
    /// The time at which the request was sent.
    pub(crate) sent_ns: u64,
    pub(crate) operation: Operation,
}

/// The operation that a request performs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    /// A read of a key, with the oldest version that the response may contain.
    Read(u64, u32),
    /// A write of a key, with the version being written.
    Write(u64, u32),
    /// A topology request to this server. It is not part of the measured workload.
    ClusterSlots(usize),
}

/// The in-flight requests of one connection. All times are in nanoseconds on the same clock.
#[derive(Debug)]
pub(crate) struct Pipeline {
    pacing: Pacing,
    depth: usize,
    in_flight: VecDeque<Request>,
}

#[derive(Debug)]
enum Pacing {
    /// A closed loop, which sends a full pipeline once all responses have arrived. Holds the number
    /// of requests left to send in the current pipeline.
    ClosedLoop(usize),
    /// An open loop, which sends requests on a schedule, up to the pipeline depth.
    OpenLoop(Schedule),
}

impl Pipeline {
    /// Creates an open-loop pipeline if there is a schedule, and a closed-loop pipeline otherwise.
    pub(crate) fn new(depth: usize, schedule: Option<Schedule>) -> Pipeline {
        let pacing = schedule.map_or(Pacing::ClosedLoop(depth), Pacing::OpenLoop);
        Pipeline { pacing, depth, in_flight: VecDeque::with_capacity(depth + 1) }
    }

    /// Returns the next request's intended start time, if the request may be sent at `now_ns`.
    pub(crate) fn due(&self, now_ns: u64) -> Option<u64> {
        match &self.pacing {
            Pacing::ClosedLoop(left) => (*left > 0).then_some(now_ns),
            Pacing::OpenLoop(schedule) => {
                let start_ns = schedule.next_ns();
                (start_ns <= now_ns && self.in_flight.len() < self.depth).then_some(start_ns)
            }
        }
    }

    /// Records that a due request has been sent.
    pub(crate) fn begin(&mut self, request: Request) {
        match &mut self.pacing {
            Pacing::ClosedLoop(left) => *left -= 1,
            Pacing::OpenLoop(schedule) => schedule.advance(),
        }
        self.in_flight.push_back(request);
    }

    /// Records that an unmeasured request has been sent.
    pub(crate) fn record_sent_unmeasured(&mut self, request: Request) {
        self.in_flight.push_back(request);
    }

    /// Records a response, and returns the request that it belongs to, which is the oldest one.
    pub(crate) fn pop_oldest(&mut self) -> Option<Request> {
        let request = self.in_flight.pop_front();
        if let Pacing::ClosedLoop(left) = &mut self.pacing
            && self.in_flight.is_empty()
        {
            *left = self.depth;
        }
        request
    }

    /// Returns whether no requests are in flight.
    pub(crate) fn is_empty(&self) -> bool {
        self.in_flight.is_empty()
    }

    /// Returns the time at which the oldest in-flight request was sent.
    pub(crate) fn oldest_sent_ns(&self) -> Option<u64> {
        self.in_flight.front().map(|request| request.sent_ns)
    }

    /// Skips the next scheduled request, and returns its intended start time if it was due before
    /// `end_ns`.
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

    /// Simulates 10 seconds of load against a server that responds in 1 ms, but stalls between
    /// seconds 5 and 6.
    fn latencies(mut pipeline: Pipeline) -> Measurements {
        let mut measurements = Measurements::default();
        for now_ns in (0..10_000).map(|ms| ms * MS) {
            let stalled = (5_000 * MS..6_000 * MS).contains(&now_ns);
            while !stalled && pipeline.oldest_sent_ns().is_some_and(|sent_ns| sent_ns < now_ns) {
                let request = pipeline.pop_oldest().unwrap();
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
        // 10% of the requests are due during the stall and wait half a second on average. Another
        // 10% are delayed after it.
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
            assert!(pipeline.pop_oldest().is_some() && pipeline.pop_oldest().is_some());
            assert_eq!(pipeline.due(9), None);
            assert!(pipeline.pop_oldest().is_some());
        }
        assert_eq!(pipeline.pop_oldest(), None);
    }

    #[test]
    fn due_requests_that_were_never_sent_are_tracked() {
        let mut pipeline = Pipeline::new(1, Some(Schedule::new(0, 1e3)));
        pipeline.begin(Request { start_ns: 0, sent_ns: 0, operation: Operation::Read(0, 0) });
        assert_eq!(pipeline.due(5 * MS), None);
        let unsent: Vec<_> = std::iter::from_fn(|| pipeline.skip_unsent(4 * MS)).collect();
        assert_eq!(unsent, [MS, 2 * MS, 3 * MS]);
        assert_eq!(Pipeline::new(1, None).skip_unsent(MS), None);
    }
}
