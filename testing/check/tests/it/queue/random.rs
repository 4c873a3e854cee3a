//! Random workloads on a simple model queue, with lost requests and responses. Each injected bug
//! violates one guarantee.

use std::collections::BTreeMap;

use flin_check::queue::{Action, AnomalyKind, DeadLetter, Delivery, History, Record, check};
use proptest::prelude::*;

const LEASE: u64 = 60;
const DELIVERIES_MAX: u32 = 3;

/// What happens to a request on the network.
#[derive(Clone, Copy, Debug, PartialEq)]
enum NetworkOutcome {
    Delivered,
    ResponseLost,
    RequestLost,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Push {
        message: u8,
        fate: NetworkOutcome,
    },
    Take {
        fate: NetworkOutcome,
    },
    /// Acknowledges or returns one of the deliveries that workers have received, whether or not its
    /// lease is still valid.
    End {
        which: usize,
        acknowledge: bool,
        fate: NetworkOutcome,
    },
    Wait {
        ms: u64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Bug {
    /// The push of the first message is acknowledged, but the message is lost.
    LoseFirst,
    /// A message with a known deduplication id is added again.
    IgnoreDeduplication,
    /// Acknowledged messages are delivered again.
    KeepAcknowledged,
    /// Leases last half as long as promised.
    HalveLeases,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum State {
    Ready,
    Leased(u64),
    Dead,
    Acknowledged,
}

#[derive(Clone, Copy, Debug)]
struct Message {
    message: u8,
    delivery: Delivery,
    state: State,
}

#[derive(Default)]
struct Queue {
    bug: Option<Bug>,
    /// Whether the bug caused any client to get a wrong response.
    bug_visible: bool,
    now: u64,
    all: Vec<Message>,
    known: BTreeMap<u8, u64>,
    /// The deliveries that workers received, each with the promised end of its lease.
    deliveries: Vec<(u8, Delivery, u64)>,
    history: History,
}

impl Queue {
    /// Advances the clock and releases messages whose leases have expired.
    fn wait(&mut self, ms: u64) {
        self.now += ms;
        for held in &mut self.all {
            if matches!(held.state, State::Leased(until) if until <= self.now) {
                held.release();
            }
        }
    }

    fn record(&mut self, message: u8, from: u64, action: Action) {
        let queue = "jobs".to_owned();
        let message = format!("m{message}");
        self.history.records.push(Record { queue, message, from, to: self.now, action });
    }

    fn push(&mut self, message: u8, fate: NetworkOutcome) {
        let from = self.now;
        self.wait(1);

        let mut id = None;
        if fate != NetworkOutcome::RequestLost {
            let known = self.known.get(&message).copied();
            let new = self.all.len() as u64;
            id = known.filter(|_| self.bug != Some(Bug::IgnoreDeduplication)).or(Some(new));
            self.bug_visible |= known.is_some() && id == Some(new);
            if id == Some(new) {
                self.known.insert(message, new);
                let is_forgotten = self.bug == Some(Bug::LoseFirst) && new == 0;
                self.bug_visible |= is_forgotten;
                let state = if is_forgotten { State::Acknowledged } else { State::Ready };
                self.all.push(Message {
                    message,
                    delivery: Delivery { id: new, number: 0 },
                    state,
                });
            }
        }

        self.record(
            message,
            from,
            Action::Push { id: id.filter(|_| fate == NetworkOutcome::Delivered) },
        );
    }

    fn take(&mut self, fate: NetworkOutcome) {
        let from = self.now;
        self.wait(1);

        let lease = if self.bug == Some(Bug::HalveLeases) { LEASE / 2 } else { LEASE };
        let ready = self.all.iter_mut().find(|held| held.state == State::Ready);
        let mut taken = None;
        if let Some(held) = ready.filter(|_| fate != NetworkOutcome::RequestLost) {
            held.delivery.number += 1;
            held.state = State::Leased(self.now + lease);
            taken = Some(*held);
        }

        match taken.filter(|_| fate == NetworkOutcome::Delivered) {
            None if fate == NetworkOutcome::Delivered => {}
            None => self.history.unanswered_takes.push(("jobs".into(), 1)),
            Some(Message { message, delivery, .. }) => {
                let before = self
                    .deliveries
                    .iter()
                    .filter(|(_, deliveries, _)| deliveries.id == delivery.id);
                let is_early = before.clone().any(|(_, _, until)| *until > self.now);
                self.bug_visible |= self.bug == Some(Bug::HalveLeases) && is_early;
                self.deliveries.push((message, delivery, from + LEASE));
                self.record(message, from, Action::Take { delivery, lease: LEASE });
            }
        }
    }

    fn end(&mut self, which: usize, acknowledge: bool, fate: NetworkOutcome) {
        let Some(at) = which.checked_rem(self.deliveries.len()) else { return };
        let (message, delivery, _) = self.deliveries[at];
        let from = self.now;
        self.wait(1);

        let mut accepted = None;
        if fate != NetworkOutcome::RequestLost {
            let held = &mut self.all[delivery.id as usize];
            let is_good = held.delivery == delivery && matches!(held.state, State::Leased(_));
            accepted = Some(is_good);
            match acknowledge {
                _ if !is_good => {}
                true if self.bug == Some(Bug::KeepAcknowledged) => {
                    self.bug_visible |= fate == NetworkOutcome::Delivered
                }
                true => held.state = State::Acknowledged,
                false => held.release(),
            }
            let is_early = !is_good && self.deliveries[at].2 > self.now;
            self.bug_visible |= fate == NetworkOutcome::Delivered && is_early;
        }

        if accepted == Some(true) || fate != NetworkOutcome::Delivered {
            // As far as the client knows, the lease may have ended.
            self.deliveries[at].2 = 0;
        }

        let accepted = accepted.filter(|_| fate == NetworkOutcome::Delivered);
        let action = if acknowledge {
            Action::Acknowledge { delivery, accepted }
        } else {
            Action::Return { delivery, accepted }
        };
        self.record(message, from, action);
    }

    /// Retries every push until it is acknowledged, drains the queue and records the dead letters.
    fn drain(mut self) -> (History, bool) {
        let pushed: Vec<u8> = self.known.keys().copied().collect();
        for message in pushed {
            self.push(message, NetworkOutcome::Delivered);
        }

        while self.all.iter().any(|held| !matches!(held.state, State::Acknowledged | State::Dead)) {
            let before = self.deliveries.len();
            self.take(NetworkOutcome::Delivered);
            if self.deliveries.len() > before {
                self.end(before, true, NetworkOutcome::Delivered);
            }
            self.wait(5);
        }

        let dead = self.all.iter().filter(|held| held.state == State::Dead);
        self.history.dead = dead
            .map(|held| DeadLetter {
                queue: "jobs".into(),
                message: format!("m{}", held.message),
                delivery: held.delivery,
            })
            .collect();
        self.history.deliveries_max = DELIVERIES_MAX;
        (self.history, self.bug_visible)
    }
}

impl Message {
    fn release(&mut self) {
        let is_dead = self.delivery.number >= DELIVERIES_MAX;
        self.state = if is_dead { State::Dead } else { State::Ready };
    }
}

fn step() -> impl Strategy<Value = Step> {
    let fate = || {
        prop_oneof![
            6 => Just(NetworkOutcome::Delivered),
            1 => Just(NetworkOutcome::ResponseLost),
            1 => Just(NetworkOutcome::RequestLost)
        ]
    };
    prop_oneof![
        3 => (0_u8..10, fate()).prop_map(|(message, fate)| Step::Push { message, fate }),
        4 => fate().prop_map(|fate| Step::Take { fate }),
        3 => (any::<usize>(), any::<bool>(), fate())
            .prop_map(|(which, acknowledge, fate)| Step::End { which, acknowledge, fate }),
        1 => (1_u64..80).prop_map(|ms| Step::Wait { ms }),
    ]
}

/// Runs `steps` on a queue with the given `bug`. Returns the history that the clients recorded, and
/// whether the bug was visible to them.
fn run_workload(steps: &[Step], bug: Option<Bug>) -> (History, bool) {
    let mut queue = Queue { bug, ..Queue::default() };
    for step in steps {
        match *step {
            Step::Push { message, fate } => queue.push(message, fate),
            Step::Take { fate } => queue.take(fate),
            Step::End { which, acknowledge, fate } => queue.end(which, acknowledge, fate),
            Step::Wait { ms } => queue.wait(ms),
        }
        // Ensure that no request is invoked at the exact time that another one completes.
        queue.wait(1);
    }
    queue.drain()
}

proptest! {
    #[test]
    fn correct_queue_has_no_anomalies(steps in proptest::collection::vec(step(), 0..120)) {
        let verdict = check(&run_workload(&steps, None).0);
        prop_assert!(verdict.is_clean(), "{verdict}");
    }

    #[test]
    fn queue_with_a_bug_is_detected(steps in proptest::collection::vec(step(), 0..120)) {
        for (bug, kind) in [
            (Bug::LoseFirst, AnomalyKind::Lost),
            (Bug::IgnoreDeduplication, AnomalyKind::Duplicated),
            (Bug::KeepAcknowledged, AnomalyKind::Redelivered),
            (Bug::HalveLeases, AnomalyKind::LeaseCutShort),
        ] {
            let (history, bug_visible) = run_workload(&steps, Some(bug));
            let verdict = check(&history);
            let found = verdict.anomalies.iter().any(|anomaly| anomaly.kind == kind);
            prop_assert_eq!(found, bug_visible, "{:?}: {}", bug, verdict);
        }
    }
}
