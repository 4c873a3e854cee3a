//! Runs random histories to check that a partition matches the model, regardless of how its log is
//! split into runs.

use bytes::Bytes;
use flin_data::command::Command;
use flin_data::operation::{Read, Reply, Write};
use flin_data::read::ReadOutcome;
use flin_storage::ids::Timestamp;
use proptest::prelude::*;

use crate::model::{Held, Model};
use crate::partition::Partition;
use crate::strategies::{commands, key, read, single_write};

/// Normalizes a reply to what the model can predict. The number of keys that an `ExpireDue` removes
/// is tested elsewhere.
fn comparable(write: &Write, reply: &Reply) -> Reply {
    match (write, reply) {
        (Write::ExpireDue { .. }, Reply::Int(_)) => Reply::Int(0),
        (Write::Atomic(writes), Reply::Array(replies)) => {
            assert_eq!(writes.len(), replies.len());
            Reply::Array(writes.iter().zip(replies).map(|(w, r)| comparable(w, r)).collect())
        }
        _ => reply.clone(),
    }
}

fn page_through(partition: &mut Partition, now: u64, count: u32) -> Vec<Bytes> {
    let mut position = 0;
    let mut keys = Vec::new();
    loop {
        let read = Read::ScanByHash { position, count, pattern: None, kind: None };
        let Reply::Keys(page) = partition.read(now, &read) else { panic!("no page") };
        keys.extend(page.keys);
        match page.next {
            Some(next) => {
                assert!(next > position);
                position = next;
            }
            None => return keys,
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn partition_matches_the_model(
        commands in commands(), cuts in prop::collection::vec(1..6_usize, 20),
    ) {
        let mut partition = Partition::default();
        let mut model = Model::default();
        let mut cuts = cuts.into_iter().cycle();
        let mut rest = &commands[..];
        while !rest.is_empty() {
            let (run, after) = rest.split_at(cuts.next().expect("endless").min(rest.len()));
            rest = after;
            let decoded = run.iter().map(|c| Command::decode(c.encode()).expect("decodes"));
            let answers = partition.run(decoded);
            for (command, replies) in run.iter().zip(answers) {
                prop_assert_eq!(command.writes.len(), replies.len());
                // Time advances even if a command contains no writes.
                model.now = model.now.max(command.stamp.0 as i64);
                for (write, reply) in command.writes.iter().zip(replies) {
                    let expected = model.write(command.stamp.0 as i64, write);
                    prop_assert_eq!(comparable(write, &reply), expected, "{:?}", write);
                }
            }

            let now = partition.state.last_time;
            let mut records = partition.records();
            records.retain(|_, record| !record.is_due(now));
            let live = model.live_keys();
            prop_assert_eq!(records.keys().cloned().collect::<Vec<_>>(), live);
            for (key, record) in records {
                let (held, at) = &model.keys[&key];
                prop_assert_eq!(record.kind, held.kind());
                if let Held::String(value) = held {
                    prop_assert_eq!(&record.value[..], &value[..]);
                }
                prop_assert_eq!(record.expires, at.map(|at| Timestamp(at as u64)));
            }
        }

        let neighbours = partition.store.0.values().filter(|value| value.ends_with(b"untouched"));
        prop_assert_eq!(neighbours.count(), 2);
    }

    #[test]
    fn reads_match_the_model(
        commands in commands(), reads in prop::collection::vec((0..40_i64, read()), 1..8),
    ) {
        let mut partition = Partition::default();
        let mut model = Model::default();
        for command in &commands {
            model.now = model.now.max(command.stamp.0 as i64);
            command.writes.iter().for_each(|w| drop(model.write(command.stamp.0 as i64, w)));
        }
        partition.run(commands);

        let mut now = model.now;
        for (step, read) in reads {
            now += step - 10;
            let reply = partition.read(now.unsigned_abs(), &read);
            // Once a key has been reported as expired, it stays expired, even for a reader whose
            // clock is behind.
            model.now = model.now.max(partition.state.last_time.0 as i64);
            prop_assert_eq!(reply, model.read(now, &read), "{:?} at {}", read, now);
            model.now = partition.state.last_time.0 as i64;
        }
    }

    #[test]
    fn watcher_of_a_key_notices_every_change(
        commands in commands(), key in key(), writes in prop::collection::vec(single_write(), 0..6),
    ) {
        let mut partition = Partition::default();
        let mut model = Model::default();
        for command in &commands {
            model.now = model.now.max(command.stamp.0 as i64);
            command.writes.iter().for_each(|w| drop(model.write(command.stamp.0 as i64, w)));
        }
        partition.run(commands);

        let now = partition.state.last_time.0;
        let Reply::Int(mark) = partition.read(now, &Read::Version { key: key.clone() }) else {
            panic!("a version is a number")
        };
        let held = |model: &Model| format!("{:?}", model.any(&key));
        let before = held(&model);
        let is_untouched = writes.is_empty();
        for write in writes {
            model.write(now as i64, &write);
            partition.write(now, write);
        }

        let marks = vec![(key.clone(), mark as u64)];
        let done = vec![Write::set("done", "1")];
        let reply = partition.write(now, Write::IfUnchanged { marks, writes: done });
        if held(&model) != before {
            prop_assert_eq!(reply, Reply::Nil);
        } else if is_untouched {
            prop_assert_eq!(reply, Reply::Array(vec![Reply::Ok]));
        }
    }

    #[test]
    fn pages_contain_every_key_exactly_once(
        commands in commands(), step in 0..60_u64, count in 0..4_u32, limit in 0..4_u32,
    ) {
        let mut partition = Partition::default();
        let mut model = Model::default();
        for command in &commands {
            model.now = model.now.max(command.stamp.0 as i64);
            command.writes.iter().for_each(|w| drop(model.write(command.stamp.0 as i64, w)));
        }
        partition.run(commands);

        let now = partition.state.last_time.0 + step;
        model.now = now as i64;
        let mut keys = page_through(&mut partition, now, count);
        keys.sort();
        prop_assert_eq!(&keys, &model.live_keys());

        let mut from = Bytes::new();
        let mut pairs = Vec::new();
        loop {
            let read = Read::ScanRange { from: from.clone(), to: None, limit };
            let Reply::Pairs(page) = partition.read(now, &read) else { panic!("no page") };
            prop_assert!(page.pairs.len() <= limit.max(1) as usize);
            pairs.extend(page.pairs);
            let Some(next) = page.next else { break };
            from = next;
        }
        let expected = model.live_keys().into_iter().filter_map(|key| {
            let Held::String(value) = model.keys[&key].0.clone() else { return None };
            Some((Bytes::from(key), Bytes::from(value)))
        });
        prop_assert_eq!(pairs, expected.collect::<Vec<_>>());
    }

    #[test]
    fn scan_returns_every_surviving_key_despite_concurrent_writes(
        stays in key(), others in prop::collection::vec(single_write(), 1..30),
    ) {
        let mut partition = Partition::default();
        partition.write(1, Write::set(stays.clone(), "here"));
        for other in 0..20 {
            partition.write(1, Write::set(format!("other{other}"), "x"));
        }

        let mut position = 0;
        let mut times_seen = 0;
        let mut others = others.into_iter();
        loop {
            let read = Read::ScanByHash { position, count: 2, pattern: None, kind: None };
            let Reply::Keys(page) = partition.read(1, &read) else { panic!("no page") };
            times_seen += page.keys.iter().filter(|key| **key == stays).count();
            if let Some(write) = others.next().filter(|write| *write != Write::Flush) {
                partition.write(1, write);
                partition.write(1, Write::set(stays.clone(), "still here"));
            }
            let Some(next) = page.next else { break };
            position = next;
        }

        prop_assert_eq!(times_seen, 1);
    }

    #[test]
    fn incremental_expiry_removes_exactly_the_due_keys_earliest_first(
        lives in prop::collection::vec(1..50_i64, 1..12), at in 0..60_u64, limit in 1..4_u32,
    ) {
        let mut partition = Partition::default();
        for (number, life) in lives.iter().enumerate() {
            let mut write = Write::set(format!("k{number}"), "x");
            if let Write::Set { expiry, .. } = &mut write {
                *expiry = flin_data::operation::Expiry::In(*life);
            }
            partition.write(0, write);
        }

        let mut due = lives.iter().filter(|life| **life as u64 <= at).count() as i64;
        while due > 0 {
            let removed = due.min(i64::from(limit));
            prop_assert_eq!(partition.write(at, Write::ExpireDue { limit }), Reply::Int(removed));
            due -= removed;
            let records = partition.records();
            let left = records.values().filter(|record| record.is_due(Timestamp(at))).count();
            prop_assert_eq!(left as i64, due);
        }
        prop_assert_eq!(partition.write(at, Write::ExpireDue { limit }), Reply::Int(0));
    }

    #[test]
    fn read_never_exposes_an_expiry_based_only_on_the_readers_clock(
        commands in commands(), step in 0..60_u64, read in read(),
    ) {
        let mut partition = Partition::default();
        partition.run(commands);
        let last_time = partition.state.last_time.0;
        let early = partition.try_read(last_time, &read);
        prop_assert_ne!(&early, &ReadOutcome::ExpireFirst);
        // Unless an expiry is applied in between, a key that was absent in the earlier read must
        // also be absent in the later read.
        if let (ReadOutcome::Reply(Reply::Nil), ReadOutcome::Reply(late)) =
            (early, partition.try_read(last_time + step, &read))
        {
            prop_assert_eq!(late, Reply::Nil);
        }
    }
}
