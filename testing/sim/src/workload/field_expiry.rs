//! The field expiry workload: clients add hash fields, give them a TTL and remove the TTL again, as
//! a session store does. No field may expire early, outlive its TTL, or reappear.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;
use flin_data::operation::{
    ExpireCondition, ExpireTime, Kind, MemberPart, MembersRead, MembersWrite, Read, Reply, Write,
};

use super::client::{Client, RequestOutcome};
use super::connection::Request;

/// The number of hashes. With several hashes, some contain only expiring fields and disappear with
/// their last field.
const HASHES: usize = 3;
/// A client's maximum pause.
const PAUSE_US: u64 = 300_000;
const TTL_MS_MAX: u64 = 2_000;
const NEVER: u64 = u64::MAX;

/// What all clients have observed about the fields, which are identified by their index. Clones
/// share the same history.
#[derive(Clone, Default)]
pub struct FieldHistory(Rc<RefCell<Vec<Field>>>);

/// A field's lifetime, in microseconds of true time.
#[derive(Clone, Copy)]
struct Field {
    /// The time by which the field is known to have been added.
    added_us: u64,
    earliest_end_us: u64,
    latest_end_us: u64,
    /// The start of the last request that found the field.
    last_seen_us: u64,
    /// The end of the first request that started after the field was added and did not find it.
    first_missed_us: u64,
}

impl Field {
    const SENT: Field = Field {
        added_us: NEVER,
        earliest_end_us: NEVER,
        latest_end_us: NEVER,
        last_seen_us: 0,
        first_missed_us: NEVER,
    };

    fn observe(&mut self, (from_us, to_us): (u64, u64), is_found: bool) {
        if is_found {
            self.added_us = self.added_us.min(to_us);
            self.last_seen_us = self.last_seen_us.max(from_us);
        } else if from_us > self.added_us {
            self.first_missed_us = self.first_missed_us.min(to_us);
        }
    }

    fn anomaly(&self) -> Option<&'static str> {
        if self.first_missed_us < self.earliest_end_us {
            Some("ended early")
        } else if self.last_seen_us > self.latest_end_us {
            Some("outlived its time")
        } else {
            (self.first_missed_us < self.last_seen_us).then_some("came back")
        }
    }
}

impl FieldHistory {
    /// Returns the anomalies of all fields. No request may be in flight.
    pub fn anomalies(&self) -> Vec<String> {
        let describe = |(number, field): (usize, &Field)| {
            Some(format!("field {number} of a hash {}", field.anomaly()?))
        };
        self.0.borrow().iter().enumerate().filter_map(describe).collect()
    }

    /// Returns the number of fields that were observed to have disappeared.
    pub fn ended(&self) -> usize {
        self.0.borrow().iter().filter(|field| field.first_missed_us < NEVER).count()
    }

    fn update(&self, number: usize, change: impl FnOnce(&mut Field)) {
        change(&mut self.0.borrow_mut()[number]);
    }
}

/// A client of the hashes.
pub struct FieldClient {
    /// The client that sends the requests.
    pub client: Client,
    /// The history that observations are recorded in.
    pub history: FieldHistory,
    /// The maximum clock error.
    pub clock_error_us: u64,
}

impl FieldClient {
    /// Adds fields one after another until the workload is stopped.
    pub async fn run(mut self) {
        let _active = self.client.activity.start();
        while !self.client.activity.is_stopped() {
            let Some(number) = self.add().await else { continue };
            let expires = self.expire(number).await;
            self.pause_and_read(number).await;
            if expires && self.client.prng.percent(30) {
                self.persist(number).await;
                self.pause_and_read(number).await;
                self.remove(number).await;
            }
        }
    }

    /// Reads all hashes to detect lost fields.
    pub async fn drain(mut self) {
        for hash in 0..HASHES {
            while !self.read(hash).await {}
        }
    }

    /// Adds a field, and returns its index if the write was acknowledged.
    async fn add(&mut self) -> Option<usize> {
        let number = self.history.0.borrow().len();
        self.history.0.borrow_mut().push(Field::SENT);
        let members = vec![(name(number), Bytes::from_static(b"session"))];
        let (outcome, times) =
            self.write(number, MembersWrite::Put { members, if_absent: false }).await;
        let is_added = matches!(outcome, RequestOutcome::Ok(Reply::Int(_)));
        is_added.then(|| self.history.update(number, |field| field.observe(times, true)))?;
        Some(number)
    }

    /// Sets a field's TTL, and returns whether it is known to have been set.
    async fn expire(&mut self, number: usize) -> bool {
        let ttl_ms = self.client.prng.range(1, TTL_MS_MAX);
        let members = vec![name(number)];
        let at = ExpireTime::In(ttl_ms.cast_signed());
        let write = MembersWrite::Expire { members, at, condition: ExpireCondition::Always };
        let (outcome, (from_us, to_us)) = self.write(number, write).await;

        // One clock sets the expiry time and another may evaluate it, so allow for the error of
        // both.
        let ttl_us = ttl_ms * 1_000;
        let slack_us = 2 * self.clock_error_us;
        let is_set = is_found(&outcome);
        self.history.update(number, |field| {
            is_set.inspect(|is_set| field.observe((from_us, to_us), *is_set));
            if is_set == Some(true) || matches!(outcome, RequestOutcome::Unknown) {
                field.earliest_end_us = (from_us + ttl_us).saturating_sub(slack_us);
            }
            if is_set == Some(true) {
                field.latest_end_us = to_us + ttl_us + slack_us;
            }
        });
        is_set == Some(true)
    }

    async fn persist(&mut self, number: usize) {
        let write = MembersWrite::Persist { members: vec![name(number)] };
        let (outcome, times) = self.write(number, write).await;
        let is_kept = is_found(&outcome);
        self.history.update(number, |field| {
            is_kept.inspect(|is_kept| field.observe(times, *is_kept));
            let is_in_time = times.0 <= field.latest_end_us;
            if is_in_time && is_kept == Some(true) {
                field.earliest_end_us = NEVER;
                field.latest_end_us = NEVER;
            } else if is_in_time && matches!(outcome, RequestOutcome::Unknown) {
                field.latest_end_us = NEVER;
            }
        });
    }

    async fn remove(&mut self, number: usize) {
        let write = MembersWrite::Remove { members: vec![name(number)] };
        let (outcome, (from_us, to_us)) = self.write(number, write).await;
        self.history.update(number, |field| {
            if !matches!(outcome, RequestOutcome::Failed) {
                field.earliest_end_us = field.earliest_end_us.min(from_us);
            }
            if matches!(outcome, RequestOutcome::Ok(Reply::Int(_))) {
                field.latest_end_us = field.latest_end_us.min(to_us);
            }
        });
    }

    async fn pause_and_read(&mut self, number: usize) {
        self.client.pause(PAUSE_US).await;
        self.read(number % HASHES).await;
    }

    /// Reads a hash, and returns whether there was a reply.
    async fn read(&mut self, hash: usize) -> bool {
        let key = key(hash);
        let read = MembersRead::All { part: MemberPart::Member };
        let request = Request::Read(Read::Members { key, kind: Kind::Hash, read });
        let (RequestOutcome::Ok(Reply::Array(found)), times) = self.request(hash, request).await
        else {
            return false;
        };
        let mut fields = self.history.0.borrow_mut();
        for (number, field) in fields.iter_mut().enumerate().skip(hash).step_by(HASHES) {
            field.observe(times, found.contains(&Reply::Bytes(name(number))));
        }
        true
    }

    async fn write(&mut self, number: usize, write: MembersWrite) -> (RequestOutcome, (u64, u64)) {
        let hash = number % HASHES;
        let write = Write::Members { key: key(hash), kind: Kind::Hash, write };
        self.request(hash, Request::Write(write)).await
    }

    /// Sends a request, and returns its outcome with its start and end times.
    async fn request(&mut self, hash: usize, request: Request) -> (RequestOutcome, (u64, u64)) {
        let from_us = self.client.time.now_us();
        let outcome = self.client.request(&key(hash), request).await;
        (outcome, (from_us, self.client.time.now_us()))
    }
}

fn key(hash: usize) -> Bytes {
    format!("sessions:{hash}").into()
}

fn name(number: usize) -> Bytes {
    number.to_string().into()
}

/// Returns whether the request that changed a field's expiry found the field, or `None` if the
/// request did not get a valid reply.
fn is_found(outcome: &RequestOutcome) -> Option<bool> {
    let RequestOutcome::Ok(Reply::Array(replies)) = outcome else { return None };
    Some(replies[..] != [Reply::Int(-2)])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the anomaly of a field that expires between 100 and 200, given the start time of
    /// each read and whether it found the field.
    fn anomaly(reads: &[(u64, bool)]) -> Option<&'static str> {
        let mut field =
            Field { added_us: 10, earliest_end_us: 100, latest_end_us: 200, ..Field::SENT };
        reads.iter().for_each(|(at, is_found)| field.observe((*at, at + 5), *is_found));
        field.anomaly()
    }

    #[test]
    fn planted_anomalies_are_found() {
        assert_eq!(anomaly(&[(8, false), (50, true), (150, false), (152, true)]), None);
        assert_eq!(anomaly(&[(50, false)]), Some("ended early"));
        assert_eq!(anomaly(&[(250, true)]), Some("outlived its time"));
        assert_eq!(anomaly(&[(120, false), (130, true)]), Some("came back"));
    }
}
