//! The timeline of operations on one message, and the checks that apply to it.

use std::collections::BTreeSet;

use super::record::{Action, DeadLetter, Delivery, Record};
use super::verdict::{AnomalyKind, Counts};

/// An anomaly, and the evidence for it.
type Evidence = (AnomalyKind, String);

/// All records of one message, ordered by time.
#[derive(Default)]
pub(super) struct Timeline<'a> {
    pub(super) records: Vec<&'a Record>,
    /// The message's dead letters. A correct history has at most one.
    pub(super) dead_letters: Vec<&'a DeadLetter>,
}

impl<'a> Timeline<'a> {
    /// Adds this message to the totals.
    pub(super) fn count(&self, counts: &mut Counts) {
        counts.messages += u64::from(self.existed());
        counts.dead += self.dead_letters.len() as u64;
        counts.unknown += self.records.iter().filter(|r| r.action.is_unknown()).count() as u64;
        for (take, delivery, _) in self.takes() {
            counts.deliveries += 1;
            counts.redeliveries += u64::from(delivery.number > 1);
            let pushed = self.pushes().map(|push| push.from).min();
            if let (1, Some(pushed)) = (delivery.number, pushed) {
                counts.longest_wait = counts.longest_wait.max(take.to.saturating_sub(pushed));
            }
        }
    }

    /// Returns the number of deliveries that no worker recorded.
    pub(super) fn missing(&self) -> u64 {
        let seen: BTreeSet<_> = self.takes().map(|(_, delivery, _)| delivery.number).collect();
        let dead = self.dead_letters.iter().map(|dead_letter| dead_letter.delivery.number);
        let last = seen.iter().copied().chain(dead).max().unwrap_or(0);
        u64::from(last).saturating_sub(seen.len() as u64)
    }

    /// Runs all checks on the message and returns the anomalies that they find.
    pub(super) fn anomalies(&self, deliveries_max: u32) -> Vec<Evidence> {
        let found = [
            self.unexpected(),
            self.duplicated(),
            self.redelivered(),
            self.lease_cut_short(),
            self.wrong_delivery_count(deliveries_max),
            self.lost(),
        ];
        found.into_iter().flatten().collect()
    }

    /// Detects a message that was delivered before it was pushed, or from a queue that it was never
    /// pushed to.
    fn unexpected(&self) -> Option<Evidence> {
        let seen = self.takes().map(|(take, ..)| take.to).min();
        let Some(pushed) = self.pushes().map(|push| push.from).min() else {
            return Some((AnomalyKind::Unexpected, "it was never pushed to this queue".to_owned()));
        };
        let seen = seen.filter(|seen| *seen < pushed)?;
        Some((
            AnomalyKind::Unexpected,
            format!("delivered at {seen}, before it was pushed at {pushed}"),
        ))
    }

    /// Detects a message that is in the queue twice, was delivered to two workers concurrently, or
    /// was acknowledged twice.
    fn duplicated(&self) -> Option<Evidence> {
        let ids = self.records.iter().filter_map(|record| record.action.id());
        let ids: BTreeSet<_> = ids.chain(self.dead_letters.iter().map(|l| l.delivery.id)).collect();
        if ids.len() > 1 {
            return Some((AnomalyKind::Duplicated, format!("it has several ids: {ids:?}")));
        }

        let mut seen = BTreeSet::new();
        if let Some((_, twice, _)) = self.takes().find(|(_, delivery, _)| !seen.insert(*delivery)) {
            return Some((
                AnomalyKind::Duplicated,
                format!("delivery {twice} went to two workers"),
            ));
        }

        let done = self.acknowledged().count();
        (done > 1).then(|| (AnomalyKind::Duplicated, format!("it was acknowledged {done} times")))
    }

    /// Detects a message that was delivered again after it had been acknowledged.
    fn redelivered(&self) -> Option<Evidence> {
        let (done, last) = self.acknowledged().next()?;
        let is_redelivery = |take: &Record, delivery: Delivery| {
            delivery.number > last.number || take.from > done.to
        };
        if let Some((_, again, _)) =
            self.takes().find(|(take, again, _)| is_redelivery(take, *again))
        {
            return Some((
                AnomalyKind::Redelivered,
                format!("delivery {again} after the acknowledgement of {last}"),
            ));
        }

        let is_dead = !self.dead_letters.is_empty();
        is_dead.then(|| {
            (
                AnomalyKind::Redelivered,
                format!("it is a dead letter, although {last} was acknowledged"),
            )
        })
    }

    /// Detects a lease that ended too early.
    fn lease_cut_short(&self) -> Option<Evidence> {
        for (take, delivery, lease) in self.takes() {
            let end = take.from.saturating_add(lease);
            // Only an acknowledgement or return that may have been accepted can end the lease
            // early, and not before it was invoked.
            let ends = |record: &&&Record| {
                let is_same_delivery = record.action.delivery() == Some(delivery);
                is_same_delivery
                    && matches!(
                        record.action,
                        Action::Acknowledge { accepted, .. } | Action::Return { accepted, .. }
                            if accepted != Some(false)
                    )
            };
            let ended = self.records.iter().filter(ends).map(|record| record.from).min();
            let is_allowed = |at: u64| at >= end || ended.is_some_and(|ended| ended <= at);

            // The message must not be redelivered while the lease is active.
            let next = self
                .takes()
                .find(|(next, other, _)| other.number > delivery.number && !is_allowed(next.to));
            if let Some((next, other, _)) = next {
                let reason = format!(
                    "delivery {other} at {}, while {delivery} was leased until {end}",
                    next.to
                );
                return Some((AnomalyKind::LeaseCutShort, reason));
            }

            // The receipt must stay valid while the lease is active.
            let is_invalid = |record: &&&Record| {
                let is_same_delivery = record.action.delivery() == Some(delivery);
                let invalid = matches!(
                    record.action,
                    Action::Acknowledge { accepted: Some(false), .. }
                        | Action::Return { accepted: Some(false), .. }
                );
                is_same_delivery && invalid && !is_allowed(record.to)
            };
            if let Some(invalid) = self.records.iter().find(is_invalid) {
                let reason = format!(
                    "the receipt of {delivery} was invalid at {}, although leased until {end}",
                    invalid.to
                );
                return Some((AnomalyKind::LeaseCutShort, reason));
            }
        }
        None
    }

    /// Detects a message that was delivered too many times, or that became a dead letter after a
    /// different number of deliveries than configured.
    fn wrong_delivery_count(&self, most: u32) -> Option<Evidence> {
        let last = self.takes().map(|(_, delivery, _)| delivery.number).max().unwrap_or(0);
        let reason = match &self.dead_letters[..] {
            _ if most > 0 && last > most => format!("it was delivered {last} times, not {most}"),
            [_, _, ..] => format!("there are {} dead letters of it", self.dead_letters.len()),
            [dead_letter] if dead_letter.delivery.number != most || last > most => {
                format!(
                    "it became a dead letter after {} deliveries, not {most}",
                    dead_letter.delivery.number
                )
            }
            _ => return None,
        };
        Some((AnomalyKind::WrongDeliveryCount, reason))
    }

    /// Detects a message that was in the queue and disappeared without being acknowledged or
    /// becoming a dead letter.
    fn lost(&self) -> Option<Evidence> {
        let last = self.takes().map(|(_, delivery, _)| delivery).max();
        let may_be_acknowledged = |record: &&Record| match record.action {
            Action::Acknowledge { accepted: Some(true), .. } => true,
            // If there was a later delivery, this acknowledgement had no effect.
            Action::Acknowledge { accepted: None, delivery } => Some(delivery) == last,
            _ => false,
        };
        let is_lost = self.existed()
            && self.dead_letters.is_empty()
            && !self.records.iter().copied().any(|record| may_be_acknowledged(&record));

        let last = last.map_or("it was never delivered".to_owned(), |last| {
            format!("the last delivery is {last}")
        });
        is_lost
            .then(|| (AnomalyKind::Lost, format!("neither acknowledged nor a dead letter; {last}")))
    }

    /// Returns whether the message is known to have been in the queue.
    fn existed(&self) -> bool {
        let acknowledged = |push: &Record| matches!(push.action, Action::Push { id: Some(_) });
        self.pushes().any(acknowledged) || self.takes().next().is_some()
    }

    fn pushes(&self) -> impl Iterator<Item = &'a Record> {
        self.records.iter().copied().filter(|record| matches!(record.action, Action::Push { .. }))
    }

    fn takes(&self) -> impl Iterator<Item = (&'a Record, Delivery, u64)> {
        self.records.iter().filter_map(|record| match record.action {
            Action::Take { delivery, lease } => Some((*record, delivery, lease)),
            _ => None,
        })
    }

    /// Returns the acknowledgements that the queue accepted.
    fn acknowledged(&self) -> impl Iterator<Item = (&'a Record, Delivery)> {
        self.records.iter().filter_map(|record| match record.action {
            Action::Acknowledge { delivery, accepted: Some(true) } => Some((*record, delivery)),
            _ => None,
        })
    }
}
