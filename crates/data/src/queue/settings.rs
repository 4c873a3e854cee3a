//! Defines queue settings and their limits.

use std::ops::RangeInclusive;

use flin_storage::ids::FeatureLevel;
use flin_storage::mutant::{Bug, is_active};
use strum::{EnumCount, IntoStaticStr, VariantArray};

use crate::codec::{Decoder, Malformed, put_varint, wire};
use crate::refusal::Refusal;

/// The maximum time that a message can be delayed, leased or retained, in milliseconds (ten years).
pub const QUEUE_MS_MAX: u64 = 10 * 365 * 24 * 60 * 60 * 1000;

/// The maximum number of shards in a queue. A consumer that waits for a message has to query all of
/// them.
pub const QUEUE_SHARDS_MAX: u32 = 32;

/// A queue setting. The discriminants are persisted.
#[wire]
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, EnumCount, IntoStaticStr, VariantArray,
)]
#[strum(serialize_all = "kebab-case")]
#[repr(u8)]
pub enum QueueSetting {
    /// The number of deliveries after which an unacknowledged message becomes a dead letter, or 0
    /// for no limit.
    MaxDeliveries = 0,
    /// The default duration of a lease, in milliseconds.
    VisibilityMs = 1,
    /// The default time to live of a message in milliseconds, or 0 for no expiry.
    RetentionMs = 2,
    /// The maximum number of messages, excluding dead letters, or 0 for no limit.
    MaxLength = 3,
    /// The behaviour when a message is pushed to a full queue. With 0, the message is rejected.
    /// With 1, the oldest message with the lowest priority is dropped.
    DropOldest = 4,
    /// How long deduplication ids are remembered, in milliseconds.
    DeduplicationMs = 5,
    /// The number of shards, each of which is stored in its own partition. The number can only
    /// grow, because the messages in removed shards would be lost.
    Shards = 6,
    /// The delay after the first failed delivery, in milliseconds. The delay doubles with each
    /// further failure.
    RetryDelayMs = 7,
    /// The upper limit on the retry delay, in milliseconds. It does not shorten an initial delay
    /// that already exceeds it.
    RetryDelayMaxMs = 8,
    /// With 1, no messages are leased.
    Paused = 9,
    /// The maximum number of messages that are leased at the same time, or 0 for no limit.
    MaxLeased = 10,
    /// How long dead letters are kept in milliseconds, or 0 to keep them until they are removed.
    DeadRetentionMs = 11,
    /// The default time limit of a delivery in milliseconds, or 0 for no limit.
    TimeoutMs = 12,
}

/// The number of settings in the earliest builds.
const ORIGINAL_SETTING_COUNT: usize = 6;
/// The number of settings up to feature level 3.
const LEVEL_3_SETTING_COUNT: usize = 7;
/// The number of settings at feature level 4.
const LEVEL_4_SETTING_COUNT: usize = 9;

/// The default retry delay from feature level 5. It is 0 at lower levels.
pub(super) const RETRY_DELAY_MS: u64 = 1_000;
/// The shortest default lease that a worker gets, so that it has time to renew the lease.
const WORKER_LEASE_MS_MIN: u64 = 1_000;

/// The settings of a queue. The default value has the defaults of feature level 4.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueSettings([u64; QueueSetting::COUNT]);

impl QueueSetting {
    /// All settings, in discriminant order.
    pub const ALL: [Self; Self::COUNT] = *Self::VARIANTS.first_chunk().expect("it has COUNT items");

    /// Returns the setting's name as used in commands.
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// Returns the setting's unit and its range of allowed values.
    pub fn unit_and_range(self) -> (&'static str, RangeInclusive<u64>) {
        match self {
            QueueSetting::MaxDeliveries | QueueSetting::MaxLeased => ("", 0..=u64::from(u32::MAX)),
            QueueSetting::MaxLength => ("messages", 0..=u64::MAX),
            QueueSetting::DropOldest | QueueSetting::Paused => ("", 0..=1),
            QueueSetting::Shards => ("", 1..=u64::from(QUEUE_SHARDS_MAX)),
            QueueSetting::VisibilityMs => ("milliseconds", 1..=QUEUE_MS_MAX),
            QueueSetting::RetentionMs
            | QueueSetting::DeduplicationMs
            | QueueSetting::RetryDelayMs
            | QueueSetting::RetryDelayMaxMs
            | QueueSetting::DeadRetentionMs
            | QueueSetting::TimeoutMs => ("milliseconds", 0..=QUEUE_MS_MAX),
        }
    }

    /// Returns the feature level that added the setting.
    pub fn required_level(self) -> FeatureLevel {
        match self as usize {
            ..LEVEL_3_SETTING_COUNT => FeatureLevel::FIRST,
            LEVEL_3_SETTING_COUNT..LEVEL_4_SETTING_COUNT => FeatureLevel::FOURTH,
            LEVEL_4_SETTING_COUNT.. => FeatureLevel::FIFTH,
        }
    }

    /// Returns whether `value` is allowed for this setting.
    pub(super) fn allows(self, value: u64) -> bool {
        self.unit_and_range().1.contains(&value)
    }
}

impl Default for QueueSettings {
    fn default() -> Self {
        QueueSettings([16, 30_000, 0, 0, 0, 300_000, 1, 0, 900_000, 0, 0, 0, 0])
    }
}

impl QueueSettings {
    /// Returns the settings of a new queue at feature level `level`.
    pub fn default_at(level: FeatureLevel) -> Self {
        let mut settings = QueueSettings::default();
        if level >= FeatureLevel::FIFTH {
            settings.set(QueueSetting::RetryDelayMs, RETRY_DELAY_MS);
        }
        settings
    }

    /// Returns the value of a setting.
    pub fn get(&self, setting: QueueSetting) -> u64 {
        self.0[setting as usize]
    }

    /// Returns all settings with their values, in discriminant order.
    pub fn all(&self) -> [(QueueSetting, u64); QueueSetting::COUNT] {
        QueueSetting::ALL.map(|setting| (setting, self.get(setting)))
    }

    /// Like [`QueueSettings::all`], but omits the settings that require a higher level than
    /// `level`.
    pub fn up_to(&self, level: FeatureLevel) -> Vec<(QueueSetting, u64)> {
        self.all().into_iter().filter(|(setting, _)| setting.required_level() <= level).collect()
    }

    /// Returns the lowest feature level that has every setting whose value is not the default.
    pub(super) fn required_level(&self) -> FeatureLevel {
        let defaults = QueueSettings::default();
        let changed =
            self.all().into_iter().filter(|(setting, value)| defaults.get(*setting) != *value);
        changed.map(|(setting, _)| setting.required_level()).max().unwrap_or(FeatureLevel::FIRST)
    }

    /// Returns the number of shards, which is at most [`QUEUE_SHARDS_MAX`].
    pub fn shards(&self) -> u32 {
        self.get(QueueSetting::Shards) as u32
    }

    /// Returns the lease duration for a worker that does not ask for a specific one.
    pub(super) fn worker_lease_ms(&self) -> u64 {
        self.get(QueueSetting::VisibilityMs).max(WORKER_LEASE_MS_MIN)
    }

    /// Returns the number of messages that all shards together may lease at the same time.
    pub fn lease_limit(&self) -> u64 {
        match self.get(QueueSetting::MaxLeased) {
            _ if self.get(QueueSetting::Paused) > 0 => 0,
            0 => u64::MAX,
            limit if is_active(Bug::ExceedLeaseLimit) => limit + 1,
            limit => limit,
        }
    }

    /// Rejects a combination of settings that cannot work.
    pub fn check(&self) -> Result<(), Refusal> {
        let leaves_no_lease =
            (1..self.get(QueueSetting::Shards)).contains(&self.get(QueueSetting::MaxLeased));
        if leaves_no_lease { Err(Refusal::FewerLeasesThanShards) } else { Ok(()) }
    }

    /// Changes a setting. The caller must have validated the value.
    pub fn set(&mut self, setting: QueueSetting, value: u64) {
        self.0[setting as usize] = value;
    }

    /// Returns the length above which the oldest messages are dropped, or `None` if the queue does
    /// not drop messages.
    pub(super) fn drop_threshold(&self) -> Option<u64> {
        let limit = self.get(QueueSetting::MaxLength);
        (limit > 0 && self.get(QueueSetting::DropOldest) > 0).then_some(limit)
    }

    /// Returns the retry delay for a message whose delivery has failed `failures` times.
    pub(super) fn retry_delay_ms(&self, failures: u32) -> u64 {
        let first = self.get(QueueSetting::RetryDelayMs);
        let grown = first.saturating_mul(2_u64.saturating_pow(failures.saturating_sub(1)));
        grown.min(self.retry_delay_max_ms())
    }

    /// Returns the longest retry delay.
    pub(super) fn retry_delay_max_ms(&self) -> u64 {
        self.get(QueueSetting::RetryDelayMaxMs).max(self.get(QueueSetting::RetryDelayMs))
    }

    /// Encodes the settings that exist at feature level `level`.
    pub(crate) fn put(&self, level: FeatureLevel, out: &mut Vec<u8>) {
        let count = QueueSetting::ALL.partition_point(|setting| setting.required_level() <= level);
        let all = &self.0[..count];
        let (first, later) = all.split_at(ORIGINAL_SETTING_COUNT);
        first.iter().for_each(|value| put_varint(out, *value));
        put_varint(out, later.len() as u64);
        later.iter().for_each(|value| put_varint(out, *value));
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let mut settings = QueueSettings::default();
        let (first, later) = settings.0.split_at_mut(ORIGINAL_SETTING_COUNT);
        for value in first {
            *value = input.varint()?;
        }

        // The earliest builds wrote only the settings read above.
        if !input.is_at_end() {
            let error = input.expected("number of settings");
            let count = usize::try_from(input.varint()?).ok().filter(|count| *count <= later.len());
            for value in &mut later[..count.ok_or(error)?] {
                *value = input.varint()?;
            }
        }
        Ok(settings)
    }
}
