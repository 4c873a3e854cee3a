//! Tests that tracking a consumer group's first pending entry, which format 3 introduces, does not
//! change any reply.

use flin_data::operation::{
    Claim, ConsumerGroupWrite, EntryId, NewEntryId, Read, StartPosition, StreamRead, StreamWrite,
    Write,
};
use flin_storage::ids::FeatureLevel;
use xxhash_rust::xxh3::xxh3_64;

use crate::members::names;
use crate::partition::Partition;

pub fn id(ms: u64) -> EntryId {
    EntryId { ms, sequence: 0 }
}

pub fn add(ms: u64) -> Write {
    let id = NewEntryId::Exactly(id(ms));
    let write = StreamWrite::Add { id, fields: names(0..2), trim: None, if_present: false };
    Write::Stream { key: "k".into(), write }
}

pub fn group(write: ConsumerGroupWrite) -> Write {
    Write::Stream { key: "k".into(), write: StreamWrite::Group { name: "g".into(), write } }
}

pub fn create() -> Write {
    group(ConsumerGroupWrite::Create { since: StartPosition::Now, create: true })
}

pub fn deliver() -> Write {
    group(ConsumerGroupWrite::Deliver { consumer: "c".into(), count: 0, acknowledged: false })
}

pub fn acknowledge(ms: impl IntoIterator<Item = u64>) -> Write {
    group(ConsumerGroupWrite::Acknowledge { ids: ms.into_iter().map(id).collect() })
}

/// Returns the requests that consumers send to find pending entries, starting from the first one.
pub fn searches() -> [Write; 4] {
    let consumer = || "c".into();
    let from = id(0);
    let count = 1_000;
    let name = "g".into();
    let to = EntryId::MAX;
    let read =
        StreamRead::PendingRange { group: name, consumer: None, from, to, count, idle_ms: 0 };
    [
        Write::Ask(Read::Stream { key: "k".into(), read }),
        group(ConsumerGroupWrite::Redeliver { consumer: consumer(), after: from, count }),
        group(ConsumerGroupWrite::ClaimAll {
            consumer: consumer(),
            from,
            count,
            claim: Claim::default(),
        }),
        group(ConsumerGroupWrite::ClaimAndDeliver {
            consumer: consumer(),
            count,
            acknowledged: false,
            idle_ms: 0,
        }),
    ]
}

#[test]
fn entries_that_become_pending_again_are_found_however_old_they_are() {
    let mut old = Partition::default();
    let mut new = Partition::default();
    for round in 0..240_u64 {
        // Before 0.6.0, an embedded database could restore such a consumer group and then modify it
        // with level 1 entries.
        new.level =
            if (20..200).contains(&round) { FeatureLevel::THIRD } else { FeatureLevel::FIRST };
        let last = 5 * round + 5;
        let dice = xxh3_64(&round.to_be_bytes());
        let mut writes = vec![create()];
        writes.extend((last - 4..=last).map(add).chain([deliver()]));
        writes.push(match dice % 30 {
            0 => acknowledge(0..=last),
            1 | 2 => group(ConsumerGroupWrite::Claim {
                consumer: "other".into(),
                ids: vec![id(1 + dice / 30 % last)],
                claim: Claim { force: true, ..Claim::default() },
                last: id(0),
            }),
            3 => group(ConsumerGroupWrite::Set {
                since: StartPosition::After(id(last.saturating_sub(90))),
            }),
            _ => acknowledge(last.saturating_sub(100)..last - 2),
        });
        let summary =
            Read::Stream { key: "k".into(), read: StreamRead::Pending { group: "g".into() } };
        writes.extend(searches().into_iter().chain([Write::Ask(summary)]));

        let batch = Write::Atomic(writes);
        assert!(new.write(1, batch.clone()) == old.write(1, batch), "round {round}");
    }
    new.records();
}
