//! Numbered values that can be recomputed from their numbers, so that gigabytes of data can be
//! verified without keeping a record of them.

use std::sync::LazyLock;

use rand::rngs::SmallRng;
use rand::{RngCore as _, SeedableRng as _};

use crate::client::one_key_per_partition;

/// The default number of partitions. If the cluster has a different number, the data is merely
/// spread less evenly.
const PARTITIONS: u16 = 64;
/// The maximum number of value bytes in one request.
const BATCH_BYTES: usize = 1 << 20;

/// The maximum number of values in one request. `Q.POP` returns at most 1,000 messages.
const BATCH_VALUES_MAX: usize = 1_000;

/// A hash tag for each partition.
static TAGS: LazyLock<Vec<String>> = LazyLock::new(|| one_key_per_partition("", PARTITIONS));

/// A series of random values, numbered `0..count`.
#[derive(Debug, Clone)]
pub struct Series {
    /// How the values are stored.
    pub kind: Kind,
    /// The name of the series, which is included in its keys.
    pub name: String,
    /// The number of values.
    pub count: u64,
    /// The size of each value, which must be at least 8 bytes.
    pub value_bytes: usize,
}

/// How the values of a series are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Each value has its own key. Consecutive numbers are stored in different partitions.
    Strings,
    /// The values are the members of one sorted set, with their numbers as scores.
    SortedSet,
    /// The values are the messages of one queue, ordered by number.
    Queue,
}

impl Series {
    /// Returns the hash tag of the key that holds a value.
    pub fn tag(&self, number: u64) -> &'static str {
        let partition = match self.kind {
            Kind::Strings => number as usize % TAGS.len(),
            Kind::SortedSet => 0,
            Kind::Queue => TAGS.len() - 1,
        };
        &TAGS[partition]
    }

    /// Returns the key that holds a value.
    pub fn key(&self, number: u64) -> Vec<u8> {
        let tag = self.tag(number);
        let name = &self.name;
        match self.kind {
            Kind::Strings => format!("{{{tag}}}{name}:{number:09}").into_bytes(),
            Kind::SortedSet | Kind::Queue => format!("{{{tag}}}{name}").into_bytes(),
        }
    }

    /// Computes a value. Sorted set members and queue messages start with their number.
    pub fn value(&self, number: u64) -> Vec<u8> {
        let name = crc16::State::<crc16::XMODEM>::calculate(self.name.as_bytes());
        let mut value = vec![0; self.value_bytes];
        SmallRng::seed_from_u64(u64::from(name) << 48 | number).fill_bytes(&mut value);
        if self.kind != Kind::Strings {
            value[..8].copy_from_slice(&number.to_be_bytes());
        }
        value
    }

    /// Returns the number of values in a full batch.
    pub(super) fn batch_len(&self) -> u64 {
        (BATCH_BYTES / self.value_bytes).clamp(1, BATCH_VALUES_MAX) as u64
    }

    /// Returns all numbers, split into non-empty batches that each belong to a single partition.
    pub(super) fn batches(&self) -> impl Iterator<Item = Vec<u64>> + use<> {
        let stride = if self.kind == Kind::Strings { TAGS.len() } else { 1 };
        let count = self.count;
        let span = self.batch_len() as usize * stride;
        (0..count).step_by(span).flat_map(move |start| {
            let end = count.min(start + span as u64);
            (start..end).take(stride).map(move |first| (first..end).step_by(stride).collect())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn series(kind: Kind, name: &str, count: u64) -> Series {
        Series { kind, name: name.to_owned(), count, value_bytes: 4_000 }
    }

    #[test]
    fn each_number_is_in_one_batch_and_each_batch_in_one_partition() {
        for kind in [Kind::Strings, Kind::SortedSet, Kind::Queue] {
            for count in [0, 1, 63, 64, 65, 262 * 64, 40_000] {
                let series = series(kind, "a", count);
                for batch in series.batches() {
                    assert!(batch.len() as u64 <= series.batch_len());
                    assert!(batch.iter().all(|number| series.tag(*number) == series.tag(batch[0])));
                }
                let mut all: Vec<u64> = series.batches().flatten().collect();
                all.sort_unstable();
                assert!(all.into_iter().eq(0..count), "{kind:?} of {count}");
            }
        }
    }

    #[test]
    fn value_is_determined_by_name_and_number() {
        let value = |name, number| series(Kind::Strings, name, 9).value(number);
        assert_eq!(value("a", 1), value("a", 1));
        assert_ne!(value("a", 1), value("a", 2));
        assert_ne!(value("a", 1), value("b", 1));
    }
}
