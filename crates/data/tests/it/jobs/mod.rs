//! Tests the queue features of feature levels 5 and 6.

mod cron;
mod ids;
mod leases;
mod random;
mod retained_ids;
mod schedules;

use bytes::Bytes;
use flin_data::operation::{
    Added, Job, Message, MessageDescription, QueueConfiguration, QueueRead, QueueSetting,
    QueueWrite, Reply, Uniqueness,
};
use flin_storage::ids::FeatureLevel;

use crate::fifo_groups::{Jobs, REDRIVE, nack, push};
use crate::partition::Partition;

fn queue(settings: &[(QueueSetting, u64)]) -> Jobs {
    queue_at(FeatureLevel::SIXTH, settings)
}

fn queue_at(level: FeatureLevel, settings: &[(QueueSetting, u64)]) -> Jobs {
    Jobs::with(Partition { level, ..Partition::at_level_4() }, settings)
}

fn job(payload: &'static str) -> Job {
    Job { message: Message { payload: payload.into(), ..Message::default() }, ..Job::default() }
}

fn named(id: &'static str, uniqueness: Uniqueness, payload: &'static str) -> Job {
    let mut job = Job { uniqueness, ..job(payload) };
    job.message.deduplication = Some(id.into());
    job
}

impl Jobs {
    fn try_add(&mut self, job: Job) -> Reply {
        let results = self.write(QueueWrite::Add { jobs: vec![job], to_shard: false });
        results.into_array().expect("one result per job").remove(0)
    }

    fn add(&mut self, job: Job) -> Added {
        self.try_add(job).parse().expect("the job is accepted")
    }

    fn cancel(&mut self, id: &'static str) -> u64 {
        self.write(QueueWrite::Cancel { job_id: id.into() }).parse().expect("a count")
    }

    fn find(&self, id: &'static str) -> Option<MessageDescription> {
        self.read(QueueRead::Find { job_id: id.into() }).parse().expect("a description")
    }

    fn configure(&mut self, setting: QueueSetting, value: u64) -> Reply {
        self.write(QueueWrite::Configure { settings: vec![(setting, value)], schedule: None })
    }

    fn configuration(&self) -> QueueConfiguration {
        self.read(QueueRead::Configuration).parse().expect("a configuration")
    }

    fn pop_payloads(&mut self) -> Vec<Bytes> {
        self.take(1_000, 0).into_iter().map(|message| message.payload).collect()
    }
}

#[test]
fn retries_wait_by_default_and_the_queue_still_disappears_with_its_last_message() {
    let mut jobs = queue(&[]);
    jobs.add(job("a"));
    let taken = jobs.take(1, 100);
    jobs.write(nack(&taken[0], 0));

    jobs.pass(999);
    assert_eq!(jobs.lengths(), [0, 0, 1, 0]);
    jobs.pass(1);
    assert_eq!(jobs.pop_payloads(), ["a"]);
    assert!(jobs.partition.records().is_empty());
}

#[test]
fn upgrade_changes_the_retry_delay_only_of_queues_that_were_never_configured() {
    for (settings, expected_ms) in [(&[][..], 1_000), (&[(QueueSetting::MaxDeliveries, 3)], 0)] {
        let mut jobs = Jobs::new(settings);
        jobs.push(push(None, 0, None));
        jobs.partition.level = FeatureLevel::FIFTH;

        let announced = jobs.configuration().settings;
        jobs.add(job("a"));
        assert_eq!(announced.get(QueueSetting::RetryDelayMs), expected_ms);
        assert_eq!(jobs.read(QueueRead::Settings).parse(), Ok(announced));
    }
}

#[test]
fn explicit_retry_delay_of_zero_outlives_the_messages_and_a_level_4_entry() {
    let mut jobs = queue(&[(QueueSetting::RetryDelayMs, 0)]);
    jobs.partition.level = FeatureLevel::FOURTH;
    jobs.push(push(None, 0, None));
    jobs.pop_payloads();

    assert_eq!(jobs.configuration().settings.get(QueueSetting::RetryDelayMs), 0);
}

#[test]
fn job_that_fails_after_its_time_to_live_becomes_a_dead_letter_from_level_6() {
    for (level, dead) in [(FeatureLevel::FIFTH, 0), (FeatureLevel::SIXTH, 3)] {
        let mut jobs = queue_at(level, &[]);
        for _ in 0..4 {
            jobs.add(Job { ttl_ms: Some(100), ..job("a") });
        }
        let taken = jobs.take(3, 1_000);
        jobs.pass(200);

        // Two jobs are returned, the third one's lease expires, and the fourth never started.
        assert_eq!(jobs.write(nack(&taken[0], 0)), Reply::Int(1));
        assert_eq!(jobs.write(nack(&taken[1], 50)), Reply::Int(1));
        jobs.pass(2_000);
        assert_eq!(jobs.lengths(), [0, 0, 0, dead]);

        jobs.write(REDRIVE);
        assert_eq!(jobs.pop_payloads().len() as u64, dead);
        assert!(jobs.partition.records().is_empty());
    }
}

#[test]
fn dead_letters_expire_by_the_current_setting_and_never_early() {
    let mut jobs = queue(&[(QueueSetting::MaxDeliveries, 1)]);
    let kill = |jobs: &mut Jobs, batches| {
        for _ in 0..batches {
            jobs.write(QueueWrite::Add { jobs: vec![job("a"); 900], to_shard: false });
            jobs.take(900, 100);
        }
        jobs.pass(100);
    };
    kill(&mut jobs, 3);
    jobs.pass(50_000);
    kill(&mut jobs, 1);

    // Raising the retention saves the dead letters that the old setting would have removed.
    jobs.configure(QueueSetting::DeadRetentionMs, 60_000);
    jobs.configure(QueueSetting::DeadRetentionMs, 100_000);
    jobs.pass(49_899);
    assert_eq!(jobs.lengths(), [0, 0, 0, 3_600]);

    jobs.pass(10_200);
    assert_eq!(jobs.lengths(), [0, 0, 0, 900]);
    jobs.pass(50_000);
    assert_eq!(jobs.lengths(), [0; 4]);
}

#[test]
fn dead_letter_from_before_the_upgrade_is_kept_for_the_whole_retention() {
    let mut jobs = Jobs::new(&[(QueueSetting::MaxDeliveries, 1)]);
    jobs.push(push(None, 0, None));
    jobs.pass(500_000);
    let taken = jobs.take(1, 100);
    jobs.write(nack(&taken[0], 0));

    jobs.partition.level = FeatureLevel::FIFTH;
    jobs.configure(QueueSetting::DeadRetentionMs, 10_000);
    jobs.pass(9_999);
    assert_eq!(jobs.lengths(), [0, 0, 0, 1]);
    jobs.pass(1_200);
    assert_eq!(jobs.lengths(), [0; 4]);
}
