//! Tests that timers fire in queues and streams that receive no writes, and that a write never
//! reports success if it has destroyed a message.

use bytes::Bytes;
use flin_data::operation::{
    NewEntryId, QueueRead, QueueSetting, QueueWrite, Read, Refusal, Reply, StreamRead,
    StreamSummary, StreamWrite, Write,
};
use flin_data::read::has_due_work;
use flin_storage::ids::{FeatureLevel, Timestamp};

use crate::fifo_groups::{Jobs, REDRIVE, nack, push};
use crate::partition::{PARTITION, Partition};

/// Expires everything that is due at `now`, as a leader would. Returns the number of log entries
/// that this took.
fn sweep(partition: &mut Partition, now: u64) -> usize {
    let mut entries = 0;
    while has_due_work(&partition.store, PARTITION, partition.state.due_from, Timestamp(now))
        .expect("readable")
    {
        partition.write(now, Write::ExpireDue { limit: 1_000 });
        entries += 1;
        assert!(entries < 100, "the sweep never finishes");
    }
    partition.records();
    entries
}

impl Jobs {
    pub fn pass(&mut self, ms: u64) -> usize {
        self.now += ms;
        sweep(&mut self.partition, self.now)
    }

    fn push_many(&mut self, count: usize, one: QueueWrite) {
        let QueueWrite::Push { messages, priority, delay_ms, ttl_ms, to_shard } = one else {
            panic!()
        };
        let messages = vec![messages[0].clone(); count];
        self.write(QueueWrite::Push { messages, priority, delay_ms, ttl_ms, to_shard });
    }
}

fn stream(write: StreamWrite) -> Write {
    Write::Stream { key: "events".into(), write }
}

fn add(partition: &mut Partition, now: u64, count: usize) {
    let entries = vec![(Bytes::new(), vec!["f".into(), "v".into()]); count];
    partition
        .write(now, stream(StreamWrite::Append { entries, producer: None, if_present: false }));
}

fn entries(partition: &mut Partition) -> u64 {
    let read = Read::Stream { key: "events".into(), read: StreamRead::Summary };
    partition.read(0, &read).parse::<StreamSummary>().expect("its reply").entries
}

#[test]
fn message_becomes_a_dead_letter_after_its_last_lease_and_then_nothing_is_logged() {
    let mut jobs = Jobs::new(&[(QueueSetting::MaxDeliveries, 1)]);
    jobs.push(push(None, 0, None));
    assert_eq!(jobs.pass(10_000), 0);
    jobs.take(1, 200);
    assert_eq!((jobs.pass(199), jobs.pass(1), jobs.lengths()), (0, 1, [0, 0, 0, 1]));
    assert_eq!(jobs.pass(1_000_000), 0);
}

#[test]
fn expired_messages_are_removed_in_steps_even_within_one_fifo_group() {
    for group in [None, Some("a")] {
        let mut jobs = Jobs::new(&[]);
        jobs.push_many(3_500, push(group, 0, Some(300)));
        assert_eq!((jobs.pass(300), jobs.lengths()), (4, [0; 4]));
        assert_eq!(jobs.partition.records().len(), 0);
    }
}

#[test]
fn queue_shrinks_to_a_lowered_limit() {
    let mut jobs = Jobs::new(&[]);
    jobs.push_many(2_500, push(None, 0, None));
    // Move to a time that falls between two ticks of the timer index.
    jobs.now += 1;
    let settings = vec![(QueueSetting::MaxLength, 10), (QueueSetting::DropOldest, 1)];
    jobs.write(QueueWrite::Configure { settings, schedule: None });
    assert_eq!(jobs.lengths()[0], 1_500);
    assert_eq!((jobs.pass(0), jobs.lengths(), jobs.pass(100)), (2, [10, 0, 0, 0], 0));
}

#[test]
fn delay_that_outlasts_the_time_to_live_is_rejected() {
    let mut jobs = Jobs::new(&[(QueueSetting::RetentionMs, 500)]);
    let refused = Refusal::DelayOutlastsTtl.into();
    assert_eq!(jobs.write(push(None, 500, None)), refused);
    assert_eq!(jobs.write(push(None, 50, Some(40))), refused);
    assert_eq!(jobs.lengths(), [0; 4]);

    jobs.push(push(None, 0, None));
    let taken = jobs.take(1, 100);
    assert_eq!((jobs.write(nack(&taken[0], 500)), jobs.lengths()), (refused, [0, 1, 0, 0]));
    assert_eq!(jobs.write(nack(&taken[0], 499)), Reply::Int(1));
}

#[test]
fn redrive_restarts_the_retention_of_a_message() {
    for dead_ms in [400, 900] {
        let mut jobs =
            Jobs::new(&[(QueueSetting::RetentionMs, 500), (QueueSetting::MaxDeliveries, 1)]);
        jobs.push(push(None, 0, None));
        jobs.take(1, 100);
        jobs.pass(dead_ms);
        jobs.write(REDRIVE);
        jobs.pass(400);
        assert_eq!(jobs.lengths(), [1, 0, 0, 0]);
        jobs.pass(100);
        assert_eq!(jobs.lengths(), [0; 4]);
    }
}

#[test]
fn redrive_does_not_exceed_the_max_length_of_a_drop_oldest_queue() {
    let mut jobs = Jobs::new(&[(QueueSetting::MaxDeliveries, 1)]);
    jobs.push_many(5, push(None, 0, None));
    jobs.take(5, 100);
    jobs.pass(100);
    let settings = vec![(QueueSetting::MaxLength, 2), (QueueSetting::DropOldest, 1)];
    jobs.write(QueueWrite::Configure { settings, schedule: None });
    assert_eq!(jobs.write(REDRIVE).into_array().unwrap()[0], Reply::Int(2));
    assert_eq!(jobs.lengths(), [2, 0, 0, 3]);
}

#[test]
fn idle_stream_loses_its_entries_after_their_retention() {
    let mut partition = Partition::at_level_4();
    partition.write(1_000, stream(StreamWrite::Limit([None, Some(499), None, None])));
    add(&mut partition, 1_000, 25_000);
    add(&mut partition, 1_200, 1);
    assert_eq!((sweep(&mut partition, 1_499), sweep(&mut partition, 1_500)), (0, 3));
    assert_eq!(entries(&mut partition), 1);
    assert_eq!((sweep(&mut partition, 1_700), entries(&mut partition)), (1, 0));
    assert_eq!(sweep(&mut partition, 1_000_000), 0);
}

#[test]
fn stream_exceeds_max_length_by_at_most_10_percent_and_no_op_sweep_logs_nothing() {
    let mut partition = Partition::at_level_4();
    partition.write(1_000, stream(StreamWrite::Limit([Some(10), None, None, None])));
    for _ in 0..50 {
        let fields = vec!["f".into(), "v".into()];
        let add = StreamWrite::Add { id: NewEntryId::Now, fields, trim: None, if_present: false };
        partition.write(1_000, stream(add));
        assert!(entries(&mut partition) <= 11);
    }
    partition.write(1_000, stream(StreamWrite::Limit([None, None, Some(1), None])));
    sweep(&mut partition, 1_100);
    assert_eq!((entries(&mut partition), sweep(&mut partition, 9_000)), (1, 0));
}

#[test]
fn queues_and_streams_of_level_3_are_found_among_many_keys() {
    let mut jobs = Jobs::with(Partition::at_level_3(), &[(QueueSetting::MaxDeliveries, 1)]);
    jobs.push(push(None, 0, None));
    jobs.take(1, 100);
    jobs.apply(stream(StreamWrite::Limit([None, Some(100), None, None])));
    add(&mut jobs.partition, jobs.now, 3);

    let pairs = (0..2_500).map(|number| (number.to_string().into(), "v".into())).collect();
    jobs.apply(Write::SetMany { pairs });

    assert_eq!(jobs.pass(5_000), 0, "an older node would not know the rows of an index");

    jobs.partition.level = FeatureLevel::FOURTH;
    jobs.apply(Write::ExpireDue { limit: 1 });
    while jobs.partition.state.timers_indexed_until < u64::MAX {
        jobs.apply(Write::IndexTimers);
    }
    jobs.pass(0);
    assert_eq!((jobs.lengths(), entries(&mut jobs.partition)), ([0, 0, 0, 1], 0));
}

#[test]
fn lower_level_entries_preserve_the_state_of_a_level_4_queue() {
    for level in [FeatureLevel::FIRST, FeatureLevel::THIRD] {
        let mut jobs = Jobs::new(&[(QueueSetting::MaxDeliveries, 1)]);
        jobs.push_many(2, push(Some("a"), 0, None));
        jobs.partition.level = level;
        jobs.take(2, 100);
        assert_eq!((jobs.pass(100), jobs.lengths(), jobs.pass(100)), (1, [1, 0, 0, 1], 0));
    }
}

#[test]
fn message_becomes_a_dead_letter_if_its_next_attempt_would_be_too_late() {
    let mut jobs =
        Jobs::new(&[(QueueSetting::RetentionMs, 500), (QueueSetting::RetryDelayMs, 500)]);
    jobs.push(push(None, 0, None));
    let taken = jobs.take(1, 100);
    jobs.write(nack(&taken[0], 0));
    jobs.pass(1_000);
    assert_eq!(jobs.lengths(), [0, 0, 0, 1]);
}

#[test]
fn settings_use_the_0_3_0_format_until_a_newer_setting_is_set() {
    let count =
        |settings| Jobs::new(settings).read(QueueRead::Settings).into_array().unwrap().len();
    assert_eq!(
        [count(&[(QueueSetting::Shards, 2)]), count(&[(QueueSetting::RetryDelayMs, 1)])],
        [7, 9]
    );
}
