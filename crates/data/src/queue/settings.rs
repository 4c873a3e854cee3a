//! Defines queue settings and their limits.

use std::ops::RangeInclusive;

use strum::{EnumCount, IntoStaticStr, VariantArray};

use crate::codec::{Decoder, Malformed, put_varint, wire};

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
}

/// The number of settings in the earliest builds.
const ORIGINAL_SETTING_COUNT: usize = 6;
/// The number of settings up to feature level 3.
const LEVEL_3_SETTING_COUNT: usize = 7;

/// The settings of a queue.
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
            QueueSetting::MaxDeliveries => ("", 0..=u64::from(u32::MAX)),
            QueueSetting::MaxLength => ("messages", 0..=u64::MAX),
            QueueSetting::DropOldest => ("", 0..=1),
            QueueSetting::Shards => ("", 1..=u64::from(QUEUE_SHARDS_MAX)),
            QueueSetting::VisibilityMs => ("milliseconds", 1..=QUEUE_MS_MAX),
            QueueSetting::RetentionMs
            | QueueSetting::DeduplicationMs
            | QueueSetting::RetryDelayMs
            | QueueSetting::RetryDelayMaxMs => ("milliseconds", 0..=QUEUE_MS_MAX),
        }
    }

    /// Returns whether the setting requires feature level 4.
    pub fn requires_level_4(self) -> bool {
        self as usize >= LEVEL_3_SETTING_COUNT
    }

    /// Returns whether `value` is allowed for this setting.
    pub(super) fn allows(self, value: u64) -> bool {
        self.unit_and_range().1.contains(&value)
    }
}

impl Default for QueueSettings {
    fn default() -> Self {
        QueueSettings([16, 30_000, 0, 0, 0, 300_000, 1, 0, 900_000])
    }
}

impl QueueSettings {
    /// Returns the value of a setting.
    pub fn get(&self, setting: QueueSetting) -> u64 {
        self.0[setting as usize]
    }

    /// Returns all settings with their values, in discriminant order.
    pub fn all(&self) -> [(QueueSetting, u64); QueueSetting::COUNT] {
        QueueSetting::ALL.map(|setting| (setting, self.get(setting)))
    }

    /// Like [`QueueSettings::all`], but omits the settings of feature level 4 if they all have
    /// their default values, because nodes running 0.3.0 reject them.
    pub fn compatible_settings(&self) -> Vec<(QueueSetting, u64)> {
        let mut all = self.all().to_vec();
        if self.0[LEVEL_3_SETTING_COUNT..] == QueueSettings::default().0[LEVEL_3_SETTING_COUNT..] {
            all.truncate(LEVEL_3_SETTING_COUNT);
        }
        all
    }

    /// Returns the number of shards, which is at most [`QUEUE_SHARDS_MAX`].
    pub fn shards(&self) -> u32 {
        self.get(QueueSetting::Shards) as u32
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
        grown.min(self.get(QueueSetting::RetryDelayMaxMs).max(first))
    }

    pub(crate) fn put(&self, is_format_4: bool, out: &mut Vec<u8>) {
        let all = if is_format_4 { &self.0[..] } else { &self.0[..LEVEL_3_SETTING_COUNT] };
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
