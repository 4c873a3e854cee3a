//! Fuzzes batches of entries. Each input is tried both as a frame and as the content of a valid
//! frame. It must either be rejected or decode to a batch within the limits, and that batch must
//! survive being packed again.

#![no_main]

use std::io::Write as _;

use bytes::Bytes;
use flin_batch::{BATCH_ENTRIES_MAX, Batch};
use libfuzzer_sys::fuzz_target;
use lz4_flex::frame::FrameEncoder;

fuzz_target!(|data: &[u8]| {
    check(Bytes::copy_from_slice(data));
    // Also wrap the input in a valid frame, because the checksum rejects most raw inputs.
    let mut encoder = FrameEncoder::new(Vec::new());
    encoder.write_all(data).expect("writing to memory cannot fail");
    check(encoder.finish().expect("writing to memory cannot fail").into());
});

fn check(frame: Bytes) {
    let Ok(batch) = Batch::open(frame) else { return };
    let entries = batch.entries().expect("it was just opened");
    assert!((1..=BATCH_ENTRIES_MAX).contains(&entries.len()));
    assert_eq!(batch.count().get() as usize, entries.len());
    if let Ok(again) = Batch::pack(entries.clone()) {
        assert_eq!(again.entries(), Ok(entries));
    }
}
