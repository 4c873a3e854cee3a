//! The workers, which take jobs and end their leases in every possible way.

use bytes::Bytes;
use flin_check::jobs::{self, Delivery, Report, ReportKind, Take};
use flin_data::UnexpectedReply;
use flin_data::operation::{
    LeaseTerms, QueueLengths, QueueRead, QueueWrite, Receipt, Reply, Taker,
};

use super::{IGNORED_REPLY_PERCENT, JOB_QUEUE, JobClient, Outcome, delivery_of};

/// A worker's maximum pause.
const PAUSE_US: u64 = 300_000;
/// The lease durations to choose from.
const LEASES_MS: [u64; 3] = [500, 1_500, 3_000];
/// The maximum number of times that a slow job extends its lease.
const EXTENSIONS_MAX: u64 = 8;
/// The time between two extensions.
const EXTENSION_INTERVAL_US: u64 = 400_000;
const POSTPONEMENT_MS_MAX: u64 = 1_000;

/// A take, which a worker repeats until it gets jobs.
#[derive(Clone, Copy)]
struct TakeRequest {
    taker: jobs::Taker,
    lease_ms: u64,
    is_retry: bool,
}

impl JobClient {
    /// Takes and runs jobs until the workload is stopped.
    pub async fn work(mut self) {
        let _active = self.client.activity.start();
        let mut request = self.first_request();

        while !self.client.activity.is_stopped() {
            self.client.pause(PAUSE_US).await;
            let deliveries = self.take(&mut request).await;
            if deliveries.is_empty() {
                continue;
            }
            if self.client.prng.percent(IGNORED_REPLY_PERCENT) {
                request.is_retry = true;
                continue;
            }

            for delivery in deliveries {
                self.run_job(delivery, request.lease_ms).await;
            }
            request = self.next_request(request.taker);
        }
    }

    /// Resumes the queue, finishes all of its jobs, and waits until its dead letters have expired.
    pub async fn drain(mut self) {
        while !self.history.is_configured() {
            self.configure().await;
        }
        while !self.set_paused(false).await {}

        let mut request = self.first_request();
        loop {
            let deliveries = self.take(&mut request).await;
            for delivery in &deliveries {
                self.report(*delivery, ReportKind::Acknowledge, request.lease_ms).await;
            }
            if !deliveries.is_empty() {
                request = self.next_request(request.taker);
                continue;
            }

            self.read_dead_letters().await;
            let lengths = self.read::<QueueLengths>(JOB_QUEUE, QueueRead::Lengths).await;
            if lengths.is_some_and(|(lengths, _)| lengths == QueueLengths::default()) {
                return;
            }
            self.client.time.sleep(PAUSE_US).await;
        }
    }

    fn first_request(&mut self) -> TakeRequest {
        let worker = self.history.update(|state| {
            state.workers += 1;
            state.workers
        });
        self.next_request(jobs::Taker { worker, sequence: 0 })
    }

    fn next_request(&mut self, previous: jobs::Taker) -> TakeRequest {
        let taker = jobs::Taker { sequence: previous.sequence + 1, ..previous };
        let lease_ms = *self.client.prng.pick(&LEASES_MS).expect("there are lease durations");
        TakeRequest { taker, lease_ms, is_retry: false }
    }

    /// Sends a take, and marks it as a retry if its outcome is unknown.
    async fn take(&mut self, request: &mut TakeRequest) -> Vec<Delivery> {
        let TakeRequest { taker, lease_ms, is_retry } = *request;
        let name = taker.worker.to_string().into();
        let write = QueueWrite::Lease {
            count: self.client.prng.range(1, 3) as u32,
            visible_ms: Some(lease_ms),
            taker: Some(Taker { name, sequence: taker.sequence, is_retry }),
        };

        let (outcome, span) = self.write_unparsed(JOB_QUEUE, write).await;
        let deliveries = match self.parse(outcome, parse_deliveries) {
            Outcome::Replied(deliveries) => Some(deliveries),
            Outcome::Unknown => None,
            Outcome::Failed => return Vec::new(),
        };
        request.is_retry |= deliveries.is_none();

        let lease = lease_ms * 1_000;
        let take = Take { taker: Some(taker), lease, span, deliveries: deliveries.clone() };
        self.history.update(|state| state.history.takes.push(take));
        deliveries.unwrap_or_default()
    }

    async fn run_job(&mut self, delivery: Delivery, lease_ms: u64) {
        self.client.pause(PAUSE_US / 2).await;
        if self.client.prng.percent(10) {
            self.run_slowly(delivery, lease_ms).await;
        }

        let kind = match self.client.prng.below(100) {
            0..28 => ReportKind::Acknowledge,
            28..60 => ReportKind::Fail,
            60..75 => ReportKind::Postpone(0),
            75..85 => ReportKind::Postpone(self.client.prng.below(POSTPONEMENT_MS_MAX) * 1_000),
            85..95 => ReportKind::Reject,
            // Simulate a worker crash by letting the lease expire.
            _ => return,
        };
        self.report(delivery, kind, lease_ms).await;
    }

    /// Keeps extending a lease, possibly until the job's time limit runs out.
    async fn run_slowly(&mut self, delivery: Delivery, lease_ms: u64) {
        for _ in 0..self.client.prng.range(1, EXTENSIONS_MAX) {
            let outcome = self.report(delivery, ReportKind::Extend, lease_ms).await;
            if !matches!(outcome, Outcome::Replied(true)) {
                return;
            }
            self.client.time.sleep(EXTENSION_INTERVAL_US).await;
        }
    }

    /// Ends or extends a lease. The reply says whether the receipt was still valid.
    async fn report(
        &mut self,
        delivery: Delivery,
        kind: ReportKind,
        lease_ms: u64,
    ) -> Outcome<bool> {
        let receipts = vec![Receipt { id: delivery.message, delivery: delivery.number }];
        let reason = Bytes::new();
        let write = match kind {
            ReportKind::Extend => QueueWrite::Extend { receipts, visible_ms: lease_ms },
            ReportKind::Acknowledge => QueueWrite::Acknowledge { receipts },
            ReportKind::Fail => QueueWrite::Return { receipts, delay_ms: 0, reason },
            ReportKind::Postpone(us) => QueueWrite::Postpone { receipts, delay_ms: us / 1_000 },
            ReportKind::Reject => QueueWrite::Reject { receipts, reason },
        };

        let (outcome, span) = self.write(JOB_QUEUE, write).await;
        let accepted = match outcome {
            Outcome::Replied(accepted) => Some(accepted),
            Outcome::Unknown => None,
            Outcome::Failed => return outcome,
        };
        let report = Report { delivery, kind, span, accepted };
        self.history.update(|state| state.history.reports.push(report));
        outcome
    }
}

fn parse_deliveries(reply: Reply) -> Result<Vec<Delivery>, UnexpectedReply> {
    let parse = |mut message: Reply| {
        LeaseTerms::take_from(&mut message);
        Ok(delivery_of(&message.parse()?))
    };
    reply.into_array()?.into_iter().map(parse).collect()
}
