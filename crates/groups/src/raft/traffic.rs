//! Measures how each partition is used on this node, for the reports to other nodes.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::Read;
use flin_proto::peer::JointRequest;
use flin_storage::mutex::lock;

use crate::batch::RequestBatch;

/// How long reports keep stating that a script needs its partitions tied together. The statement is
/// repeated so that a lost report does no harm.
const TIE_REPORT_DURATION_MS: u64 = 10_000;

/// How long a sample of joint work is kept. No unused tie lasts longer than this.
const JOINT_SAMPLE_LIFETIME_MS: u64 = 25 * 3_600_000;
/// The maximum number of causes of ties in a report.
const TIE_CAUSES_MAX: usize = 3;

/// One in this many requests is sampled to vote for the dominant name.
const REQUESTS_PER_VOTE: u32 = 64;
/// The lead in votes at which a name becomes dominant. The lead is capped at twice this value, so
/// that another name can take over quickly.
const DOMINANT_LEAD: u8 = 8;
const NAME_BYTES_MAX: usize = 80;

/// The operation counters of one partition. They get their own cache line, because every read
/// updates them.
#[derive(Default)]
#[repr(align(64))]
pub(crate) struct Traffic {
    reads: Meter,
    writes: Meter,
    requests: AtomicU32,
    /// The requests that use this partition together with others. Unlike reads and writes, these
    /// are also counted on nodes that do not lead the partition.
    pub(crate) joint: SampledMeter,
    /// The ordered work in this partition, which is counted on the client's node.
    pub(crate) ordered: SampledMeter,
    /// The monotonic time at which the current counts started.
    since_ms: AtomicU64,
    required_until_ms: AtomicU64,
    candidate: Mutex<Candidate>,
}

/// A meter that also keeps a sample of the requests that it counts.
#[derive(Default)]
pub(crate) struct SampledMeter {
    meter: Meter,
    /// The monotonic time at which the current count started.
    since_ms: AtomicU64,
    sample: Mutex<Option<JointSample>>,
}

/// The first request in the latest measuring period that had any.
struct JointSample {
    request: Arc<JointRequest>,
    sampled_ms: u64,
}

#[derive(Default)]
struct Meter {
    count: AtomicU64,
    per_second: AtomicU32,
}

/// The state of the Boyer-Moore majority vote algorithm.
#[derive(Default)]
struct Candidate {
    name: Bytes,
    lead: u8,
}

impl Traffic {
    /// Counts reads of keys. Scans are excluded, so that an open console does not make a partition
    /// look busy.
    pub(crate) fn count_reads(&self, reads: &[Read]) {
        let count = reads.iter().filter(|read| !read.keys().is_empty()).count();
        self.add_reads(count as u64);
    }

    pub(crate) fn add_reads(&self, count: u64) {
        self.reads.count.fetch_add(count, Relaxed);
    }

    pub(crate) fn add_writes(&self, count: u64) {
        self.writes.count.fetch_add(count, Relaxed);
    }

    /// Records that a script cannot finish unless this partition is in the same Raft group as the
    /// script's other partitions.
    pub(crate) fn require_tie(&self, now_ms: u64) {
        self.required_until_ms.store(now_ms + TIE_REPORT_DURATION_MS, Relaxed);
    }

    pub(crate) fn requires_tie(&self, now_ms: u64) -> bool {
        now_ms < self.required_until_ms.load(Relaxed)
    }

    /// Samples the first key of a request. The key belongs to this partition.
    pub(crate) fn sample(&self, batch: &dyn RequestBatch, position: usize) {
        if !self.requests.fetch_add(1, Relaxed).is_multiple_of(REQUESTS_PER_VOTE) {
            return;
        }

        let mut first = None;
        batch.each_key(position, &mut |_, key| _ = first.get_or_insert_with(|| key.clone()));
        if let Some(key) = first {
            let shared = batch.partitioner().colocation_key(&key);
            self.vote(shared.unwrap_or_else(|| Database::name_of(&key)));
        }
    }

    fn vote(&self, name: &[u8]) {
        let name = &name[..name.len().min(NAME_BYTES_MAX)];
        let mut candidate = lock(&self.candidate);
        match candidate.lead {
            lead if candidate.name == name => candidate.lead = (lead + 1).min(2 * DOMINANT_LEAD),
            0 => *candidate = Candidate { name: Bytes::copy_from_slice(name), lead: 1 },
            lead => candidate.lead = lead - 1,
        }
    }

    /// Returns the key, hash tag or family prefix that the majority of recent requests used, if
    /// there is one.
    pub(crate) fn dominant_name(&self) -> Option<Bytes> {
        let candidate = lock(&self.candidate);
        (candidate.lead >= DOMINANT_LEAD).then(|| candidate.name.clone())
    }

    /// Converts the counts since the last call into rates.
    pub(crate) fn measure(&self, now_ms: u64) {
        let elapsed_ms = now_ms.saturating_sub(self.since_ms.swap(now_ms, Relaxed)).max(1);
        self.joint.since_ms.store(now_ms, Relaxed);
        self.ordered.since_ms.store(now_ms, Relaxed);

        for meter in [&self.reads, &self.writes, &self.joint.meter, &self.ordered.meter] {
            let per_second = (meter.count.swap(0, Relaxed) * 1_000 + elapsed_ms / 2) / elapsed_ms;
            meter.per_second.store(u32::try_from(per_second).unwrap_or(u32::MAX), Relaxed);
        }
    }

    /// Returns the most recently measured reads and writes per second.
    pub(crate) fn rates(&self) -> (u32, u32) {
        (self.reads.per_second.load(Relaxed), self.writes.per_second.load(Relaxed))
    }
}

impl SampledMeter {
    /// Counts requests. Only the first call in each measuring period calls `describe`, so the cost
    /// of sampling does not grow with the load.
    pub(crate) fn add(&self, count: u64, describe: impl FnOnce() -> Arc<JointRequest>) {
        if self.meter.count.fetch_add(count, Relaxed) == 0 {
            let sampled_ms = self.since_ms.load(Relaxed);
            let sample = JointSample { request: describe(), sampled_ms };
            *lock(&self.sample) = Some(sample);
        }
    }

    /// Returns a recent request.
    pub(crate) fn sample(&self, now_ms: u64) -> Option<Arc<JointRequest>> {
        let sample = lock(&self.sample);
        let JointSample { request, sampled_ms } = sample.as_ref()?;
        (now_ms < sampled_ms + JOINT_SAMPLE_LIFETIME_MS).then(|| request.clone())
    }

    /// Returns the most recently measured requests per second.
    pub(crate) fn rate(&self) -> u32 {
        self.meter.per_second.load(Relaxed)
    }
}

/// Merges equal kinds of `requests`, and returns the few that use the most partitions. Their rates
/// do not matter, because a busy queue in two partitions keeps no node empty.
pub(crate) fn widest_requests<'r>(
    requests: impl IntoIterator<Item = &'r JointRequest>,
) -> Vec<JointRequest> {
    let mut kinds = BTreeMap::new();
    for request in requests {
        let kind = (&request.commands, &request.user, request.database, &request.key_prefixes);
        let (_, partitions) = kinds.entry(kind).or_insert((request, 0_u32));
        *partitions = partitions.saturating_add(request.partitions);
    }

    let mut ranked: Vec<_> = kinds.into_values().collect();
    ranked.sort_by_key(|(_, partitions)| Reverse(*partitions));
    ranked
        .into_iter()
        .take(TIE_CAUSES_MAX)
        .map(|(request, partitions)| JointRequest { partitions, ..request.clone() })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(commands: &str) -> JointRequest {
        JointRequest { commands: commands.into(), partitions: 1, ..JointRequest::default() }
    }

    #[test]
    fn joint_work_is_sampled_once_per_period_and_kept_as_long_as_a_tie() {
        let traffic = Traffic::default();
        traffic.joint.add(1, || request("MSET").into());
        traffic.joint.add(1, || unreachable!("the period already has a sample"));

        traffic.measure(1_000);
        traffic.joint.add(1, || request("EVAL").into());
        assert_eq!(traffic.joint.sample(JOINT_SAMPLE_LIFETIME_MS), Some(request("EVAL").into()));
        assert_eq!(traffic.joint.sample(JOINT_SAMPLE_LIFETIME_MS + 1_000), None);
    }

    #[test]
    fn only_the_three_requests_in_the_most_partitions_are_reported() {
        let samples = ["A", "D", "B", "D", "C", "D", "C"].map(request);
        let widest = widest_requests(&samples);
        let counts: Vec<_> =
            widest.iter().map(|request| (request.commands.as_str(), request.partitions)).collect();
        assert_eq!(counts, [("D", 3), ("C", 2), ("A", 1)]);
    }

    #[test]
    fn rates_cover_the_last_period_and_exclude_scans() {
        let traffic = Traffic::default();
        traffic.measure(1_000);
        traffic.count_reads(&[Read::Get { key: "a".into() }, Read::Count]);
        (0..5).for_each(|_| traffic.add_writes(1));
        traffic.measure(1_500);
        assert_eq!(traffic.rates(), (2, 10));
        traffic.measure(2_500);
        assert_eq!(traffic.rates(), (0, 0));
    }

    #[test]
    fn name_is_dominant_only_while_it_has_most_requests() {
        let traffic = Traffic::default();
        let dominant_after = |hot_of_four: usize| {
            for number in 0..200 {
                let name = if number % 4 < hot_of_four { "hot".into() } else { number.to_string() };
                traffic.vote(name.as_bytes());
            }
            traffic.dominant_name()
        };
        assert_eq!([1, 3, 1].map(dominant_after), [None, Some(Bytes::from("hot")), None]);
    }
}
