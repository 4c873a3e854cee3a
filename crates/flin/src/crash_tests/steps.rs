//! Numbered writes of long values, and a check of the state that they leave behind.

use std::collections::BTreeMap;

use bytes::Bytes;
use flin_data::operation::{Read, Reply};

use crate::batch::Batch;
use crate::collector::{Collector, Trigger};
use crate::database::Database;
use crate::error::Result;
use crate::value_log::ValueDisk;

pub fn value(step: usize) -> Bytes {
    format!("{step:05},").repeat(50).into()
}

/// Returns the key that `step` writes. One key in five is never overwritten, so that no file
/// becomes empty on its own.
fn key(step: usize) -> Bytes {
    format!("key {}", if step.is_multiple_of(5) { step } else { step % 3 }).into()
}

/// Returns the batch for `step`. Steps are numbered from 1.
pub fn batch(step: usize) -> Batch {
    Batch::new().set("step", value(step)).set(key(step), value(step)).clone()
}

pub fn collect<D: ValueDisk>(database: &Database<D>) -> Result<()> {
    Collector::new().collect(database, Trigger::Background, &|| false).map(drop)
}

/// Checks that the database matches the state after some step, and returns that step.
pub fn last_step<D: ValueDisk>(database: &Database<D>) -> usize {
    let all = Read::ScanRange { from: Bytes::new(), to: None, limit: 1_000 };
    let Reply::Pairs(page) = database.read(&all).unwrap() else { panic!("a page") };
    let found: BTreeMap<_, _> = page.pairs.into_iter().collect();
    let number = |value: &Bytes| str::from_utf8(&value[..5]).unwrap().parse().unwrap();
    let last = found.get(&b"step"[..]).map_or(0, number);

    let written =
        (1..=last).flat_map(|step| [key(step), "step".into()].map(|key| (key, value(step))));
    assert!(found == written.collect(), "the keys do not match the state after step {last}");
    last
}
