//! Serializes a set of partitions as a JSON string of ranges, such as `"0-12,20"`. Every change
//! sends the whole state to every node, so even a group with a thousand partitions should only take
//! a few bytes.

use std::collections::BTreeSet;

use serde::{Deserialize, Deserializer, Serializer, de};

use flin_data::slot::PARTITIONS_MAX;
use flin_storage::ids::PartitionId;

pub(super) fn serialize<S: Serializer>(
    partitions: &BTreeSet<PartitionId>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let ids: Vec<u16> = partitions.iter().map(|partition| partition.0).collect();
    let range = |run: &[u16]| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    };
    let ranges: Vec<_> = ids.chunk_by(|previous, next| previous + 1 == *next).map(range).collect();
    serializer.serialize_str(&ranges.join(","))
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeSet<PartitionId>, D::Error> {
    let text = String::deserialize(deserializer)?;
    parse(&text).ok_or_else(|| de::Error::custom(format!("`{text}` is no set of partitions")))
}

fn parse(text: &str) -> Option<BTreeSet<PartitionId>> {
    let mut partitions = BTreeSet::new();
    for range in text.split_terminator(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let first: u16 = first.parse().ok()?;
        let last: u16 = last.parse().ok()?;
        if first > last || last >= PARTITIONS_MAX {
            return None;
        }
        partitions.extend((first..=last).map(PartitionId));
    }
    Some(partitions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_partitions_round_trip_as_ranges() {
        for (ids, text) in [(&[][..], ""), (&[7], "7"), (&[0, 1, 2, 5, 8, 9], "0-2,5,8-9")] {
            let partitions = ids.iter().copied().map(PartitionId).collect();
            assert_eq!(serialize(&partitions, serde_json::value::Serializer).unwrap(), text);
            assert_eq!(parse(text), Some(partitions));
        }
    }

    #[test]
    fn malformed_text_is_rejected() {
        for text in ["x", "3-1", "1-", ",1", "0-1024", "1-2-3"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
